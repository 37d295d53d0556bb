//! Keeps a KRaft broker from leading with logs that lack committed records, such as those of a backup. The controller
//! elects the last in-sync replica whatever its log has, and the followers would delete the rest.
//!
//! 1. The start notes the log ends of the last in-sync replicas in `node/state/replica_comparisons`. One that ends before its own
//!    checkpoint of the high watermark was replaced, unless the power has failed, and needs no comparison.
//! 2. Before the broker is unfenced, it asks the other replicas that are running (`inter_broker/query_replica_logs`).
//! 3. The others are asked once they are unfenced. The partition leads meanwhile, but they must not truncate their logs.
//! 4. A replica that lacks records is assigned to a directory that no broker has (`metadata/assign_directories`), so
//!    that its partition has no leader.
//!
//! chiplog's controller ends that state by comparing all logs. So there any sign of an older log is enough for step 4,
//! also of an eligible replica.
//!
//! With `eligible.leader.replicas.version` 1 the ISR is empty instead, and Kafka's controller also elects the replicas
//! in its own list. All steps apply to those and to the last leader.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::outbound::endpoint::endpoint_of;
use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};
use broker::shard_requests::offset_lookup::epoch_of_last_record;
use cluster::inter_broker::query_replica_logs::{ComparedReplicaLogs, query};
use cluster::kraft::report_log_ends::newer_epoch;
use cluster::metadata::assign_directories::{
    is_candidate, replaces_last_in_sync, report_directories,
};
use controller::image::{LeaderRecoveryState, MetadataImage, PartitionImage};
use controller::replica_directories::{are_recorded, directory_of, directory_of_incomplete_log};
use node::SharedNodeState;
use node::state::kraft_status::KraftBrokerStatus;
use node::state::replica_comparisons::PendingReplicaComparison;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset};
use replication::EpochEnd;
use replication::missing_committed::missing_up_to;
use ring::event::oneshot;

use super::load_logs::ShardAssignedLog;
use super::lost_logs::NAMED_MAX;
use super::restored_directories::LastRun;

/// How long a start tries to ask a follower that is not fenced.
const START_DELAY_MAX: Duration = Duration::from_secs(10);
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How long a follower that cannot be asked is kept from truncating its log.
const HOLD_MAX: Duration = Duration::from_secs(30);

/// Notes the last in-sync and the eligible replicas among `logs`, before any of them can lead.
pub(super) fn note_log_ends(
    node: &SharedNodeState,
    image: &MetadataImage,
    logs: &[Vec<ShardAssignedLog>],
    last_run: &LastRun,
) {
    // Without directories in the metadata, a single replica cannot be kept from being elected.
    if !are_recorded(image) {
        return;
    }
    let (me, mut replaced, mut newer) = (node.broker_id, Vec::new(), Vec::new());
    let is_compared = image.broker(me).is_some_and(|it| it.compares_logs);
    for assigned @ ShardAssignedLog { key, log, .. } in logs.iter().flatten() {
        // An unclean election has given up what the others have. Its mark stays until one of them is in sync.
        let state = key.state_in(image).filter(|state| {
            is_candidate(me, state) && state.recovery == LeaderRecoveryState::Recovered
        });
        let Some(state) = state.filter(|state| !replaces_last_in_sync(node, state, log)) else {
            continue;
        };
        // Retention can have deleted the records of an epoch that began with an unclean election.
        let emptied = || log.latest_epoch().filter(|_| log.log_end_offset().0 > 0);
        let epoch = epoch_of_last_record(log).or_else(emptied);
        let comparison = PendingReplicaComparison {
            key: *key,
            at_start: EpochEnd {
                epoch: epoch.unwrap_or(LeaderEpoch::NONE),
                end: log.log_end_offset(),
            },
            held_since: None,
        };
        let (name, end) = (log.topic_partition(), log.log_end_offset());
        let directory = node.directories.id_of(log);
        let is_without_reboot = last_run.without_reboot.contains(&directory);
        // An ordinary power loss leaves gaps in a journal that is not synced.
        let has_lost_journal =
            log.has_lost_synced_journal() || log.has_lost_journal() && is_without_reboot;
        let found = FoundLog {
            end,
            committed: (node.directories.initial_high_watermark(log)).filter(|it| *it > end),
            had_records: node.directories.had_records(name),
            is_put_back: assigned.is_put_back,
            is_copied: last_run.copied.contains(&directory),
            has_lost_journal,
            is_without_reboot,
        };
        let is_older = match is_compared {
            true => found.may_be_older(me, state),
            false => found.was_replaced(),
        };
        // Then the metadata is the older copy, and its in-sync replicas may have fallen behind since.
        let is_newer = is_compared && newer_epoch(log, state).is_some();
        if is_newer {
            node.comparisons.mark_incomplete(&comparison);
            newer.push(name.to_string());
        } else if is_older {
            node.comparisons.mark_incomplete(&comparison);
            replaced.push(match found.committed {
                Some(committed) => format!("{name} (log end {end}, committed up to {committed})"),
                None => format!("{name} (log end {end}, perhaps an older copy)"),
            });
        } else if state.is_last_or_in_elr(me) {
            for follower in state.replicas.iter().filter(|id| **id != me) {
                node.comparisons.add(*follower, comparison);
            }
        }
    }
    report_withheld(&replaced, "this broker had");
    for names in newer.chunks(NAMED_MAX) {
        tracing::warn!(
            "the tiered logs {} have later leader epochs than the metadata, as after the controllers were put back from a backup. \
             The controller elects the longest log once all replicas run; remove none",
            names.join(", ")
        );
    }
}

