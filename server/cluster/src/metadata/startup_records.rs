//! What the node records in the cluster's metadata before it serves: its registration, the
//! partitions it leads, the topics of a former ZooKeeper broker, and the log directories of its
//! replicas.
//!
//! These functions block, since no shard runs yet. As for later changes, a decision is repeated if
//! the metadata changed in the meantime.

use controller::adopt_logs::{PartitionFoundInLogDir, adopt};
use controller::newer_logs::{self, NewerLog};
use controller::replica_directories::{self, AssignedDirectory};
use controller::standalone_bootstrap::{self, StandaloneBrokerRegistration};
use controller::topics::internal::InternalTopicSettings;
use controller::{MetadataImage, MetadataRecordsAndResponse, elr};
use node::{SharedNodeState, entropy};
use protocol::ids::BrokerId;

use crate::metadata::bootstrap_credentials::BootstrapScramCredentials;
use crate::metadata::cordons;
use crate::metadata::store::{
    DECISIONS_MAX, MetadataStoreStartupError, MetadataWriteOutcome, StandaloneMetadataStore,
};

/// Registers the node, and elects it for the partitions that have no leader and that it may lead.
pub fn register(
    store: &mut dyn StandaloneMetadataStore,
    registration: StandaloneBrokerRegistration,
) -> Result<(), MetadataStoreStartupError> {
    let node = registration.id;
    store.register(registration)?;
    commit(store, |image| MetadataRecordsAndResponse {
        records: controller::tiered::next_epochs(image, node),
        outcome: (),
    })?;
    commit(store, |image| MetadataRecordsAndResponse {
        records: standalone_bootstrap::elect(image, node),
        outcome: (),
    })
}

/// Makes `min.insync.replicas` of the file the cluster's default, if eligible leader replicas need one.
pub fn add_minimum(
    store: &mut dyn StandaloneMetadataStore,
    minimum: usize,
) -> Result<(), MetadataStoreStartupError> {
    commit(store, |image| MetadataRecordsAndResponse {
        records: match image.has_elr() {
            true => elr::safety_records(image, minimum),
            false => Vec::new(),
        },
        outcome: (),
    })
}

/// Records which log directories of the node are cordoned.
pub fn record_cordons(
    store: &mut dyn StandaloneMetadataStore,
    node: &SharedNodeState,
) -> Result<(), MetadataStoreStartupError> {
    commit(store, |image| cordons::decide(node, image))
}

/// Stores the credentials of `--add-scram`, unless the cluster has others.
pub fn add_bootstrap_credentials(
    store: &mut dyn StandaloneMetadataStore,
    credentials: &BootstrapScramCredentials,
) -> Result<(), MetadataStoreStartupError> {
    commit(store, |image| MetadataRecordsAndResponse {
        records: credentials.records(image),
        outcome: (),
    })?;
    credentials.report(&store.image());
    Ok(())
}

/// Creates the topics of logs that a broker running with ZooKeeper left in the log directories.
pub fn adopt_topics(
    store: &mut dyn StandaloneMetadataStore,
    node: BrokerId,
    found: &[PartitionFoundInLogDir],
    internal: &InternalTopicSettings,
) -> Result<(), MetadataStoreStartupError> {
    tracing::info!(
        logs = found.len(),
        "the log directories belong to a ZooKeeper broker; creating their topics"
    );
    let notes = commit(store, |image| {
        let adoption = adopt(image, node, found, internal, &mut entropy::random_u64);
        MetadataRecordsAndResponse {
            records: adoption.records,
            outcome: adoption.notes,
        }
    })?;
    for note in notes {
        tracing::warn!("{note}");
    }
    Ok(())
}

/// Records which log directories hold replicas of the node.
pub fn assign_directories(
    store: &mut dyn StandaloneMetadataStore,
    node: BrokerId,
    assigned: &[AssignedDirectory],
) -> Result<(), MetadataStoreStartupError> {
    commit(store, |image| {
        replica_directories::assign(image, node, assigned)
    })
}

/// Brings the partitions up to logs that are newer than the metadata.
pub fn catch_up(
    store: &mut dyn StandaloneMetadataStore,
    logs: &[NewerLog],
) -> Result<(), MetadataStoreStartupError> {
    commit(store, |image| MetadataRecordsAndResponse {
        records: newer_logs::catch_up(image, logs),
        outcome: (),
    })
}

