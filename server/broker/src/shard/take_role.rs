//! Gives the replicas of a broker in a cluster the roles that the controller has assigned, by its request or in the
//! image. A disk that hangs delays no other replica, and a log that following would damage is not fetched.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use controller::image::PartitionImage;
use logging::repeated;
use node::directories::disk_stalls::STALL;
use protocol::error::ErrorCode;
use ring::event::oneshot;
use ring::timer::timeout;

use super::Shard;
use crate::partition::Partition;

impl Shard {
    /// Returns when each of these partitions has the role of its state in an image, or is offline.
    pub async fn take_roles(self: &Rc<Self>, roles: &[(Rc<Partition>, &PartitionImage)]) {
        let mut pending = Vec::new();
        for (partition, state) in roles {
            if !self.node.metadata_mode.has_other_brokers() {
                self.update_role(partition, state).await;
            } else if state.leader_epoch <= partition.leader_epoch() {
                self.take_role(partition, state).await;
            } else {
                // Each may wait for a write. Together they wait as long as one.
                let (shard, partition, state) = (self.clone(), partition.clone(), (*state).clone());
                let (done, taken) = oneshot();
                ring::spawn(async move {
                    let respond = |error| done.send(error);
                    shard
                        .take_role_or_go_offline(&partition, &state, respond)
                        .await;
                });
                pending.push(taken);
            }
        }
        for taken in pending {
            taken.await;
        }
    }

    /// A role is taken when the write in progress has ended. If that hangs, the replica is offline until then,
    /// since all further decisions of the controller wait for `respond`.
    pub async fn take_role_or_go_offline(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        state: &PartitionImage,
        respond: impl FnOnce(ErrorCode),
    ) {
        const CHECK_INTERVAL: Duration = Duration::from_millis(100);
        let was_leading = partition.leader().is_ok();
        let mut taking = pin!(self.take_role(partition, state));
        loop {
            if timeout(CHECK_INTERVAL, &mut taking).await.is_ok() {
                return respond(ErrorCode::None);
            }
            // During a migration the KRaft controller ignores the replicas that a response calls offline.
            let is_migrating =
                self.node.zk_broker().is_some() && self.node.kraft_control().is_some();
            if partition.hanging_for(ring::timer::now()) >= STALL && !is_migrating {
                break;
            }
        }
        tracing::error!(
            partition = %partition.name(),
            "the replica cannot take its role while its write hangs, and is offline until that ends: check the disk"
        );
        self.node.offline.add(partition.key);
        // The controller elects another leader, which will not have the records that wait here.
        if partition.leader().is_ok() {
            self.step_down(partition);
        }
        if was_leading {
            partition.reject_unwritten();
        }
        respond(ErrorCode::KafkaStorageError);
        partition.decline_leadership(taking).await;
        // No KRaft controller assigns a role again: `cluster/inter_broker/controller_client/offline_replicas` takes it.
        if !partition.is_offline() && !self.node.metadata_mode.roles_come_from_image() {
            self.node.offline.remove(&partition.key);
        }
    }

    /// Whether the log has a later leader epoch than the controller. It would be cut to the leader's length.
    pub fn is_state_behind_log(&self, partition: &Partition, state: &PartitionImage) -> bool {
        let log = partition.log().ok();
        let latest = log.as_ref().and_then(|log| log.latest_epoch());
        let Some(latest) = latest.filter(|latest| *latest > state.leader_epoch) else {
            return false;
        };
        let (store, remedy) = match self.node.kraft_broker() {
            None => (
                "ZooKeeper",
                "Stop all brokers and run `chiplog recover-zookeeper` for each",
            ),
            Some(_) if log.is_some_and(|log| log.config().tiering.is_some()) => (
                "the metadata quorum",
                "Start all its replicas, so that chiplog's controller can elect the longest log. If this line is repeated after \
                 that, see docs/recover.md",
            ),
            Some(_) => (
                "the metadata quorum",
                "Start the controllers with their newest metadata log, or remove this log while the broker is stopped",
            ),
        };
        if let Some(more) = repeated::due(format!("earlier epoch {}", partition.topic)) {
            tracing::error!(
                partition = %partition.name(),
                assigned_epoch = state.leader_epoch.0,
                log_epoch = latest.0,
                "{store} has lost the state of a partition: its log has a later leader epoch. This broker may lead it, \
                 but does not follow. {remedy}{more}"
            );
        }
        true
    }

    /// Whether a replica fetches from its leader. A broker that is about to stop does not catch up: the leader's
    /// high watermark would wait for it while it closes its logs.
    pub(super) fn may_follow(&self, partition: &Partition, state: &PartitionImage) -> bool {
        !self.is_state_behind_log(partition, state)
            && (!self.node.is_leaving() || state.isr.contains(&self.node.broker_id))
    }

    async fn take_role(self: &Rc<Self>, partition: &Rc<Partition>, state: &PartitionImage) {
        self.update_role(partition, state).await;
        // While it waited for a write, the replica may have got a later role.
        if state.leader_epoch >= partition.leader_epoch() && !self.may_follow(partition, state) {
            self.stop_following(partition);
        }
    }
}
