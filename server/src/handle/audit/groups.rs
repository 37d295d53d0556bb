//! The audit rules for deleted groups, and for offsets that are reset or deleted.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::BuildHasher;
use std::time::{Duration, Instant};

use broker::request::ApiRequest;
use broker::shard::Shard;
use broker::shard::services::PerShardService;
use node::audit::Activity::{Delete, Update};
use protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
};
use protocol::messages::delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
};
use protocol::messages::offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use protocol::messages::offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse};
use protocol::wire::{Layout, WireDecoder};

use super::{Errors, Rule};

/// A connection that commits this often for a group is taken for a consumer, until it pauses for [`PAUSE`].
const COMMITS_MAX: u32 = 10;
const PAUSE: Duration = Duration::from_secs(600);
const COMMITTERS_MAX: usize = 16 * 1024;

/// The connections of a shard that commit offsets without being members, which Kafka calls simple consumers.
///
/// A tool that resets offsets sends the same request as a consumer that assigns its partitions itself. Only the consumer
/// repeats it every few seconds.
#[derive(Default)]
pub struct SimpleConsumers {
    /// By the hash of the address and the group: the number of commits, and the time of the last.
    commits: RefCell<HashMap<u64, (u32, Instant)>>,
}

impl PerShardService for SimpleConsumers {}

pub static DELETE: Rule = Rule::new(Delete, "delete a group", |exchange, changes| {
    let (_, response) =
        exchange.decode(DeleteGroupsRequest::decode, DeleteGroupsResponse::decode)?;
    for group in &response.results {
        changes.add(("Group", &group.group_id), group.error_code, "");
    }
    Ok(())
});

pub static SET_OFFSETS: Rule = Rule {
    applies: may_be_reset,
    ..Rule::new(Update, "set a group's offsets", |exchange, changes| {
        let (request, response) =
            exchange.decode(OffsetCommitRequest::decode, OffsetCommitResponse::decode)?;
        let results = response.topics.iter().flat_map(|topic| {
            let (key, partitions) = ((&*topic.name, topic.topic_id), topic.partitions.iter());
            partitions.map(move |it| ((key, it.partition_index), it.error_code))
        });
        let errors = Errors::new(0, results);
        for topic in &request.topics {
            let offsets = topic.partitions.iter().map(|it| {
                let error = errors.of(&((&*topic.name, topic.topic_id), it.partition_index));
                (
                    error,
                    format!("{}={}", it.partition_index, it.committed_offset),
                )
            });
            let name = exchange.topic_name(&topic.name, topic.topic_id);
            changes.add_parts(("Group", &request.group_id), &of_topic(&name), offsets);
        }
        Ok(())
    })
};

pub static DELETE_OFFSETS: Rule =
    Rule::new(Delete, "delete a group's offsets", |exchange, changes| {
        let (request, response) =
            exchange.decode(OffsetDeleteRequest::decode, OffsetDeleteResponse::decode)?;
        let results = response.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|it| ((&*topic.name, it.partition_index), it.error_code))
        });
        let errors = Errors::new(response.error_code, results);
        for topic in &request.topics {
            let indexes = topic.partitions.iter().map(|it| it.partition_index);
            let indexes = indexes.map(|index| (errors.of(&(&*topic.name, index)), index));
            changes.add_parts(
                ("Group", &request.group_id),
                &of_topic(&topic.name),
                indexes,
            );
        }
        Ok(())
    });

pub static SET_SHARE_OFFSETS: Rule = Rule::new(
    Update,
    "set a share group's offsets",
    |exchange, changes| {
        let (request, response) = exchange.decode(
            AlterShareGroupOffsetsRequest::decode,
            AlterShareGroupOffsetsResponse::decode,
        )?;
        let results = response.responses.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|it| ((&*topic.topic_name, it.partition_index), it.error_code))
        });
        let errors = Errors::new(response.error_code, results);
        for topic in &request.topics {
            let offsets = topic.partitions.iter().map(|it| {
                let error = errors.of(&(&*topic.topic_name, it.partition_index));
                (error, format!("{}={}", it.partition_index, it.start_offset))
            });
            changes.add_parts(
                ("Group", &request.group_id),
                &of_topic(&topic.topic_name),
                offsets,
            );
        }
        Ok(())
    },
);

pub static DELETE_SHARE_OFFSETS: Rule = Rule::new(
    Delete,
    "delete a share group's offsets",
    |exchange, changes| {
        let (request, response) = exchange.decode(
            DeleteShareGroupOffsetsRequest::decode,
            DeleteShareGroupOffsetsResponse::decode,
        )?;
        let results = response.responses.iter();
        let results = results.map(|it| (&*it.topic_name, it.error_code));
        let errors = Errors::new(response.error_code, results);
        let topics = request.topics.iter().map(|it| &*it.topic_name);
        let topics = topics.map(|name| (errors.of(&name), name));
        changes.add_parts(("Group", &request.group_id), "topics", topics);
        Ok(())
    },
);

fn of_topic(name: &str) -> String {
    format!("topic {name}, partitions")
}

fn may_be_reset(shard: &Shard, request: &ApiRequest) -> bool {
    let mut decoder = WireDecoder::new(&request.frame[request.body_at..]);
    decoder.set_layout(Layout::of(
        request.version(),
        request.api.spec().flexible_from,
    ));
    // Version 0 has no generation, and is rejected.
    let (group, generation) = (decoder.string(), decoder.i32());
    if generation >= 0 {
        return false;
    }
    // These keep their connections, and never consume.
    let client_id = request.client_id();
    if client_id == status::CONSOLE_CLIENT_ID || client_id.starts_with("adminclient-") {
        return true;
    }
    let committers = shard.service::<SimpleConsumers>();
    let key = (committers.commits.borrow().hasher()).hash_one((request.peer, group));
    committers.add(key, ring::timer::now()) <= COMMITS_MAX
}

impl SimpleConsumers {
    /// Returns the number of commits since the last pause.
    fn add(&self, key: u64, now: Instant) -> u32 {
        let mut all = self.commits.borrow_mut();
        if all.len() == COMMITTERS_MAX && !all.contains_key(&key) {
            all.clear();
        }
        let (commits, last) = all.entry(key).or_insert((0, now));
        let before = if now - *last < PAUSE { *commits } else { 0 };
        (*commits, *last) = (before.saturating_add(1), now);
        *commits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_are_counted_again_after_a_pause() {
        let (committers, start) = (SimpleConsumers::default(), Instant::now());
        let times = [0, 1, 2, 4].map(|halves| start + PAUSE / 2 * halves);
        assert_eq!(times.map(|now| committers.add(7, now)), [1, 2, 3, 1]);
    }
}
