//! Says in the active controller's log which partitions wait for a comparison of their logs and how that has ended, and
//! drops eligible replicas that are outdated. Runs on the controller's shard.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use broker::shard::Shard;
use controller::kraft_control::leaderless::{Wait, drop_outdated_eligible, waiting};
use controller::{MetadataImage, MetadataRecord, MetadataRecordsAndResponse};
use logging::rate_limit::LineLimit;
use protocol::ids::{BrokerId, PartitionIndex};

use super::controller_timers::decide;
use super::voter::KraftVoterHandle;

const INTERVAL: Duration = Duration::from_secs(1);
/// The number of partitions that a line names.
const NAMED_MAX: usize = 50;

/// The names of partitions, by what they wait for.
type WaitingPartitionNames = BTreeMap<Wait, Vec<String>>;

pub async fn watch_forever(shard: Rc<Shard>) {
    let voter = KraftVoterHandle::of(&shard);
    let (status, mut reported) = (&voter.status, WaitingPartitionNames::new());
    loop {
        status.node.wait_until(|_| status.led_epoch()).await;
        ring::timer::sleep(INTERVAL).await;
        if !drop_outdated_eligible(&voter.committed().image).is_empty() {
            let dropped = decide(&shard, |context, _| {
                let records = drop_outdated_eligible(context.image);
                Ok(MetadataRecordsAndResponse {
                    records,
                    outcome: (),
                })
            });
            // After a loss of the lead, the next controller does it.
            let _ = dropped.await;
        }
        let (image, mut found) = (voter.committed().image, WaitingPartitionNames::new());
        if status.led_epoch().is_some() {
            status.with_sessions(|sessions| {
                for ((topic, index, _), mut wait) in waiting(&image, sessions) {
                    let (Wait::Absent(ids) | Wait::MissingLogs(ids) | Wait::Reports(ids)) =
                        &mut wait;
                    ids.sort_unstable();
                    let names = found.entry(wait).or_default();
                    names.push(format!("{}-{}", topic.name, index.0));
                }
            });
        }
        for (wait, names) in &found {
            if reported.get(wait) != Some(names) {
                report_wait(wait, names);
            }
        }
        reported = found;
    }
}

/// The partitions that waited in `image` and get a leader from the `records` of a heartbeat, by that leader.
pub fn elected_by(image: &MetadataImage, records: &[MetadataRecord]) -> BTreeMap<i32, Vec<String>> {
    let mut elected = BTreeMap::<_, Vec<_>>::new();
    for record in records {
        if let MetadataRecord::PartitionChange(change) = record
            && change.leader >= 0
            && let Some(topic) = image.topic_by_id(change.topic_id)
            && let Some(before) = topic.partition(PartitionIndex(change.partition_id))
            && before.awaits_log_ends()
            && (!before.unclean.is_empty() || !before.last_isr().contains(&BrokerId(change.leader)))
        {
            let names = elected.entry(change.leader).or_default();
            names.push(format!("{}-{}", topic.name, change.partition_id));
        }
    }
    elected
}

/// Logs the result of [`elected_by`], once the records are committed.
pub fn report_elected(elected: &BTreeMap<i32, Vec<String>>) {
    static LINES: LineLimit = LineLimit::new(100, 10);
    for (leader, names) in elected {
        if let Some(more) = LINES.due(leader) {
            tracing::info!(
                count = names.len(),
                partitions = %first_of(names),
                "elected broker {leader}, which has the longest available log{more}"
            );
        }
    }
}

fn report_wait(wait: &Wait, names: &[String]) {
    let (brokers, awaited) = match wait {
        Wait::Absent(ids) => (
            ids,
            "to return with usable logs, since the running replicas may lack records",
        ),
        Wait::MissingLogs(ids) => (
            ids,
            "to get its newest logs back, which had all committed records",
        ),
        Wait::Reports(ids) => (ids, "to report the ends of its logs"),
    };
    let brokers = Vec::from_iter(brokers.iter().map(|id| id.0.to_string())).join(", ");
    let (count, partitions) = (names.len(), first_of(names));
    if matches!(wait, Wait::Reports(_)) {
        return tracing::info!(count, %partitions, "no leader: waiting for broker {brokers} {awaited}");
    }
    tracing::warn!(
        count, %partitions,
        "no leader: waiting for broker {brokers} {awaited}. If that is not possible, \
         `chiplog leader-election --election-type unclean` elects the longest running log, and may lose records"
    );
}

fn first_of(names: &[String]) -> String {
    names[..names.len().min(NAMED_MAX)].join(",")
}
