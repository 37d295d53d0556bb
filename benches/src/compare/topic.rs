//! Creates, measures and deletes the topic of a run.

use generator::admin_client::{
    BenchAdminClient, BenchOffsetSpec, BenchTopicSpec, BenchTopicWithLeaders, REQUEST_TIMEOUT_MS,
};
use generator::{BenchError, Result};
use protocol::messages::delete_topics::DeleteTopicsRequest;

use crate::broker::Broker;

/// Creates a topic, and waits until its leaders serve it.
pub fn create(broker: &Broker, spec: &BenchTopicSpec) -> Result<BenchTopicWithLeaders> {
    let mut admin = broker.connect()?;
    admin.create_topic(spec)?;
    let topic = admin.topic(&spec.name)?;
    // Kafka names leaders before they have their logs, and after an error franz-go waits for up to 5 s.
    offset_sum(&topic, BenchOffsetSpec::Latest)?;
    Ok(topic)
}

/// The sum of an offset over all partitions.
pub fn offset_sum(topic: &BenchTopicWithLeaders, end: BenchOffsetSpec) -> Result<i64> {
    Ok(BenchAdminClient::offsets(topic, end)?.iter().sum())
}

/// Deletes a topic, and waits until all brokers have removed its files.
pub fn delete(brokers: &[Broker], name: &str) -> Result<()> {
    let request = DeleteTopicsRequest {
        topic_names: vec![name.into()],
        timeout_ms: REQUEST_TIMEOUT_MS,
        ..DeleteTopicsRequest::default()
    };
    for result in &brokers[0].connect()?.call(&request)?.responses {
        BenchError::rejected(|| format!("deleting the topic {name}"), result.error_code)?;
    }
    brokers.iter().try_for_each(|it| it.wait_for_removal(name))
}
