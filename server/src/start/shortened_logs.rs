//! Lets the logs of a standalone node continue after their records in tiered storage, if they come from a backup or were lost.
//! Otherwise new records would get offsets that the store has.
//!
//! Such a log is emptied, and its partition gets a restored end, from which `tiered/restore` does the rest. If the store does not
//! respond, the node starts all the same, and `tiered/compare` reports the records that are left behind.

use std::cell::OnceCell;
use std::io;
use std::time::Duration;

use controller::MetadataImage;
use controller::newer_logs::{NewerLog, StoredEnd};
use engine::log::Log;
use protocol::batch::BatchView;
use protocol::ids::{LeaderEpoch, Offset, ProducerId};
use remote::inventory::Stored;
use remote::restore::{StoredLog, Survey};
use remote::{ReadRequest, Store};
use tiering::History;

use super::BrokerStartOrRunError;
use super::load_logs::ShardAssignedLog;
use crate::clock;
use crate::metadata::startup_records;
use crate::metadata::store::StandaloneMetadataStore;
use crate::partition::TopicIdPartition;
use crate::tiered::folder;

/// How long a store that does not respond delays the start.
const LIST_WAIT_MAX: Duration = Duration::from_secs(3);

/// How a log relates to a longer one in the store.
#[derive(Clone, Copy, PartialEq)]
enum Relation {
    /// The store has all its records.
    Stored,
    /// It is an earlier state of that log, with records that the store no longer has.
    Earlier,
    /// It has other records at the same offsets.
    Diverged,
}

/// Also gives each partition a later leader epoch than the records of its log and of the store have.
pub(super) fn continue_after_store(
    metadata: &mut dyn StandaloneMetadataStore,
    store: Option<&Store>,
    logs: &mut [Vec<ShardAssignedLog>],
) -> Result<(), BrokerStartOrRunError> {
    let (image, failure) = (metadata.image(), OnceCell::new());
    let find = async |assigned: &ShardAssignedLog| {
        let store =
            store.filter(|_| failure.get().is_none() && is_tiered(&image, &assigned.log))?;
        let found = longer_log(store, assigned.key, &assigned.log).await;
        found.map_err(|error| failure.set(error)).ok()?
    };
    let found = remote::block_on(remote::in_parallel(logs.iter().flatten().map(find)));
    if let Some(error) = failure.get() {
        tracing::warn!(
            %error,
            "could not compare the tiered logs with the store. If they come from a backup or a disk was lost, keep producers away and \
             restart the node when the store is back: new records would take the offsets of stored ones"
        );
    }
    let newer = |(assigned, found): (&ShardAssignedLog, &Option<_>)| {
        newer(&image, assigned, found.as_ref())
    };
    let newer = Vec::from_iter(logs.iter().flatten().zip(&found).filter_map(newer));
    startup_records::catch_up(metadata, &newer)?;
    for (assigned, found) in logs.iter_mut().flatten().zip(found) {
        if let Some((stored, relation)) = found.filter(|it| it.1 != Relation::Diverged) {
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

fn is_tiered(image: &MetadataImage, log: &Log) -> bool {
    controller::tiered::is_tiered(image, &log.topic_partition().topic)
}

async fn longer_log(
    store: &Store,
    key: TopicIdPartition,
    log: &Log,
) -> Result<Option<(StoredLog, Relation)>, Box<dyn std::error::Error>> {
    let folder = folder(&log.topic_partition().topic, key);
    // The active segment was not uploaded when this log was last written.
    let from = log.active_segment_offset();
    if !store
        .may_have_segment_from(&folder, from, LIST_WAIT_MAX)
        .await?
    {
        return Ok(None);
    }
    let objects = Stored::group(store.list(&folder).await?);
    if objects.iter().all(|it| it.name.start < from) {
        return Ok(None);
    }
    let survey = Survey::of(store, &objects).await?;
    let Some(stored) = survey
        .log
        .filter(|it| it.offsets.end > log.log_end_offset())
    else {
        return Ok(None);
    };
    let relation = relation(store, log, &stored).await?;
    Ok(Some((stored, relation)))
}

/// Leader epochs do not show it, since a node that starts from a backup uses them again. The last batch does.
async fn relation(
    store: &Store,
    log: &Log,
    stored: &StoredLog,
) -> Result<Relation, Box<dyn std::error::Error>> {
    let Some(last) = log.last_batch_blocking()? else {
        return Ok(Relation::Stored);
    };
    let history = History::new(stored.epochs.iter().copied(), stored.offsets.end);
    let mut segments = stored.segments.iter();
    let has_last = |it: &&std::sync::Arc<tiering::Segment>| {
        it.start <= last.base_offset && history.common_end(it) > Some(last.base_offset)
    };
    let Some(segment) = segments.clone().find(has_last) else {
        let is_earlier = segments
            .any(|it| it.end == stored.offsets.end && it.max_timestamp >= last.max_timestamp);
        return Ok(if is_earlier {
            Relation::Earlier
        } else {
            Relation::Diverged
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
        Ok(batch) if batch.header == last && is_whole => Relation::Stored,
        Ok(batch) if batch.header == last => Relation::Earlier,
        _ => Relation::Diverged,
    })
}

fn newer(
    image: &MetadataImage,
    assigned: &ShardAssignedLog,
    found: Option<&(StoredLog, Relation)>,
) -> Option<NewerLog> {
    let now = assigned.key.state_in(image)?.leader_epoch;
    let own = assigned.log.latest_epoch().filter(|it| *it > now);
    let continued = found.filter(|it| it.1 != Relation::Diverged);
    Some(NewerLog {
        topic_id: assigned.key.topic_id,
        index: assigned.key.partition,
        epoch: own.max(found.map(|it| {
            LeaderEpoch(
                it.0.last_epoch()
                    .0
                    .saturating_add(remote::restore::EPOCH_GAP),
            )
        }))?,
        stored: continued.map(|(it, _)| StoredEnd {
            offset: it.offsets.end,
            producer_id: it.producers.highest_id.unwrap_or(ProducerId(0)),
        }),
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
