//! Passes requests that clients have caused to the active KRaft controller (KIP-590).
//!
//! Each of the first four shards has one connection for them, opened at its first request, and the other shards share these.
//! Requests are sent one at a time, in the order of their arrival, since a controller serves a connection that way.
//! A request is repeated until an active controller responds, so as in Kafka it may meet its own first attempt.
//!
//! The controller responds before this broker has read the change in the metadata log. So it is also asked for its
//! high watermark, and the result is held until all shards have installed that offset.

pub mod auto_topic_creation;
pub mod envelope;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::outbound::backoff::RetryBackoff;
use broker::outbound::connection::{CONNECT_TIMEOUT, OutboundError, ResponseFrame, error_of};
use broker::shard::services::PerShardService;
use broker::shard::task_lock::TaskLock;
use broker::shard::{Shard, ShardId};
use logging::rate_limit::LineLimit;
use node::state::kraft_status::KraftBrokerStatus;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::Offset;
use protocol::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, RequestPartitionData, RequestTopicData,
};
use protocol::topic_name::CLUSTER_METADATA;
use protocol::wire::{EncodeError, WireEncoder};
use ring::timer::timeout;

use crate::inter_broker::controller_client::ControllerRequestError;
use crate::inter_broker::kraft_controller_connection::KraftControllerConnection;

/// How long a request waits for its turn and is repeated, as in Kafka.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(500);
/// Kafka has one, on which a slow request delays all others.
const CONNECTIONS_MAX: usize = 4;
/// The number of requests that wait for one connection.
const WAITING_REQUESTS_MAX: usize = 1024;
/// How long a result is held for the controller's high watermark, and as long for the image with that offset.
const OWN_IMAGE_WAIT_MAX: Duration = Duration::from_secs(5);

/// Why the controller has not decided on a request, or why its decision is unknown.
#[derive(Debug, thiserror::Error)]
pub enum ForwardingError {
    #[error("no active controller has responded within {RETRY_TIMEOUT:?}")]
    TimedOut,
    #[error("{WAITING_REQUESTS_MAX} requests already wait for the controller")]
    TooManyRequests,
    #[error("the broker is shutting down")]
    ShuttingDown,
    #[error("it has {0} bytes, and the limit is {limit}", limit = envelope::REQUEST_BYTES_MAX)]
    TooLarge(usize),
    /// The client has to ask for the API versions again.
    #[error("the controller does not support its version, or cannot decode it")]
    UnsupportedVersion,
    #[error("this broker's principal needs the operation ClusterAction on the cluster")]
    BrokerNotAuthorized,
    #[error(transparent)]
    Failed(ControllerRequestError),
}

impl ForwardingError {
    /// The error for the client. It does not get those of the Envelope, which would seem to be its own.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::TimedOut | Self::TooManyRequests | Self::ShuttingDown => {
                ErrorCode::RequestTimedOut
            }
            Self::TooLarge(_) => ErrorCode::InvalidRequest,
            Self::UnsupportedVersion => ErrorCode::UnsupportedVersion,
            Self::BrokerNotAuthorized | Self::Failed(_) => ErrorCode::UnknownServerError,
        }
    }

    /// The error that ends the attempts. Returns its argument if another attempt may succeed.
    fn of_attempt(error: ControllerRequestError) -> Result<Self, ControllerRequestError> {
        use ControllerRequestError::{Connection, Rejected, Unsupported};
        use OutboundError::{InvalidRequest, InvalidResponse};
        match error {
            Rejected(ErrorCode::NotController) => Err(error),
            Rejected(ErrorCode::UnsupportedVersion) => Ok(Self::UnsupportedVersion),
            Rejected(ErrorCode::ClusterAuthorizationFailed) => Ok(Self::BrokerNotAuthorized),
            Rejected(_) | Unsupported(_) | Connection(InvalidRequest(_) | InvalidResponse(_)) => {
                Ok(Self::Failed(error))
            }
            // Also failures of TLS, which a controller that is killed can cause.
            _ => Err(error),
        }
    }
}

/// Whether a request may change the metadata, so that its result waits for this broker's image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForwardedRequestEffect {
    Reads,
    Changes,
}

