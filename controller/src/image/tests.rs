//! Replays the metadata log and compares the image with the writer's, for complete and truncated
//! logs.

use proptest::prelude::*;
use protocol::ids::{BrokerId, PartitionIndex, ProducerId, Uuid};

use super::{
    ConfigResourceType, MetadataImage, MetadataRecordReplayError,
    TransactionalMetadataImageReplayer,
};
use crate::alter_configs::{AlterConfigOp, alter_topic};
use crate::record::*;
use crate::testing::{apply, counted, image_with, topic, with_defaults};
use crate::topics::CommitOrValidate;
use crate::topics::create::create;
use crate::topics::create_partitions::{PartitionIncrease, grow};
use crate::topics::delete::{TopicToDelete, delete};
use crate::{producer_ids, record_codec, standalone_bootstrap};

#[derive(Clone, Debug)]
enum Step {
    Create(u8, i32),
    Delete(u8),
    Grow(u8, i32),
    Alter(u8, u8),
    ProducerIds,
    LeaderLost(u8),
    Transaction(bool),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (0..4u8, 1..4i32).prop_map(|(name, count)| Step::Create(name, count)),
        (0..4u8).prop_map(Step::Delete),
        (0..4u8, 1..6i32).prop_map(|(name, count)| Step::Grow(name, count)),
        (0..4u8, 0..3u8).prop_map(|(name, value)| Step::Alter(name, value)),
        Just(Step::ProducerIds),
        (0..4u8).prop_map(Step::LeaderLost),
        any::<bool>().prop_map(Step::Transaction),
    ]
}

fn name(of: u8) -> String {
    format!("topic.{of}")
}

/// The records of a step, decided on the image.
fn records(
    image: &MetadataImage,
    step: &Step,
    draw: &mut dyn crate::RandomSource,
) -> Vec<MetadataRecord> {
    let name_of = name;
    match step {
        Step::Create(of, count) => with_defaults(|defaults| {
            let topics = [topic(&name_of(*of), *count, 1)];
            create(image, defaults, &topics, CommitOrValidate::Commit, draw)
                .unwrap()
                .records
        }),
        Step::Delete(of) => {
            delete(
                image,
                &[TopicToDelete {
                    name: Some(name_of(*of)),
                    id: Uuid::ZERO,
                }],
            )
            .records
        }
        Step::Grow(of, count) => {
            let increase = PartitionIncrease {
                name: name_of(*of),
                count: *count,
                assignments: None,
            };
            grow(image, &[increase], CommitOrValidate::Commit, draw)
                .unwrap()
                .records
        }
        Step::Alter(of, value) => with_defaults(|defaults| {
            let change = match value {
                0 => AlterConfigOp::Delete,
                more => AlterConfigOp::Set(format!("{}000", more)),
            };
            let changes = [("retention.ms".to_owned(), change)];
            alter_topic(image, &defaults.sources, &name_of(*of), &changes).unwrap_or_default()
        }),
        Step::ProducerIds => {
            let broker = image.brokers().next().expect("a broker").clone();
            producer_ids::next_block(image, broker.id, broker.epoch)
                .unwrap()
                .records
        }
        Step::LeaderLost(of) => leader_lost(image, &name_of(*of)),
        Step::Transaction(_) => Vec::new(),
    }
}

fn leader_lost(image: &MetadataImage, topic: &str) -> Vec<MetadataRecord> {
    let Some(topic) = image.topic(topic) else {
        return Vec::new();
    };
    let changes = topic.partitions.keys().map(|index| {
        MetadataRecord::PartitionChange(PartitionChangeRecord {
            partition_id: index.0,
            topic_id: topic.id,
            isr: Some(vec![]),
            leader: -1,
            ..PartitionChangeRecord::default()
        })
    });
    changes.collect()
}

