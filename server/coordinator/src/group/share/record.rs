//! The records of a share group in `__consumer_offsets`.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::ids::Uuid;
use protocol::records::group::{
    ShareGroupCurrentMemberAssignmentValue as CurrentValue,
    ShareGroupCurrentMemberAssignmentValueTopicPartitions as HeldTopic,
    ShareGroupMemberMetadataValue as SubscriptionValue, ShareGroupMetadataValue as EpochValue,
    ShareGroupStatePartitionMetadataValue as PartitionsValue,
    ShareGroupStatePartitionMetadataValueTopicInfo as DeletingTopic, TopicPartitionsInfo,
};
use protocol::wire::WireDecoder;

use super::partitions::{Partitions, TopicState};
use super::{Share, Subscription};
use crate::group::consumer::Consumer;
use crate::group::modern::record::{Decoded, Parts, Records, read, write};
use crate::group::modern::{Current, Partition, by_topic};

const PARTITIONS: i16 = 15;

impl Records for Share {
    type Unit = Partition;
    type Subscription = Subscription;
    /// The hash of the subscribed topics.
    type Basis = i64;
    type Own = Option<Partitions>;

    const SUBSCRIPTION: i16 = 10;
    const EPOCH: i16 = 11;
    const ASSIGNMENT_EPOCH: i16 = 12;
    const TARGET: i16 = 13;
    const CURRENT: i16 = 14;
    const OWN: &[i16] = &[PARTITIONS];

    fn encode_epoch(epoch: i32, metadata_hash: i64) -> Vec<u8> {
        let value = EpochValue {
            epoch,
            metadata_hash,
        };
        write(&value, EpochValue::encode)
    }

    fn decode_epoch(value: &[u8]) -> Decoded<(i32, i64)> {
        read(value, EpochValue::decode).map(|it| (it.epoch, it.metadata_hash))
    }

    fn encode_subscription(it: &Subscription) -> Vec<u8> {
        let value = SubscriptionValue {
            rack_id: it.rack.as_ref().map(Cow::from),
            client_id: Cow::from(&it.client_id),
            client_host: Cow::from(&it.client_host),
            subscribed_topic_names: it.names.iter().map(Cow::from).collect(),
        };
        write(&value, SubscriptionValue::encode)
    }

    fn decode_subscription(value: &[u8]) -> Decoded<Subscription> {
        let value = read(value, SubscriptionValue::decode)?;
        let names = value.subscribed_topic_names.into_iter();
        Ok(Subscription {
            rack: value.rack_id.map(Cow::into_owned),
            client_id: value.client_id.into_owned(),
            client_host: value.client_host.into_owned(),
            names: Arc::new(names.map(Cow::into_owned).collect()),
        })
    }

    /// The layout is that of consumer groups.
    fn encode_target(target: &[Partition]) -> Vec<u8> {
        Consumer::encode_target(target)
    }

    fn decode_target(value: &[u8]) -> Decoded<Vec<Partition>> {
        Consumer::decode_target(value)
    }

    fn encode_current(it: &Current<Partition>) -> Vec<u8> {
        let topics = by_topic(it.assigned.keys()).into_iter();
        let topics = topics.map(|(topic_id, partitions)| HeldTopic {
            topic_id,
            partitions,
        });
        let value = CurrentValue {
            member_epoch: it.epoch,
            previous_member_epoch: it.previous_epoch,
            state: it.progress as i8,
            assigned_partitions: topics.collect(),
        };
        write(&value, CurrentValue::encode)
    }

    fn decode_current(value: &[u8]) -> Decoded<Current<Partition>> {
        let value = read(value, CurrentValue::decode)?;
        let topics = value.assigned_partitions.iter();
        let assigned = topics.flat_map(|it| it.partitions.iter().map(|n| ((it.topic_id, *n), 0)));
        Ok(Current {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            assigned: assigned.collect(),
            ..Current::default()
        })
    }

    fn encode_own(own: &Option<Partitions>) -> Parts<'_> {
        (PARTITIONS, None, own.as_ref().map(encode_partitions))
    }

    fn decode_own(_: i16, _: &mut WireDecoder<'_>, value: Option<&[u8]>) -> Decoded<Self::Own> {
        value.map(decode_partitions).transpose()
    }
}

fn encode_partitions(partitions: &Partitions) -> Vec<u8> {
    let mut value = PartitionsValue::default();
    for (id, state) in partitions {
        let listed = |indexes: &BTreeSet<i32>| {
            (!indexes.is_empty()).then(|| TopicPartitionsInfo {
                topic_id: *id,
                topic_name: Cow::from(&state.name),
                partitions: indexes.iter().copied().collect(),
            })
        };
        value
            .initializing_topics
            .extend(listed(&state.initializing));
        value.initialized_topics.extend(listed(&state.initialized));
        if state.is_deleting {
            value.deleting_topics.push(DeletingTopic {
                topic_id: *id,
                topic_name: Cow::from(&state.name),
            });
        }
    }
    write(&value, PartitionsValue::encode)
}

fn decode_partitions(value: &[u8]) -> Decoded<Partitions> {
    fn entry<'a>(all: &'a mut Partitions, id: Uuid, name: &str) -> &'a mut TopicState {
        all.entry(id).or_insert_with(|| TopicState {
            name: name.to_owned(),
            ..TopicState::default()
        })
    }
    // Kafka lists any negative index that AlterShareGroupOffsets has named.
    let valid = |indexes: Vec<i32>| indexes.into_iter().filter(|it| *it >= 0).collect();
    let (value, mut all) = (read(value, PartitionsValue::decode)?, Partitions::new());
    for it in value.initializing_topics {
        entry(&mut all, it.topic_id, &it.topic_name).initializing = valid(it.partitions);
    }
    for it in value.initialized_topics {
        entry(&mut all, it.topic_id, &it.topic_name).initialized = valid(it.partitions);
    }
    for it in value.deleting_topics {
        entry(&mut all, it.topic_id, &it.topic_name).is_deleting = true;
    }
    Ok(all)
}
