//! Has the KRaft controller create topics that clients need. A topic that a Metadata request names is created with
//! that client's principal; an internal topic for a coordinator with this broker's.
//!
//! The client's request waits briefly, and then goes on with the topics that exist: its connection must not depend
//! on the controllers. As in Kafka, only the log says why a topic was not created.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::audit;
use broker::outbound::connection::{OutboundError, ResponseFrame, error_of};
use broker::request::ApiRequest;
use broker::shard::Shard;
use broker::shard::services::PerShardService;
use config::ServerConfig;
use controller::topics::create::NewTopic;
use controller::topics::internal::new_topic;
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use node::state::kraft_status::KraftBrokerStatus;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse,
};
use protocol::messages::header::RequestHeader;
use protocol::topic_name::{self, CONSUMER_OFFSETS, REMOTE_LOG_METADATA, SHARE_GROUP_STATE};
use protocol::wire::{EncodeError, WireDecoder, WireEncoder};
use ring::event::oneshot;

use super::envelope::EnvelopedClientRequest;
use super::{ForwardedRequestEffect, ForwardingError, RepeatableControllerRequest};
use crate::inter_broker::controller_client::ControllerRequestError;

/// How long a client's request waits for the topics that it has asked for first.
const CLIENT_WAIT_MAX: Duration = Duration::from_secs(2);
/// The number of topics whose creation one shard waits for.
const PENDING_TOPICS_MAX: usize = 10_000;
/// Every KRaft controller has this version.
const CREATE_TOPICS_VERSION: i16 = 7;

/// The topics whose creation a shard has requested and waits for.
#[derive(Default)]
pub struct PendingAutoTopicCreations {
    names: RefCell<HashSet<String>>,
    /// A client has waited in vain since the controller's last response. Others then do not wait.
    is_controller_late: Cell<bool>,
}

impl PerShardService for PendingAutoTopicCreations {}

/// Requests those topics of `names` that are valid and not requested yet, as `client` or else as this broker.
pub async fn create(
    shard: &Rc<Shard>,
    status: &Arc<KraftBrokerStatus>,
    names: Vec<String>,
    client: Option<&ApiRequest>,
) {
    let internal = shard.node.internal_topics(&shard.image());
    let topics = names
        .iter()
        .map(|name| creatable(&shard.config, new_topic(name, &internal)));
    create_as_given(shard, status, topics.collect(), client).await;
}

/// The same for topics with their own partitions and settings. Returns the names that were refused in time, with the reasons.
pub async fn create_as_given(
    shard: &Rc<Shard>,
    status: &Arc<KraftBrokerStatus>,
    topics: Vec<CreatableTopic<'static>>,
    client: Option<&ApiRequest>,
) -> Vec<(String, String)> {
    let pending = shard.service::<PendingAutoTopicCreations>();
    let names = pending.add(topics.iter().map(|it| it.name.to_string()).collect());
    if names.is_empty() {
        return Vec::new();
    }
    let mut added: HashSet<_> = names.iter().map(String::as_str).collect();
    let topics = topics.into_iter().filter(|it| added.remove(&*it.name));
    let request = CreateTopicsRequest {
        topics: topics.collect(),
        timeout_ms: i32::try_from(shard.config.request_timeout.as_millis()).unwrap_or(i32::MAX),
        validate_only: false,
    };
    let envelope = client.map(|client| in_envelope(client, &request));
    let creator = client.map(audit::creator);
    let (done, is_done) = oneshot();
    let (own_shard, status) = (shard.clone(), status.clone());
    ring::spawn(async move {
        let (shard, effect) = (own_shard, ForwardedRequestEffect::Changes);
        let response = match envelope {
            Some(envelope) => send_in_envelope(&shard, &status, envelope).await,
            None => super::send(&shard, &status, request, effect).await,
        };
        let pending = shard.service::<PendingAutoTopicCreations>();
        pending.remove(&names);
        if response.is_ok() {
            pending.is_controller_late.set(false);
        }
        if let (Some(record), Ok(response)) = (creator, &response) {
            let created = response.topics.iter().filter(|it| it.error_code == 0);
            record(&mut created.map(|it| &*it.name));
        }
        let failures = failures(names, response);
        for (name, reason) in &failures {
            log_not_created(name, reason);
        }
        done.send(failures);
    });
    if pending.is_controller_late.get() {
        return Vec::new();
    }
    let failures = ring::timer::timeout(CLIENT_WAIT_MAX, is_done).await;
    if failures.is_err() {
        pending.is_controller_late.set(true);
    }
    failures.ok().flatten().unwrap_or_default()
}

