//! Writes the response to a produce request step by step, and logs rejections.

use std::borrow::Cow;
use std::mem::take;
use std::time::Duration;

use engine::append::RecordError;
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use node::TopicIdPartition;
use node::audit::minute::Direction;
use node::metrics::requests::count_error_codes;
use node::traffic::count_partition_error;
use protocol::error::{ErrorCode, ResponseErrorCodeCounts};
use protocol::ids::Uuid;
use protocol::messages::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    ProduceResponse, TopicProduceResponse,
};
use protocol::wire::WireEncoder;

use super::Topic;
use crate::audit;
use crate::leader_hints::{LeaderHints, NO_HINT, node_endpoints};
use crate::partition::AppendOutcome;
use crate::partition_walker::Step;
use crate::request::{ApiRequest, CloseReason, EncodedResponse, RequestOutcome};
use crate::shard::Shard;

const LEADER_HINTS_SINCE: i16 = 10;

/// The step of a partition has its index and its outcome.
pub type ResponseStep<'a> = Step<Topic<'a>, (i32, AppendOutcome)>;

/// A response that has the outcomes of some partitions.
pub struct Response<'a> {
    request: &'a ApiRequest,
    shard: &'a Shard,
    /// The topic of the next partitions: its name or its id.
    topic: (Cow<'a, str>, Uuid),
    /// The bytes that its partitions have appended.
    appended_bytes: u64,
    body: Body,
    leaders: LeaderHints,
}

enum Body {
    Encoded(WireEncoder),
    /// With acks=0 nothing is sent, and an error closes the connection.
    Omitted(ResponseErrorCodeCounts),
}

impl<'a> Response<'a> {
    /// Makes room for a number of `steps` at once.
    pub fn begin(
        shard: &'a Shard,
        request: &'a ApiRequest,
        acks: i16,
        topics: usize,
        steps: usize,
    ) -> Self {
        let body = if acks == 0 {
            Body::Omitted(ResponseErrorCodeCounts::default())
        } else {
            let mut encoder = request.begin_response_of(steps);
            ProduceResponse::default().begin(&mut encoder, request.version(), topics);
            Body::Encoded(encoder)
        };
        Response {
            request,
            shard,
            topic: (Cow::Borrowed(""), Uuid::ZERO),
            appended_bytes: 0,
            body,
            leaders: LeaderHints::default(),
        }
    }

    pub fn add(&mut self, step: ResponseStep<'a>) {
        let mut leader = NO_HINT;
        match &step {
            Step::Topic(topic) => self.topic = (topic.name.clone(), topic.id),
            Step::Partition((index, outcome)) => {
                let waited = Duration::from_micros(outcome.remote_time_us.into());
                self.request.metrics.on_partition_waited(waited);
                self.request.metrics.add_traffic(outcome.traffic());
                self.appended_bytes += u64::from(outcome.bytes);
                if outcome.error != ErrorCode::None {
                    self.key(*index).into_iter().for_each(count_partition_error);
                    // No write has read the clock, whose latest reading ends the request's local time.
                    ring::timer::read_clock();
                    log_rejection(self.request, &self.topic_name(), *index, outcome);
                    leader = self.hint(*index, outcome.error).unwrap_or(NO_HINT);
                }
            }
            Step::End => {
                let topic = (&*self.topic.0, self.topic.1);
                let bytes = take(&mut self.appended_bytes);
                audit::count_by_id(self.shard, self.request, topic, Direction::Write, bytes);
            }
        }
        match (&mut self.body, step) {
            (Body::Encoded(encoder), step) => write(step, leader, encoder, self.request.version()),
            (Body::Omitted(codes), Step::Partition((_, outcome))) => {
                codes.add(outcome.error.code())
            }
            (Body::Omitted(_), _) => {}
        }
    }