fn commit<T>(
    store: &mut dyn StandaloneMetadataStore,
    decide: impl Fn(&MetadataImage) -> MetadataRecordsAndResponse<T>,
) -> Result<T, MetadataStoreStartupError> {
    for _ in 0..DECISIONS_MAX {
        let MetadataRecordsAndResponse { records, outcome } = decide(&store.image());
        if records.is_empty() || store.write_blocking(&records)? == MetadataWriteOutcome::Stored {
            return Ok(outcome);
        }
    }
    Err(MetadataStoreStartupError::Outdated)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use controller::partition_change::TopicIdPartition;
    use controller::record::{MetadataRecord, PartitionChangeRecord, PartitionRecord, TopicRecord};
    use protocol::ids::{LeaderEpoch, PartitionIndex, Uuid};

    use super::*;
    use crate::metadata::testing::{InMemoryMetadataStore, kraft_log, registration};

    const NODE: BrokerId = BrokerId(0);
    const PARTITION: PartitionIndex = PartitionIndex(0);

    /// Both kinds of stores, in which a topic `t` has a partition of which the node was the leader until
    /// it stopped.
    fn stores(directory: &std::path::Path) -> [Box<dyn StandaloneMetadataStore>; 2] {
        let topic_id = Uuid([3; 16]);
        let records = [
            MetadataRecord::Topic(TopicRecord {
                name: "t".into(),
                topic_id,
            }),
            MetadataRecord::Partition(PartitionRecord {
                partition_id: 0,
                topic_id,
                replicas: vec![0],
                isr: vec![0],
                leader: 0,
                leader_epoch: 0,
                ..Default::default()
            }),
            MetadataRecord::PartitionChange(PartitionChangeRecord {
                partition_id: 0,
                topic_id,
                leader: -1,
                ..Default::default()
            }),
        ];
        let stores: [Box<dyn StandaloneMetadataStore>; 2] = [
            Box::new(kraft_log(directory)),
            Box::new(InMemoryMetadataStore::new()),
        ];
        stores.map(|mut store| {
            assert_eq!(
                store.write_blocking(&records).unwrap(),
                MetadataWriteOutcome::Stored
            );
            store
        })
    }

    fn partition(image: &MetadataImage, topic: &str) -> controller::image::PartitionImage {
        image
            .topic(topic)
            .unwrap()
            .partition(PARTITION)
            .unwrap()
            .clone()
    }

    #[test]
    fn a_starting_node_leads_its_partitions() {
        let directory = tempfile::tempdir().unwrap();
        for mut store in stores(directory.path()) {
            assert_eq!(partition(&store.image(), "t").leader, None);
            register(&mut *store, registration(0)).unwrap();
            let image = store.image();
            assert!(image.broker(NODE).unwrap().is_active());
            let led = partition(&image, "t");
            assert_eq!((led.leader, led.leader_epoch), (Some(NODE), LeaderEpoch(2)));
        }
    }

    #[test]
    fn topics_of_a_zookeeper_broker_are_adopted_with_their_directories() {
        let directory = tempfile::tempdir().unwrap();
        let images = stores(directory.path()).map(|mut store| -> Arc<MetadataImage> {
            register(&mut *store, registration(0)).unwrap();
            let found = ["a", "b"].map(|topic| PartitionFoundInLogDir {
                topic: topic.to_owned(),
                topic_id: Some(Uuid([topic.as_bytes()[0]; 16])),
                partition: PARTITION,
                leader_epoch: LeaderEpoch(4),
                compacted: false,
                directory: Uuid([7; 16]),
            });
            let internal = InternalTopicSettings {
                offsets_partitions: 50,
                offsets_replication_factor: 1,
                offsets_segment_bytes: 100 << 20,
                transaction_partitions: 50,
                transaction_replication_factor: 1,
                transaction_segment_bytes: 100 << 20,
                transaction_min_isr: 1,
                remote_log: None,
                share: Default::default(),
            };
            adopt_topics(&mut *store, NODE, &found, &internal).unwrap();
            let place = AssignedDirectory {
                partition: TopicIdPartition {
                    topic: Uuid([b'b'; 16]),
                    index: PARTITION,
                },
                directory: Uuid([8; 16]),
            };
            for _ in 0..3 {
                assign_directories(&mut *store, NODE, &[place]).unwrap();
            }
            store.image()
        });
        for image in &images {
            let names: Vec<&str> = image.topics().map(|topic| &*topic.name).collect();
            assert_eq!(
                names,
                ["a", "b"],
                "a topic without a log is not one of the broker's"
            );
            assert_eq!(partition(image, "a").directories, [Uuid([7; 16])]);
            assert_eq!(partition(image, "b").directories, [Uuid([8; 16])]);
        }
        let differences = images[0].differences(&images[1]);
        assert_eq!((differences.topics, differences.configs), (vec![], vec![]));
    }
}
