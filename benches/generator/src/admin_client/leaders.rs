//! Requests for a cluster whose leaders change: its current state, elections, and writes that may be rejected.

use protocol::api::ApiKey;
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, OpData, RequestEntityData,
    RequestEntryData,
};
use protocol::messages::elect_leaders::{ElectLeadersRequest, ElectLeadersResponse};
use protocol::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use protocol::messages::metadata::{MetadataRequest, MetadataResponse};
use protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use protocol::wire::Records;

use super::{BenchAdminClient, RESPONSE_TIMEOUT};
use crate::{BenchError, Result};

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

impl BenchAdminClient {
    /// The brokers and the controller.
    pub fn membership(&mut self) -> Result<LiveBrokersView> {
        let response = self.brokers()?;
        Ok(LiveBrokersView {
            brokers: response.brokers.iter().map(|it| it.node_id).collect(),
            controller: response.controller_id,
        })
    }

    /// Connects to the controller: in a cluster with ZooKeeper no other broker creates topics. Without a known
    /// controller it is this broker again.
    pub fn controller(&mut self) -> Result<Self> {
        let response = self.brokers()?;
        let mut brokers = response.brokers.iter();
        match brokers.find(|it| it.node_id == response.controller_id) {
            Some(it) => Self::connect_to(self.broker.peer(&it.host, it.port)?),
            None => Self::connect_to(self.broker.clone()),
        }
    }

    fn brokers(&mut self) -> Result<MetadataResponse<'static>> {
        self.metadata(&MetadataRequest {
            topics: Some(Vec::new()),
            ..MetadataRequest::default()
        })
    }

    /// The partitions of all topics.
    pub fn leaderships(&mut self) -> Result<Vec<PartitionLeaderStatus>> {
        let request = MetadataRequest {
            topics: None,
            ..MetadataRequest::default()
        };
        let mut all = Vec::new();
        for topic in self.metadata(&request)?.topics {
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

    /// Requests an election of the preferred leader of each partition where that is possible.
    pub fn elect_preferred_leaders(&mut self) -> Result<()> {
        const PREFERRED: i8 = 0;
        let request = ElectLeadersRequest {
            election_type: PREFERRED,
            topic_partitions: None,
            timeout_ms: RESPONSE_TIMEOUT.as_millis() as i32,
        };
        let api = self.negotiate(ApiKey::ElectLeaders, 1..=2)?;
        let frame = self.send(api, |out| request.encode(out, api.version))?;
        let response = frame.decode(ElectLeadersResponse::decode)?;
        BenchError::rejected(|| "electing leaders".to_owned(), response.error_code)
    }

    /// Has the controller commit a record that affects no client: a quota for an unused client id. `value` must be
    /// positive, and differ from the last one.
    pub fn commit_metadata_record(&mut self, value: u32) -> Result<()> {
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
        let api = self.negotiate(ApiKey::AlterClientQuotas, 0..=1)?;
        let frame = self.send(api, |out| request.encode(out, api.version))?;
        let response = frame.decode(AlterClientQuotasResponse::decode)?;
        let mut errors = response.entries.iter().map(|it| it.error_code);
        errors.try_for_each(|it| BenchError::rejected(|| "setting a quota".to_owned(), it))
    }

    /// Writes a record of 100 bytes to each of the sorted partitions with acks=all, in one request. Returns the
    /// partitions that acknowledged it.
    pub fn write_once(&mut self, partitions: &[&PartitionName]) -> Result<Vec<PartitionName>> {
        self.write_value_once(partitions, &[0; 100])
    }

    /// Like [`BenchAdminClient::write_once`], with another value.
    pub fn write_value_once(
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
            timeout_ms: RESPONSE_TIMEOUT.as_millis() as i32,
            topic_data: topics.collect(),
            ..ProduceRequest::default()
        };
        let api = self.negotiate(ApiKey::Produce, 3..=9)?;
        let frame = self.send(api, |out| request.encode(out, api.version))?;
        let response = frame.decode(ProduceResponse::decode)?;
        let mut acknowledged = Vec::new();
        for topic in &response.responses {
            let results = topic.partition_responses.iter();
            let written = results.filter(|it| it.error_code == 0);
            acknowledged.extend(written.map(|it| (topic.name.to_string(), it.index)));
        }
        Ok(acknowledged)
    }

    /// Fetches the first batch of each of the sorted partitions, in one request.
    pub fn read_first_batches(&mut self, partitions: &[&PartitionName]) -> Result<()> {
        /// Before topics were named by their ids.
        const VERSION_MAX: i16 = 12;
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
        let api = self.negotiate(ApiKey::Fetch, 4..=VERSION_MAX)?;
        let frame = self.send(api, |out| request.encode(out, api.version))?;
        let response = frame.decode(FetchResponse::decode)?;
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

    pub(super) fn metadata(
        &mut self,
        request: &MetadataRequest<'_>,
    ) -> Result<MetadataResponse<'static>> {
        let api = self.negotiate(ApiKey::Metadata, 1..=12)?;
        let frame = self.send(api, |out| request.encode(out, api.version))?;
        Ok(frame.decode(MetadataResponse::decode)?.into_owned())
    }
}
