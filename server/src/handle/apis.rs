//! The table of APIs, with a row for each. An API without a row does not compile.
//!
//! ApiVersions advertises the APIs that are enabled. A request of another API closes the connection, as
//! in Kafka.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

use protocol::api::ApiKey;
use protocol::messages::alter_configs::in_frame::AlterConfigsRequest;
use protocol::messages::create_partitions::in_frame::CreatePartitionsRequest;
use protocol::messages::create_topics::in_frame::CreateTopicsRequest;
use protocol::messages::delete_records::in_frame::DeleteRecordsRequest;
use protocol::messages::delete_topics::in_frame::DeleteTopicsRequest;
use protocol::messages::describe_configs::in_frame::DescribeConfigsRequest;
use protocol::messages::fetch::in_frame::FetchRequest;
use protocol::messages::find_coordinator::in_frame::FindCoordinatorRequest;
use protocol::messages::incremental_alter_configs::in_frame::IncrementalAlterConfigsRequest;
use protocol::messages::list_offsets::in_frame::ListOffsetsRequest;
use protocol::messages::metadata::in_frame::MetadataRequest;
use protocol::messages::offset_for_leader_epoch::in_frame::OffsetForLeaderEpochRequest;
use protocol::messages::produce::in_frame::ProduceRequest;
use protocol::wire::Decoder;

use crate::handle::{cluster, configs, groups, records, security, topics, transactions};
use crate::node::Node;
use crate::node::metadata_mode::MetadataMode;
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::Shard;

/// The function that serves the requests of one API.
pub type RequestHandler =
    fn(Rc<Shard>, ApiRequest) -> Pin<Box<dyn Future<Output = RequestOutcome>>>;

/// The properties of an API that clients may call.
pub struct ApiDescriptor {
    pub handler: RequestHandler,
    /// The earlier requests of the connection that it waits for.
    pub order: RequestOrdering,
    /// How its memory is estimated.
    pub weight: RequestMemoryEstimate,
}

