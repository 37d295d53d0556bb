//! `transactions find-hanging`: finds transactions that are open in a partition for longer than the
//! maximum timeout, and that no coordinator will end.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use protocol::error::ErrorCode;
use protocol::messages::describe_producers::ProducerState;

use super::{failed, partitions_of};
use crate::clock::now_millis;
use crate::java_order::{java_hash, map_order};
use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::table::TextTable;
use crate::tool_error::{ToolError, ToolResult};
use client::{ClientTopicMetadata, ClientTopicPartition, ToolClusterClient};

/// The maximum number of partitions in a request.
const PARTITIONS_PER_REQUEST: usize = 500;

/// The options that select partitions.
#[derive(Args)]
pub struct FindHangingTransactionsOptions {
    /// Only partitions with a replica on this broker.
    #[arg(long)]
    broker_id: Option<i32>,
    /// How long a transaction may be open, in minutes.
    #[arg(long, default_value_t = 15)]
    max_transaction_timeout: i64,
    /// Only this topic.
    #[arg(long)]
    topic: Option<String>,
    /// Only this partition of the topic.
    #[arg(long)]
    partition: Option<i32>,
}

/// An open transaction: its partition and producer.
type HangingTransactionCandidate = (ClientTopicPartition, ProducerState);

pub fn find(
    client: &mut ToolClusterClient,
    options: &FindHangingTransactionsOptions,
) -> ToolResult<TextTable> {
    if options.topic.is_none() && options.broker_id.is_none() {
        return Err(ToolError::message(
            "The `find-hanging` command requires either --topic or --broker-id to limit the scope \
             of the search",
        ));
    }
    if options.partition.is_some() && options.topic.is_none() {
        return Err(ToolError::message(
            "The --partition argument requires --topic to be provided",
        ));
    }
    let partitions = partitions(client, options)?;
    let open = open_for_too_long(client, options, &partitions)?;
    let mut table = TextTable::new(&[
        "Topic",
        "Partition",
        "ProducerId",
        "ProducerEpoch",
        "CoordinatorEpoch",
        "StartOffset",
        "LastTimestamp",
        "Duration(min)",
    ]);
    for (at, producer) in hanging(client, open)? {
        let minutes = (now_millis() - producer.last_timestamp) / 60_000;
        table.push(vec![
            at.topic,
            at.partition.to_string(),
            producer.producer_id.to_string(),
            producer.producer_epoch.to_string(),
            producer.coordinator_epoch.max(-1).to_string(),
            producer.current_txn_start_offset.to_string(),
            producer.last_timestamp.to_string(),
            minutes.to_string(),
        ]);
    }
    Ok(table)
}

fn partitions(
    client: &mut ToolClusterClient,
    options: &FindHangingTransactionsOptions,
) -> ToolResult<Vec<ClientTopicPartition>> {
    if let (Some(topic), Some(partition)) = (&options.topic, options.partition) {
        return Ok(vec![ClientTopicPartition::new(topic, partition)]);
    }
    let topics: Vec<ClientTopicMetadata> = match &options.topic {
        Some(name) => {
            let topic = client.topic(name);
            vec![topic.map_err(|error| failed("Failed to describe 1 topics", &error))?]
        }
        None => {
            let all = client.all_topics();
            all.map_err(|error| failed("Failed to list topics", &error))?
        }
    };
    let is_held = |replicas: &[i32]| options.broker_id.is_none_or(|id| replicas.contains(&id));
    let mut partitions = Vec::new();
    for topic in map_order(topics, |topic| java_hash(&topic.name)) {
        for partition in &topic.partitions {
            if is_held(&partition.replicas) {
                partitions.push(ClientTopicPartition::new(&topic.name, partition.index));
            }
        }
    }
    Ok(partitions)
}

fn open_for_too_long(
    client: &mut ToolClusterClient,
    options: &FindHangingTransactionsOptions,
    partitions: &[ClientTopicPartition],
) -> ToolResult<Vec<HangingTransactionCandidate>> {
    let limit_millis = options.max_transaction_timeout.saturating_mul(60_000);
    let mut open = Vec::new();
    let bar = ToolProgressBar::new(
        "Searching partitions",
        ProgressBarUnit::Items,
        partitions.len() as u64,
    );
    for some in partitions.chunks(PARTITIONS_PER_REQUEST) {
        let what = || {
            let broker = options.broker_id;
            let broker = broker.map_or("Optional.empty".to_owned(), |id| format!("Optional[{id}]"));
            format!(
                "Failed to describe producers for {} partitions on broker {broker}",
                some.len()
            )
        };
        let described = client.describe_producers(options.broker_id, some);
        bar.advance(some.len() as u64);
        for (at, producers) in described.map_err(|error| failed(&what(), &error))? {
            let producers = match producers {
                Err(error) if partitions.len() > 1 && error.is_unavailable() => {
                    client.warn_lacking(&format!("Partition {at} is not searched"), &error);
                    continue;
                }
                producers => producers.map_err(|error| failed(&what(), &error))?,
            };
            for producer in producers {
                let age_millis = now_millis() - producer.last_timestamp;
                if producer.current_txn_start_offset >= 0 && age_millis > limit_millis {
                    open.push((at.clone(), producer));
                }
            }
        }
    }
    Ok(open)
}

/// Returns the transactions without a transactional id, or whose coordinator does not list the
/// partition.
fn hanging(
    client: &mut ToolClusterClient,
    open: Vec<HangingTransactionCandidate>,
) -> ToolResult<Vec<HangingTransactionCandidate>> {
    let producers: BTreeSet<i64> = open.iter().map(|(_, it)| it.producer_id).collect();
    let producers = Vec::from_iter(producers);
    if producers.is_empty() {
        return Ok(Vec::new());
    }
    let listed = client.list_transactions(&producers, -1).map_err(|error| {
        let count = producers.len();
        let what = format!("Failed to list transactions for {count} producers");
        failed(&what, &error)
    })?;
    let mut expected: BTreeMap<i64, Vec<ClientTopicPartition>> = BTreeMap::new();
    for transaction in listed.found.into_iter().flat_map(|(_, listed)| listed) {
        match client.describe_transaction(&transaction.transactional_id) {
            Ok((_, described)) => {
                let partitions = expected.entry(transaction.producer_id).or_default();
                partitions.extend(partitions_of(&described));
            }
            Err(error) if error.code() == Some(ErrorCode::TransactionalIdNotFound) => {}
            Err(error) => return Err(failed("Failed to describe 1 transactions", &error)),
        }
    }
    let is_hanging = |(at, producer): &HangingTransactionCandidate| {
        let id = producer.producer_id;
        match (expected.get(&id), listed.lacking.first()) {
            (Some(partitions), _) => !partitions.contains(at),
            (None, None) => true,
            // Its coordinator may be the missing one, and may still commit it.
            (None, Some((part, error))) => {
                let what = format!(
                    "Whether the transaction of producer {id} in {at} hangs is not known without \
                     {part}"
                );
                client.warn_lacking(&what, error);
                false
            }
        }
    };
    Ok(open.into_iter().filter(is_hanging).collect())
}
