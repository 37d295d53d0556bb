//! Shared by the tests of this folder: a KRaft log, and a store in memory with concurrent writers.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::sync::Arc;

use config::MetadataLogSettings;
use controller::image::TransactionalMetadataImageReplayer;
use controller::standalone_bootstrap::StandaloneBrokerRegistration;
use controller::{ApiError, MetadataImage, MetadataRecord, producer_ids};
use engine::TopicPartition;
use engine::directory::LogDirectory;
use engine::log::Log;
use node::clock;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionIndex, Uuid};
use protocol::topic_name;

use crate::metadata::kraft::log::KraftMetadataLog;
use crate::metadata::kraft::quorum::start_records;
use crate::metadata::store::{
    MetadataStore, MetadataStoreFuture, MetadataStoreStartupError, MetadataWriteOutcome,
    StandaloneMetadataStore,
};

/// The metadata log in a directory, created if it does not exist.
pub fn kraft_log(directory: &Path) -> KraftMetadataLog {
    let settings = MetadataLogSettings {
        bytes_between_snapshots_max: 1 << 20,
        snapshot_interval_max: None,
        retention_bytes: None,
        retention: None,
        segment_bytes_max: 1 << 20,
        segment_age_ms_max: i64::MAX,
    };
    let config = Arc::new(settings.log_config());
    let partition = TopicPartition::new(topic_name::CLUSTER_METADATA, PartitionIndex(0));
    let directory = LogDirectory::open(directory).unwrap();
    let now = clock::now_ms();
    let found = directory.open_log(&partition, config.clone(), now);
    let log = found.unwrap().unwrap_or_else(|| {
        let created = directory.create_log(&partition, Uuid::METADATA_TOPIC, config, now);
        created.unwrap()
    });
    KraftMetadataLog::open("cluster", log, settings).unwrap()
}

/// A broker with one log directory.
pub fn registration(id: i32) -> StandaloneBrokerRegistration {
    StandaloneBrokerRegistration {
        id: BrokerId(id),
        epoch: BrokerEpoch(1000),
        incarnation: Uuid([1; 16]),
        endpoints: Vec::new(),
        rack: None,
        log_dirs: vec![Uuid([7; 16])],
    }
}

/// A store in which every third write is outdated, because another broker has allocated producer
/// ids.
pub struct InMemoryMetadataStore {
    loader: RefCell<TransactionalMetadataImageReplayer>,
    writes: Cell<usize>,
}

impl InMemoryMetadataStore {
    /// A store without records.
    pub fn new() -> InMemoryMetadataStore {
        InMemoryMetadataStore {
            loader: RefCell::new(TransactionalMetadataImageReplayer::new(MetadataImage::new(
                "cluster",
            ))),
            writes: Cell::new(0),
        }
    }

    fn apply(&self, records: &[MetadataRecord]) -> MetadataWriteOutcome {
        let mut loader = self.loader.borrow_mut();
        self.writes.set(self.writes.get() + 1);
        let is_outdated = self.writes.get().is_multiple_of(3);
        let elsewhere = producer_ids::next_block(loader.image(), BrokerId(9), BrokerEpoch(0));
        let elsewhere = elsewhere.expect("there are ids left").records;
        for record in if is_outdated { &elsewhere } else { records } {
            loader.apply(record).expect("it applies");
        }
        match is_outdated {
            true => MetadataWriteOutcome::Outdated,
            false => MetadataWriteOutcome::Stored,
        }
    }
}

impl MetadataStore for InMemoryMetadataStore {
    fn image(&self) -> Arc<MetadataImage> {
        Arc::new(self.loader.borrow().image().clone())
    }

    fn write<'a>(
        &'a self,
        records: &'a [MetadataRecord],
    ) -> MetadataStoreFuture<'a, Result<MetadataWriteOutcome, ApiError>> {
        Box::pin(async {
            ring::yield_now().await;
            Ok(self.apply(records))
        })
    }

    fn maintain(&self) -> MetadataStoreFuture<'_, ()> {
        Box::pin(async {})
    }

    fn quorum_end(&self) -> Option<(LeaderEpoch, Offset)> {
        None
    }

    fn close(&self) -> Option<Log> {
        None
    }
}

impl StandaloneMetadataStore for InMemoryMetadataStore {
    fn register(
        &mut self,
        registration: StandaloneBrokerRegistration,
    ) -> Result<(), MetadataStoreStartupError> {
        // The offset after the record with which an epoch begins.
        for record in start_records(&self.image(), Offset(1), registration, Vec::new()) {
            self.loader.get_mut().apply(&record)?;
        }
        Ok(())
    }

    fn write_blocking(
        &mut self,
        records: &[MetadataRecord],
    ) -> Result<MetadataWriteOutcome, MetadataStoreStartupError> {
        Ok(self.apply(records))
    }
}
