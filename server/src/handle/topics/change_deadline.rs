//! Waits until a stored change of topics has taken effect. In a cluster the controller carries it out later,
//! and may be unable to: then the response is REQUEST_TIMED_OUT, as Kafka's is, and the change stays requested.

use std::ops::Range;
use std::time::{Duration, Instant};

use broker::shard::Shard;
use controller::{ApiError, MetadataImage};
use logging::rate_limit::LineLimit;
use protocol::error::ErrorCode;
use protocol::ids::{PartitionIndex, Uuid};

/// Less than the 30 s after which clients close the connection, and would not learn the reason.
const TIMEOUT_MAX: Duration = Duration::from_secs(25);
/// The pause between two looks at the image.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The end of a request's `timeout_ms`.
#[derive(Clone, Copy)]
pub struct TopicAdminRequestDeadline(Instant);

impl TopicAdminRequestDeadline {
    /// The deadline of a request that begins now.
    pub fn after(timeout_ms: i32) -> TopicAdminRequestDeadline {
        let timeout = Duration::from_millis(timeout_ms.max(0) as u64);
        TopicAdminRequestDeadline(ring::timer::now() + timeout.min(TIMEOUT_MAX))
    }

    /// Waits until the partitions `new` of a topic have leaders.
    pub async fn created(
        self,
        shard: &Shard,
        topic: &str,
        new: Range<i32>,
    ) -> Result<(), ApiError> {
        let is_done = |image: &MetadataImage| {
            let has_leader = |index| image.topic(topic)?.partition(PartitionIndex(index))?.leader;
            new.clone().all(|index| has_leader(index).is_some())
        };
        let left = "The new partitions are stored, but not all of them have a leader yet: their brokers or the \
                    controller are not available.";
        self.wait(shard, topic, is_done, left).await
    }

    /// Waits until clients no longer find the topic with this id.
    pub async fn deleted(self, shard: &Shard, topic: &str, id: Uuid) -> Result<(), ApiError> {
        let is_done = |image: &MetadataImage| image.topic_by_id(id).is_none();
        let left = "The deletion is stored, but the controller has not begun it yet.";
        self.wait(shard, topic, is_done, left).await
    }

    async fn wait(
        self,
        shard: &Shard,
        topic: &str,
        is_done: impl Fn(&MetadataImage) -> bool,
        left: &str,
    ) -> Result<(), ApiError> {
        while shard.node.metadata_mode.applies_changes_later() && !is_done(&shard.image()) {
            if ring::timer::now() >= self.0 || shard.is_stopping() {
                static LINES: LineLimit = LineLimit::few();
                if let Some(more) = LINES.due(topic) {
                    tracing::warn!(
                        topic,
                        reason = left,
                        "a change of a topic has timed out{more}"
                    );
                }
                return Err(ApiError::new(ErrorCode::RequestTimedOut, left));
            }
            ring::timer::sleep(CHECK_INTERVAL).await;
        }
        Ok(())
    }
}
