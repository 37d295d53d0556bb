//! Lets the logs of a standalone node continue after their records in tiered storage, if they come from a backup or were lost.
//! Otherwise new records would get offsets that the store has.
//!
//! Such a log is emptied, and its partition gets a restored end, from which `tiered/restore` does the rest. If the store does not
//! respond, the node starts all the same, and `tiered/compare` reports the records that are left behind.

use std::cell::Cell;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use cluster::metadata::startup_records;
use cluster::metadata::store::StandaloneMetadataStore;
use controller::newer_logs::{NewerLog, StoredEnd};
use controller::{MetadataImage, tiered};
use engine::log::Log;
use node::{TopicIdPartition, clock, entropy};
use protocol::batch::BatchView;
use protocol::ids::{LeaderEpoch, Offset, ProducerId};
use remote::inventory::Stored;
use remote::restore::{EPOCH_GAP, StoredLog, Survey};
use remote::{ErrorKind, ReadRequest, Store};
use tiering::{History, LastBatch, Relation, Segment};

use super::BrokerStartOrRunError;
use super::load_logs::ShardAssignedLog;
use crate::tiered::{Error, folder};

/// How long a store that does not respond delays the start.
const LIST_WAIT_MAX: Duration = Duration::from_secs(3);

/// What the store has beyond a log.
enum Found {
    Nothing,
    Longer(StoredLog, Relation),
    Unknown,
}

/// Also gives each partition a leader epoch that neither the records of its log nor those of the store have.
pub(super) fn continue_after_store(
    metadata: &mut dyn StandaloneMetadataStore,
    store: Option<&Store>,
    logs: &mut [Vec<ShardAssignedLog>],
) -> Result<(), BrokerStartOrRunError> {
    let (image, is_store_down) = (metadata.image(), Cell::new(false));
    let find = async |assigned: &ShardAssignedLog| match store {
        Some(store) if may_be_stored(&image, &assigned.log) => {
            find(store, assigned, &is_store_down).await
        }
        _ => Found::Nothing,
    };
    let found = remote::block_on(remote::in_parallel(logs.iter().flatten().map(find)));
    let all = logs.iter().flatten().zip(&found);
    let newer = Vec::from_iter(all.filter_map(|(assigned, found)| newer(&image, assigned, found)));
    startup_records::catch_up(metadata, &newer)?;
    for (assigned, found) in logs.iter_mut().flatten().zip(found) {
        if let Found::Longer(stored, relation @ (Relation::Stored | Relation::Earlier)) = found {
            empty(&mut assigned.log, stored.offsets.end, relation).map_err(|source| {
                BrokerStartOrRunError::System {
                    what: "could not let a log continue after its records in tiered storage",
                    source,
                }
            })?;
        }
    }
    Ok(())
}

/// A backup may be from before its topic was tiered.
fn may_be_stored(image: &MetadataImage, log: &Log) -> bool {
    let topic = &log.topic_partition().topic;
    tiered::can_be_tiered(topic) && !tiered::deletes_remote_records(image, topic)
}

async fn find(store: &Store, assigned: &ShardAssignedLog, is_store_down: &Cell<bool>) -> Found {
    if is_store_down.get() {
        return Found::Unknown;
    }
    let found = longer_log(store, assigned.key, &assigned.log).await;
    found.unwrap_or_else(|error| {
        let is_outage = matches!(&error, Error::Store(it) if it.kind == ErrorKind::Unavailable);
        if !is_store_down.replace(is_outage || is_store_down.get()) {
            tracing::warn!(
                partition = %assigned.log.topic_partition(), %error,
                "could not compare the tiered logs with the store. If they come from a backup or a disk was lost, keep producers \
                 away, and restart the node when the cause is gone: new records would take the offsets of stored ones"
            );
        }
        Found::Unknown
    })
}

