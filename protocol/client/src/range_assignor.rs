//! Kafka's range assignor, and the subscriptions and assignments that members of a classic group exchange.

use std::collections::BTreeSet;

use protocol::records::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolAssignmentTopicPartition,
    ConsumerProtocolSubscription,
};
use protocol::wire::{EncodeError, WireEncoder};

/// The assignor's name in JoinGroup and SyncGroup.
pub const NAME: &str = "range";
/// The version of encoded subscriptions and assignments.
const PROTOCOL_VERSION: i16 = 1;

/// Assigns the partitions of a topic: members, sorted by id, get contiguous ranges, and the first
/// ones get one more partition if there is a remainder.
pub fn assign<'m>(members: &[&'m str], partitions: usize) -> Vec<(&'m str, Vec<i32>)> {
    let members: BTreeSet<&str> = members.iter().copied().collect();
    let divisor = members.len().max(1);
    let (each, left) = (partitions / divisor, partitions % divisor);
    let mut next = 0;
    let take = |(at, member)| {
        let count = each + usize::from(at < left);
        let run = (next..next + count).map(|index| index as i32).collect();
        next += count;
        (member, run)
    };
    members.into_iter().enumerate().map(take).collect()
}

/// Encodes a subscription to these topics.
pub fn subscription(topics: &[String]) -> Vec<u8> {
    let subscription = ConsumerProtocolSubscription {
        topics: topics.iter().map(|topic| topic.as_str().into()).collect(),
        ..Default::default()
    };
    with_version(|encoder| subscription.encode(encoder, PROTOCOL_VERSION))
}

/// Encodes the assignment of these topics' partitions to one member.
pub fn assignment(topics: impl IntoIterator<Item = (String, Vec<i32>)>) -> Vec<u8> {
    let topic = |(topic, partitions): (String, _)| ConsumerProtocolAssignmentTopicPartition {
        topic: topic.into(),
        partitions,
    };
    let assignment = ConsumerProtocolAssignment {
        assigned_partitions: topics.into_iter().map(topic).collect(),
        user_data: None,
    };
    with_version(|encoder| assignment.encode(encoder, PROTOCOL_VERSION))
}

fn with_version(write: impl FnOnce(&mut WireEncoder) -> Result<(), EncodeError>) -> Vec<u8> {
    let mut encoder = WireEncoder::new();
    encoder.i16(PROTOCOL_VERSION);
    write(&mut encoder).expect("version 1 is supported");
    encoder.finish().bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_contiguous_and_the_first_members_get_the_remainder() {
        let expected = [("a", vec![0, 1, 2]), ("b", vec![3, 4])];
        assert_eq!(assign(&["b", "a"], 5), expected);
        let expected = [("a", vec![0]), ("b", vec![]), ("c", vec![])];
        assert_eq!(assign(&["a", "b", "c"], 1), expected);
    }
}