/// What the files of a log directory show of one log.
#[derive(Clone, Copy)]
struct FoundLog {
    end: Offset,
    /// The high watermark of the checkpoint, if it is beyond `end`.
    committed: Option<Offset>,
    /// A checkpoint shows that the log was not empty.
    had_records: bool,
    /// Its directory is from a backup.
    is_put_back: bool,
    /// Its directory is in [`LastRun::copied`].
    is_copied: bool,
    /// A replay could not bring back its last records.
    has_lost_journal: bool,
    /// Its directory is in [`LastRun::without_reboot`].
    is_without_reboot: bool,
}

impl FoundLog {
    /// Whether an older log has taken its place. Kafka's controller compares no logs, so a sign is not enough.
    fn was_replaced(self) -> bool {
        self.committed.is_some() && self.end > Offset::ZERO && self.is_without_reboot
    }

    /// Whether it lacks committed records, was deleted, or may be from a backup.
    fn may_be_older(self, me: BrokerId, state: &PartitionImage) -> bool {
        if self.committed.is_some() || self.has_lost_journal {
            return true;
        }
        // A newer directory that returns looks older than the run on its backup, which has not led.
        let shorter_marks =
            directory_of_incomplete_log(Offset::ZERO)..directory_of_incomplete_log(self.end);
        if directory_of(state, me).is_some_and(|it| shorter_marks.contains(&it)) {
            return false;
        }
        // With a second candidate, the controller compares a copy like any log that was not closed.
        let could_lead_alone = || state.eligible().next().is_none();
        self.is_put_back
            || (self.is_copied && could_lead_alone())
            || (self.end == Offset::ZERO && self.had_records)
    }
}

/// Returns when the running followers were asked, and the controller cannot elect the replicas that lack their
/// records. The broker must be fenced until then. The remaining comparisons continue in the background.
pub(super) async fn compare_with_followers(shard: &Rc<Shard>, status: &Arc<KraftBrokerStatus>) {
    let (me, comparisons) = (shard.node.broker_id, &shard.node.comparisons);
    let replaced = comparisons.incomplete().into_iter();
    let replaced = replaced.map(|(key, log)| key.assigned_to(directory_of_incomplete_log(log.end)));
    report_directories(shard, replaced.collect());
    let mut first_attempts = Vec::new();
    for follower in comparisons.followers() {
        let (shard, status) = (shard.clone(), status.clone());
        let (done, attempted) = oneshot();
        first_attempts.push(attempted);
        ring::spawn(async move {
            compare_if_running(&shard, follower).await;
            done.send(());
            compare_until_done(&shard, &status, follower).await;
        });
    }
    for attempted in first_attempts {
        attempted.await;
    }
    let recorded = status.wait_until(|_| {
        let image = shard.image();
        let is_recorded = comparisons.incomplete().iter().all(|(key, at_start)| {
            let directory = Some(directory_of_incomplete_log(at_start.end));
            let state = key.state_in(&image).filter(|state| is_candidate(me, state));
            state.is_none_or(|state| directory_of(state, me) == directory)
        });
        is_recorded.then_some(())
    });
    recorded.await;
}

