//! Opens, changes and removes the partitions of a shard, as an image or a controller's request requires.
//!
//! 1. [`Shard::prepare_log`] creates a log, unless it was loaded at startup. [`Shard::open_partition`]
//!    assigns a role.
//! 2. [`Shard::update_role`] changes the role.
//! 3. [`Shard::close_partition`] ends it and returns the log. [`Shard::delete_partition`] deletes that too.
//!
//! Must not know where roles come from. A task that creates or closes a log holds [`Shard::log_creation`].

use std::rc::Rc;
use std::sync::Arc;

use config::topic_log::TopicSettings;
use controller::image::PartitionImage;
use engine::log::Log;
use engine::{LogOpenError, TopicPartition};
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::{Offset, Uuid};
use replication::role_change_effects::{ReplicaRoleKind, RoleAction};

use super::Shard;
use crate::partition::{OpenPartitionArgs, Partition, restoration};

/// Why a partition has no open log. The id is the one that a new log stores for its topic.
#[derive(Clone, Copy, Debug)]
pub enum MissingLogReason {
    NewReplica(Uuid),
    /// The replica is not new, so its log may be in a directory that is unavailable.
    Missing(Uuid),
    /// The log could not be created or opened before.
    Failed,
}

impl Shard {
    /// Creates or opens a log on a helper thread.
    pub async fn prepare_log<'a>(
        &self,
        topic: &Arc<str>,
        key: TopicIdPartition,
        settings: &'a TopicSettings,
        absence: MissingLogReason,
    ) -> Result<OpenPartitionArgs<'a>, LogOpenError> {
        let directories = self.node.directories.clone();
        let name = TopicPartition::new(topic, key.partition);
        let config = settings.log.clone();
        let log = ring::offload(move || match absence {
            MissingLogReason::NewReplica(id) => directories.create_log(&name, id, config),
            MissingLogReason::Missing(id) => directories.create_missing_log(&name, id, config),
            MissingLogReason::Failed => directories.retry_log(&name, key.topic_id, config),
        });
        let log = log.await?;
        let high_watermark = match absence {
            MissingLogReason::NewReplica(_) | MissingLogReason::Missing(_) => None,
            MissingLogReason::Failed => self.node.directories.initial_high_watermark(&log),
        };
        Ok(OpenPartitionArgs {
            topic: topic.clone(),
            key,
            log,
            high_watermark,
            settings,
        })
    }

    /// Opens a partition in the role that `metadata` assigns to this node.
    pub fn open_partition(
        self: &Rc<Self>,
        opening: OpenPartitionArgs<'_>,
        metadata: &PartitionImage,
    ) -> Rc<Partition> {
        assert!(
            self.owns(&opening.key),
            "shard {} opens {}, whose owner is {:?}",
            self.id.0,
            opening.log.topic_partition(),
            self.owner_if_placed(&opening.key)
        );
        let me = self.node.broker_id;
        let deferred =
            restoration::deferred(&self.node, &opening.key, metadata, Some(&opening.log));
        let metadata = deferred.as_ref().unwrap_or(metadata);
        let partition = Partition::open(opening, me, metadata, self.log_writer.clone());
        self.add_partition(&partition);
        self.on_role_taken(&partition, ReplicaRoleKind::None);
        // In ZooKeeper mode a log with records is opened without a role.
        if self.node.kraft_broker().is_some()
            && !self.node.offline.is_refused(&partition.key)
            && !self.may_follow(&partition, metadata)
        {
            self.stop_following(&partition);
        }
        if deferred.is_some() {
            self.defer_leadership(&partition);
        }
        partition
    }

    /// Changes the role of a partition to the one that `metadata` assigns to this node, and notifies
    /// the hooks of a new role.
    pub async fn update_role(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        metadata: &PartitionImage,
    ) {
        let (before, epoch) = (partition.role_kind(), partition.leader_epoch());
        let me = self.node.broker_id;
        let deferred = partition.deferred_role(&self.node, metadata);
        partition
            .follow_metadata(me, deferred.as_ref().unwrap_or(metadata))
            .await;
        if deferred.is_some() {
            return self.defer_leadership(partition);
        }
        if partition.leader_epoch() != epoch {
            self.on_role_taken(partition, before);
        }
    }

    /// Ends the leadership of a partition before there is another leader.
    pub fn step_down(self: &Rc<Self>, partition: &Rc<Partition>) {
        partition.step_down();
        self.notify(
            partition,
            ReplicaRoleKind::Leading.changes_to(ReplicaRoleKind::Following),
        );
    }

    /// Lets a partition that follows another broker fetch nothing more in this leader epoch.
    pub fn stop_following(self: &Rc<Self>, partition: &Rc<Partition>) {
        if partition.role_kind() == ReplicaRoleKind::Following {
            self.notify(partition, &[RoleAction::EndFollowing]);
        }
    }

    /// Removes a partition from the shard, and ends all work on it. Returns its log and high watermark.
    pub async fn close_partition(self: &Rc<Self>, key: &TopicIdPartition) -> Option<(Log, Offset)> {
        let partition = self.partitions.borrow_mut().remove(key)?;
        partition.counters.on_replica_closed();
        self.notify(
            &partition,
            partition.role_kind().changes_to(ReplicaRoleKind::None),
        );
        for hook in self.hooks {
            hook.release_log(self, &partition).await;
        }
        partition.retire().await
    }

    /// Closes a partition and deletes its log. KAFKA_STORAGE_ERROR if the log could not be deleted.
    pub async fn delete_partition(
        self: &Rc<Self>,
        key: &TopicIdPartition,
    ) -> Result<(), ErrorCode> {
        let Some((log, _)) = self.close_partition(key).await else {
            return Ok(());
        };
        let directories = &self.node.directories;
        directories.forget(directories.id_of(&log));
        let (partition, disk) = (log.topic_partition().clone(), log.disk());
        let deleted = disk.offload(ring::DiskCallKind::Change, move || log.delete());
        let removal = deleted.await.map_err(|error| {
            tracing::error!(
                %partition,
                %error,
                "could not delete the log of a deleted topic; it is renamed to -stray when the \
                 topic is created again, or at the next start"
            );
            ErrorCode::KafkaStorageError
        })?;
        ring::spawn(removal.run());
        Ok(())
    }

    fn add_partition(&self, partition: &Rc<Partition>) {
        partition.set_live_brokers(&self.live_brokers.borrow());
        partition.set_demoted(self.demotion.demoted.get());
        if self.node.kraft_broker().is_some() {
            partition.replicate_before_sync();
        }
        let former = (self.partitions.borrow_mut()).insert(partition.key, partition.clone());
        if former.is_none() {
            partition.counters.on_replica_opened(&partition.topic);
        }
    }

    fn defer_leadership(self: &Rc<Self>, partition: &Rc<Partition>) {
        self.stop_following(partition);
        for hook in self.hooks {
            hook.leadership_deferred(self, partition);
        }
    }

    fn on_role_taken(self: &Rc<Self>, partition: &Rc<Partition>, before: ReplicaRoleKind) {
        self.adapt_leader_to_mode(partition);
        // A new epoch under the same leader is no change of the leadership.
        if before != ReplicaRoleKind::Leading && partition.role_kind() == ReplicaRoleKind::Leading {
            self.node.events.leaderships_taken.add(1);
        }
        self.notify(partition, before.changes_to(partition.role_kind()));
    }

    fn adapt_leader_to_mode(&self, partition: &Partition) {
        let zk_broker = self.node.zk_broker();
        if zk_broker.is_some_and(|it| it.migration().is_some()) {
            partition.on_replica_progress(|leader| leader.stop_comparing_broker_epochs());
        }
        // The metadata of a former cluster may name other replicas, which a standalone node never has.
        if !self.node.metadata_mode.has_other_brokers() {
            partition.on_replica_progress(|leader| {
                leader.lead_alone();
            });
        }
    }

    fn notify(self: &Rc<Self>, partition: &Rc<Partition>, changes: &[RoleAction]) {
        for change in changes {
            for hook in self.hooks {
                match change {
                    RoleAction::BeginLeading => hook.leadership_began(self, partition),
                    RoleAction::EndLeading => hook.leadership_ended(self, partition),
                    RoleAction::BeginFollowing => hook.following_began(self, partition),
                    RoleAction::EndFollowing => hook.following_ended(self, partition),
                }
            }
        }
    }
}