    pub fn finish(self) -> RequestOutcome {
        let request = self.request;
        let codes = match self.body {
            Body::Encoded(mut encoder) => {
                let response = ProduceResponse {
                    node_endpoints: node_endpoints!(NodeEndpoint, self.leaders),
                    ..Default::default()
                };
                response.end_responses(&mut encoder, request.version());
                return request.finish_response(encoder);
            }
            Body::Omitted(codes) => codes,
        };
        let Some((error, _)) = codes.iter().find(|(code, _)| !code.is_none()) else {
            request.quotas.exempt_time();
            request.metrics.on_throttled(request.quotas.throttle_time());
            let (pieces, metrics) = (Vec::new(), request.metrics.clone());
            return Ok(EncodedResponse { pieces, metrics });
        };
        // As in Kafka, the codes count although no response has them.
        count_error_codes(request.api, &codes);
        Err(CloseReason(format!(
            "a produce request with acks=0 failed with {}",
            error.name()
        )))
    }

    /// The leader of a partition of the present topic, if its error asks for that.
    fn hint(&mut self, partition: i32, error: ErrorCode) -> Option<(i32, i32)> {
        if error != ErrorCode::NotLeaderOrFollower || self.request.version() < LEADER_HINTS_SINCE {
            return None;
        }
        let key = self.key(partition)?;
        self.leaders.add(self.shard, self.request, key)
    }

    /// Of a partition of the present topic, if it exists.
    fn key(&self, partition: i32) -> Option<TopicIdPartition> {
        let topic = self.shard.route_by_name(&self.topic_name())?;
        Some(topic.partition(self.shard, partition).ok()?.0)
    }

    /// The name of the present topic, or its id if that is unknown.
    fn topic_name(&self) -> Cow<'_, str> {
        let (name, id) = &self.topic;
        match self.shard.route_by_id(*id) {
            _ if id.is_zero() => Cow::Borrowed(name),
            Some(known) => Cow::Owned(known.name.to_string()),
            None => Cow::Owned(id.to_string()),
        }
    }
}

fn log_rejection(request: &ApiRequest, topic: &str, partition: i32, outcome: &AppendOutcome) {
    static LINES: LineLimit = LineLimit::few();
    // The client finds the new leader by itself, or the partition logs the cause.
    let is_explained = matches!(
        outcome.error,
        ErrorCode::NotLeaderOrFollower | ErrorCode::NotEnoughReplicas | ErrorCode::RequestTimedOut
    );
    if !is_explained && let Some(more) = LINES.due((topic, outcome.error)) {
        let details = outcome.details.as_ref();
        let message = details.and_then(|it| it.message.as_deref());
        tracing::info!(
            target: "server::handle::records::produce",
            topic = %Quoted(topic),
            partition,
            client_id = %Quoted(&request.client_id()),
            peer = %request.peer,
            error = outcome.error.name(),
            reason = %Quoted(message.unwrap_or(outcome.error.message())),
            "refused a producer's records{more}"
        );
    }
}

fn write(
    step: ResponseStep<'_>,
    (leader_id, leader_epoch): (i32, i32),
    encoder: &mut WireEncoder,
    version: i16,
) {
    match step {
        Step::Topic(topic) => {
            let response = TopicProduceResponse {
                name: topic.name,
                topic_id: topic.id,
                ..Default::default()
            };
            response.begin_partition_responses(encoder, version, topic.partitions);
        }
        Step::Partition((index, outcome)) => {
            let details = outcome.details.map(|it| *it).unwrap_or_default();
            let response = PartitionProduceResponse {
                index,
                error_code: outcome.error.code(),
                base_offset: outcome.base_offset.0,
                log_append_time_ms: outcome.log_append_time.0,
                log_start_offset: outcome.log_start_offset.0,
                record_errors: record_errors(details.record_errors),
                error_message: details.message.map(Cow::Owned),
                current_leader: LeaderIdAndEpoch {
                    leader_id,
                    leader_epoch,
                },
            };
            response.write(encoder, version);
        }
        Step::End => TopicProduceResponse::default().end_partition_responses(encoder, version),
    }
}

fn record_errors(errors: Vec<RecordError>) -> Vec<BatchIndexAndErrorMessage<'static>> {
    let errors = errors.into_iter().map(|error| BatchIndexAndErrorMessage {
        batch_index: error.batch_index,
        batch_index_error_message: Some(Cow::Owned(error.message)),
    });
    errors.collect()
}
