//! Applies the committed records of each node's log to its image, and compares the images of all nodes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use controller::image::{METADATA_VERSION, TransactionalMetadataImageReplayer};
use controller::{MetadataImage, record_codec};
use protocol::batch::{BatchIter, BatchView};
use protocol::ids::Offset;

use super::cluster::{KraftCluster, KraftCoverage};

pub const CLUSTER_ID: &str = "simulated";

pub struct KraftMetadataReader {
    pub replayer: TransactionalMetadataImageReplayer,
    /// The end of the records that are applied.
    pub end: Offset,
}

impl Default for KraftMetadataReader {
    fn default() -> Self {
        Self {
            replayer: TransactionalMetadataImageReplayer::new(MetadataImage::new(CLUSTER_ID)),
            end: Offset::ZERO,
        }
    }
}

impl KraftMetadataReader {
    /// A committed record that does not apply would end every controller at each start.
    fn apply(&mut self, batch: &BatchView<'_>, skipped: usize) {
        if !batch.header.attributes.is_control() {
            for record in batch.records().unwrap().skip(skipped) {
                let record = record_codec::decode(record.unwrap().value.unwrap()).unwrap();
                self.replayer
                    .apply(&record)
                    .expect("a committed record applies");
            }
        }
    }
}

/// The image at the end of each committed batch, as the first node to apply it has found it.
pub struct KraftImageHistory(BTreeMap<Offset, MetadataImage>);

impl Default for KraftImageHistory {
    fn default() -> Self {
        Self([(Offset::ZERO, MetadataImage::new(CLUSTER_ID))].into())
    }
}

impl KraftImageHistory {
    pub fn newest(&self) -> &MetadataImage {
        self.0.last_key_value().expect("the empty image").1
    }

    pub fn check(&self, end: Offset, image: &MetadataImage) {
        let committed = self.0.get(&end);
        let committed = committed.unwrap_or_else(|| panic!("{end} is not committed"));
        assert_eq!(committed, image, "two images at {end}");
    }
}

impl KraftCluster {
    pub fn apply_committed(&mut self, node: usize) {
        let end = self.quorum.process(node).applied;
        if self.process(node).metadata.end == end {
            return;
        }
        loop {
            let (disk, process) = (&self.quorum.nodes[node].disk, &mut self.processes[node]);
            let reader = &mut process.as_mut().expect("it runs").metadata;
            if reader.end < disk.snapshot.end.offset {
                *reader = KraftMetadataReader::default();
                reader.apply(
                    &BatchIter::new(&disk.snapshot_bytes)
                        .last()
                        .unwrap()
                        .unwrap(),
                    2,
                );
                reader.end = disk.snapshot.end.offset;
                self.seen.insert(KraftCoverage::SnapshotLoaded);
            } else if reader.end < end {
                let next = disk.log.partition_point(|it| it.base_offset < reader.end);
                let batch = BatchView::first_of(&disk.log[next].bytes).unwrap();
                reader.apply(&batch, 0);
                reader.end = batch.header.next_offset();
                if let Entry::Vacant(first) = self.history.0.entry(reader.end) {
                    first.insert(reader.replayer.image().clone());
                    self.on_committed_image();
                }
            } else {
                self.history.check(end, reader.replayer.image());
                break;
            }
        }
        // Otherwise the broker skips this image, or takes it at its next tick.
        if self.process(node).broker.is_some() && self.quorum.rng.one_in(2) {
            self.install_image(node);
        }
    }

    /// A controller replaces its log by a snapshot, but for the last `kept` batches.
    pub fn write_snapshot(&mut self, node: usize, kept: usize) {
        let replayer = &self.process(node).metadata.replayer;
        let Some(level) = replayer.image().feature(METADATA_VERSION) else {
            return;
        };
        if !replayer.in_transaction() {
            let records = replayer.image().records();
            let values = Vec::from_iter(
                records
                    .iter()
                    .map(|it| record_codec::encode_at_level(it, level)),
            );
            self.quorum.write_snapshot_of(node, kept, &values);
            self.follow_quorum();
        }
    }
}
