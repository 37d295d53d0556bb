//! Requests for a cluster whose leaders change: its current state, elections, and writes that may be rejected.

use generator::admin_client::{BenchAdminClient, REQUEST_TIMEOUT_MS};
use generator::{BenchError, Result};
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, OpData, RequestEntityData, RequestEntryData,
};
use protocol::messages::elect_leaders::ElectLeadersRequest;
use protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use protocol::messages::metadata::MetadataRequest;
use protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::wire::Records;

/// A topic's name and the index of a partition.
pub type PartitionName = (String, i32);

/// What a broker knows about the brokers of its cluster.
#[derive(Clone, Debug)]
pub struct LiveBrokersView {
    /// The ids of the brokers that are alive.
    pub brokers: Vec<i32>,
    /// The id of the controller, or -1.
    pub controller: i32,
}

/// What a broker knows about a partition.
#[derive(Clone, Debug)]
pub struct PartitionLeaderStatus {
    /// The topic and index of the partition.
    pub partition: PartitionName,
    /// The id of the leader, or -1.
    pub leader: i32,
    /// Whether the first replica leads.
    pub is_preferred: bool,
    /// Whether all replicas are in sync.
    pub is_in_sync: bool,
}

/// The requests with which scenarios observe and disturb a cluster.
pub trait ClusterRequests {
    /// The brokers and the controller.
    fn membership(&mut self) -> Result<LiveBrokersView>;

    /// The partitions of all topics.
    fn leaderships(&mut self) -> Result<Vec<PartitionLeaderStatus>>;

    /// Requests an election of the preferred leader of each partition where that is possible.
    fn elect_preferred_leaders(&mut self) -> Result<()>;

    /// Has the controller commit a record that affects no client: a quota for an unused client id. `value` must be
    /// positive, and differ from the last one.
    fn commit_metadata_record(&mut self, value: u32) -> Result<()>;

    /// Writes a record of 100 bytes to each of the sorted partitions with acks=all, in one request. Returns the
    /// partitions that acknowledged it.
    fn write_once(&mut self, partitions: &[&PartitionName]) -> Result<Vec<PartitionName>>;

    /// Like [`Self::write_once`], with another value.
    fn write_value_once(
        &mut self,
        partitions: &[&PartitionName],
        value: &[u8],
    ) -> Result<Vec<PartitionName>>;

    /// Fetches the first batch of each of the sorted partitions, in one request.
    fn read_first_batches(&mut self, partitions: &[&PartitionName]) -> Result<()>;
}

impl ClusterRequests for BenchAdminClient {
    fn membership(&mut self) -> Result<LiveBrokersView> {
        let response = self.brokers()?;
        Ok(LiveBrokersView {
            brokers: response.brokers.iter().map(|it| it.node_id).collect(),
            controller: response.controller_id,
        })
    }

    fn leaderships(&mut self) -> Result<Vec<PartitionLeaderStatus>> {
        let request = MetadataRequest {
            topics: None,
            ..MetadataRequest::default()
        };
        let mut all = Vec::new();
        for topic in self.call(&request)?.topics {
            let name = topic.name.unwrap_or_default();
            all.extend(topic.partitions.iter().map(|it| PartitionLeaderStatus {
                partition: (name.to_string(), it.partition_index),
                leader: it.leader_id,
                is_preferred: it.replica_nodes.first() == Some(&it.leader_id),
                is_in_sync: it.isr_nodes.len() == it.replica_nodes.len(),
            }));
        }
        Ok(all)
    }

    fn elect_preferred_leaders(&mut self) -> Result<()> {
        const PREFERRED: i8 = 0;
        let request = ElectLeadersRequest {
            election_type: PREFERRED,
            topic_partitions: None,
            timeout_ms: REQUEST_TIMEOUT_MS,
        };
        let response = self.call(&request)?;
        BenchError::rejected(|| "electing leaders".to_owned(), response.error_code)
    }

    fn commit_metadata_record(&mut self, value: u32) -> Result<()> {
        let entry = RequestEntryData {
            entity: vec![RequestEntityData {
                entity_type: "client-id".into(),
                entity_name: Some("unused".into()),
            }],
            ops: vec![OpData {
                key: "producer_byte_rate".into(),
                value: value.into(),
                remove: false,
            }],
        };
        let request = AlterClientQuotasRequest {
            entries: vec![entry],
            validate_only: false,
        };
        let response = self.call(&request)?;
        let mut errors = response.entries.iter().map(|it| it.error_code);
        errors.try_for_each(|it| BenchError::rejected(|| "setting a quota".to_owned(), it))
    }

    fn write_once(&mut self, partitions: &[&PartitionName]) -> Result<Vec<PartitionName>> {
        self.write_value_once(partitions, &[0; 100])
    }

    fn write_value_once(
        &mut self,
        partitions: &[&PartitionName],
        value: &[u8],
    ) -> Result<Vec<PartitionName>> {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(&NewRecord {
            value: Some(value),
            ..NewRecord::default()
        });
        let batch = batch.finish();
        let data = |(_, index): &&PartitionName| PartitionProduceData {
            index: *index,
            records: Some(Records::Bytes(batch.as_slice().into())),
        };
        let topics = partitions.chunk_by(|one, other| one.0 == other.0);
        let topics = topics.map(|partitions| TopicProduceData {
            name: partitions[0].0.as_str().into(),
            partition_data: partitions.iter().map(data).collect(),
            ..Default::default()
        });
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: REQUEST_TIMEOUT_MS,
            topic_data: topics.collect(),
            ..ProduceRequest::default()
        };
        let response = self.call(&request)?;
        let mut acknowledged = Vec::new();
        for topic in &response.responses {
            let results = topic.partition_responses.iter();
            let written = results.filter(|it| it.error_code == 0);
            acknowledged.extend(written.map(|it| (topic.name.to_string(), it.index)));
        }
        Ok(acknowledged)
    }

    fn read_first_batches(&mut self, partitions: &[&PartitionName]) -> Result<()> {
        let first = |(_, index): &&PartitionName| FetchPartition {
            partition: *index,
            partition_max_bytes: 256,
            ..FetchPartition::default()
        };
        let topics = partitions.chunk_by(|one, other| one.0 == other.0);
        let topics = topics.map(|partitions| FetchTopic {
            topic: partitions[0].0.as_str().into(),
            partitions: partitions.iter().map(first).collect(),
            ..FetchTopic::default()
        });
        let request = FetchRequest {
            topics: topics.collect(),
            ..FetchRequest::default()
        };
        let response = self.call(&request)?;
        let results = response.responses.iter().flat_map(|it| &it.partitions);
        let with_records = results
            .filter(|it| matches!(&it.records, Some(Records::Bytes(bytes)) if !bytes.is_empty()));
        match partitions.len() - with_records.count() {
            0 => Ok(()),
            missing => Err(BenchError::Broken(format!(
                "{missing} partitions returned no records"
            ))),
        }
    }
}