async fn compare_if_running(shard: &Rc<Shard>, follower: BrokerId) {
    let deadline = ring::timer::now() + START_DELAY_MAX;
    while is_unfenced(shard, follower) {
        compare(shard, follower).await;
        let partitions = shard.node.comparisons.pending_with(follower).len();
        if partitions == 0 {
            return;
        }
        if ring::timer::now() >= deadline {
            return tracing::warn!(
                partitions,
                "could not compare the last in-sync replicas with broker {} in {START_DELAY_MAX:?}; they lead \
                 meanwhile",
                follower.0
            );
        }
        ring::timer::sleep(RETRY_PAUSE).await;
    }
}

async fn compare_until_done(shard: &Rc<Shard>, status: &KraftBrokerStatus, follower: BrokerId) {
    while !shard.is_stopping() && !shard.node.comparisons.pending_with(follower).is_empty() {
        let unfenced = status.wait_until(|_| is_unfenced(shard, follower).then_some(()));
        unfenced.await;
        compare(shard, follower).await;
        ring::timer::sleep(RETRY_PAUSE).await;
    }
}

/// A fenced broker accepts no connections.
fn is_unfenced(shard: &Shard, broker: BrokerId) -> bool {
    shard.image().broker(broker).is_some_and(|it| !it.fenced)
}

/// Asks a follower once, and finishes the comparisons that this decides.
async fn compare(shard: &Rc<Shard>, follower: BrokerId) {
    let pending = still_needed(shard, follower);
    if pending.is_empty() {
        return;
    }
    let (image, comparisons) = (shard.image(), &shard.node.comparisons);
    let logs = query_in_time(shard, follower, &pending).await;
    let (mut ahead, mut given_up) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for one in pending {
        let cause = match logs.as_ref().map(|logs| logs.get(&one.key)) {
            Ok(Some(Ok(log))) => {
                match missing_up_to(one.at_start, *log) {
                    Some(committed) => ahead.push((one, committed)),
                    None => comparisons.finish(follower, &one.key),
                }
                continue;
            }
            Ok(Some(Err(error))) => error.name(),
            Ok(None) => "the response lacks the partition",
            Err(cause) => cause.as_str(),
        };
        let is_denied = cause == ErrorCode::TopicAuthorizationFailed.name();
        if is_denied || one.held_since.is_some_and(|at| at.elapsed() >= HOLD_MAX) {
            comparisons.finish(follower, &one.key);
            let topic = image.topic_by_id(one.key.topic_id);
            let name = topic.map(|topic| format!("{}-{}", topic.name, one.key.partition.0));
            given_up.entry(cause).or_default().extend(name);
        }
    }
    for (cause, names) in given_up {
        for names in names.chunks(NAMED_MAX) {
            tracing::warn!(
                "could not compare {} with broker {}: {cause}. It deletes any records that this broker lacks",
                names.join(", "),
                follower.0
            );
        }
    }
    if !ahead.is_empty() {
        let ahead = Arc::<[_]>::from(ahead);
        let request = || WithholdReplicasShardRequest {
            follower,
            ahead: ahead.clone(),
        };
        shard.broadcast(request).await;
    }
}

/// Finishes the comparisons that events have overtaken, and returns the others.
fn still_needed(shard: &Shard, follower: BrokerId) -> Vec<PendingReplicaComparison> {
    let (image, node) = (shard.image(), &shard.node);
    let mut pending = node.comparisons.pending_with(follower);
    pending.retain(|one| {
        let state = one.key.state_in(&image);
        let is_needed =
            state.is_some_and(|it| needs_comparison(node.broker_id, follower, &image, it));
        if !is_needed {
            node.comparisons.finish(follower, &one.key);
        }
        is_needed
    });
    pending
}

