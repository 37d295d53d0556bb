//! The records of a consumer group in `__consumer_offsets`.

use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;

use protocol::ids::TimestampMs;
use protocol::records::group::{
    ClassicMemberMetadata, ClassicProtocol,
    ConsumerGroupCurrentMemberAssignmentValue as CurrentValue,
    ConsumerGroupCurrentMemberAssignmentValueTopicPartitions as HeldTopic,
    ConsumerGroupMemberMetadataValue as SubscriptionValue,
    ConsumerGroupMetadataValue as EpochValue,
    ConsumerGroupRegularExpressionValue as ExpressionValue,
    ConsumerGroupTargetAssignmentMemberValue as TargetValue,
    ConsumerGroupTargetAssignmentMemberValueTopicPartition as TargetTopic,
};
use protocol::wire::WireDecoder;

use super::member::{Classic, Current, Held, Interest, Subscription};
use super::{Consumer, Partition, Resolved};
use crate::group::modern::record::{Decoded, Parts, Records, read, write};
use crate::group::modern::{Progress, by_topic};

const TOPICS: i16 = 4;
const EXPRESSION: i16 = 16;

pub(in crate::group) enum Own {
    /// Kafka 4.0's list of the subscribed topics, which is only read.
    Topics,
    NoTopics,
    Expression(String, Option<Resolved>),
}

impl Records for Consumer {
    type Unit = Partition;
    type Subscription = Subscription;
    /// The hash of the subscribed topics.
    type Basis = i64;
    type Own = Own;

    const EPOCH: i16 = 3;
    const SUBSCRIPTION: i16 = 5;
    const ASSIGNMENT_EPOCH: i16 = 6;
    const TARGET: i16 = 7;
    const CURRENT: i16 = 8;
    const OWN: &[i16] = &[TOPICS, EXPRESSION];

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
        let classic = it.classic.as_ref().map(|it| {
            let protocols = it.protocols.iter().map(|(name, metadata)| ClassicProtocol {
                name: name.into(),
                metadata: metadata.into(),
            });
            ClassicMemberMetadata {
                session_timeout_ms: it.session_timeout_ms,
                supported_protocols: protocols.collect(),
            }
        });
        let value = SubscriptionValue {
            instance_id: it.instance.as_ref().map(Cow::from),
            rack_id: it.rack.as_ref().map(Cow::from),
            client_id: Cow::from(&it.client_id),
            client_host: Cow::from(&it.client_host),
            subscribed_topic_names: it.interest.names.iter().map(Cow::from).collect(),
            subscribed_topic_regex: Some(Cow::from(&it.interest.expression)),
            rebalance_timeout_ms: it.rebalance_timeout_ms,
            server_assignor: it.assignor.as_ref().map(Cow::from),
            classic_member_metadata: classic,
        };
        write(&value, SubscriptionValue::encode)
    }

    fn decode_subscription(value: &[u8]) -> Decoded<Subscription> {
        let value = read(value, SubscriptionValue::decode)?;
        // Without its tag, the field has Kafka's default: a struct without protocols.
        let classic = value
            .classic_member_metadata
            .filter(|it| !it.supported_protocols.is_empty());
        let classic = classic.map(|it| {
            let mut seen = HashSet::new();
            let protocols = it
                .supported_protocols
                .into_iter()
                .filter(|it| seen.insert(it.name.clone()));
            Classic {
                session_timeout_ms: it.session_timeout_ms,
                protocols: protocols
                    .map(|it| (it.name.into_owned(), it.metadata.into_owned()))
                    .collect(),
            }
        });
        Ok(Subscription {
            instance: value.instance_id.map(Cow::into_owned),
            rack: value.rack_id.map(Cow::into_owned),
            client_id: value.client_id.into_owned(),
            client_host: value.client_host.into_owned(),
            interest: Arc::new(Interest {
                names: value
                    .subscribed_topic_names
                    .into_iter()
                    .map(Cow::into_owned)
                    .collect(),
                expression: value
                    .subscribed_topic_regex
                    .unwrap_or_default()
                    .into_owned(),
            }),
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            assignor: value.server_assignor.map(Cow::into_owned),
            classic,
        })
    }

    fn encode_target(target: &[Partition]) -> Vec<u8> {
        let topics = by_topic(target).into_iter();
        let topics = topics.map(|(topic_id, partitions)| TargetTopic {
            topic_id,
            partitions,
        });
        let value = TargetValue {
            topic_partitions: topics.collect(),
        };
        write(&value, TargetValue::encode)
    }

    fn decode_target(value: &[u8]) -> Decoded<Vec<Partition>> {
        let value = read(value, TargetValue::decode)?;
        let topics = value.topic_partitions.iter();
        Ok(topics
            .flat_map(|it| it.partitions.iter().map(|n| (it.topic_id, *n)))
            .collect())
    }

    fn encode_current(it: &Current) -> Vec<u8> {
        let topics = |held: &Held| {
            let topics = by_topic(held.keys()).into_iter();
            let topics = topics.map(|(topic_id, partitions)| HeldTopic {
                topic_id,
                assignment_epochs: Some(partitions.iter().map(|n| held[&(topic_id, *n)]).collect()),
                partitions,
            });
            topics.collect()
        };
        let value = CurrentValue {
            member_epoch: it.epoch,
            previous_member_epoch: it.previous_epoch,
            state: it.progress as i8,
            assigned_partitions: topics(&it.assigned),
            partitions_pending_revocation: topics(&it.revoking),
        };
        write(&value, CurrentValue::encode)
    }

    fn decode_current(value: &[u8]) -> Decoded<Current> {
        let value = read(value, CurrentValue::decode)?;
        let held = |topics: &[HeldTopic]| {
            let mut held = Held::new();
            for topic in topics {
                let epochs = topic.assignment_epochs.as_deref().unwrap_or_default();
                for (at, index) in topic.partitions.iter().enumerate() {
                    let epoch = epochs.get(at).copied().unwrap_or(value.member_epoch.max(0));
                    held.insert((topic.topic_id, *index), epoch);
                }
            }
            held
        };
        Ok(Current {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            progress: Progress::of_record(value.state),
            assigned: held(&value.assigned_partitions),
            revoking: held(&value.partitions_pending_revocation),
        })
    }

    fn encode_own(own: &Own) -> Parts<'_> {
        match own {
            Own::Topics => unreachable!("it is only read"),
            Own::NoTopics => (TOPICS, None, None),
            Own::Expression(text, value) => {
                let value = value.as_ref().map(|it| ExpressionValue {
                    topics: it.topics.iter().map(Cow::from).collect(),
                    version: it.version,
                    timestamp: it.at.0,
                });
                (
                    EXPRESSION,
                    Some(text),
                    value.map(|it| write(&it, ExpressionValue::encode)),
                )
            }
        }
    }

    fn decode_own(kind: i16, key: &mut WireDecoder<'_>, value: Option<&[u8]>) -> Decoded<Own> {
        if kind == TOPICS {
            return Ok(value.map_or(Own::NoTopics, |_| Own::Topics));
        }
        let value = value.map(|it| read(it, ExpressionValue::decode));
        let resolved = value.transpose()?.map(|it| Resolved {
            topics: Arc::new(it.topics.into_iter().map(Cow::into_owned).collect()),
            version: it.version,
            at: TimestampMs(it.timestamp),
        });
        Ok(Own::Expression(key.string().to_string(), resolved))
    }
}
