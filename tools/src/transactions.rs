//! `chiplog transactions`: lists and describes transactions, finds and aborts hanging ones, with
//! kafka-transactions' subcommands, flags and lines.

mod abort;
mod find_hanging;
mod force_terminate;

use std::io::Write;

use clap::{Args, Subcommand};
use protocol::messages::describe_producers::ProducerState;
use protocol::messages::describe_transactions::TransactionState;
use security::re2_pattern;

use crate::clock::now_millis;
use crate::connection_options::{ToolConnectionOptions, ToolOutputFormatOptions};
use crate::java_order::{partition_hash, sized_map_order};
use crate::table::TextTable;
use crate::tool_error::{ToolError, ToolResult};
use client::join::join;
use client::{ClientResult, ClientTopicPartition, ToolClientError, ToolClusterClient};

/// kafka-transactions' options, under its names.
#[derive(Args)]
pub struct TransactionsCommandOptions {
    #[command(flatten)]
    connect: ToolConnectionOptions,
    #[command(flatten)]
    output: ToolOutputFormatOptions,
    #[command(subcommand)]
    command: TransactionsSubcommand,
}

#[derive(Subcommand)]
enum TransactionsSubcommand {
    /// List transactions.
    List {
        /// Only transactions that have run for longer than this, in milliseconds.
        #[arg(long, allow_negative_numbers = true)]
        duration_filter: Option<i64>,
        /// Only transactional ids that match this regular expression as a whole.
        #[arg(long)]
        transactional_id_pattern: Option<String>,
    },
    /// Describe the state of an active transactional-id.
    Describe {
        /// The transactional id.
        #[arg(long)]
        transactional_id: String,
    },
    /// Describe the states of active producers for a topic partition.
    DescribeProducers {
        /// Send the request to this replica instead of the leader.
        #[arg(long)]
        broker_id: Option<i32>,
        /// The topic's name.
        #[arg(long)]
        topic: String,
        /// The partition's number.
        #[arg(long)]
        partition: i32,
    },
    /// Abort a hanging transaction.
    Abort(abort::AbortTransactionCommandOptions),
    /// Find hanging transactions.
    FindHanging(find_hanging::FindHangingTransactionsOptions),
    /// Abort the transaction of a transactional id, and fence its producer.
    #[command(name = "forceTerminateTransaction")]
    ForceTerminate {
        /// The transactional id.
        #[arg(long = "transactionalId", visible_alias = "transactional-id")]
        transactional_id: String,
    },
}

pub fn run(options: &TransactionsCommandOptions, out: &mut dyn Write) -> ToolResult {
    let mut client = options.connect.client("chiplog-transactions")?;
    let table = match &options.command {
        TransactionsSubcommand::List {
            duration_filter,
            transactional_id_pattern,
        } => list(
            &mut client,
            duration_filter.unwrap_or(-1),
            transactional_id_pattern.as_deref(),
        )?,
        TransactionsSubcommand::Describe { transactional_id } => {
            describe(&mut client, transactional_id)?
        }
        TransactionsSubcommand::DescribeProducers {
            broker_id,
            topic,
            partition,
        } => {
            let at = ClientTopicPartition::new(topic, *partition);
            describe_producers(&mut client, *broker_id, at)?
        }
        TransactionsSubcommand::Abort(options) => return abort::abort(&mut client, options),
        TransactionsSubcommand::ForceTerminate { transactional_id } => {
            return force_terminate::run(&mut client, transactional_id);
        }
        TransactionsSubcommand::FindHanging(options) => find_hanging::find(&mut client, options)?,
    };
    table.print(options.output.is_json(), out)?;
    ToolError::if_incomplete(&client)
}

/// Creates an error with the text of Kafka's tool.
fn failed(what: &str, error: &ToolClientError) -> ToolError {
    ToolError::message(format!(
        "{what}: {error}. Enable debug logging for additional detail."
    ))
}