/// A shard's connection for forwarded requests, and the requests that wait for it.
#[derive(Default)]
pub struct KraftRequestForwarder {
    turn: TaskLock,
    /// Taken during a request. One that is given up closes the connection, so that nothing waits behind it.
    connection: Cell<Option<KraftControllerConnection>>,
    /// Whether the controller has refused DescribeQuorum on this connection. It logs each refusal.
    is_high_watermark_denied: Cell<bool>,
}

impl PerShardService for KraftRequestForwarder {}

/// A request to the active controller, which can be sent several times.
trait RepeatableControllerRequest: Send + 'static {
    type Response: Send + 'static;

    /// The API and its newest version.
    const API: (ApiKey, i16);

    fn encode(&self, encoder: &mut WireEncoder, version: i16) -> Result<(), EncodeError>;

    /// Returns `Rejected(NotController)` if the response is not from the active controller.
    fn decode(&self, response: &ResponseFrame) -> Result<Self::Response, ControllerRequestError>;
}

/// Sends a request to the active controller and returns its response. Callers log errors.
async fn send<R: RepeatableControllerRequest>(
    shard: &Rc<Shard>,
    status: &Arc<KraftBrokerStatus>,
    request: R,
    effect: ForwardedRequestEffect,
) -> Result<R::Response, ForwardingError> {
    let (on, status) = (ShardId(shard.id.0 % CONNECTIONS_MAX), status.clone());
    let send = async move |there: Rc<Shard>| send_here(&there, &status, &request, effect).await;
    shard.run_on(on, send).await
}

async fn send_here<R: RepeatableControllerRequest>(
    shard: &Shard,
    status: &KraftBrokerStatus,
    request: &R,
    effect: ForwardedRequestEffect,
) -> Result<R::Response, ForwardingError> {
    let forwarder = shard.service::<KraftRequestForwarder>();
    if forwarder.turn.task_count() >= WAITING_REQUESTS_MAX {
        return Err(ForwardingError::TooManyRequests);
    }
    let deadline = ring::timer::now() + RETRY_TIMEOUT;
    // The requests before this one have earlier deadlines.
    let turn = forwarder.turn.lock().await;
    let left = deadline.saturating_duration_since(ring::timer::now());
    if left.is_zero() {
        return Err(ForwardingError::TimedOut);
    }
    let response = timeout(left, forwarder.repeat(shard, status, request)).await;
    let response = response.map_err(|_| ForwardingError::TimedOut)??;
    // The image of a broker that migrates from ZooKeeper does not follow the metadata log.
    if effect == ForwardedRequestEffect::Changes && shard.node.kraft_broker().is_some() {
        let high_watermark = forwarder.high_watermark(status).await;
        drop(turn);
        if let Some(high_watermark) = high_watermark {
            wait_for_own_image(status, high_watermark).await;
        }
    }
    Ok(response)
}

impl KraftRequestForwarder {
    async fn repeat<R: RepeatableControllerRequest>(
        &self,
        shard: &Shard,
        status: &KraftBrokerStatus,
        request: &R,
    ) -> Result<R::Response, ForwardingError> {
        let mut backoff = RetryBackoff::at_active_controller(status);
        while !shard.is_stopping() {
            let cause = match self.attempt(shard, status, request).await {
                Ok(response) => return Ok(response),
                Err(error) => match ForwardingError::of_attempt(error) {
                    Ok(last) => return Err(last),
                    Err(cause) => cause.to_string(),
                },
            };
            static LINES: LineLimit = LineLimit::few();
            if let Some(more) = LINES.due(&cause) {
                tracing::info!(
                    cause,
                    "a client's request waits for the active controller{more}"
                );
            }
            let pause = backoff.on_failure(RETRY_PAUSE_MAX);
            backoff.pause_for_controller(Some(status), pause).await;
        }
        Err(ForwardingError::ShuttingDown)
    }