impl PendingAutoTopicCreations {
    /// Returns the names that were added.
    fn add(&self, mut names: Vec<String>) -> Vec<String> {
        let mut pending = self.names.borrow_mut();
        names.retain(|name| {
            if topic_name::validate(name).is_err() || pending.contains(name) {
                return false;
            }
            if pending.len() >= PENDING_TOPICS_MAX {
                log_not_created(name, "too many topics already wait for the controller");
                return false;
            }
            pending.insert(name.clone())
        });
        names
    }

    fn remove(&self, names: &[String]) {
        let mut pending = self.names.borrow_mut();
        for name in names {
            pending.remove(name);
        }
    }
}

/// As in Kafka 3.9, the defaults are this broker's and not the controller's.
fn creatable(config: &ServerConfig, mut topic: NewTopic) -> CreatableTopic<'static> {
    if topic.partitions < 0 {
        topic.partitions = config.num_partitions;
        topic.replication_factor = config.default_replication_factor;
    }
    let configs = topic.configs.into_iter();
    let configs = configs.map(|(name, value)| CreatableTopicConfig {
        name: name.into(),
        value: value.map(Cow::Owned),
    });
    CreatableTopic {
        name: topic.name.into(),
        num_partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: configs.collect(),
        ..CreatableTopic::default()
    }
}

/// The request as if the client had sent it. Its client id selects its `controller_mutation_rate`.
fn in_envelope(
    client: &ApiRequest,
    request: &CreateTopicsRequest<'_>,
) -> Result<EnvelopedClientRequest, EncodeError> {
    let (api, version) = (ApiKey::CreateTopics, CREATE_TOPICS_VERSION);
    let header = RequestHeader {
        request_api_key: api.code(),
        request_api_version: version,
        correlation_id: client.correlation_id,
        client_id: Some(client.client_id().into()),
    };
    let mut encoder = WireEncoder::new();
    header.encode(&mut encoder, api.spec().request_header_version(version))?;
    request.encode(&mut encoder, version)?;
    Ok(EnvelopedClientRequest {
        api,
        version,
        frame: encoder.finish().bytes.into(),
        principal: client.principal.clone(),
        address: client.peer.ip(),
    })
}

async fn send_in_envelope(
    shard: &Rc<Shard>,
    status: &Arc<KraftBrokerStatus>,
    envelope: Result<EnvelopedClientRequest, EncodeError>,
) -> Result<CreateTopicsResponse<'static>, ForwardingError> {
    let failed = |error: OutboundError| ForwardingError::Failed(error.into());
    let envelope = envelope.map_err(|error| failed(error.into()))?;
    let body = envelope.send(shard, status, ForwardedRequestEffect::Changes);
    let body = body.await?;
    let decoder = &mut WireDecoder::from_peer(&body);
    let response = CreateTopicsResponse::decode(decoder, CREATE_TOPICS_VERSION);
    Ok(response.map_err(|error| failed(error.into()))?.into_owned())
}

