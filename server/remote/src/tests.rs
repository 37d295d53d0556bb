//! Builds the segments and stores of this crate's tests.

mod reads;
mod s3;
mod writes;

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use config::tiering::StoreConfig;
use engine::{SegmentIndexes, SegmentToCopy};
use futures_util::FutureExt;
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::ids::{BrokerId, Offset, PartitionIndex, TimestampMs, Uuid};
use tempfile::TempDir;
use tiering::{PartitionId, Segment, SegmentId};

use crate::{Batches, ErrorKind, ReadRequest, Result, Store, Suffix, block_on};

const MIB: usize = 1 << 20;

/// A local segment. Each batch has two records, whose timestamps are their offsets.
#[derive(Clone)]
struct Local {
    segment: Arc<Segment>,
    log: Vec<u8>,
    indexes: SegmentIndexes,
}

impl Local {
    fn new(start: i64, batches: i64, batch_bytes: usize) -> Local {
        let (mut log, mut indexes) = (Vec::new(), SegmentIndexes::default());
        let values = test_rng::Rng::new(1).bytes(batch_bytes.div_ceil(2));
        let values = [&values[..batch_bytes / 2], &values];
        for base in (start..start + 2 * batches).step_by(2) {
            let relative = ((base + 1 - start) as u32).to_be_bytes();
            if base > start {
                indexes
                    .offsets
                    .extend([relative, (log.len() as u32).to_be_bytes()].concat());
                indexes
                    .times
                    .extend([&(base + 1).to_be_bytes()[..], &relative].concat());
            }
            let mut batch = BatchBuilder::new(BatchOptions {
                base_offset: Offset(base),
                ..BatchOptions::default()
            });
            for (timestamp, value) in (base..).map(TimestampMs).zip(values) {
                batch.append(&NewRecord {
                    timestamp,
                    key: None,
                    value: Some(value),
                    headers: &[],
                });
            }
            log.extend(batch.finish());
        }
        (indexes.snapshot, indexes.epochs) = (b"snapshot".into(), b"epochs".into());
        let partition = PartitionId {
            topic: "t".into(),
            topic_id: Uuid([1; 16]),
            index: PartitionIndex(0),
        };
        let segment = Arc::new(Segment {
            id: SegmentId {
                partition,
                uuid: Uuid(i128::from(start).to_be_bytes()),
            },
            start: Offset(start),
            end: Offset(start + 2 * batches),
            max_timestamp: TimestampMs(start + 2 * batches - 1),
            broker: BrokerId(1),
            event_time: TimestampMs(0),
            epochs: Vec::new(),
            size: log.len() as u32,
            custom: None,
            has_no_aborts: false,
        });
        Local {
            segment,
            log,
            indexes,
        }
    }

    async fn upload(&self, store: &Store) -> Result<()> {
        let mut log = tempfile::tempfile().unwrap();
        log.write_all(&self.log).unwrap();
        let Segment {
            start,
            end,
            max_timestamp,
            size,
            ..
        } = *self.segment;
        let (epochs, source) = Default::default();
        let indexes = self.indexes.clone();
        let copy = SegmentToCopy {
            start,
            end,
            max_timestamp,
            size,
            log,
            epochs,
            indexes,
            source,
        };
        store.upload(self.segment.clone(), copy).await.map(drop)
    }

    async fn read(&self, store: &Store, offset: i64, bytes_max: usize) -> Result<Batches> {
        let (segments, offset) = (vec![self.segment.clone()], Offset(offset));
        store
            .read(ReadRequest {
                segments,
                offset,
                bytes_max,
            })
            .await
    }

    /// What a consumer gets, up to the first error.
    fn consume(&self, store: &Store, bytes_max: usize) -> (Vec<u8>, Option<ErrorKind>) {
        let (mut all, mut offset) = (Vec::new(), self.segment.start);
        while offset < self.segment.end {
            match block_on(self.read(store, offset.0, bytes_max)) {
                Ok(batches) => {
                    all.extend_from_slice(&batches.bytes);
                    offset = batches.end;
                }
                Err(error) => return (all, Some(error.kind)),
            }
        }
        (all, None)
    }
}

/// Spaces separate the settings, which lack `rsm.config.`.
pub(crate) fn config(settings: &str) -> StoreConfig {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    for setting in settings.split_whitespace() {
        writeln!(file, "rsm.config.{setting}").unwrap();
    }
    StoreConfig::read(file.path()).unwrap()
}

/// A store in a directory that does not exist yet.
struct Fixture {
    store: Store,
    config: StoreConfig,
    root: PathBuf,
    _parent: TempDir,
}

impl Fixture {
    fn new(settings: &str, segments: &[&Local]) -> Fixture {
        let parent = TempDir::new().unwrap();
        let root = parent.path().join("new/store");
        let config = config(&format!("storage.root={} {settings}", root.display()));
        let store = Store::start(&config).unwrap();
        for local in segments {
            block_on(local.upload(&store)).unwrap();
        }
        Fixture {
            store,
            config,
            root,
            _parent: parent,
        }
    }

    fn path(&self, local: &Local, suffix: Suffix) -> PathBuf {
        self.root
            .join(self.store.key(&local.segment, suffix).unwrap())
    }

    fn is_empty(&self) -> bool {
        self.root.read_dir().unwrap().next().is_none()
    }
}

fn kind<T>(operation: impl Future<Output = Result<T>>) -> Option<ErrorKind> {
    block_on(operation).err().map(|error| error.kind)
}

fn wait_until(what: &str, mut is_reached: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is_reached() {
        assert!(
            start.elapsed() < Duration::from_secs(60),
            "expected that {what}"
        );
        std::thread::yield_now();
    }
}