/// The basis for estimating the memory of a request.
pub enum RequestMemoryEstimate {
    /// The number of its elements: its arrays stay in the frame and are read from there.
    Elements(fn(&mut Decoder<'_>, i16) -> bool),
    /// The size of its frame, since it is decoded completely.
    Bytes,
}

/// The order of a request relative to others of its connection. Kafka serves them one after
/// another. Here they overlap where the client cannot notice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestOrdering {
    /// It may overlap with all other requests.
    Free,
    /// It appends to logs, and may overlap with other appends.
    Appends,
    /// The same, but the next request waits until this one allows it. The transaction of a produce
    /// request may have to be verified first. If the producer's next request overtook it, its
    /// sequence numbers would be out of order, which the producer treats as a loss of records.
    AppendsAndHoldsNext,
    /// It changes what requests with [`RequestOrdering::Reads`] return.
    Changes,
    /// It waits until all earlier requests with changes are complete: a consumer that commits
    /// offsets and then fetches them gets its own commit.
    Reads,
    /// It also waits for earlier appends, since it reads logs.
    ReadsLogs,
    /// It waits like [`RequestOrdering::ReadsLogs`], and changes what such requests return.
    ChangesLogs,
}

/// Whether the node serves an API: a broker in ZooKeeper mode has the APIs of Kafka in that mode,
/// a standalone node those of KRaft.
pub fn is_enabled(key: ApiKey, node: &Node) -> bool {
    let is_of_members = matches!(
        key,
        ApiKey::LeaderAndIsr
            | ApiKey::StopReplica
            | ApiKey::UpdateMetadata
            | ApiKey::AlterPartition
            | ApiKey::AllocateProducerIds
            | ApiKey::ControlledShutdown
    );
    api(key).is_some()
        && match node.metadata_mode {
            MetadataMode::Standalone => !is_of_members,
            MetadataMode::ZooKeeper(_) => key.spec().on_zookeeper_broker,
        }
}

/// Returns the row of an API, or `None` if no node serves it.
pub fn api(key: ApiKey) -> Option<ApiDescriptor> {
    macro_rules! api {
        ($handler:path, $order:ident $(, $in_frame:path)?) => {
            ApiDescriptor {
                handler: |shard, request| Box::pin($handler(shard, request)),
                order: RequestOrdering::$order,
                weight: weight!($($in_frame)?),
            }
        };
    }
    macro_rules! weight {
        () => {
            RequestMemoryEstimate::Bytes
        };
        ($request:path) => {
            RequestMemoryEstimate::Elements(|decoder, version| {
                <$request>::decode(decoder, version).is_ok()
            })
        };
    }
    Some(match key {
        // API => handler, order, and the request if its arrays stay in the frame.
        // Records.
        ApiKey::Produce => api!(records::produce::handle, Appends, ProduceRequest),
        ApiKey::Fetch => api!(records::fetch::handle, ReadsLogs, FetchRequest),
        ApiKey::ListOffsets => api!(records::list_offsets::handle, ReadsLogs, ListOffsetsRequest),
        ApiKey::DeleteRecords => api!(
            records::delete_records::handle,
            ChangesLogs,
            DeleteRecordsRequest
        ),
        ApiKey::OffsetForLeaderEpoch => api!(
            records::offset_for_leader_epoch::handle,
            ReadsLogs,
            OffsetForLeaderEpochRequest
        ),
        ApiKey::DescribeProducers => {
            api!(records::describe_producers::handle, ReadsLogs)
        }
        // Topics.
        ApiKey::Metadata => api!(topics::metadata::handle, Reads, MetadataRequest),
        ApiKey::CreateTopics => api!(topics::create_topics::handle, Changes, CreateTopicsRequest),
        ApiKey::DeleteTopics => api!(topics::delete_topics::handle, Changes, DeleteTopicsRequest),
        ApiKey::CreatePartitions => api!(
            topics::create_partitions::handle,
            Changes,
            CreatePartitionsRequest
        ),
        ApiKey::DescribeTopicPartitions => api!(topics::describe_topic_partitions::handle, Reads),
        // Settings.
        ApiKey::AlterConfigs => api!(
            configs::alter_configs::alter_configs,
            Changes,
            AlterConfigsRequest
        ),
        ApiKey::IncrementalAlterConfigs => api!(
            configs::alter_configs::incremental_alter_configs,
            Changes,
            IncrementalAlterConfigsRequest
        ),
        ApiKey::DescribeConfigs => api!(
            configs::describe_configs::handle,
            Reads,
            DescribeConfigsRequest
        ),
        ApiKey::DescribeClientQuotas => api!(configs::client_quotas::describe_client_quotas, Reads),
        ApiKey::AlterClientQuotas => api!(configs::client_quotas::alter_client_quotas, Changes),
        ApiKey::DescribeUserScramCredentials => {
            api!(configs::describe_user_scram_credentials::handle, Reads)
        }
        ApiKey::AlterUserScramCredentials => {
            api!(configs::alter_user_scram_credentials::handle, Changes)
        }
        ApiKey::ListClientMetricsResources => {
            api!(configs::list_client_metrics_resources::handle, Reads)
        }
        // Groups.
        ApiKey::OffsetCommit => api!(groups::offset_commit::handle, Changes),
        ApiKey::OffsetFetch => api!(groups::offset_fetch::handle, Reads),
        ApiKey::JoinGroup => api!(groups::join_group::handle, Free),
        ApiKey::Heartbeat => api!(groups::heartbeat::handle, Free),
        ApiKey::LeaveGroup => api!(groups::leave_group::handle, Changes),
        ApiKey::SyncGroup => api!(groups::sync_group::handle, Free),
        ApiKey::DescribeGroups => api!(groups::describe_groups::handle, Reads),
        ApiKey::ListGroups => api!(groups::list_groups::handle, Reads),
        ApiKey::DeleteGroups => api!(groups::delete_groups::handle, Changes),
        ApiKey::OffsetDelete => api!(groups::offset_delete::handle, Changes),
        ApiKey::ConsumerGroupHeartbeat => {
            api!(groups::consumer_group::heartbeat, Free)
        }
        ApiKey::ConsumerGroupDescribe => {
            api!(groups::consumer_group::describe, Reads)
        }
        ApiKey::FindCoordinator => api!(
            groups::find_coordinator::handle,
            Changes,
            FindCoordinatorRequest
        ),
        // Transactions.
        ApiKey::TxnOffsetCommit => {
            api!(transactions::txn_offset_commit::handle, Changes)
        }
        ApiKey::InitProducerId => api!(transactions::init_producer_id::handle, Changes),
        ApiKey::AddPartitionsToTxn => api!(transactions::add_partitions_to_txn::handle, Changes),
        ApiKey::AddOffsetsToTxn => api!(transactions::add_offsets_to_txn::handle, Changes),
        ApiKey::EndTxn => api!(transactions::end_txn::handle, Changes),
        ApiKey::WriteTxnMarkers => api!(transactions::write_txn_markers::handle, ChangesLogs),
        ApiKey::DescribeTransactions => api!(transactions::describe_transactions::handle, Reads),
        ApiKey::ListTransactions => api!(transactions::list_transactions::handle, Reads),
        // The cluster.
        ApiKey::ApiVersions => api!(cluster::api_versions::handle, Reads),
        ApiKey::AlterReplicaLogDirs => api!(cluster::alter_replica_log_dirs::handle, Changes),
        ApiKey::DescribeLogDirs => api!(cluster::describe_log_dirs::handle, ReadsLogs),
        ApiKey::ElectLeaders => api!(cluster::elect_leaders::handle, Changes),
        ApiKey::AlterPartitionReassignments => {
            api!(cluster::partition_reassignments::alter, Changes)
        }
        ApiKey::ListPartitionReassignments => api!(cluster::partition_reassignments::list, Reads),
        ApiKey::DescribeQuorum => api!(cluster::describe_quorum::handle, Reads),
        ApiKey::UpdateFeatures => api!(cluster::update_features::handle, Changes),
        ApiKey::DescribeCluster => api!(cluster::describe_cluster::handle, Reads),
        ApiKey::UnregisterBroker => api!(cluster::unregister_broker::handle, Changes),
        ApiKey::AddRaftVoter => api!(cluster::raft_voters::add_raft_voter, Changes),
        ApiKey::RemoveRaftVoter => api!(cluster::raft_voters::remove_raft_voter, Changes),
        // The controller's requests to brokers in ZooKeeper mode. They wait for each other.
        ApiKey::LeaderAndIsr => api!(cluster::leader_and_isr::handle, ChangesLogs),
        ApiKey::StopReplica => api!(cluster::stop_replica::handle, ChangesLogs),
        ApiKey::UpdateMetadata => api!(cluster::update_metadata::handle, ChangesLogs),
        ApiKey::AlterPartition => api!(cluster::requests_to_controller::alter_partition, Free),
        ApiKey::AllocateProducerIds => {
            api!(cluster::requests_to_controller::allocate_producer_ids, Free)
        }
        ApiKey::ControlledShutdown => {
            api!(cluster::requests_to_controller::controlled_shutdown, Free)
        }
        // Authentication and authorization.
        ApiKey::SaslHandshake => api!(security::sasl::sasl_handshake, Free),
        ApiKey::SaslAuthenticate => api!(security::sasl::sasl_authenticate, Free),
        ApiKey::DescribeAcls => api!(security::acls::describe_acls, Reads),
        ApiKey::CreateAcls => api!(security::acls::create_acls, Changes),
        ApiKey::DeleteAcls => api!(security::acls::delete_acls, Changes),
        ApiKey::CreateDelegationToken => api!(security::delegation_tokens::create, Changes),
        ApiKey::RenewDelegationToken => {
            api!(security::delegation_tokens::renew, Changes)
        }
        ApiKey::ExpireDelegationToken => api!(security::delegation_tokens::expire, Changes),
        ApiKey::DescribeDelegationToken => api!(security::delegation_tokens::describe, Reads),
        // APIs between brokers and controllers, and those that Kafka 3.9 does not enable.
        ApiKey::Vote
        | ApiKey::BeginQuorumEpoch
        | ApiKey::EndQuorumEpoch
        | ApiKey::Envelope
        | ApiKey::FetchSnapshot
        | ApiKey::BrokerRegistration
        | ApiKey::BrokerHeartbeat
        | ApiKey::ControllerRegistration
        | ApiKey::GetTelemetrySubscriptions
        | ApiKey::PushTelemetry
        | ApiKey::AssignReplicasToDirs
        | ApiKey::ShareGroupHeartbeat
        | ApiKey::ShareGroupDescribe
        | ApiKey::ShareFetch
        | ApiKey::ShareAcknowledge
        | ApiKey::UpdateRaftVoter
        | ApiKey::InitializeShareGroupState
        | ApiKey::ReadShareGroupState
        | ApiKey::WriteShareGroupState
        | ApiKey::DeleteShareGroupState
        | ApiKey::ReadShareGroupStateSummary => return None,
    })
}