impl RepeatableControllerRequest for CreateTopicsRequest<'static> {
    type Response = CreateTopicsResponse<'static>;

    const API: (ApiKey, i16) = (ApiKey::CreateTopics, CREATE_TOPICS_VERSION);

    fn encode(&self, encoder: &mut WireEncoder, version: i16) -> Result<(), EncodeError> {
        CreateTopicsRequest::encode(self, encoder, version)
    }

    fn decode(&self, response: &ResponseFrame) -> Result<Self::Response, ControllerRequestError> {
        let response = response.decode(CreateTopicsResponse::decode)?;
        let standby = ErrorCode::NotController;
        match response
            .topics
            .iter()
            .any(|it| it.error_code == standby.code())
        {
            true => Err(ControllerRequestError::Rejected(standby)),
            false => Ok(response.into_owned()),
        }
    }
}

fn failures(
    names: Vec<String>,
    response: Result<CreateTopicsResponse<'_>, ForwardingError>,
) -> Vec<(String, String)> {
    let topics = match response {
        Ok(response) => response.topics.into_iter(),
        Err(error) => {
            return names
                .into_iter()
                .map(|it| (it, error.to_string()))
                .collect();
        }
    };
    let failures = topics.filter_map(|topic| match error_of(topic.error_code) {
        // Another client or broker may have been faster.
        ErrorCode::None | ErrorCode::TopicAlreadyExists => None,
        error => {
            let text = topic.error_message.as_deref().unwrap_or(error.message());
            Some((topic.name.to_string(), format!("{}: {text}", error.name())))
        }
    });
    failures.collect()
}

fn log_not_created(name: &str, reason: &str) {
    static LINES: LineLimit = LineLimit::few();
    let (topic, reason) = (Quoted(name), Quoted(reason));
    // Equal lines are collapsed, and these must not be suppressed by those of other topics.
    if topic_name::is_internal(name) || name == REMOTE_LOG_METADATA {
        let affected = without_internal_topic(name);
        tracing::error!(
            %topic,
            %reason,
            "could not create an internal topic, so {affected}; retrying at the next request"
        );
    } else if let Some(more) = LINES.due(name) {
        tracing::warn!(%topic, %reason, "could not create a topic that a client asks for{more}");
    }
}

/// What is impossible while an internal topic is missing, for the log.
pub fn without_internal_topic(topic: &str) -> &'static str {
    match topic {
        CONSUMER_OFFSETS => "no group has a coordinator (see offsets.topic.replication.factor)",
        SHARE_GROUP_STATE => {
            "share groups get no records (see share.coordinator.state.topic.replication.factor)"
        }
        REMOTE_LOG_METADATA => {
            "no segment is tiered (see rlmm.config.remote.log.metadata.topic.replication.factor)"
        }
        _ => "no transaction can begin (see transaction.state.log.replication.factor)",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_requested_once_at_a_time() {
        let pending = PendingAutoTopicCreations::default();
        let names = |names: &[&str]| names.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>();
        assert_eq!(pending.add(names(&["a", "a", "not valid"])), ["a"]);
        assert_eq!(pending.add(names(&["a", "b"])), ["b"]);
        pending.remove(&names(&["a"]));
        assert_eq!(pending.add(names(&["a", "b"])), ["a"]);
        let many = (0..PENDING_TOPICS_MAX).map(|n| n.to_string()).collect();
        assert_eq!(pending.add(many).len(), PENDING_TOPICS_MAX - 2);
    }

    #[test]
    fn topics_get_the_defaults_of_this_broker() {
        let settings = [
            ("num.partitions", "7"),
            ("offsets.topic.num.partitions", "9"),
        ];
        let config = ServerConfig::local(settings).unwrap();
        let (plain, internal) = (
            creatable(&config, new_topic("t", &config.internal_topics)),
            creatable(
                &config,
                new_topic(CONSUMER_OFFSETS, &config.internal_topics),
            ),
        );
        assert_eq!((plain.num_partitions, plain.replication_factor), (7, 1));
        assert!(plain.configs.is_empty());
        assert_eq!(internal.num_partitions, 9);
        assert!(
            internal
                .configs
                .iter()
                .any(|it| it.name == "cleanup.policy")
        );
    }
}
