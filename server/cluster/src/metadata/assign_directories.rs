//! Records in the metadata which log directory holds each replica of this node (KIP-858). The
//! directory is chosen after the partition is created, and logs may be moved by hand while the node
//! is down.
//!
//! A standalone node writes the records itself. A KRaft broker queues its assignments for
//! `inter_broker/controller_client/assign_replicas_to_dirs`, and checks a replica's directory again in every image that
//! changes the partition: so an assignment that was lost or overtaken is corrected.
//!
//! The directory of an empty log that replaces the last in-sync replica is not reported: the controller would elect it,
//! and the other replicas would delete their records.

use std::cell::RefCell;
use std::rc::Rc;

use broker::partition::Partition;
use broker::shard::services::OptionalService;
use broker::shard::{METADATA_SHARD, Shard};
use controller::image::{MetadataImage, PartitionImage};
use controller::replica_directories::{
    self, AssignedDirectory, directory_of, directory_of_incomplete_log,
};
use engine::log::Log;
use logging::rate_limit::LineLimit;
use node::state::integer_hash_map::TrustedKeyMap;
use node::state::kraft_status::KraftBrokerStatus;
use node::state::metadata_mode::MetadataMode;
use node::{SharedNodeState, TopicIdPartition};
use protocol::ids::{BrokerId, Offset, Uuid};
use ring::event::LocalNotify;

use crate::metadata::change::MetadataChangeShardRequest;

/// A directory that no broker has. Unlike `LOST`, which an empty log leaves as soon as it can be written, it tells
/// later starts that the replica had records.
const DIRECTORY_OF_DELETED_LOGS: Uuid = Uuid(*b"chiplog-lost-log");

/// The directories of replicas that a KRaft broker has yet to send to the controller: the newest for each
/// replica. Owned by the metadata shard.
#[derive(Default)]
pub struct UnsentReplicaDirectoryAssignments {
    by_replica: RefCell<TrustedKeyMap<TopicIdPartition, Uuid>>,
    added: LocalNotify,
}

impl OptionalService for UnsentReplicaDirectoryAssignments {}

impl UnsentReplicaDirectoryAssignments {
    /// Waits for assignments, and removes up to `count_max` of them.
    pub async fn take(&self, count_max: usize) -> Vec<AssignedDirectory> {
        while self.by_replica.borrow().is_empty() {
            self.added.wait().await;
        }
        let mut unsent = self.by_replica.borrow_mut();
        let taken = unsent.extract_if(|_, _| true).take(count_max);
        taken.map(|(key, id)| key.assigned_to(id)).collect()
    }

    /// Queues assignments again that the controller has not accepted, unless there are newer ones.
    pub fn put_back(&self, assigned: &[AssignedDirectory]) {
        let mut unsent = self.by_replica.borrow_mut();
        for one in assigned {
            unsent.entry(key_of(one)).or_insert(one.directory);
        }
    }

    fn add(&self, assigned: &[AssignedDirectory]) {
        let entries = assigned.iter().map(|one| (key_of(one), one.directory));
        self.by_replica.borrow_mut().extend(entries);
        self.added.notify();
    }
}

fn key_of(assigned: &AssignedDirectory) -> TopicIdPartition {
    TopicIdPartition::new(assigned.partition.topic, assigned.partition.index)
}

/// Returns the directory of a replica if the metadata names another one or none.
pub fn unreported_directory(
    node: &SharedNodeState,
    key: TopicIdPartition,
    recorded: &PartitionImage,
    log: &Log,
) -> Option<AssignedDirectory> {
    let directory = node.directories.id_of(log);
    let is_recorded = directory_of(recorded, node.broker_id) == Some(directory);
    let is_due =
        !is_recorded && !directory.is_zero() && !replaces_last_in_sync(node, recorded, log);
    is_due.then(|| key.assigned_to(directory))
}

/// Returns what a KRaft broker has to report about an open replica that has this state in `image`.
pub fn directory_due_for_controller(
    node: &SharedNodeState,
    image: &MetadataImage,
    partition: &Partition,
    state: &PartitionImage,
) -> Option<AssignedDirectory> {
    let (me, key) = (node.broker_id, partition.key);
    if let Some(end) = node.comparisons.incomplete_end(&key) {
        let (recorded, mark) = (directory_of(state, me), directory_of_incomplete_log(end));
        let is_settled = match state.leader {
            // The controller has compared the logs, and removed the mark.
            Some(leader) if leader == me => recorded.is_none(),
            // Kafka's controller keeps it eligible, so only the mark protects until it has caught up.
            Some(_) => recorded == Some(mark) && !state.elr.contains(&me),
            None => false,
        };
        if is_candidate(me, state) && !is_settled {
            return (recorded != Some(mark)).then(|| key.assigned_to(mark));
        }
        node.comparisons.unmark_incomplete(&key);
    }
    // A move records its directory itself.
    if node.kraft_broker().is_none() || partition.is_moving() || node.offline.contains(&key) {
        return None;
    }
    let log = partition.log().ok()?;
    let directory = node.directories.id_of(&log);
    if directory_of(state, me) != Some(directory) {
        return unreported_directory(node, key, state, &log);
    }
    // With each assignment Kafka's controller holds an election, on the directories from before it. A replica whose
    // directory was offline is therefore elected only by a second one.
    let is_active = image.broker(me).is_some_and(|it| it.is_active());
    let could_lead = is_active
        && state.leader.is_none()
        && (state.isr.contains(&me) || state.is_last_or_in_elr(me));
    could_lead.then(|| key.assigned_to(directory))
}