async fn longer_log(store: &Store, key: TopicIdPartition, log: &Log) -> Result<Found, Error> {
    let folder = folder(&log.topic_partition().topic, key);
    // The active segment was not uploaded when this log was last written.
    let from = log.active_segment_offset();
    if !store
        .may_have_segment_from(&folder, from, LIST_WAIT_MAX)
        .await?
    {
        return Ok(Found::Nothing);
    }
    let objects = Stored::group(store.list(&folder).await?);
    if objects.iter().all(|it| it.name.start < from) {
        return Ok(Found::Nothing);
    }
    let survey = Survey::of(store, &objects).await?;
    let Some(stored) = survey
        .log
        .filter(|it| it.offsets.end > log.log_end_offset())
    else {
        return Ok(Found::Nothing);
    };
    let last_batch = compare_last_batch(store, log, &stored).await?;
    let relation = Relation::of(log.log_end_offset(), survey.last_upload_end, last_batch);
    Ok(Found::Longer(stored, relation))
}

async fn compare_last_batch(
    store: &Store,
    log: &Log,
    stored: &StoredLog,
) -> Result<LastBatch, Error> {
    let Some(last) = log.last_batch_blocking()? else {
        return Ok(LastBatch::None);
    };
    let history = History::new(stored.epochs.iter().copied(), stored.offsets.end);
    let mut segments = stored.segments.iter();
    let has_last = |it: &&Arc<Segment>| {
        it.start <= last.base_offset && history.common_end(it) > Some(last.base_offset)
    };
    let Some(segment) = segments.clone().find(has_last) else {
        let is_earlier = segments
            .any(|it| it.end == stored.offsets.end && it.max_timestamp >= last.max_timestamp);
        return Ok(if is_earlier {
            LastBatch::Earlier
        } else {
            LastBatch::Other
        });
    };
    let request = ReadRequest {
        segments: vec![segment.clone()],
        offset: last.base_offset,
        bytes_max: 1,
    };
    let batches = store.read(request).await?;
    let local = log.local_start_offset()..log.log_end_offset();
    let is_whole = stored.offsets.start <= local.start
        && stored
            .gaps
            .iter()
            .all(|it| it.start >= local.end || it.end <= local.start);
    Ok(match BatchView::first_of(&batches.bytes) {
        Ok(batch) if batch.header == last && is_whole => LastBatch::Equal,
        Ok(batch) if batch.header == last => LastBatch::Earlier,
        _ => LastBatch::Other,
    })
}

fn newer(image: &MetadataImage, assigned: &ShardAssignedLog, found: &Found) -> Option<NewerLog> {
    let now = assigned.key.state_in(image)?.leader_epoch;
    let own = assigned.log.latest_epoch().filter(|it| *it > now);
    let after = |epoch: LeaderEpoch, gap| Some(LeaderEpoch(epoch.0.saturating_add(gap)));
    let (epoch, stored) = match found {
        Found::Longer(log, relation) => {
            let end = StoredEnd {
                offset: log.offsets.end,
                producer_id: log.producers.highest_id.unwrap_or(ProducerId(0)),
            };
            (
                own.max(after(log.last_epoch(), EPOCH_GAP)),
                (*relation != Relation::Diverged).then_some(end),
            )
        }
        // If this is a backup, the next epochs are in the store. A random gap also differs from that of an earlier start.
        Found::Unknown if assigned.log.config().tiering.is_some() => {
            let random = entropy::random_u64() % (10 * EPOCH_GAP) as u64;
            (after(own.unwrap_or(now), EPOCH_GAP + random as i32), None)
        }
        Found::Unknown | Found::Nothing => (own, None),
    };
    Some(NewerLog {
        topic_id: assigned.key.topic_id,
        index: assigned.key.partition,
        epoch: epoch?,
        stored,
    })
}

fn empty(log: &mut Log, stored_end: Offset, relation: Relation) -> io::Result<()> {
    let (partition, end) = (log.topic_partition().clone(), log.log_end_offset());
    if relation == Relation::Earlier {
        let copy = log.copy_end(log.local_start_offset())?;
        tracing::warn!(
            %partition, to = %copy.display(),
            "tiered storage no longer has all records of this log, so they were moved; `chiplog dump-log` prints them"
        );
    }
    for removal in log.truncate_fully_and_start_at(log.log_start_offset(), clock::now_ms())? {
        removal.run_blocking();
    }
    tracing::warn!(
        %partition,
        "the log ended at offset {end}, as after a backup was put back or a disk was lost. It continues at offset {stored_end}, after \
         its records in tiered storage. Later records were only on the former disk"
    );
    Ok(())
}
