//! `transactions abort`: writes an abort marker for a hanging transaction.

use clap::Args;

use super::{failed, producers_of};
use crate::tool_error::{ToolError, ToolResult};
use client::{AbortTransactionSpec, ClientTopicPartition, ToolClusterClient};

/// The options that identify the transaction.
#[derive(Args)]
pub struct AbortTransactionCommandOptions {
    /// The topic's name.
    #[arg(long)]
    topic: String,
    /// The partition's number.
    #[arg(long)]
    partition: i32,
    /// The start offset of the transaction; sufficient for brokers since 3.0.
    #[arg(long)]
    start_offset: Option<i64>,
    /// For older brokers: the producer's id.
    #[arg(long)]
    producer_id: Option<i64>,
    /// For older brokers: the producer's epoch.
    #[arg(long)]
    producer_epoch: Option<i16>,
    /// For older brokers: the coordinator's epoch.
    #[arg(long, allow_negative_numbers = true)]
    coordinator_epoch: Option<i32>,
}

pub fn abort(
    client: &mut ToolClusterClient,
    options: &AbortTransactionCommandOptions,
) -> ToolResult {
    let at = ClientTopicPartition::new(&options.topic, options.partition);
    let transaction = match (options.start_offset, options.producer_id) {
        (Some(offset), _) => find(client, &at, offset)?,
        (None, Some(producer_id)) => {
            let missing =
                |name: &str| ToolError::message(format!("Missing required argument --{name}"));
            let epoch = options.producer_epoch;
            let epoch = epoch.ok_or_else(|| missing("producer-epoch"))?;
            let coordinator = options.coordinator_epoch;
            let coordinator = coordinator.ok_or_else(|| missing("coordinator-epoch"))?;
            AbortTransactionSpec {
                producer_id,
                producer_epoch: epoch,
                // The epoch is -1 before the first marker of the producer, and brokers accept 0
                // then.
                coordinator_epoch: coordinator.max(0),
            }
        }
        (None, None) => {
            return Err(ToolError::message(
                "The transaction to abort must be identified either with --start-offset (for \
                 brokers on 3.0 or above) or with --producer-id, --producer-epoch, and \
                 --coordinator-epoch (for older brokers)",
            ));
        }
    };
    client.abort_transaction(&at, transaction).map_err(|error| {
        let what = format!(
            "Failed to abort transaction AbortTransactionSpec(topicPartition={at}, producerId={}, \
             producerEpoch={}, coordinatorEpoch={})",
            transaction.producer_id, transaction.producer_epoch, transaction.coordinator_epoch
        );
        failed(&what, &error)
    })
}

fn find(
    client: &mut ToolClusterClient,
    at: &ClientTopicPartition,
    offset: i64,
) -> ToolResult<AbortTransactionSpec> {
    let what = format!("Failed to validate producer state for partition {at}");
    let producers = producers_of(client, None, at).map_err(|error| failed(&what, &error))?;
    let mut producers = producers.iter();
    let producer = producers.find(|producer| producer.current_txn_start_offset == offset);
    match producer {
        Some(producer) => Ok(AbortTransactionSpec {
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch as i16,
            coordinator_epoch: producer.coordinator_epoch.max(0),
        }),
        None => Err(ToolError::message(format!(
            "Could not find any open transactions starting at offset {offset} on partition {at}"
        ))),
    }
}