/// Writes a log as a node does, and returns it with the final image.
fn write_log(steps: &[Step]) -> (Vec<MetadataRecord>, MetadataImage) {
    let mut loader = TransactionalMetadataImageReplayer::new(MetadataImage::new("cluster"));
    let mut log = Vec::new();
    let mut commit = |loader: &mut TransactionalMetadataImageReplayer,
                      records: Vec<MetadataRecord>| {
        for record in records {
            loader
                .apply(&record)
                .unwrap_or_else(|error| panic!("{record:?}: {error}"));
            log.push(record);
        }
    };
    commit(
        &mut loader,
        crate::kraft_control::activation::first_records(&MetadataImage::default(), &[]),
    );
    let broker = image_with(1).broker(BrokerId(0)).unwrap().clone();
    let registration = standalone_bootstrap::StandaloneBrokerRegistration {
        id: broker.id,
        epoch: broker.epoch,
        incarnation: broker.incarnation,
        endpoints: broker.endpoints.clone(),
        rack: None,
        log_dirs: broker.log_dirs.clone(),
    };
    commit(
        &mut loader,
        vec![standalone_bootstrap::register(&registration)],
    );
    let ready = standalone_bootstrap::advance(
        broker.id,
        broker.epoch,
        standalone_bootstrap::RegisteredBrokerState::Ready,
    );
    commit(&mut loader, vec![ready]);
    let mut draw = counted();
    for step in steps {
        if let Step::Transaction(ends) = step {
            commit(
                &mut loader,
                vec![MetadataRecord::BeginTransaction(Default::default())],
            );
            commit(&mut loader, vec![MetadataRecord::NoOp(NoOpRecord {})]);
            commit(
                &mut loader,
                vec![match ends {
                    true => MetadataRecord::EndTransaction(EndTransactionRecord {}),
                    false => MetadataRecord::AbortTransaction(Default::default()),
                }],
            );
        }
        let records = records(loader.image(), step, &mut draw);
        commit(&mut loader, records);
    }
    let image = loader.image().clone();
    (log, image)
}

proptest! {
    #[test]
    fn replaying_a_log_restores_its_image(steps in prop::collection::vec(step(), 0..40)) {
        let (log, image) = write_log(&steps);
        let mut loader = TransactionalMetadataImageReplayer::new(MetadataImage::new("cluster"));
        for record in &log {
            let read = record_codec::decode(&record_codec::encode(record)).unwrap();
            prop_assert_eq!(&read, record);
            loader.apply(&read).unwrap();
        }
        prop_assert_eq!(loader.image(), &image);
    }

    #[test]
    fn snapshot_records_restore_the_image(steps in prop::collection::vec(step(), 0..40)) {
        let (_, image) = write_log(&steps);
        let mut again = MetadataImage::new("cluster");
        for record in image.records() {
            let read = record_codec::decode(&record_codec::encode(&record)).unwrap();
            again.apply(&read).unwrap();
        }
        prop_assert_eq!(again, image);
    }

    #[test]
    fn damaged_logs_do_not_panic(
        steps in prop::collection::vec(step(), 0..20),
        cut in 0..100usize,
        skip in 0..20usize,
    ) {
        let (log, _) = write_log(&steps);
        let mut loader = TransactionalMetadataImageReplayer::new(MetadataImage::new("cluster"));
        for record in log.iter().take(cut) {
            loader.apply(record).unwrap();
        }
        if loader.in_transaction() {
            loader.apply(&MetadataRecord::AbortTransaction(Default::default())).unwrap();
        }
        // Records are missing: errors are expected, but the image must stay consistent.
        let mut image = MetadataImage::new("cluster");
        for record in log.iter().skip(skip) {
            let before = image.clone();
            if image.apply(record).is_err() {
                prop_assert_eq!(&image, &before);
            }
            prop_assert_eq!(image.topics().len(), image.topics().filter(|topic| {
                image.topic_by_id(topic.id).is_some()
            }).count());
        }
    }

    #[test]
    fn decoding_random_bytes_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
        let mut framed = vec![1];
        framed.extend_from_slice(&bytes);
        let _ = record_codec::decode(&bytes);
        let _ = record_codec::decode(&framed);
    }
}

