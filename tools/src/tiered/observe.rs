//! Reads a bucket and the metadata of a cluster that goes on copying and deleting.
//!
//! A leader records an upload or a deletion before it begins, and again when it has ended. So the metadata is read
//! before and after the bucket: a segment that is finished in both must be there, and one in neither is not in use.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use client::{
    ClientIsolationLevel, ClientTopicMetadata, ClientTopicPartition, OffsetSpec,
    ResultsByPartition, ToolClusterClient,
};
use protocol::error::ErrorCode;
use protocol::ids::{Offset, Uuid};
use protocol::topic_name::REMOTE_LOG_METADATA;
use remote::inventory::Stored;
use remote::{block_on, in_parallel};
use tiering::{Index, Segment, State};

use crate::tiered::bucket::Bucket;
use crate::tiered::metadata_topic::MetadataTopic;
use crate::tool_error::ToolResult;

/// A topic id and a partition.
pub type Key = (Uuid, i32);

#[derive(Default)]
pub struct Observation {
    pub topics: BTreeMap<Uuid, String>,
    /// The offsets that are only in the store, for each partition whose leader has responded. One that is being
    /// restored does not.
    pub remote_offsets: BTreeMap<Key, Range<Offset>>,
    pub log_ends: BTreeMap<Key, Offset>,
    pub before: BTreeMap<Key, Index>,
    pub stored: Vec<Stored>,
    /// What the objects of the cluster's topics hold, or what is wrong with them.
    pub inspected: BTreeMap<(Key, Uuid), Result<Segment, String>>,
    pub after: BTreeMap<Key, Index>,
}

impl Observation {
    pub fn of(client: &mut ToolClusterClient, bucket: &Bucket) -> ToolResult<Observation> {
        let topics = client.all_topics()?;
        let local_starts = offsets(client, &topics, OffsetSpec::EarliestLocal)?;
        let mut metadata = MetadataTopic::new(metadata_offsets(client, OffsetSpec::Earliest)?);
        let mut read = |client: &mut ToolClusterClient| {
            let ends = metadata_offsets(client, OffsetSpec::Latest)?;
            metadata
                .read_to(client, &ends)
                .map(|()| metadata.indexes.clone())
        };
        let before = read(client)?;
        let stored = bucket.segments()?;
        let ids = BTreeSet::from_iter(topics.iter().map(|it| it.id));
        let listed = || stored.iter().filter(|it| ids.contains(&it.name.topic_id));
        let results = block_on(in_parallel(listed().map(|it| it.inspect(&bucket.store))));
        let mut inspected = BTreeMap::new();
        for (stored, result) in listed().zip(results) {
            inspected.insert((key_of(stored), stored.name.id), result?);
        }
        let after = read(client)?;
        let starts = offsets(client, &topics, OffsetSpec::Earliest)?;
        let tiered = BTreeSet::from_iter(stored.iter().map(key_of).chain(after.keys().copied()));
        let ends = offsets(client, &topics, OffsetSpec::Latest)?;
        let (mut remote_offsets, mut log_ends) = (BTreeMap::new(), BTreeMap::new());
        for (id, at) in topics
            .iter()
            .flat_map(|it| it.all_partitions().map(|at| (it.id, at)))
        {
            match [&starts, &local_starts, &ends].map(|it| it.get(&at)) {
                [Some(Ok(start)), Some(Ok(local)), Some(Ok(end))] => {
                    log_ends.insert((id, at.partition), Offset(*end));
                    remote_offsets.insert((id, at.partition), Offset(*start)..Offset(*local));
                }
                [Some(Err(error)), ..] | [_, Some(Err(error)), _] | [.., Some(Err(error))]
                    if tiered.contains(&(id, at.partition)) =>
                {
                    client
                        .warn_lacking(&format!("{at} is not checked for gaps and orphans"), error);
                }
                _ => {}
            }
        }
        let topics = topics.into_iter().map(|it| (it.id, it.name)).collect();
        Ok(Observation {
            topics,
            remote_offsets,
            log_ends,
            before,
            stored,
            inspected,
            after,
        })
    }

    /// The states of a segment before and after the bucket was read.
    pub fn states(&self, key: &Key, segment: Uuid) -> [Option<State>; 2] {
        [&self.before, &self.after].map(|it| it.get(key)?.state(segment))
    }

    /// Says so if a log ends before the segment that was uploaded last.
    pub fn shortening(&self, key: &Key) -> Option<String> {
        let all = self
            .inspected
            .range((*key, Uuid::ZERO)..=(*key, Uuid([u8::MAX; 16])));
        let last = all
            .flat_map(|it| it.1)
            .max_by_key(|it| (it.event_time, it.end))?;
        let end = self.log_ends.get(key).filter(|end| **end < last.end)?;
        let (topic, last) = (&last.id.partition.topic, last.end.0 - 1);
        Some(format!(
            "{topic}-{} ends at offset {end}, but the bucket has records up to {last}",
            key.1
        ))
    }

    /// The remote offsets for which the metadata has no segment.
    pub fn gaps(&self, key: &Key) -> Vec<Range<Offset>> {
        let wanted = self.remote_offsets.get(key).cloned().unwrap_or_default();
        let finished = self
            .after
            .get(key)
            .into_iter()
            .flat_map(|it| it.finished_after(Offset::ZERO));
        tiering::gaps(finished.map(|it| it.start..it.end), wanted)
    }
}

pub fn key_of(stored: &Stored) -> Key {
    (stored.name.topic_id, stored.name.partition)
}

fn offsets(
    client: &mut ToolClusterClient,
    topics: &[ClientTopicMetadata],
    spec: OffsetSpec,
) -> ToolResult<ResultsByPartition<i64>> {
    let wanted = topics
        .iter()
        .flat_map(|it| it.all_partitions())
        .map(|at| (at, spec));
    Ok(client.list_offsets(&wanted.collect(), ClientIsolationLevel::ReadUncommitted)?)
}

/// Empty in a cluster that has never tiered.
fn metadata_offsets(
    client: &mut ToolClusterClient,
    spec: OffsetSpec,
) -> ToolResult<BTreeMap<ClientTopicPartition, i64>> {
    let topic = match client.topic(REMOTE_LOG_METADATA) {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            return Ok(BTreeMap::new());
        }
        topic => topic?,
    };
    offsets(client, &[topic], spec)?
        .into_iter()
        .map(|(at, offset)| Ok((at, offset?)))
        .collect()
}