/// Whether a replica must not be elected, so that no directory of this broker may be recorded for it.
pub fn is_withheld(shard: &Shard, partition: &Partition) -> bool {
    let (node, image) = (&shard.node, shard.image());
    let found = partition.key.state_in(&image).zip(partition.log().ok());
    node.comparisons.incomplete_end(&partition.key).is_some()
        || found.is_some_and(|(state, log)| replaces_last_in_sync(node, state, &log))
}

/// Whether an empty or incomplete log stands for the last in-sync or an eligible replica of a KRaft cluster, whose
/// directory or log is gone. With its directory recorded it would be elected, and the other replicas would delete their records.
///
/// A partition without other replicas does get its leader: not even an unclean election could give it one later.
pub fn replaces_last_in_sync(node: &SharedNodeState, state: &PartitionImage, log: &Log) -> bool {
    static LINES: LineLimit = LineLimit::new(100, 1);
    if node.kraft_broker().is_none() || !waits_for(node.broker_id, state) {
        return false;
    }
    let end = log.log_end_offset();
    let is_incomplete =
        directory_of(state, node.broker_id) == Some(directory_of_incomplete_log(end));
    if end != Offset::ZERO && !is_incomplete {
        return false;
    }
    let (directories, partition) = (&node.directories, log.topic_partition());
    let gone = directory_of(state, node.broker_id)
        .filter(|id| !directories.usable_ids().contains(id) && !directories.is_former_id(*id));
    let Some(recorded) = gone else {
        return directories.deleted_logs().contains(partition);
    };
    if let Some(more) = LINES.due(partition) {
        let role = if state.last_isr() == [node.broker_id] {
            "last in-sync"
        } else {
            "eligible"
        };
        let cause = match recorded {
            DIRECTORY_OF_DELETED_LOGS => {
                "has lost its log. Put that back in place of the empty one while the broker is stopped"
            }
            _ if is_incomplete => {
                "lacks committed records. Put the newer log back while the broker is stopped"
            }
            _ => {
                "was in a log directory that this broker no longer has. Start the broker with that directory"
            }
        };
        tracing::error!(
            %partition,
            directory_id = %recorded,
            "the partition has no leader: its {role} replica {cause}, or elect another replica with \
             `chiplog leader-election --election-type unclean`{more}"
        );
    }
    true
}

/// Whether the replica of a starting broker can be elected without catching up, and others would have to follow it.
pub fn is_candidate(broker: BrokerId, state: &PartitionImage) -> bool {
    (state.is_last_or_in_elr(broker) || state.eligible_leaders.contains(&broker))
        && state.replicas.len() > 1
}

fn waits_for(broker: BrokerId, state: &PartitionImage) -> bool {
    state.leader.is_none() && is_candidate(broker, state)
}

/// Returns when the controller cannot elect the replicas whose logs the start has found deleted. The broker must be
/// fenced until then.
pub async fn record_deleted_logs(shard: &Rc<Shard>, status: &KraftBrokerStatus) {
    let (me, directories) = (shard.node.broker_id, &shard.node.directories);
    let unrecorded = || {
        let (image, deleted) = (shard.image(), directories.deleted_logs());
        let due = deleted.iter().filter_map(|name| {
            let key = TopicIdPartition::new(image.topic(&name.topic)?.id, name.partition);
            let state = key.state_in(&image).filter(|state| waits_for(me, state))?;
            let is_due = directory_of(state, me) != Some(DIRECTORY_OF_DELETED_LOGS);
            is_due.then(|| key.assigned_to(DIRECTORY_OF_DELETED_LOGS))
        });
        due.collect::<Vec<_>>()
    };
    report_directories(shard, unrecorded());
    let recorded = status.wait_until(|_| unrecorded().is_empty().then_some(()));
    recorded.await;
    directories.deleted_logs().clear();
}

/// Records the directories in the metadata, without waiting for it.
pub fn report_directories(shard: &Rc<Shard>, assigned: Vec<AssignedDirectory>) {
    if assigned.is_empty() {
        return;
    }
    match shard.node.metadata_mode {
        MetadataMode::Standalone => write_records(shard, assigned),
        // Metadata in ZooKeeper has no log directories.
        MetadataMode::ZooKeeper(_) | MetadataMode::KraftController(_) => {}
        MetadataMode::Kraft(_) if !replica_directories::are_recorded(&shard.image()) => {}
        MetadataMode::Kraft(_) => shard.post_to(METADATA_SHARD, move |there| {
            let unsent = there.metadata_service::<UnsentReplicaDirectoryAssignments>();
            unsent.add(&assigned);
        }),
    }
}

fn write_records(shard: &Rc<Shard>, assigned: Vec<AssignedDirectory>) {
    let node = shard.node.broker_id;
    let change = MetadataChangeShardRequest::new(move |image| {
        Ok(replica_directories::assign(image, node, &assigned))
    });
    let recorded = shard.send_request(METADATA_SHARD, change);
    ring::spawn(async move {
        if let Err(rejection) = recorded.await {
            tracing::warn!(
                error = rejection.code.name(),
                "could not record the log directories of new partitions in the cluster's metadata; retrying \
                 at the next start"
            );
        }
    });
}
