//! Images of a broker after requests of its controller.

use protocol::messages::leader_and_isr::{
    LeaderAndIsrPartitionState, LeaderAndIsrRequest, LeaderAndIsrTopicState,
};
use protocol::messages::update_metadata::{UpdateMetadataEndpoint, UpdateMetadataTopicState};

use super::super::assigned_partitions::assigned_topics;
use super::*;
use crate::record::ConfigRecord;
use crate::testing::apply;

const ME: BrokerId = BrokerId(0);
const OTHER: BrokerId = BrokerId(1);
const FIRST: Uuid = Uuid([1; 16]);
const SECOND: Uuid = Uuid([2; 16]);

fn state(
    partition_index: i32,
    leader: i32,
    leader_epoch: i32,
) -> UpdateMetadataPartitionState<'static> {
    UpdateMetadataPartitionState {
        partition_index,
        leader,
        leader_epoch,
        isr: vec![leader],
        replicas: vec![0, 1],
        ..Default::default()
    }
}

fn live(id: i32) -> UpdateMetadataBroker<'static> {
    UpdateMetadataBroker {
        id,
        endpoints: vec![UpdateMetadataEndpoint {
            port: 9092,
            host: "h".into(),
            listener: "INSIDE".into(),
            security_protocol: 0,
        }],
        rack: None,
        ..Default::default()
    }
}

/// A request with two live brokers and one topic.
fn request(
    topic_id: Uuid,
    partition_states: Vec<UpdateMetadataPartitionState<'static>>,
) -> UpdateMetadataRequest<'static> {
    UpdateMetadataRequest {
        topic_states: vec![UpdateMetadataTopicState {
            topic_name: "t".into(),
            topic_id,
            partition_states,
        }],
        live_brokers: vec![live(0), live(1)],
        ..Default::default()
    }
}

/// The image after requests, each of which changes nothing if it is repeated.
fn image_after(requests: &[UpdateMetadataRequest<'_>]) -> MetadataImage {
    let mut image = MetadataImage::new("cluster");
    for request in requests {
        let records = published_records(&image, ME, request);
        apply(&mut image, &records);
        assert_eq!(published_records(&image, ME, request), [], "{request:?}");
    }
    image
}

/// The ids of the partitions of `t` with their leader epochs.
fn epochs(image: &MetadataImage) -> Vec<(i32, i32)> {
    let partitions = image
        .topic("t")
        .into_iter()
        .flat_map(|topic| topic.partitions.iter());
    partitions
        .map(|(index, partition)| (index.0, partition.leader_epoch.0))
        .collect()
}

#[test]
fn brokers_are_replaced_and_keep_what_the_request_lacks() {
    let mut image = image_after(&[request(FIRST, vec![])]);
    assert_eq!(image.brokers().len(), 2);
    let mut own = RegisteredBroker::clone(image.broker(ME).unwrap());
    own.epoch = BrokerEpoch(70);
    apply(&mut image, &[broker_record(&own)]);

    let mut next = request(FIRST, vec![]);
    next.live_brokers = vec![live(2)];
    let records = published_records(&image, ME, &next);
    apply(&mut image, &records);
    let fenced: Vec<_> = image
        .brokers()
        .map(|broker| (broker.id.0, broker.fenced))
        .collect();
    assert_eq!(fenced, [(0, true), (2, false)]);

    next.live_brokers = vec![live(0)];
    let records = published_records(&image, ME, &next);
    apply(&mut image, &records);
    assert_eq!(image.brokers().len(), 1);
    assert_eq!(**image.broker(ME).unwrap(), own);
}

#[test]
fn old_versions_name_no_listeners() {
    let old = |broker: UpdateMetadataBroker<'static>| UpdateMetadataRequest {
        live_brokers: vec![broker],
        ..Default::default()
    };
    let mut of_version_1 = live(0);
    of_version_1.endpoints[0].listener = "".into();
    of_version_1.endpoints[0].security_protocol = 2;
    let of_version_0 = UpdateMetadataBroker {
        id: 0,
        v0_host: "h".into(),
        v0_port: 9092,
        ..Default::default()
    };
    for (broker, listener) in [
        (of_version_0, "PLAINTEXT"),
        (of_version_1, "SASL_PLAINTEXT"),
    ] {
        let image = image_after(&[old(broker)]);
        let endpoint = image.broker(ME).unwrap().endpoint(listener).unwrap();
        assert_eq!((&*endpoint.host, endpoint.port), ("h", 9092));
    }
}

