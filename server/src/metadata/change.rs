//! Changes of the cluster's metadata. The metadata shard applies them one after another: each is decided on
//! the newest image, stored, published to every shard, and only then completed.
//!
//! If the metadata changed elsewhere after a decision, the decision is repeated on the newer image.

use std::rc::Rc;
use std::sync::Arc;

use controller::topics::Mode;
use controller::topics::create::{NewTopic, Results, create};
use controller::zookeeper::ConfigEntity;
use controller::{Decision, Image, Refusal};
use engine::log::Log;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};

use crate::entropy::random_u64;
use crate::metadata::publish::publish;
use crate::metadata::store::{DECISIONS_MAX, Store, Written};
use crate::node::Node;
use crate::shard::Shard;
use crate::shard::mail::{AnswerSender, Question};
use crate::shard::task_lock::TaskLock;
use crate::shard::task_queue::TaskQueue;

/// Decides on an image. It is called again if the image was out of date, and must not keep anything
/// of the earlier call.
type Decide<T> = Box<dyn Fn(&Image) -> Result<Decision<T>, Refusal> + Send>;

/// A request to the metadata shard to change the metadata. The response is the decision's outcome, sent once
/// every shard uses an image with the change.
pub struct Change<T> {
    decide: Decide<T>,
    is_of_controller: bool,
    entities: Vec<ConfigEntity>,
}

impl<T> Change<T> {
    /// A change with the records that `decide` returns for the newest image.
    pub fn new(
        decide: impl Fn(&Image) -> Result<Decision<T>, Refusal> + Send + 'static,
    ) -> Change<T> {
        Change {
            decide: Box::new(decide),
            is_of_controller: false,
            entities: Vec::new(),
        }
    }

    /// The same change, decided on the stored settings of these entities. On older ones it might seem to
    /// change nothing, and succeed without a write.
    pub fn of_settings(self, entities: Vec<ConfigEntity>) -> Change<T> {
        Change { entities, ..self }
    }

    /// The same change, which in a cluster only the controller makes.
    pub fn by_controller(self) -> Change<T> {
        Change {
            is_of_controller: true,
            ..self
        }
    }
}

impl Change<Results> {
    /// Creates topics. The outcome is one result for each topic.
    pub fn new_topics(node: &Arc<Node>, topics: Vec<NewTopic>, mode: Mode) -> Change<Results> {
        let node = node.clone();
        Change::new(move |image| {
            node.with_topic_defaults(image, |defaults| {
                create(image, defaults, &topics, mode, &mut random_u64)
            })
        })
    }
}

impl<T: Send + 'static> Question for Change<T> {
    type Answer = Result<T, Refusal>;

    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<Self::Answer>) {
        if self.is_of_controller && !shard.node.is_controller() {
            done.put(Err(Refusal::silent(ErrorCode::NotController)));
            return;
        }
        let queue = ChangeQueue::of(shard);
        let queue = queue.expect("changes go to the metadata shard").clone();
        let shard = shard.clone();
        let publish = async move || publish(&shard).await;
        queue.submit(self, publish, |answer| done.put(answer));
    }
}

/// The changes that wait for the metadata shard, and the store that they are written to.
pub struct ChangeQueue {
    /// The metadata log of a standalone node (`metadata/kraft/log`), or the cluster's ZooKeeper.
    store: Box<dyn Store>,
    queue: Rc<TaskQueue>,
    /// Held while an image is published.
    pub publishing: TaskLock,
}

impl ChangeQueue {
    /// The node's queue; `None` on other shards than [`crate::shard::METADATA_SHARD`].
    pub fn of(shard: &Shard) -> Option<&Rc<ChangeQueue>> {
        shard.part::<Option<Rc<ChangeQueue>>>().as_ref()
    }

    /// A queue of changes to the metadata in `store`.
    pub fn new(store: Box<dyn Store>) -> Rc<ChangeQueue> {
        Rc::new(ChangeQueue {
            store,
            queue: Rc::default(),
            publishing: TaskLock::default(),
        })
    }

    /// The newest image.
    pub fn image(&self) -> Arc<Image> {
        self.store.image()
    }

    /// The leader epoch and the end of the metadata quorum's log; `None` without a quorum.
    pub fn quorum_end(&self) -> Option<(LeaderEpoch, Offset)> {
        self.store.quorum_end()
    }

    /// Queues a change and passes its outcome to the callback.
    fn submit<T: 'static>(
        self: Rc<Self>,
        change: Change<T>,
        publish: impl AsyncFnOnce() + 'static,
        answer: impl FnOnce(Result<T, Refusal>) + 'static,
    ) {
        let queue = self.queue.clone();
        queue.add(async move {
            answer(self.commit(change, publish).await);
            self.store.maintain().await;
        });
    }

    /// Waits for the queued changes, applies a last one and closes the store, which rejects later changes.
    /// Returns the log that holds the metadata, if it is one of this node's.
    pub async fn end(&self, change: Change<()>) -> Option<Log> {
        self.queue.wait_until_idle().await;
        if let Err(refusal) = self.commit(change, async || ()).await {
            tracing::error!(
                error = refusal.code.name(),
                "could not record the shutdown in the cluster's metadata"
            );
        }
        self.store.close()
    }

    async fn commit<T>(
        &self,
        change: Change<T>,
        publish: impl AsyncFnOnce(),
    ) -> Result<T, Refusal> {
        self.store.refresh(&change.entities).await?;
        for refused in 0..DECISIONS_MAX {
            let Decision { records, outcome } = (change.decide)(&self.store.image())?;
            if !records.is_empty() && self.store.write(&records).await? == Written::Outdated {
                continue;
            }
            // The outcome may also depend on concurrent changes that are not published yet.
            if !records.is_empty() || refused > 0 || !change.entities.is_empty() {
                tracing::debug!(records = records.len(), "changed the cluster's metadata");
                publish().await;
            }
            return Ok(outcome);
        }
        tracing::error!(
            decisions = DECISIONS_MAX,
            "gave up a change of the cluster's metadata because of concurrent changes; the client \
             may try again"
        );
        Err(Refusal::standard(ErrorCode::RequestTimedOut))
    }
}

#[cfg(test)]
mod tests;
