//! The records of what a controller publishes about brokers and topics (UpdateMetadata,
//! LeaderAndIsr). Applied to the image for which they were created, they bring it up to date.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionIndex, Uuid};
use protocol::messages::update_metadata::{
    UpdateMetadataBroker, UpdateMetadataPartitionState, UpdateMetadataRequest,
};

use super::assigned_partitions::ReceivedLeaderAndIsrTopic;
use super::epoch_fence::ControlRequestEpochs;
use super::substitute_topic_id::{substitute_id, wire_topic_id};
use crate::fail_over::EarlyFencing;
use crate::image::{
    AdvertisedEndpoint, DIRECTORY_LOST, DIRECTORY_MIGRATING, LeaderRecoveryState, MetadataImage,
    PartitionEpoch, PartitionImage, RegisteredBroker, TopicImage, broker_record, partition_record,
};
use crate::record::{
    FenceBrokerRecord, MetadataRecord, RemoveTopicRecord, UnregisterBrokerRecord, broker_ids,
    topic_record,
};
use crate::zookeeper::SECURITY_PROTOCOLS;

/// The leader of a partition whose topic is being deleted.
const DELETED: i32 = -2;

/// The published partitions of a topic; `None` is a deleted one.
type PublishedPartitions = BTreeMap<PartitionIndex, Option<PartitionImage>>;

/// The records of an UpdateMetadata request of any version to the broker `me`. It names all live
/// brokers, and the partitions that changed; a full one names all that exist.
pub fn published_records(
    image: &MetadataImage,
    me: BrokerId,
    request: &UpdateMetadataRequest<'_>,
) -> Vec<MetadataRecord> {
    let mut records = broker_records(image, me, &request.live_brokers);
    let mut topics: BTreeMap<&str, (Uuid, PublishedPartitions)> = BTreeMap::new();
    // Versions before 5 name the topic of each partition.
    for state in &request.ungrouped_partition_states {
        let (_, partitions) = topics.entry(&state.topic_name).or_default();
        partitions.insert(PartitionIndex(state.partition_index), published(state));
    }
    for topic in &request.topic_states {
        let (id, partitions) = topics.entry(&topic.topic_name).or_default();
        *id = topic.topic_id;
        let states = topic.partition_states.iter();
        partitions.extend(states.map(|it| (PartitionIndex(it.partition_index), published(it))));
    }
    if ControlRequestEpochs::from(request).is_full_request(request.r#type) {
        let deleted = image.topics().filter(|it| !topics.contains_key(&*it.name));
        let deleted = deleted.map(|topic| RemoveTopicRecord { topic_id: topic.id });
        records.extend(deleted.map(MetadataRecord::RemoveTopic));
    }
    for (name, (id, partitions)) in topics {
        let id = (!id.is_zero()).then_some(id);
        topic_records(image, name, id, partitions, &mut records);
    }
    records
}

/// The records of the partitions that a LeaderAndIsr request assigns, as far as they are newer than
/// those in the image. The same follows in UpdateMetadata, but until then other brokers and clients
/// would not find a new topic here.
pub fn assigned_records(
    image: &MetadataImage,
    topics: &[ReceivedLeaderAndIsrTopic],
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for assigned in topics {
        let known = image.topic(&assigned.name);
        let known = known.filter(|topic| assigned.id.is_none_or(|id| id == topic.id));
        let is_newer = |index, state: &PartitionImage| {
            let known = known.and_then(|topic| topic.partition(index));
            let epochs = |state: &PartitionImage| (state.leader_epoch, state.partition_epoch);
            known.is_none_or(|known| epochs(known) < epochs(state))
        };
        let partitions = assigned.partitions.iter();
        let newer = partitions.filter(|assigned| is_newer(assigned.index, &assigned.state));
        let newer: PublishedPartitions = newer
            .map(|assigned| (assigned.index, Some(as_published(&assigned.state))))
            .collect();
        if !newer.is_empty() {
            topic_records(image, &assigned.name, assigned.id, newer, &mut records);
        }
    }
    records
}

/// A state without what UpdateMetadata does not contain, so that the later request changes nothing.
fn as_published(state: &PartitionImage) -> PartitionImage {
    PartitionImage {
        removing: Vec::new(),
        adding: Vec::new(),
        ..state.clone()
    }
}