/// The pattern is applied here, since only brokers of Kafka 4.1 and later can do that.
fn list(
    client: &mut ToolClusterClient,
    duration_millis: i64,
    pattern: Option<&str>,
) -> ToolResult<TextTable> {
    let pattern = pattern
        .filter(|it| !it.is_empty())
        .map(re2_pattern::whole)
        .transpose();
    let pattern = pattern
        .map_err(|cause| ToolError::usage(format!("--transactional-id-pattern: {cause}")))?;
    let listed = client.list_transactions(&[], duration_millis);
    let listed = listed.map_err(|error| failed("Failed to list transactions", &error))?;
    let mut table = TextTable::new(&[
        "TransactionalId",
        "Coordinator",
        "ProducerId",
        "TransactionState",
    ]);
    for (part, error) in &listed.lacking {
        client.warn_lacking(&format!("The transactions of {part} are not known"), error);
    }
    for (broker, mut transactions) in listed.found {
        if let Some(pattern) = &pattern {
            transactions.retain(|it| pattern.is_match(&it.transactional_id));
        }
        for transaction in transactions {
            table.push(vec![
                transaction.transactional_id.into_owned(),
                broker.to_string(),
                transaction.producer_id.to_string(),
                transaction.transaction_state.into_owned(),
            ]);
        }
    }
    Ok(table)
}

fn describe(client: &mut ToolClusterClient, id: &str) -> ToolResult<TextTable> {
    let described = client.describe_transaction(id);
    let (coordinator, transaction) = described.map_err(|error| {
        let what = format!("Failed to describe transaction state of transactional-id `{id}`");
        failed(&what, &error)
    })?;
    let mut table = TextTable::new(&[
        "CoordinatorId",
        "TransactionalId",
        "ProducerId",
        "ProducerEpoch",
        "TransactionState",
        "TransactionTimeoutMs",
        "CurrentTransactionStartTimeMs",
        "TransactionDurationMs",
        "TopicPartitions",
    ]);
    let start = Some(transaction.transaction_start_time_ms).filter(|start| *start >= 0);
    let partitions = sized_map_order(partitions_of(&transaction), partition_hash);
    table.push(vec![
        coordinator.to_string(),
        id.to_owned(),
        transaction.producer_id.to_string(),
        transaction.producer_epoch.to_string(),
        transaction.transaction_state.into_owned(),
        transaction.transaction_timeout_ms.to_string(),
        or_none(start),
        or_none(start.map(|start| now_millis() - start)),
        join(partitions, ","),
    ]);
    Ok(table)
}

fn describe_producers(
    client: &mut ToolClusterClient,
    broker: Option<i32>,
    at: ClientTopicPartition,
) -> ToolResult<TextTable> {
    let replica = broker.map_or("leader".to_owned(), |id| format!("broker {id}"));
    let what = format!("Failed to describe producers for partition {at} on {replica}");
    let producers = producers_of(client, broker, &at).map_err(|error| failed(&what, &error))?;
    let mut table = TextTable::new(&[
        "ProducerId",
        "ProducerEpoch",
        "LatestCoordinatorEpoch",
        "LastSequence",
        "LastTimestamp",
        "CurrentTransactionStartOffset",
    ]);
    for producer in producers {
        let start = producer.current_txn_start_offset;
        table.push(vec![
            producer.producer_id.to_string(),
            producer.producer_epoch.to_string(),
            producer.coordinator_epoch.max(-1).to_string(),
            producer.last_sequence.to_string(),
            producer.last_timestamp.to_string(),
            or_none((start != -1).then_some(start)),
        ]);
    }
    Ok(table)
}

fn producers_of(
    client: &mut ToolClusterClient,
    broker: Option<i32>,
    at: &ClientTopicPartition,
) -> ClientResult<Vec<ProducerState>> {
    let mut described = client.describe_producers(broker, std::slice::from_ref(at))?;
    described.remove(at).unwrap_or(Ok(Vec::new()))
}

fn partitions_of(transaction: &TransactionState<'_>) -> Vec<ClientTopicPartition> {
    let partitions = transaction.topics.iter().flat_map(|topic| {
        let indexes = topic.partitions.iter();
        indexes.map(|index| ClientTopicPartition::new(&*topic.topic, *index))
    });
    partitions.collect()
}

fn or_none(number: Option<i64>) -> String {
    number.map_or("None".to_owned(), |it| it.to_string())
}
