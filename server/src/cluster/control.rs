//! The control queue: serves the controller's requests LeaderAndIsr, StopReplica and UpdateMetadata one
//! after another, whatever connection they come from. It runs on the metadata shard.
//!
//! LeaderAndIsr and StopReplica change the partitions of the node: the queue sends requests to the shards
//! that own them, and each decides by the partition's epoch (`replication::control_request`). UpdateMetadata
//! only changes the metadata that clients receive.
//!
//! Invariant: nothing here needs a response from ZooKeeper, which may be unavailable.

mod assign;
mod former_topic;
mod local_topics;
mod new_topics;
mod stop;
#[cfg(test)]
mod tests;
mod topic_ids;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use controller::member::{
    AssignedTopic, ControllerFence, RequestEpochs, StoppedPartition, published_records, shown_id,
};
use controller::{Image, Record};
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::update_metadata::UpdateMetadataRequest;
use replication::control_request::{Replica, ReplicaLog};
use ring::event::Event;

use crate::cluster::live_image::LiveImage;
use crate::cluster::verification::Verifier;
use crate::cluster::zookeeper::ZooKeeper;
use crate::metadata::publish::publish;
use crate::partition::PartitionKey;
use crate::shard::Shard;
use crate::shard::mail::{AnswerSender, Question};
use crate::shard::task_queue::TaskQueue;
use local_topics::LocalTopics;

/// Serves the controller's requests one at a time, on the metadata shard.
pub struct ControlLane {
    queue: Rc<TaskQueue>,
    fence: RefCell<ControllerFence>,
    topics: LocalTopics,
    image: Arc<LiveImage>,
    zookeeper: Arc<dyn ZooKeeper>,
    requests_max: usize,
    verifier: Arc<Verifier>,
    /// Notified when requests for the present registration are no longer admitted.
    revoked: Event,
}

/// Assigns roles to partitions (LeaderAndIsr). Returns an error code for each partition, in the
/// order of the request, or with one for the whole request.
pub struct AssignRoles {
    /// The epochs of the request.
    pub epochs: RequestEpochs,
    /// The partitions by topic.
    pub topics: Arc<[AssignedTopic]>,
}

/// Stops replicas, and deletes them if requested (StopReplica). The response is as for [`AssignRoles`].
pub struct StopReplicas {
    /// The epochs of the request.
    pub epochs: RequestEpochs,
    pub partitions: Arc<[StoppedPartition]>,
}

/// Replaces the live brokers and changes topics in the image (UpdateMetadata).
pub struct UpdateImage(pub UpdateMetadataRequest<'static>);

impl Question for AssignRoles {
    type Answer = Result<Vec<ErrorCode>, ErrorCode>;

    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<Self::Answer>) {
        ControlLane::run(shard, done, async move |lane, shard| {
            lane.admit(&shard, self.epochs)?;
            if let Some(member) = shard.node.member() {
                member.on_roles();
            }
            Ok(lane.assign(&shard, &self.topics).await)
        });
    }
}

impl Question for StopReplicas {
    type Answer = Result<Vec<ErrorCode>, ErrorCode>;

    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<Self::Answer>) {
        ControlLane::run(shard, done, async move |lane, shard| {
            lane.admit(&shard, self.epochs)?;
            Ok(lane.stop(&shard, &self.partitions).await)
        });
    }
}

impl Question for UpdateImage {
    type Answer = Result<(), ErrorCode>;

    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<Self::Answer>) {
        ControlLane::run(shard, done, async move |lane, shard| {
            let UpdateImage(request) = self;
            lane.admit(&shard, RequestEpochs::from(&request))?;
            let (controller, me) = (request.controller_id, shard.node.broker_id);
            if let Some(member) = shard.node.member() {
                member.follow_controller(BrokerId(controller.max(BrokerId::NONE.0)));
            }
            let decide = move |image: &Image| published_records(image, me, &request);
            lane.change_image(&shard, decide).await
        });
    }
}

impl ControlLane {
    /// Creates a queue that changes this image. `requests_max` limits the concurrent requests to ZooKeeper.
    pub fn new(
        image: Arc<LiveImage>,
        zookeeper: Arc<dyn ZooKeeper>,
        requests_max: usize,
        fence: ControllerFence,
        verifier: Arc<Verifier>,
    ) -> ControlLane {
        ControlLane {
            queue: Rc::default(),
            fence: RefCell::new(fence),
            topics: LocalTopics::default(),
            image,
            zookeeper,
            requests_max,
            verifier,
            revoked: Event::new(),
        }
    }

    /// Waits until a request was rejected because of a wrong ZooKeeper. The broker has to register again then.
    pub async fn revoked(shard: &Shard) {
        ControlLane::of(shard).revoked.wait().await;
    }

    fn of(shard: &Shard) -> &ControlLane {
        let lane = shard.part::<Option<ControlLane>>().as_ref();
        lane.expect("the controller's requests go to the metadata shard of a member")
    }

    /// Serves a request after all earlier ones.
    fn run<A: Send + 'static>(
        shard: &Rc<Shard>,
        done: AnswerSender<A>,
        serve: impl AsyncFnOnce(&ControlLane, Rc<Shard>) -> A + 'static,
    ) {
        let of_task = shard.clone();
        ControlLane::of(shard).queue.add(async move {
            let lane = ControlLane::of(&of_task);
            done.put(serve(lane, of_task.clone()).await);
        });
    }

    fn admit(&self, shard: &Shard, request: RequestEpochs) -> Result<(), ErrorCode> {
        let registered = shard.node.broker_epoch(&shard.image());
        // The request may come from a controller that uses the same ZooKeeper.
        if self.verifier.has_mismatch() {
            self.fence.borrow_mut().revoke(registered);
            self.revoked.notify();
            tracing::info!(
                "refused a request of a controller: this broker has not found the right ZooKeeper"
            );
            return Err(ErrorCode::StaleBrokerEpoch);
        }
        let admitted = self.fence.borrow_mut().admit(request, registered);
        admitted.inspect_err(|error| {
            tracing::info!(
                controller_epoch = request.controller.0,
                broker_epoch = %request.broker,
                error = error.name(),
                "refused an obsolete request of a controller"
            );
        })
    }

    /// Changes the image by the records that `decide` returns, and publishes it.
    async fn change_image(
        &self,
        shard: &Rc<Shard>,
        decide: impl FnOnce(&Image) -> Vec<Record> + Send + 'static,
    ) -> Result<(), ErrorCode> {
        let image = self.image.clone();
        // After a start or an election the request has every partition of the cluster.
        match ring::compute(move || image.change(decide)).await {
            Ok(()) => {
                publish(shard).await;
                Ok(())
            }
            Err(error) => {
                tracing::error!(
                    %error,
                    "the controller's metadata does not apply to the node's image, which is not \
                     changed: restart the node, and report this defect"
                );
                Err(ErrorCode::UnknownServerError)
            }
        }
    }
}

/// What a shard has of a partition that it owns.
fn replica(shard: &Shard, key: &PartitionKey) -> Replica {
    let id = shown_id(key.topic_id);
    let log = match shard.partition(key) {
        _ if shard.node.offline.contains(key) => ReplicaLog::Offline,
        Some(partition) if partition.is_offline() => ReplicaLog::Offline,
        Some(partition) => ReplicaLog::Online(partition.leader_epoch()),
        None => ReplicaLog::Missing,
    };
    Replica {
        topic_id: (!id.is_zero()).then_some(id),
        log,
    }
}
