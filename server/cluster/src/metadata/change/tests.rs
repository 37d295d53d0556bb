//! The same changes on a KRaft log, which has one writer, and on a store with concurrent writers.

use std::cell::RefCell;
use std::collections::BTreeMap;

use controller::alter_configs::{self, alter_topic};
use controller::config_source::BrokerConfigSources;
use controller::image::ConfigOverrides;
use controller::producer_ids::next_block;
use controller::reassignments::reassign;
use controller::standalone_bootstrap;
use controller::topics::CommitOrValidate;
use controller::topics::create::{NewTopic, NewTopicDefaults, create};
use controller::topics::create_partitions::{PartitionIncrease, grow};
use controller::topics::delete::{TopicToDelete, delete};
use protocol::ids::{BrokerEpoch, BrokerId, PartitionIndex, Uuid};

use super::*;
use crate::metadata::store::StandaloneMetadataStore;
use crate::metadata::testing::{InMemoryMetadataStore, kraft_log, registration};

/// A change that returns nothing.
fn change<T>(
    decide: impl Fn(&MetadataImage) -> Result<MetadataRecordsAndResponse<T>, ApiError> + Send + 'static,
) -> MetadataChangeShardRequest<()> {
    MetadataChangeShardRequest::new(move |image| {
        let MetadataRecordsAndResponse { records, .. } = decide(image)?;
        Ok(MetadataRecordsAndResponse {
            records,
            outcome: (),
        })
    })
}

/// Creates a topic; `id` is its only source of random numbers.
fn creation(name: &'static str, partitions: i32, id: u64) -> MetadataChangeShardRequest<()> {
    change(move |image| {
        let (none, fixed) = (ConfigOverrides::new(), BTreeMap::new());
        let defaults = NewTopicDefaults {
            partitions: 1,
            replication_factor: 1,
            sources: BrokerConfigSources {
                dynamic_broker: &none,
                dynamic_default: &none,
                fixed: &fixed,
                default: &|_| None,
            },
        };
        let topic = NewTopic {
            assignments: (0..partitions).map(|n| (n, vec![BrokerId(0)])).collect(),
            ..NewTopic::with_defaults(name)
        };
        create(
            image,
            &defaults,
            &[topic],
            CommitOrValidate::Commit,
            &mut || id,
        )
    })
}

fn retention(topic: &'static str, value: &'static str) -> MetadataChangeShardRequest<()> {
    change(move |image| {
        let none = ConfigOverrides::new();
        let sources = BrokerConfigSources {
            dynamic_broker: &none,
            dynamic_default: &none,
            fixed: &BTreeMap::new(),
            default: &|_| None,
        };
        let set = alter_configs::AlterConfigOp::Set(value.to_owned());
        let records = alter_topic(image, &sources, topic, &[("retention.ms".to_owned(), set)])?;
        Ok(MetadataRecordsAndResponse {
            records,
            outcome: (),
        })
    })
}

/// Changes of every kind in a cluster of brokers 0 and 1.
fn changes() -> Vec<MetadataChangeShardRequest<()>> {
    let second_broker = change(|_| {
        let registration = registration(1);
        let ready = standalone_bootstrap::advance(
            BrokerId(1),
            registration.epoch,
            standalone_bootstrap::RegisteredBrokerState::Ready,
        );
        Ok(MetadataRecordsAndResponse {
            records: vec![standalone_bootstrap::register(&registration), ready],
            outcome: (),
        })
    });
    let growth = change(|image| {
        let growth = PartitionIncrease {
            name: "orders".into(),
            count: 5,
            assignments: Some(vec![vec![BrokerId(1)]; 3]),
        };
        grow(image, &[growth], CommitOrValidate::Commit, &mut || 1)
    });
    let move_to_1 = change(|image| {
        let both = Some(vec![BrokerId(1), BrokerId(0)]);
        reassign(image, &[("orders".into(), vec![(0, both)])])
    });
    let deletion = change(|image| {
        let doomed = TopicToDelete {
            name: Some("a.b".into()),
            id: Uuid::ZERO,
        };
        Ok(delete(image, &[doomed]))
    });
    vec![
        second_broker,
        creation("orders", 2, 1),
        creation("a.b", 3, 2),
        creation("payments", 1, 3),
        retention("a.b", "5"),
        retention("orders", "6"),
        growth,
        move_to_1,
        deletion,
        retention("payments", "7"),
        creation("a_b", 1, 4),
    ]
}

