//! Records segments of existing topics again, after `__remote_log_metadata` was deleted or has lost records.

use std::io::Write;
use std::sync::Arc;

use client::ToolClusterClient;
use protocol::ids::{TimestampMs, Uuid};
use remote::{block_on, in_parallel};
use tiering::{Event, State};

use super::bucket::{Bucket, by_partition, by_topic};
use super::observe::{Observation, key_of};
use crate::clock;
use crate::tool_error::{ToolError, ToolResult};

/// For each partition, the events of the complete segments that have offsets which the metadata lacks.
pub fn plan(
    client: &mut ToolClusterClient,
    bucket: &Bucket,
    topics: &[Uuid],
    out: &mut dyn Write,
) -> ToolResult<Vec<Vec<Event>>> {
    if topics.is_empty() {
        return Ok(Vec::new());
    }
    let (seen, mut all) = (Observation::of(client, bucket)?, Vec::new());
    let chosen = by_topic(&seen.stored).filter(|it| topics.contains(&it[0].name.topic_id));
    for stored in chosen.flat_map(by_partition) {
        let key = key_of(&stored[0]);
        if let Some(text) = seen.shortening(&key) {
            return Err(ToolError::message(format!(
                "{text}. An existing log is not replaced: stop its producers, do not delete the topic, and restore it in \
                 a new cluster (docs/restore.md). Nothing was changed."
            )));
        }
        let (gaps, mut events, mut count) = (seen.gaps(&key), Vec::new(), 0);
        let is_unfinished = |id| {
            seen.states(&key, id)
                .iter()
                .flatten()
                .all(|it| *it == State::CopyStarted)
        };
        let unfinished = stored.iter().filter(|it| is_unfinished(it.name.id));
        for inspected in block_on(in_parallel(unfinished.map(|it| it.inspect(&bucket.store)))) {
            if let Ok(segment) = inspected?.map(Arc::new)
                && gaps
                    .iter()
                    .any(|gap| segment.start < gap.end && gap.start < segment.end)
            {
                events.extend(
                    seen.states(&key, segment.id.uuid)[1]
                        .is_none()
                        .then(|| Event::Add(segment.clone())),
                );
                events.push(Event::update(
                    &segment,
                    State::CopyFinished,
                    segment.broker,
                    TimestampMs(clock::now_millis()),
                ));
                count += 1;
            }
        }
        if count > 0 {
            writeln!(
                out,
                "Segments of {}-{} to add to the metadata: {count}",
                stored[0].name.topic, key.1
            )?;
            all.push(events);
        }
    }
    Ok(all)
}
