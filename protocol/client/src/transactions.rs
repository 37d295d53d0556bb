//! Lists and describes transactions and producers, and aborts hanging transactions.

use protocol::error::ErrorCode;
use protocol::messages::describe_producers::{
    DescribeProducersRequest, ProducerState, TopicRequest,
};
use protocol::messages::describe_transactions::{self, DescribeTransactionsRequest};
use protocol::messages::list_transactions::{self, ListTransactionsRequest};
use protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};

use super::{
    ClientResult, ClientTopicPartition, CoordinatorType, PartialResultsByBroker,
    ResultsByPartition, ToolClientError, ToolClusterClient,
};

/// The transaction to abort.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortTransactionSpec {
    /// The producer that has begun it.
    pub producer_id: i64,
    /// That producer's epoch.
    pub producer_epoch: i16,
    /// The epoch of the coordinator that writes the marker.
    pub coordinator_epoch: i32,
}

impl ToolClusterClient {
    /// Returns all transactional ids with their coordinators. `producers` filters by producer id
    /// unless it is empty; `duration_millis` is the minimum age of the transaction unless it is
    /// negative.
    pub fn list_transactions(
        &mut self,
        producers: &[i64],
        duration_millis: i64,
    ) -> ClientResult<PartialResultsByBroker<Vec<list_transactions::TransactionState<'static>>>>
    {
        let request = ListTransactionsRequest {
            producer_id_filters: producers.to_vec(),
            duration_filter: duration_millis,
            ..Default::default()
        };
        self.send_to_coordinators(CoordinatorType::Transaction, |client, broker| {
            let response = client.send_to_broker(broker, &request)?;
            ToolClientError::check(response.error_code, None)?;
            Ok(response.transaction_states)
        })
    }

    /// Returns the coordinator of a transactional id and the state of its transaction.
    pub fn describe_transaction(
        &mut self,
        id: &str,
    ) -> ClientResult<(i32, describe_transactions::TransactionState<'static>)> {
        let request = DescribeTransactionsRequest {
            transactional_ids: vec![id.into()],
        };
        self.retry(|client| {
            let coordinator = client.coordinator(CoordinatorType::Transaction, id)?;
            let response = client.send_to_broker(coordinator, &request)?;
            let unknown = || ToolClientError::of(ErrorCode::TransactionalIdNotFound);
            let states = response.transaction_states.into_iter();
            let state = states.last().ok_or_else(unknown)?;
            ToolClientError::check(state.error_code, None)?;
            Ok((coordinator, state))
        })
    }

    /// Returns the active producers of partitions, as reported by the leaders or by one broker.
    pub fn describe_producers(
        &mut self,
        broker: Option<i32>,
        partitions: &[ClientTopicPartition],
    ) -> ClientResult<ResultsByPartition<Vec<ProducerState>>> {
        match broker {
            Some(broker) => self.retry(|client| client.describe_producers_of(broker, partitions)),
            None => self
                .send_to_leaders(partitions.iter().cloned(), |client, leader, partitions| {
                    client.describe_producers_of(leader, partitions)
                }),
        }
    }

    fn describe_producers_of(
        &mut self,
        broker: i32,
        partitions: &[ClientTopicPartition],
    ) -> ClientResult<ResultsByPartition<Vec<ProducerState>>> {
        let topics = ClientTopicPartition::indexes_by_topic(partitions);
        let topics = topics.map(|(name, partition_indexes)| TopicRequest {
            name: name.into(),
            partition_indexes,
        });
        let topics = topics.collect();
        let request = DescribeProducersRequest { topics };
        let response = self.send_to_broker(broker, &request)?;
        let mut producers = ResultsByPartition::new();
        for topic in response.topics {
            for partition in topic.partitions {
                let at = ClientTopicPartition::new(topic.name.as_ref(), partition.partition_index);
                let checked = ToolClientError::check(partition.error_code, partition.error_message);
                producers.insert(at, checked.map(|()| partition.active_producers));
            }
        }
        Ok(producers)
    }

    /// Writes an abort marker to one partition.
    pub fn abort_transaction(
        &mut self,
        at: &ClientTopicPartition,
        transaction: AbortTransactionSpec,
    ) -> ClientResult {
        let request = WriteTxnMarkersRequest {
            markers: vec![WritableTxnMarker {
                producer_id: transaction.producer_id,
                producer_epoch: transaction.producer_epoch,
                transaction_result: false,
                topics: vec![WritableTxnMarkerTopic {
                    name: at.topic.as_str().into(),
                    partition_indexes: vec![at.partition],
                }],
                coordinator_epoch: transaction.coordinator_epoch,
                ..Default::default()
            }],
        };
        let responses = self.send_to_leaders([at.clone()], |client, leader, _| {
            let response = client.send_to_broker(leader, &request)?;
            let topics = response.markers.into_iter().flat_map(|it| it.topics);
            let partitions = topics.flat_map(|topic| topic.partitions);
            let responses = partitions.map(|partition| {
                (
                    at.clone(),
                    ToolClientError::check(partition.error_code, None),
                )
            });
            Ok(responses.collect())
        })?;
        responses.into_values().collect()
    }
}