fn broker_records(
    image: &MetadataImage,
    me: BrokerId,
    live: &[UpdateMetadataBroker<'_>],
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for broker in live {
        let known = image.broker(BrokerId(broker.id));
        let endpoints = endpoints(broker);
        let rack = broker.rack.as_deref();
        let is_known = known.is_some_and(|known| {
            !known.fenced && known.endpoints == endpoints && known.rack.as_deref() == rack
        });
        if !is_known {
            // The request has no broker epochs.
            records.push(broker_record(&RegisteredBroker {
                id: BrokerId(broker.id),
                epoch: known.map_or(BrokerEpoch::NONE, |known| known.epoch),
                incarnation: known.map_or(Uuid::ZERO, |known| known.incarnation),
                endpoints,
                features: Vec::new(),
                rack: rack.map(str::to_owned),
                fenced: false,
                in_controlled_shutdown: false,
                log_dirs: known.map_or(Vec::new(), |known| known.log_dirs.clone()),
                is_migrating_zk_broker: false,
                min_insync_replicas: None,
                compares_logs: false,
                early_fencing: EarlyFencing::Never,
                cordoned_log_dirs: None,
            }));
        }
    }
    for known in image.brokers() {
        let (id, epoch) = (known.id.0, known.epoch.0);
        if live.iter().any(|live| live.id == id) {
            continue;
        }
        // The own registration remains, since the controller will learn of it.
        if known.id != me {
            records.push(MetadataRecord::UnregisterBroker(UnregisterBrokerRecord {
                broker_id: id,
                broker_epoch: epoch,
            }));
        } else if !known.fenced {
            records.push(MetadataRecord::FenceBroker(FenceBrokerRecord { id, epoch }));
        }
    }
    records
}

/// The records of brokers that `image` has with another epoch than that of their registration.
pub fn epoch_records(
    image: &MetadataImage,
    registered: &BTreeMap<BrokerId, BrokerEpoch>,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for (id, epoch) in registered {
        if let Some(known) = image.broker(*id)
            && known.epoch != *epoch
        {
            records.push(broker_record(&RegisteredBroker {
                epoch: *epoch,
                ..RegisteredBroker::clone(known)
            }));
        }
    }
    records
}

/// Before version 3 listeners are named for their security protocols.
fn endpoints(broker: &UpdateMetadataBroker<'_>) -> Vec<AdvertisedEndpoint> {
    let port = |port: i32| u16::try_from(port).unwrap_or_default();
    if broker.endpoints.is_empty() {
        return vec![AdvertisedEndpoint {
            name: SECURITY_PROTOCOLS[0].into(),
            host: broker.v0_host.to_string(),
            port: port(broker.v0_port),
            security_protocol: 0,
        }];
    }
    let endpoints = broker.endpoints.iter().map(|endpoint| {
        let protocol = usize::try_from(endpoint.security_protocol).ok();
        let protocol = protocol.and_then(|protocol| SECURITY_PROTOCOLS.get(protocol));
        AdvertisedEndpoint {
            name: match &*endpoint.listener {
                "" => protocol.map_or(String::new(), |name| (*name).to_owned()),
                name => name.to_owned(),
            },
            host: endpoint.host.to_string(),
            port: port(endpoint.port),
            security_protocol: endpoint.security_protocol,
        }
    });
    endpoints.collect()
}

fn published(state: &UpdateMetadataPartitionState<'_>) -> Option<PartitionImage> {
    if state.leader == DELETED {
        return None;
    }
    let directory = |replica| match state.offline_replicas.contains(replica) {
        true => DIRECTORY_LOST,
        false => DIRECTORY_MIGRATING,
    };
    Some(PartitionImage {
        replicas: broker_ids(&state.replicas),
        directories: state.replicas.iter().map(directory).collect(),
        isr: broker_ids(&state.isr),
        removing: Vec::new(),
        adding: Vec::new(),
        leader: (state.leader >= 0).then_some(BrokerId(state.leader)),
        recovery: LeaderRecoveryState::Recovered,
        leader_epoch: LeaderEpoch(state.leader_epoch),
        partition_epoch: PartitionEpoch(state.zk_version),
        eligible_leaders: Vec::new(),
        unclean: Vec::new(),
        elr: Vec::new(),
        last_eligible_leaders: Vec::new(),
        restored_end: None,
        move_rate: 0,
    })
}

/// Adds the records that change partitions of a topic. A topic ends with its last partition.
fn topic_records(
    image: &MetadataImage,
    name: &str,
    given: Option<Uuid>,
    changed: PublishedPartitions,
    records: &mut Vec<MetadataRecord>,
) {
    let known = image.topic(name);
    let id = given
        .or_else(|| known.map(|topic| topic.id))
        .unwrap_or_else(|| substitute_id(name));
    // Of another topic of this name nothing remains, but a topic may get its id later.
    let same = known.filter(|topic| topic.id == id || wire_topic_id(topic.id).is_zero());
    let of_same = |index| same.and_then(|topic: &Arc<TopicImage>| topic.partition(index));
    let is_removed = |index| matches!(changed.get(&index), Some(None));
    let mut indexes = changed.keys().copied();
    let removes = indexes.any(|index| is_removed(index) && of_same(index).is_some());
    let is_begun_again = removes || known.is_none_or(|topic| topic.id != id);
    let mut remaining = BTreeMap::new();
    if is_begun_again && let Some(same) = same {
        let kept = same.partitions.iter().filter(|(at, _)| !is_removed(**at));
        remaining.extend(kept.map(|(index, state)| (*index, Cow::Borrowed(state))));
    }
    for (index, state) in changed {
        if let Some(state) = state
            && (is_begun_again || of_same(index) != Some(&state))
        {
            remaining.insert(index, Cow::Owned(state));
        }
    }
    if is_begun_again {
        if remaining.is_empty() {
            let removed = known.map(|topic| RemoveTopicRecord { topic_id: topic.id });
            records.extend(removed.map(MetadataRecord::RemoveTopic));
            return;
        }
        records.push(topic_record(name, id));
    }
    let partitions = remaining.iter();
    records.extend(partitions.map(|(index, state)| partition_record(id, *index, state)));
}

#[cfg(test)]
mod tests;