#[test]
fn partitions_are_merged_and_removed_one_by_one() {
    let both = request(FIRST, vec![state(0, 0, 3), state(1, 1, 4)]);
    let changed = request(FIRST, vec![state(1, -1, 5)]);
    let image = image_after(&[both.clone(), changed.clone()]);
    assert_eq!(epochs(&image), [(0, 3), (1, 5)]);
    let leaderless = image.topic("t").unwrap().partition(PartitionIndex(1));
    assert_eq!(leaderless.unwrap().leader, None);

    let deleted = |index| request(FIRST, vec![state(index, DELETED, 0)]);
    let image = image_after(&[both.clone(), changed.clone(), deleted(0)]);
    assert_eq!(epochs(&image), [(1, 5)]);
    let image = image_after(&[both, changed, deleted(0), deleted(1)]);
    assert!(image.topic("t").is_none());
    assert!(image_after(&[deleted(0)]).topic("t").is_none());
}

#[test]
fn offline_replicas_have_no_directory() {
    let mut partial = state(0, 0, 3);
    partial.offline_replicas = vec![1];
    let image = image_after(&[request(FIRST, vec![partial])]);
    let partition = image
        .topic("t")
        .unwrap()
        .partition(PartitionIndex(0))
        .unwrap();
    assert_eq!(partition.offline_replicas().collect::<Vec<_>>(), [OTHER]);
}

#[test]
fn a_topic_may_get_an_id_and_is_replaced_by_one_with_another() {
    let both = [state(0, 0, 3), state(1, 1, 4)];
    let mut without_id = request(Uuid::ZERO, vec![]);
    without_id.ungrouped_partition_states = both
        .iter()
        .map(|state| UpdateMetadataPartitionState {
            topic_name: "t".into(),
            ..state.clone()
        })
        .collect();
    without_id.topic_states = vec![];
    let mut image = image_after(&[without_id.clone()]);
    assert_eq!(wire_topic_id(image.topic("t").unwrap().id), Uuid::ZERO);
    apply(
        &mut image,
        &[MetadataRecord::Config(ConfigRecord {
            resource_type: 2,
            resource_name: "t".into(),
            name: "retention.ms".into(),
            value: Some("5".into()),
        })],
    );

    let with_id = request(FIRST, vec![state(1, 0, 5)]);
    let records = published_records(&image, ME, &with_id);
    apply(&mut image, &records);
    assert_eq!(image.topic("t").unwrap().id, FIRST);
    assert_eq!(epochs(&image), [(0, 3), (1, 5)]);
    assert_eq!(image.topic_overrides("t").len(), 1);
    // A controller that was downgraded sends no ids again.
    assert_eq!(published_records(&image, ME, &without_id).len(), 1);
    assert_eq!(image.topic("t").unwrap().id, FIRST);

    let created_again = request(SECOND, vec![state(0, 1, 0)]);
    let records = published_records(&image, ME, &created_again);
    apply(&mut image, &records);
    assert_eq!(image.topic("t").unwrap().id, SECOND);
    assert_eq!(epochs(&image), [(0, 0)]);
}

#[test]
fn newer_assignments_are_published() {
    let assignment = |leader_epoch| {
        assigned_topics(&LeaderAndIsrRequest {
            topic_states: vec![LeaderAndIsrTopicState {
                topic_name: "t".into(),
                topic_id: FIRST,
                partition_states: vec![LeaderAndIsrPartitionState {
                    leader_epoch,
                    replicas: vec![0, 1],
                    isr: vec![0],
                    adding_replicas: vec![1],
                    ..Default::default()
                }],
            }],
            ..Default::default()
        })
    };
    let mut image = image_after(&[request(FIRST, vec![state(0, 1, 3)])]);
    for (epoch, expected) in [(3, 3), (2, 3), (5, 5)] {
        let records = assigned_records(&image, &assignment(epoch));
        apply(&mut image, &records);
        assert_eq!(epochs(&image), [(0, expected)]);
    }
    let same = request(FIRST, vec![state(0, 0, 5)]);
    assert_eq!(published_records(&image, ME, &same), []);
    let mut empty = MetadataImage::new("cluster");
    let records = assigned_records(&empty, &assignment(0));
    apply(&mut empty, &records);
    assert_eq!(epochs(&empty), [(0, 0)]);
}