/// Submits all changes at once, as concurrent clients do. Returns the last image, and the responses
/// that each change got.
fn made(
    mut store: Box<dyn StandaloneMetadataStore>,
    changes: Vec<MetadataChangeShardRequest<()>>,
) -> (Arc<MetadataImage>, Vec<Vec<bool>>) {
    store.register(registration(0)).unwrap();
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
    runtime.block_on(async {
        let queue = MetadataChangeQueue::new(store);
        let published = Rc::new(RefCell::new(queue.store.image()));
        let responses = Rc::new(RefCell::new(vec![Vec::new(); changes.len()]));
        for (n, change) in changes.into_iter().enumerate() {
            let (of_store, last) = (queue.clone(), published.clone());
            let publish = async move || {
                ring::yield_now().await;
                *last.borrow_mut() = of_store.image();
            };
            let (of_store, last) = (queue.clone(), published.clone());
            let responses = responses.clone();
            queue
                .clone()
                .submit(change, publish, move |response: Result<(), ApiError>| {
                    let differences = last
                        .borrow()
                        .differences(&of_store.store.image())
                        .topics
                        .len();
                    assert_eq!(differences, 0, "what is acknowledged is published");
                    responses.borrow_mut()[n].push(response.is_ok());
                });
        }
        queue.end(creation("last", 1, 9)).await;
        assert!(queue.store.image().topic("last").is_some());
        (queue.store.image(), responses.take())
    })
}

#[test]
fn changes_give_the_same_image_if_some_are_decided_again() {
    let directory = tempfile::tempdir().unwrap();
    let (alone, responses) = made(Box::new(kraft_log(directory.path())), changes());
    assert!(
        responses.iter().all(|responses| responses[..] == [true]),
        "{responses:?}"
    );
    let orders = alone.topic("orders").unwrap();
    assert_eq!(orders.partitions.len(), 5);
    assert_eq!(
        orders.partition(PartitionIndex(0)).unwrap().adding,
        [BrokerId(1)]
    );
    assert!(alone.topic("a.b").is_none());
    assert_eq!(alone.topic_overrides("payments")["retention.ms"], "7");

    let (among_others, responses) = made(Box::new(InMemoryMetadataStore::new()), changes());
    assert!(
        responses.iter().all(|responses| responses[..] == [true]),
        "{responses:?}"
    );
    let differences = among_others.differences(&alone);
    assert_eq!((differences.topics, differences.configs), (vec![], vec![]));
    assert_eq!(differences.brokers, []);
    assert!(among_others.next_producer_id() > alone.next_producer_id());
}

#[test]
fn a_decision_is_made_again_on_the_newer_image() {
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
    runtime.block_on(async {
        let queue = MetadataChangeQueue::new(Box::new(InMemoryMetadataStore::new()));
        let mut end = 0;
        for n in 1..10 {
            let change = MetadataChangeShardRequest::new(|image| {
                next_block(image, BrokerId(0), BrokerEpoch(0))
            });
            let block = queue.commit(change, async || ()).await.unwrap();
            let others = if n % 2 == 1 && n > 1 { 1000 } else { 0 };
            assert_eq!(block.start, end + others, "block {n}");
            end = block.end;
        }
    });
}

#[test]
fn changes_of_others_are_published_before_a_response_that_depends_on_them() {
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
    runtime.block_on(async {
        let queue = MetadataChangeQueue::new(Box::new(InMemoryMetadataStore::new()));
        let published = RefCell::new(Vec::new());
        for ids_wanted in [1000, 2000, 3000, 3000] {
            // Another broker allocates the third block, after which there are enough ids.
            let change = MetadataChangeShardRequest::new(move |image| {
                let mut decision = next_block(image, BrokerId(0), BrokerEpoch(0))?;
                if image.next_producer_id().0 >= ids_wanted {
                    decision.records.clear();
                }
                Ok(decision)
            });
            let publish = async || {
                let image = queue.image();
                published.borrow_mut().push(image.next_producer_id().0);
            };
            queue.commit(change, publish).await.unwrap();
        }
        assert_eq!(published.take(), [1000, 2000, 3000]);
    });
}

#[test]
fn a_rejected_change_gets_a_response_and_is_not_published() {
    let directory = tempfile::tempdir().unwrap();
    let changes = vec![
        creation("t", 1, 1),
        creation("t", 1, 2),
        retention("t", "x"),
    ];
    let (image, responses) = made(Box::new(kraft_log(directory.path())), changes);
    assert_eq!(
        responses,
        [[true], [true], [false]],
        "a topic that exists is refused by itself"
    );
    assert!(image.topic_overrides("t").is_empty());
}