/// Whether `follower` could still delete committed records that this broker lacks.
fn needs_comparison(
    me: BrokerId,
    follower: BrokerId,
    image: &MetadataImage,
    state: &PartitionImage,
) -> bool {
    let is_followed = state.last_isr().contains(&me) && !state.isr.contains(&follower);
    // With the feature, Kafka's controller marks the election of the last leader after a crash as unclean.
    let keeps_records = state.recovery == LeaderRecoveryState::Recovered || image.has_elr();
    (is_followed || state.elr.contains(&me)) && keeps_records && state.replicas.contains(&follower)
}

async fn query_in_time(
    shard: &Shard,
    follower: BrokerId,
    pending: &[PendingReplicaComparison],
) -> Result<ComparedReplicaLogs, String> {
    let endpoint = endpoint_of(shard, follower).ok_or("it has no inter-broker listener")?;
    let logs = query(shard, &endpoint, pending, QUERY_TIMEOUT);
    match ring::timer::timeout(QUERY_TIMEOUT, logs).await {
        Ok(logs) => logs.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no response within {QUERY_TIMEOUT:?}")),
    }
}

/// Takes the lead from a shard's replicas for which `follower` has more committed records, up to these offsets.
struct WithholdReplicasShardRequest {
    follower: BrokerId,
    ahead: Arc<[(PendingReplicaComparison, Offset)]>,
}

impl ShardRequest for WithholdReplicasShardRequest {
    type Response = ();

    fn serve(self, shard: &Rc<Shard>, done: Responder<()>) {
        let (image, node) = (shard.image(), &shard.node);
        let (mut withheld, mut conflicting, mut assigned) = (Vec::new(), Vec::new(), Vec::new());
        for (one, committed) in self.ahead.iter() {
            let found = shard.partition(&one.key).zip(one.key.state_in(&image));
            let Some((partition, state)) = found else {
                continue;
            };
            let (name, end) = (partition.name(), one.at_start.end);
            let described = format!("{name} (log end {end}, committed up to {committed})");
            let has_grown = partition.log().is_ok_and(|log| log.log_end_offset() != end);
            if !has_grown && state.is_last_or_in_elr(node.broker_id) {
                node.comparisons.mark_incomplete(one);
                if partition.leader().is_ok() {
                    shard.step_down(&partition);
                }
                assigned.push(one.key.assigned_to(directory_of_incomplete_log(end)));
                withheld.push(described);
            } else if one.held_since.is_some() {
                conflicting.push(described);
            } else {
                // It may have copied the new records. If so it joins the ISR, and otherwise its fetch is held.
                continue;
            }
            node.comparisons.finish(self.follower, &one.key);
        }
        report_directories(shard, assigned);
        self.report(&withheld, &conflicting);
        done.put(());
    }
}

impl WithholdReplicasShardRequest {
    fn report(&self, withheld: &[String], conflicting: &[String]) {
        let follower = self.follower.0;
        report_withheld(withheld, &format!("broker {follower} has"));
        for names in conflicting.chunks(NAMED_MAX) {
            tracing::error!(
                "the replicas {} started without committed records that broker {follower} has, and have since taken \
                 new records or other in-sync replicas. Unless chiplog's controller can still elect that \
                 broker, it truncates its log. Keep a copy of any newer log directory",
                names.join(", ")
            );
        }
    }
}

/// `holder` completes "records that".
fn report_withheld(replicas: &[String], holder: &str) {
    for names in replicas.chunks(NAMED_MAX) {
        tracing::error!(
            "the replicas {} lack committed records that {holder}, so they do not lead. chiplog's controller \
             elects the longest log once enough replicas run. Under Kafka's, stop this broker and put the newer logs \
             back, or elect another replica with `chiplog leader-election --election-type unclean`",
            names.join(", ")
        );
    }
}

#[cfg(test)]
mod tests {
    use controller::MetadataRecord;
    use controller::image::ELR_VERSION;
    use controller::record::{FeatureLevelRecord, PartitionRecord};

