//! Finds producers that keep writing small requests to one other shard, as those with a sticky partitioner or with
//! one partition do. Passing such a request to its owner costs about as much as its append.

use bytes::Bytes;
use protocol::api::ApiKey;
use protocol::messages::produce::in_frame::ProduceRequest;

use crate::request::peek_body;
use crate::shard::{Shard, ShardId};

/// Larger requests cost more to receive than to pass on, so they stay spread over the shards.
const FRAME_BYTES_MAX: usize = 16 * 1024;
/// The requests in a row after which a connection moves. Random keys on two shards seldom reach this.
const REQUESTS_BEFORE_MOVE: u8 = 6;
/// The requests that are not decoded after a streak has ended.
const REQUESTS_SKIPPED: u8 = 8;

/// The latest produce requests in a row that all belong to one other shard.
#[derive(Default)]
pub struct OwnerStreak {
    owner_and_requests: Option<(ShardId, u8)>,
    requests_to_skip: u8,
}

impl OwnerStreak {
    /// Counts a request on the shard `here`. Returns its owner if the connection should move there.
    pub fn add(
        &mut self,
        here: ShardId,
        only_owner: impl FnOnce() -> Option<ShardId>,
    ) -> Option<ShardId> {
        if self.requests_to_skip > 0 {
            self.requests_to_skip -= 1;
            return None;
        }
        let other = only_owner().filter(|owner| *owner != here);
        let streak = match (other, self.owner_and_requests.take()) {
            (Some(owner), None) => Some((owner, 1)),
            (Some(owner), Some((last, requests))) if owner == last => Some((owner, requests + 1)),
            _ => None,
        };
        if streak.is_some_and(|(_, requests)| requests < REQUESTS_BEFORE_MOVE) {
            self.owner_and_requests = streak;
            return None;
        }
        self.requests_to_skip = REQUESTS_SKIPPED;
        streak.map(|(owner, _)| owner)
    }
}

/// The shard that owns all partitions of a small produce request, if there is one.
pub fn only_owner(frame: &Bytes, shard: &Shard) -> Option<ShardId> {
    if frame.len() > FRAME_BYTES_MAX {
        return None;
    }
    let request = peek_body(ApiKey::Produce, frame, ProduceRequest::decode)?;
    let mut only = None;
    for topic in request.topic_data.iter() {
        let route = match topic.topic_id.is_zero() {
            true => shard.route_by_name(&topic.name)?,
            false => shard.route_by_id(topic.topic_id)?,
        };
        for part in topic.partition_data.iter() {
            let (_, owner) = route.partition(shard, part.index).ok()?;
            if *only.get_or_insert(owner) != owner {
                return None;
            }
        }
    }
    only
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers of the requests that move a connection of shard 0, and how many requests were decoded.
    fn moves(owners: impl Iterator<Item = Option<usize>>) -> (Vec<usize>, usize) {
        let (mut streak, mut here) = (OwnerStreak::default(), ShardId(0));
        let (mut moves, mut decoded) = (Vec::new(), 0);
        for (number, owner) in owners.enumerate() {
            let only_owner = || {
                decoded += 1;
                owner.map(ShardId)
            };
            if let Some(to) = streak.add(here, only_owner) {
                assert_eq!(Some(to.0), owner);
                here = to;
                moves.push(number);
            }
        }
        (moves, decoded)
    }

    #[test]
    fn a_sticky_producer_follows_its_partition() {
        let (moves, _) = moves((0..300).map(|number| Some((1 + number / 100) % 3)));
        assert_eq!(moves.len(), 3);
        assert!(moves.iter().all(|number| number % 100 < 15), "{moves:?}");
    }

    #[test]
    fn other_producers_stay_and_few_of_their_requests_are_decoded() {
        let patterns: [fn(usize) -> Option<usize>; 4] = [
            |_| Some(0),
            |_| None,
            |number| Some(number % 2),
            |number| Some(1 + number % 3),
        ];
        for owner in patterns {
            let (moves, decoded) = moves((0..1000).map(owner));
            assert!(moves.is_empty(), "{moves:?}");
            assert!(decoded <= 201, "{decoded}");
        }
    }
}
