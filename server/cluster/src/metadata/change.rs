//! Changes of the cluster's metadata. The metadata shard applies them one after another: each is decided on
//! the newest image, stored, published to every shard, and only then completed.
//!
//! If the metadata changed elsewhere after a decision, the decision is repeated on the newer image.

use std::rc::Rc;
use std::sync::Arc;

use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};
use broker::shard::services::OptionalService;
use broker::shard::task_lock::TaskLock;
use controller::quotas::mutations::ThrottleableTopicAdminResult;
use controller::topics::CommitOrValidate;
use controller::topics::create::{CreateTopicsResults, NewTopic, create};
use controller::zookeeper::ConfigEntity;
use controller::{ApiError, MetadataImage, MetadataRecordsAndResponse};
use engine::log::Log;
use node::SharedNodeState;
use node::entropy::random_u64;
use node::quota::request_quotas::QuotasOfRequest;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};

use crate::metadata::publish::publish;
use crate::metadata::store::{DECISIONS_MAX, MetadataStore, MetadataWriteOutcome};

/// Decides on an image. It is called again if the image was out of date, and must not keep anything
/// of the earlier call.
type MetadataChangeFn<T> =
    Box<dyn Fn(&MetadataImage) -> Result<MetadataRecordsAndResponse<T>, ApiError> + Send>;

/// A request to the metadata shard to change the metadata. The response is the decision's outcome, sent once
/// every shard uses an image with the change.
pub struct MetadataChangeShardRequest<T> {
    decide: MetadataChangeFn<T>,
    is_of_controller: bool,
    entities: Vec<ConfigEntity>,
}

impl<T> MetadataChangeShardRequest<T> {
    /// A change with the records that `decide` returns for the newest image.
    pub fn new(
        decide: impl Fn(&MetadataImage) -> Result<MetadataRecordsAndResponse<T>, ApiError>
        + Send
        + 'static,
    ) -> MetadataChangeShardRequest<T> {
        MetadataChangeShardRequest {
            decide: Box::new(decide),
            is_of_controller: false,
            entities: Vec::new(),
        }
    }

    /// The same change, decided on the stored settings of these entities. On older ones it might seem to
    /// change nothing, and succeed without a write.
    pub fn of_settings(self, entities: Vec<ConfigEntity>) -> MetadataChangeShardRequest<T> {
        MetadataChangeShardRequest { entities, ..self }
    }

    /// The same change, which in a cluster only the controller makes.
    pub fn by_controller(self) -> MetadataChangeShardRequest<T> {
        MetadataChangeShardRequest {
            is_of_controller: true,
            ..self
        }
    }
}

impl<R: ThrottleableTopicAdminResult + 'static> MetadataChangeShardRequest<Vec<R>> {
    /// The same change of topics, within the `controller_mutation_rate` of the request that makes it.
    pub fn limited_by(self, quotas: &QuotasOfRequest) -> Self {
        let Some(counter) = quotas.mutations() else {
            return self;
        };
        let unlimited = self.decide;
        let decide: MetadataChangeFn<Vec<R>> = Box::new(move |image| {
            let mut decision = unlimited(image)?;
            counter.limit(image, &mut decision, ring::timer::now());
            Ok(decision)
        });
        MetadataChangeShardRequest {
            decide,
            is_of_controller: self.is_of_controller,
            entities: self.entities,
        }
    }
}

impl MetadataChangeShardRequest<CreateTopicsResults> {
    /// Creates topics. The outcome is one result for each topic.
    pub fn new_topics(
        node: &Arc<SharedNodeState>,
        topics: Vec<NewTopic>,
        mode: CommitOrValidate,
    ) -> Self {
        let node = node.clone();
        MetadataChangeShardRequest::new(move |image| {
            node.with_topic_defaults(image, |defaults| {
                create(image, defaults, &topics, mode, &mut random_u64)
            })
        })
    }
}

impl<T: Send + 'static> ShardRequest for MetadataChangeShardRequest<T> {
    type Response = Result<T, ApiError>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Self::Response>) {
        let node = &shard.node;
        if !node.metadata_mode.decides_changes() || (self.is_of_controller && !node.is_controller())
        {
            return done.put(Err(ApiError::silent(ErrorCode::NotController)));
        }
        let queue = shard.metadata_service::<Rc<MetadataChangeQueue>>().clone();
        let shard = shard.clone();
        let publish = async move || publish(&shard).await;
        queue.submit(self, publish, |response| done.put(response));
    }
}

/// The changes that wait for the metadata shard, and the store that they are written to.
pub struct MetadataChangeQueue {
    /// The metadata log of a standalone node (`metadata/kraft/log`), or the cluster's ZooKeeper.
    store: Box<dyn MetadataStore>,
    queue: TaskLock,
    /// Held while an image is published.
    pub publishing: TaskLock,
}

impl OptionalService for MetadataChangeQueue {}

impl MetadataChangeQueue {
    /// The node's queue; `None` on other shards than [`broker::shard::METADATA_SHARD`], and on a KRaft broker.
    pub fn of(shard: &Shard) -> Option<&Rc<MetadataChangeQueue>> {
        shard.service::<Option<Rc<MetadataChangeQueue>>>().as_ref()
    }

    pub fn new(store: Box<dyn MetadataStore>) -> Rc<MetadataChangeQueue> {
        Rc::new(MetadataChangeQueue {
            store,
            queue: TaskLock::default(),
            publishing: TaskLock::default(),
        })
    }

    pub fn image(&self) -> Arc<MetadataImage> {
        self.store.image()
    }

    /// The leader epoch and the end of the metadata quorum's log; `None` without a quorum.
    pub fn quorum_end(&self) -> Option<(LeaderEpoch, Offset)> {
        self.store.quorum_end()
    }

    /// Queues a change and passes its outcome to the callback.
    fn submit<T: 'static>(
        self: Rc<Self>,
        change: MetadataChangeShardRequest<T>,
        publish: impl AsyncFnOnce() + 'static,
        respond: impl FnOnce(Result<T, ApiError>) + 'static,
    ) {
        ring::spawn(async move {
            let _turn = self.queue.lock().await;
            respond(self.commit(change, publish).await);
            self.store.maintain().await;
        });
    }

    /// Waits for the queued changes, applies a last one and closes the store, which rejects later changes.
    /// Returns the log that holds the metadata, if it is one of this node's.
    pub async fn end(&self, change: MetadataChangeShardRequest<()>) -> Option<Log> {
        // The task of a change that was just submitted has not asked for its turn yet.
        ring::yield_now().await;
        let _turn = self.queue.lock().await;
        if let Err(rejection) = self.commit(change, async || ()).await {
            tracing::error!(
                error = rejection.code.name(),
                "could not record the shutdown in the cluster's metadata"
            );
        }
        self.store.close()
    }

    async fn commit<T>(
        &self,
        change: MetadataChangeShardRequest<T>,
        publish: impl AsyncFnOnce(),
    ) -> Result<T, ApiError> {
        self.store.refresh(&change.entities).await?;
        for rejected in 0..DECISIONS_MAX {
            let MetadataRecordsAndResponse { records, outcome } =
                (change.decide)(&self.store.image())?;
            if !records.is_empty()
                && self.store.write(&records).await? == MetadataWriteOutcome::Outdated
            {
                continue;
            }
            // The outcome may also depend on concurrent changes that are not published yet.
            if !records.is_empty() || rejected > 0 || !change.entities.is_empty() {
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
        Err(ApiError::standard(ErrorCode::RequestTimedOut))
    }
}

#[cfg(test)]
mod tests;