    use super::super::test_images::ControllerKind::{Chiplog, Kafka};
    use super::super::test_images::{ME, eligible, image, state, unreplicated, with_isr};
    use super::*;

    const FOLLOWER: BrokerId = BrokerId(2);
    const INTACT: FoundLog = FoundLog {
        end: Offset(100),
        committed: None,
        had_records: true,
        is_put_back: false,
        is_copied: false,
        has_lost_journal: false,
        is_without_reboot: true,
    };
    const SHORT: FoundLog = FoundLog {
        committed: Some(Offset(101)),
        ..INTACT
    };
    const AFTER_POWER_LOSS: FoundLog = FoundLog {
        is_without_reboot: false,
        ..SHORT
    };
    const PUT_BACK: FoundLog = FoundLog {
        is_put_back: true,
        ..INTACT
    };

    fn may_be_older(log: FoundLog, partition: PartitionRecord) -> bool {
        log.may_be_older(ME, state(&image(Chiplog, partition)))
    }

    fn is_needed(partition: PartitionRecord) -> bool {
        let image = image(Kafka, partition);
        needs_comparison(ME, FOLLOWER, &image, state(&image))
    }

    #[test]
    fn a_short_log_was_replaced_unless_the_power_may_have_failed() {
        assert!(SHORT.was_replaced());
        assert!(!AFTER_POWER_LOSS.was_replaced());
        assert!(!INTACT.was_replaced());
        assert!(!PUT_BACK.was_replaced());
        // `lost_logs` decides on a missing log.
        let end = Offset::ZERO;
        assert!(!FoundLog { end, ..SHORT }.was_replaced());
    }

    #[test]
    fn any_sign_of_an_older_log_counts_under_chiplogs_controller() {
        let is_older = |log| may_be_older(log, with_isr(&[1]));
        assert!(!is_older(INTACT));
        assert!(is_older(SHORT));
        assert!(is_older(AFTER_POWER_LOSS));
        assert!(is_older(PUT_BACK));
        for had_records in [true, false] {
            let emptied = FoundLog {
                end: Offset::ZERO,
                had_records,
                ..INTACT
            };
            assert_eq!(is_older(emptied), had_records);
        }
    }

    #[test]
    fn a_copied_log_counts_as_older_only_if_it_could_lead_alone() {
        let copied = FoundLog {
            is_copied: true,
            ..INTACT
        };
        let with_eligible_follower = || PartitionRecord {
            chiplog_eligible: Some(vec![FOLLOWER.0]),
            ..with_isr(&[1])
        };
        assert!(may_be_older(copied, with_isr(&[1])));
        assert!(!may_be_older(copied, with_eligible_follower()));
    }

    #[test]
    fn a_log_that_is_longer_than_the_withheld_one_has_returned() {
        let withheld_at = |end| {
            let mut partition = with_isr(&[1]);
            partition.directories[0] = directory_of_incomplete_log(Offset(end));
            partition
        };
        assert!(!may_be_older(PUT_BACK, withheld_at(99)));
        assert!(may_be_older(PUT_BACK, withheld_at(100)));
        assert!(may_be_older(SHORT, withheld_at(99)));
    }

    #[test]
    fn a_comparison_is_needed_until_the_follower_is_in_sync_or_removed() {
        assert!(is_needed(with_isr(&[1])));
        assert!(is_needed(eligible()));
        assert!(!is_needed(with_isr(&[1, 2])));
        assert!(!is_needed(with_isr(&[2])));
        assert!(!is_needed(unreplicated()));
    }

    #[test]
    fn an_unclean_election_ends_a_comparison_unless_there_are_eligible_replicas() {
        let recovering = PartitionRecord {
            leader: ME.0,
            leader_recovery_state: 1,
            ..with_isr(&[1])
        };
        let mut image = image(Kafka, recovering);
        assert!(!needs_comparison(ME, FOLLOWER, &image, state(&image)));
        let level = FeatureLevelRecord {
            name: ELR_VERSION.into(),
            feature_level: 1,
        };
        image.apply(&MetadataRecord::FeatureLevel(level)).unwrap();
        assert!(needs_comparison(ME, FOLLOWER, &image, state(&image)));
    }
}
