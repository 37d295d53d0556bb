//! Creates the topics of `KAFKA_CREATE_TOPICS`, as a client of the node. Existing topics are not changed.
//!
//! As in the image wurstmeister/kafka, a topic that cannot be created does not stop the node.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use client::backoff::ExponentialBackoff;
use client::{
    ClientResult, ToolClientError, ToolClientSettings, ToolClusterClient, known_properties,
};
use config::ValidatedConfigValues;
use protocol::error::ErrorCode;
use protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use status::NodeStatus;

use super::LOGGER;
use super::variables::ContainerEnvironmentVariables;
use crate::connection_options::controller_timeout_ms;
use crate::tool_error::{ToolError, ToolResult};

const VARIABLE: &str = "KAFKA_CREATE_TOPICS";
/// How long the other brokers are waited for.
const WAIT_MAX: Duration = Duration::from_secs(600);

/// Takes the list, and warns of entries that are not `NAME[:PARTITIONS[:REPLICAS[:CLEANUP_POLICY]]]`.
pub fn read(
    variables: &mut ContainerEnvironmentVariables,
    warnings: &mut Vec<String>,
) -> Vec<CreatableTopic<'static>> {
    let separators = variables.take_untrimmed("KAFKA_CREATE_TOPICS_SEPARATOR");
    // That image's manual gives a line break in the notation of bash.
    let separators = separators.map_or(",".to_owned(), |it| {
        it.replace("$'\n'", "\n").replace("$'\\n'", "\n")
    });
    let list = variables.take(VARIABLE).unwrap_or_default();
    let entries = list.split(|it| separators.contains(it)).map(str::trim);
    let topics = entries.filter(|it| !it.is_empty()).filter_map(|entry| {
        let topic = parse(entry);
        if topic.is_none() {
            warnings.push(format!(
                "{VARIABLE}: {entry:?} is not created, since it is not NAME:PARTITIONS:REPLICAS[:CLEANUP_POLICY]."
            ));
        }
        topic
    });
    topics.collect()
}

fn parse(entry: &str) -> Option<CreatableTopic<'static>> {
    let mut parts = entry.split(':').map(str::trim);
    let name = parts.next().filter(|it| !it.is_empty())?;
    let num_partitions = parts.next().unwrap_or("-1").parse().ok()?;
    let replication_factor = parts.next().unwrap_or("-1").parse().ok()?;
    let policy = parts
        .next()
        .filter(|it| !it.is_empty())
        .map(|policy| CreatableTopicConfig {
            name: "cleanup.policy".into(),
            value: Some(policy.to_owned().into()),
        });
    parts.next().is_none().then(|| CreatableTopic {
        name: name.to_owned().into(),
        num_partitions,
        replication_factor,
        configs: Vec::from_iter(policy),
        ..CreatableTopic::default()
    })
}

/// Tries each topic once, and returns those that may succeed later.
pub fn create(
    monitor: &dyn NodeStatus,
    mut topics: Vec<CreatableTopic<'static>>,
) -> Vec<CreatableTopic<'static>> {
    topics.retain(|topic| {
        let waiting = attempt(monitor, topic);
        waiting.inspect(|cause| tracing::warn!(target: LOGGER, "{VARIABLE}: {:?} is not created yet: {cause}", topic.name)).is_some()
    });
    topics
}

/// Tries the topics until they exist, or for [`WAIT_MAX`].
pub fn retry(monitor: &dyn NodeStatus, mut topics: Vec<CreatableTopic<'static>>) {
    if topics.is_empty() {
        return;
    }
    if let Ok(client) = local_client(monitor) {
        let (deadline, mut backoff) = (
            Instant::now() + WAIT_MAX,
            ExponentialBackoff::new(client.settings()),
        );
        while !topics.is_empty() && backoff.pause_before(deadline) {
            topics.retain(|topic| attempt(monitor, topic).is_some());
        }
    }
    for topic in topics {
        tracing::error!(target: LOGGER, "{VARIABLE}: {:?} is not created, and is tried again at the next start", topic.name);
    }
}

/// Logs a final result, or returns why another attempt is needed.
fn attempt(monitor: &dyn NodeStatus, topic: &CreatableTopic<'static>) -> Option<ToolClientError> {
    match local_client(monitor).and_then(|mut client| Ok(send(&mut client, topic)?)) {
        Ok(()) => tracing::info!(target: LOGGER, "Created topic {}.", topic.name),
        Err(ToolError::Client(error)) if error.code() == Some(ErrorCode::TopicAlreadyExists) => {}
        Err(ToolError::Client(error))
            if error.is_retriable()
                || error.code() == Some(ErrorCode::InvalidReplicationFactor) =>
        {
            return Some(error);
        }
        Err(error) => {
            tracing::error!(target: LOGGER, "{VARIABLE}: {:?} is not created: {error}", topic.name)
        }
    }
    None
}

/// The node itself is asked first: its advertised address may not be reachable from its container.
fn send(client: &mut ToolClusterClient, topic: &CreatableTopic<'static>) -> ClientResult {
    let request = CreateTopicsRequest {
        topics: vec![topic.clone()],
        timeout_ms: controller_timeout_ms(client),
        validate_only: false,
    };
    let mut results = client.send_to_any(&request)?.topics;
    if results
        .iter()
        .any(|it| it.error_code == ErrorCode::NotController.code())
    {
        results = client.send_to_controller(&request)?.topics;
    }
    results
        .into_iter()
        .try_for_each(|it| ToolClientError::check(it.error_code, it.error_message))
}

fn local_client(monitor: &dyn NodeStatus) -> ToolResult<ToolClusterClient> {
    let config = monitor.config();
    let names = [None]
        .into_iter()
        .chain(config.listeners.iter().map(|it| Some(it.name.as_str())));
    let mut listeners = names.filter_map(|name| monitor.console_listener(name).ok());
    let Some(listener) = listeners.find(|it| it.tls.is_none() && it.mechanisms.is_empty()) else {
        return Err(ToolError::message(
            "the node has no listener without TLS and SASL. Use kafka-topics with --command-config",
        ));
    };
    let values = ValidatedConfigValues::new(BTreeMap::new(), known_properties::common)?;
    let settings = ToolClientSettings::new(&values, "chiplog-container")?;
    Ok(ToolClusterClient::new(
        &listener.local_address.to_string(),
        settings,
    )?)
}