#[test]
fn open_transactions_are_invisible() {
    let mut loader = TransactionalMetadataImageReplayer::new(image_with(1));
    let begin = MetadataRecord::BeginTransaction(Default::default());
    let block = |next| {
        MetadataRecord::ProducerIds(ProducerIdsRecord {
            next_producer_id: next,
            ..Default::default()
        })
    };
    loader.apply(&begin).unwrap();
    loader.apply(&block(1000)).unwrap();
    assert_eq!(loader.image().next_producer_id(), ProducerId(0));
    assert_eq!(
        loader.apply(&begin),
        Err(MetadataRecordReplayError::NestedTransaction)
    );
    assert!(loader.in_transaction());
    loader
        .apply(&MetadataRecord::AbortTransaction(Default::default()))
        .unwrap();
    assert_eq!(loader.image().next_producer_id(), ProducerId(0));
    loader.apply(&begin).unwrap();
    loader.apply(&block(1000)).unwrap();
    loader
        .apply(&MetadataRecord::EndTransaction(EndTransactionRecord {}))
        .unwrap();
    assert_eq!(loader.image().next_producer_id(), ProducerId(1000));
    assert!(matches!(
        loader.apply(&block(1000)),
        Err(MetadataRecordReplayError::ProducerIds { .. })
    ));
}

#[test]
fn a_clone_does_not_see_later_changes() {
    let mut image = image_with(1);
    let decided = with_defaults(|defaults| {
        create(
            &image,
            defaults,
            &[topic("t", 3, 1)],
            CommitOrValidate::Commit,
            &mut counted(),
        )
        .unwrap()
    });
    apply(&mut image, &decided.records);
    let before = image.clone();
    let removed = leader_lost(&image, "t");
    apply(&mut image, &removed);
    let leader = |image: &MetadataImage| {
        image
            .topic("t")
            .unwrap()
            .partition(PartitionIndex(1))
            .unwrap()
            .leader
    };
    assert_eq!((leader(&before), leader(&image)), (Some(BrokerId(0)), None));
}

#[test]
fn records_of_another_registration_do_not_apply() {
    let mut image = image_with(1);
    let change = |broker_epoch| {
        MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChangeRecord {
            broker_id: 0,
            broker_epoch,
            in_controlled_shutdown: 1,
            ..Default::default()
        })
    };
    assert!(matches!(
        image.apply(&change(77)),
        Err(MetadataRecordReplayError::BrokerEpoch { .. })
    ));
    image.apply(&change(0)).unwrap();
    assert!(!image.broker(BrokerId(0)).unwrap().is_active());
    let config = MetadataRecord::Config(ConfigRecord {
        resource_type: ConfigResourceType::Broker as i8,
        name: "k".into(),
        value: Some("v".into()),
        ..Default::default()
    });
    image.apply(&config).unwrap();
    assert_eq!(image.overrides(ConfigResourceType::Broker, "")["k"], "v");
}

#[test]
fn unused_records_are_preserved() {
    let quota = |remove, value| {
        MetadataRecord::ClientQuota(ClientQuotaRecord {
            entity: vec![EntityData {
                entity_type: "user".into(),
                entity_name: None,
            }],
            key: "producer_byte_rate".into(),
            value,
            remove,
        })
    };
    let scram = MetadataRecord::UserScramCredential(UserScramCredentialRecord {
        name: "alice".into(),
        mechanism: 1,
        iterations: 4096,
        ..Default::default()
    });
    let acl = MetadataRecord::AccessControlEntry(AccessControlEntryRecord {
        id: Uuid([5; 16]),
        principal: "User:alice".into(),
        ..Default::default()
    });
    let token = MetadataRecord::DelegationToken(DelegationTokenRecord {
        token_id: "t".into(),
        ..Default::default()
    });
    let mut image = MetadataImage::new("cluster");
    let empty = image.records();
    let set = [quota(false, 1.0), quota(false, 2.0), acl, scram, token];
    apply(&mut image, &set);
    assert_eq!(&image.records()[empty.len()..], &set[1..]);
    let mut again = MetadataImage::new("cluster");
    apply(&mut again, &image.records());
    assert_eq!(again, image);
    let removed = [
        quota(true, 0.0),
        MetadataRecord::RemoveAccessControlEntry(RemoveAccessControlEntryRecord {
            id: Uuid([5; 16]),
        }),
        MetadataRecord::RemoveUserScramCredential(RemoveUserScramCredentialRecord {
            name: "alice".into(),
            mechanism: 1,
        }),
        MetadataRecord::RemoveDelegationToken(RemoveDelegationTokenRecord {
            token_id: "t".into(),
        }),
    ];
    apply(&mut image, &removed);
    assert_eq!(image.records(), empty);
}