    async fn attempt<R: RepeatableControllerRequest>(
        &self,
        shard: &Shard,
        status: &KraftBrokerStatus,
        request: &R,
    ) -> Result<R::Response, ControllerRequestError> {
        let connection = match self.connection.take().filter(|it| it.is_current(status)) {
            Some(connection) => connection,
            None => {
                self.is_high_watermark_denied.set(false);
                KraftControllerConnection::open(status, CONNECT_TIMEOUT).await?
            }
        };
        let (api, version_max) = R::API;
        let wait_max = shard.config.replication.controller_socket_timeout;
        let encode = |encoder: &mut WireEncoder, version| request.encode(encoder, version);
        let response = connection.send_request(status, api, version_max, wait_max, encode);
        let response = response.await?;
        self.connection.set(Some(connection));
        request.decode(&response)
    }

    /// The end of the committed metadata, from the controller that has just responded.
    async fn high_watermark(&self, status: &KraftBrokerStatus) -> Option<Offset> {
        if self.is_high_watermark_denied.get() {
            return None;
        }
        let connection = self.connection.take()?;
        let error = match describe_quorum(&connection, status).await {
            Ok(high_watermark) => {
                self.connection.set(Some(connection));
                return Some(high_watermark);
            }
            Err(error) => error,
        };
        let cause = match error {
            ControllerRequestError::Rejected(ErrorCode::ClusterAuthorizationFailed) => {
                self.is_high_watermark_denied.set(true);
                self.connection.set(Some(connection));
                "this broker's principal needs the operation Describe on the cluster".to_owned()
            }
            other => other.to_string(),
        };
        log_early_response(&cause);
        None
    }
}

async fn describe_quorum(
    connection: &KraftControllerConnection,
    status: &KraftBrokerStatus,
) -> Result<Offset, ControllerRequestError> {
    let request = DescribeQuorumRequest {
        topics: vec![RequestTopicData {
            topic_name: CLUSTER_METADATA.into(),
            partitions: vec![RequestPartitionData { partition_index: 0 }],
        }],
    };
    let encode = |encoder: &mut WireEncoder, version| request.encode(encoder, version);
    let (api, version) = (ApiKey::DescribeQuorum, DescribeQuorumRequest::VERSION_MAX);
    let response = connection.send_request(status, api, version, OWN_IMAGE_WAIT_MAX, encode);
    let response = response.await?;
    let response = response.decode(DescribeQuorumResponse::decode)?;
    let partition = response.topics.first().and_then(|it| it.partitions.first());
    match partition {
        Some(it) if it.error_code == 0 => Ok(Offset(it.high_watermark)),
        Some(it) => Err(ControllerRequestError::Rejected(error_of(it.error_code))),
        None => Err(ControllerRequestError::Rejected(error_of(
            response.error_code,
        ))),
    }
}

async fn wait_for_own_image(status: &KraftBrokerStatus, high_watermark: Offset) {
    let last = Offset(high_watermark.0.saturating_sub(1));
    let installed = status.wait_until(|it| (it.installed_offset() >= last).then_some(()));
    if timeout(OWN_IMAGE_WAIT_MAX, installed).await.is_err() {
        log_early_response("this broker is behind the metadata log");
    }
}

fn log_early_response(cause: &str) {
    static LINES: LineLimit = LineLimit::few();
    if let Some(more) = LINES.due(cause) {
        tracing::info!(
            cause,
            "a client gets the controller's response, although this broker may not show the change yet{more}"
        );
    }
}

#[cfg(test)]
mod tests {
    use protocol::wire::DecodeError;

    use super::*;

    #[test]
    fn only_failures_that_a_fail_over_can_cause_are_repeated() {
        use ControllerRequestError::{Connection, Rejected, Replaced, Unknown};
        let code = |error| ForwardingError::of_attempt(error).ok().map(|it| it.code());
        for repeated in [
            Unknown,
            Replaced,
            Rejected(ErrorCode::NotController),
            Connection(OutboundError::Closed),
            Connection(OutboundError::ResponseTimeout(RETRY_TIMEOUT)),
        ] {
            assert_eq!(code(repeated), None);
        }
        for hidden in [
            Rejected(ErrorCode::ClusterAuthorizationFailed),
            Rejected(ErrorCode::PrincipalDeserializationFailure),
            Connection(DecodeError::Truncated.into()),
        ] {
            assert_eq!(code(hidden), Some(ErrorCode::UnknownServerError));
        }
        let unsupported = ErrorCode::UnsupportedVersion;
        assert_eq!(code(Rejected(unsupported)), Some(unsupported));
    }
}
