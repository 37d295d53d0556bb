//! The records of a consumer group in `__consumer_offsets`. A key begins with its type, a value with its version.

use std::borrow::Cow;
use std::collections::HashSet;
use std::rc::Rc;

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
    ConsumerGroupTargetAssignmentMetadataValue as AssignmentEpochValue,
};
use protocol::wire::{DecodeError, WireDecoder};

use super::member::{Classic, Current, Held, Interest, Progress, Subscription, by_topic};
use super::{Partition, Resolved};
use crate::group::record::{known_version, version_of};
use crate::state_machine::{CoordinatorRecord, CoordinatorReplayError, encoded};
use crate::time::CoordinatorPastEventTime;

const EPOCH: i16 = 3;
const TOPICS: i16 = 4;
const SUBSCRIPTION: i16 = 5;
const ASSIGNMENT_EPOCH: i16 = 6;
const TARGET: i16 = 7;
const CURRENT: i16 = 8;
const EXPRESSION: i16 = 16;
const VALUE_VERSION: i16 = 0;

/// Whether a record is that of [`Change::Current`].
pub fn is_assignment(record: &CoordinatorRecord) -> bool {
    record.key.starts_with(&CURRENT.to_be_bytes())
}

/// What one record says. `None` is a tombstone.
#[derive(Clone, Debug)]
pub enum Change {
    /// The group's epoch and the hash of its topics.
    Epoch(Option<(i32, i64)>),
    /// Kafka 4.0's list of the subscribed topics, which is only read.
    Topics,
    NoTopics,
    Subscription(Rc<str>, Option<Subscription>),
    AssignmentEpoch(Option<(i32, Option<CoordinatorPastEventTime>)>),
    Target(Rc<str>, Option<Vec<Partition>>),
    Current(Rc<str>, Option<Current>),
    Expression(String, Option<Resolved>),
}

macro_rules! value {
    ($value:expr) => {
        encoded(VALUE_VERSION, |to, version| $value.encode(to, version))
    };
}

impl Change {
    pub fn encode(&self, group: &str) -> CoordinatorRecord {
        let (kind, name, value) = match self {
            Self::Epoch(value) => {
                let value = value.map(|(epoch, metadata_hash)| EpochValue {
                    epoch,
                    metadata_hash,
                });
                (EPOCH, None, value.map(|it| value!(it)))
            }
            Self::Topics => unreachable!("it is only read"),
            Self::NoTopics => (TOPICS, None, None),
            Self::Subscription(id, value) => (
                SUBSCRIPTION,
                Some(&**id),
                value.as_ref().map(encode_subscription),
            ),
            Self::AssignmentEpoch(value) => {
                let value = value.map(|(assignment_epoch, at)| AssignmentEpochValue {
                    assignment_epoch,
                    assignment_timestamp: at.map_or(0, |it| it.wall.0),
                });
                (ASSIGNMENT_EPOCH, None, value.map(|it| value!(it)))
            }
            Self::Target(id, value) => (TARGET, Some(&**id), value.as_deref().map(encode_target)),
            Self::Current(id, value) => (CURRENT, Some(&**id), value.as_ref().map(encode_current)),
            Self::Expression(text, value) => {
                let value = value.as_ref().map(|it| ExpressionValue {
                    topics: it.topics.iter().map(Cow::from).collect(),
                    version: it.version,
                    timestamp: it.at.0,
                });
                (EXPRESSION, Some(&**text), value.map(|it| value!(it)))
            }
        };
        // No key is flexible, and `heartbeat` has limited the lengths.
        let mut key = kind.to_be_bytes().to_vec();
        for text in [Some(group), name].into_iter().flatten() {
            key.extend(
                i16::try_from(text.len())
                    .expect("a string of a request")
                    .to_be_bytes(),
            );
            key.extend(text.as_bytes());
        }
        CoordinatorRecord { key, value }
    }

    /// The group and its change; `None` for a record of another kind.
    pub fn decode(
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<(Rc<str>, Change)>, CoordinatorReplayError> {
        let mut key = WireDecoder::new(key);
        let kind = version_of(&mut key)?;
        if !(EPOCH..=CURRENT).contains(&kind) && kind != EXPRESSION {
            return Ok(None);
        }
        let group = Rc::from(&*key.string());
        let change = match kind {
            EPOCH => {
                Self::Epoch(read(value, EpochValue::decode)?.map(|it| (it.epoch, it.metadata_hash)))
            }
            TOPICS if value.is_some() => Self::Topics,
            TOPICS => Self::NoTopics,
            SUBSCRIPTION => Self::Subscription(
                Rc::from(&*key.string()),
                read(value, SubscriptionValue::decode)?.map(subscription),
            ),
            ASSIGNMENT_EPOCH => {
                Self::AssignmentEpoch(read(value, AssignmentEpochValue::decode)?.map(|it| {
                    let at = Some(TimestampMs(it.assignment_timestamp)).filter(|it| it.0 != 0);
                    (
                        it.assignment_epoch,
                        at.map(CoordinatorPastEventTime::recorded),
                    )
                }))
            }
            TARGET => Self::Target(
                Rc::from(&*key.string()),
                read(value, TargetValue::decode)?.map(target),
            ),
            CURRENT => Self::Current(
                Rc::from(&*key.string()),
                read(value, CurrentValue::decode)?.map(current),
            ),
            _ => Self::Expression(
                key.string().to_string(),
                read(value, ExpressionValue::decode)?.map(|it| Resolved {
                    topics: it.topics.into_iter().map(Cow::into_owned).collect(),
                    version: it.version,
                    at: TimestampMs(it.timestamp),
                }),
            ),
        };
        key.status()?;
        Ok(Some((group, change)))
    }
}

fn read<'a, T>(
    value: Option<&'a [u8]>,
    decode: fn(&mut WireDecoder<'a>, i16) -> Result<T, DecodeError>,
) -> Result<Option<T>, CoordinatorReplayError> {
    let Some(mut decoder) = value.map(WireDecoder::new) else {
        return Ok(None);
    };
    let version = version_of(&mut decoder)?;
    decode(&mut decoder, version)
        .map(Some)
        .map_err(known_version)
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
    value!(value)
}

fn subscription(value: SubscriptionValue<'_>) -> Subscription {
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
    Subscription {
        instance: value.instance_id.map(Cow::into_owned),
        rack: value.rack_id.map(Cow::into_owned),
        client_id: value.client_id.into_owned(),
        client_host: value.client_host.into_owned(),
        interest: Rc::new(Interest {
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
    }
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
    value!(value)
}

fn target(value: TargetValue) -> Vec<Partition> {
    let topics = value.topic_partitions.iter();
    let mut target: Vec<_> = topics
        .flat_map(|it| it.partitions.iter().map(|n| (it.topic_id, *n)))
        .collect();
    target.sort_unstable();
    target.dedup();
    target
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
    value!(value)
}

fn current(value: CurrentValue) -> Current {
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
    Current {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        progress: match value.state {
            0 => Progress::Stable,
            2 => Progress::Unreleased,
            // A member in a state of a later release takes no step before it has listed its partitions.
            _ => Progress::Unrevoked,
        },
        assigned: held(&value.assigned_partitions),
        revoking: held(&value.partitions_pending_revocation),
    }
}
