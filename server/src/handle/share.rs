//! APIs for the records of share groups (KIP-932), and the steps that ShareFetch and ShareAcknowledge have in common.

pub(crate) mod acknowledge;
pub(crate) mod fetch;
pub(crate) mod state;

use std::collections::HashSet;
use std::rc::Rc;
use std::sync::Arc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::leader_hints::{LeaderHints, NO_HINT};
use broker::request::ApiRequest;
use broker::shard::Shard;
use broker::shard_requests::split_by_shard::PartitionsByShard;
use controller::image::SHARE_VERSION;
use coordinator::share::state::Refusal;
use coordinator::share::window::{Ack, AckType};
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use node::TopicIdPartition;
use node::state::share_sessions::{FINAL_EPOCH, PARTITIONS_MAX, Session};
use protocol::error::ErrorCode;

use crate::share::acknowledge::Acknowledge;
use crate::share::{Settings, close_sessions};

/// The length of a UUID's text.
const MEMBER_ID_CHARS_MAX: usize = 36;
/// It bounds the work of a request, and has room for the acknowledgements of about 100,000 separate records.
const REQUEST_BYTES_MAX: usize = 2 << 20;

/// A partition of a request with its acknowledgements; `None` if they are malformed.
type Named = (TopicIdPartition, Option<Vec<Ack>>);

/// A request of a share consumer.
struct Call<'a> {
    shard: &'a Rc<Shard>,
    request: &'a ApiRequest,
    authorizer: &'a RequestAuthorizer,
}

impl Call<'_> {
    /// The checks before the body is decoded.
    fn check_frame(&self) -> Result<(), Refusal> {
        if self.shard.image().feature(SHARE_VERSION) < Some(1) {
            let message = "Share groups are turned off: run `chiplog features upgrade --feature share.version=1`.";
            return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
        }
        match self.request.frame.len() {
            ..=REQUEST_BYTES_MAX => Ok(()),
            _ => Err(invalid(format!(
                "The request can't be larger than {REQUEST_BYTES_MAX} bytes."
            ))),
        }
    }

    /// Returns the ids of the group and the member.
    fn check_body<'b>(
        &self,
        group: Option<&'b str>,
        member: Option<&'b str>,
        partitions: usize,
    ) -> Result<[&'b str; 2], Refusal> {
        let group = group
            .filter(|it| !it.is_empty())
            .ok_or_else(|| invalid("Invalid group id in the request."))?;
        self.authorizer
            .check(AclOperation::Read, AclResource::Group(group))?;
        let member =
            member.filter(|it| (1..=MEMBER_ID_CHARS_MAX).contains(&it.encode_utf16().count()));
        let member = member.ok_or_else(|| invalid("Invalid member id in the request."))?;
        match partitions {
            ..=PARTITIONS_MAX => Ok([group, member]),
            _ => Err(invalid(format!(
                "The request can't have more than {PARTITIONS_MAX} partitions."
            ))),
        }
    }

    /// Checks that a partition exists, and that the client may read it.
    fn check_partition(&self, key: TopicIdPartition) -> Result<(), ErrorCode> {
        let image = self.shard.image();
        let topic = image
            .topic_by_id(key.topic_id)
            .ok_or(ErrorCode::UnknownTopicId)?;
        self.authorizer
            .check(AclOperation::Read, AclResource::Topic(&topic.name))?;
        topic
            .partition(key.partition)
            .map(drop)
            .ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    /// Returns when the acknowledgements are stored. A request with the final epoch closes the session after them.
    async fn acknowledge(
        &self,
        session: &Arc<Session>,
        epoch: i32,
        settings: Settings,
        named: Vec<Named>,
    ) -> Vec<(TopicIdPartition, Result<(), Refusal>)> {
        let (keys, mut scatter) = (
            Vec::from_iter(named.iter().map(|it| it.0)),
            PartitionsByShard::default(),
        );
        let mut seen = HashSet::new();
        for (key, acks) in named {
            // Each repetition would walk the whole window.
            let acks = acks.filter(|_| seen.insert(key));
            match self
                .check_partition(key)
                .and(acks.ok_or(ErrorCode::InvalidRequest))
            {
                Ok(acks) if !acks.is_empty() => scatter.add(self.shard.owner(&key), (key, acks)),
                other => scatter.add_result(other.map(drop).map_err(Refusal::from)),
            }
        }
        let pending = scatter.gather(self.shard, |partitions| Acknowledge {
            session: session.clone(),
            settings,
            partitions,
        });
        if epoch == FINAL_EPOCH {
            close_sessions(self.shard, |it, _| Arc::ptr_eq(it, session));
        }
        let results = pending.await;
        if let Some(refusal) = results.iter().find_map(|it| it.as_ref().err()) {
            self.log_refusal(&session.group, "the acknowledgements", refusal);
        }
        keys.into_iter().zip(results).collect()
    }

    /// The id and the epoch of the leader, for a partition with this error.
    fn leader(
        &self,
        key: TopicIdPartition,
        error: ErrorCode,
        hints: &mut LeaderHints,
    ) -> (i32, i32) {
        match error {
            ErrorCode::NotLeaderOrFollower => {
                hints.add(self.shard, self.request, key).unwrap_or(NO_HINT)
            }
            _ => (0, 0),
        }
    }

    fn log_refusal(&self, group: &str, what: &str, refusal: &Refusal) {
        static LINES: LineLimit = LineLimit::few();
        if let Some(more) = LINES.due((group, refusal.code)) {
            tracing::warn!(
                group = %Quoted(group), client_id = %Quoted(&self.request.client_id()), peer = %self.request.peer,
                error = refusal.code.name(), reason = %Quoted(refusal.message.as_deref().unwrap_or_default()),
                "refused {what} of a share consumer{more}"
            );
        }
    }
}

/// The types that a request with this `IsRenewAck` may have.
fn ack_types(is_renew_ack: bool) -> &'static [AckType] {
    &AckType::ALL[..AckType::Renew as usize + usize::from(is_renew_ack)]
}

fn invalid(message: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, message)
}
