//! The table of APIs, with a row for each. An API without a row does not compile.
//!
//! ApiVersions advertises the APIs that are enabled. A request of another API closes the connection, as
//! in Kafka.
//!
//! Each row states its access, which decides the signature of its handler:
//! - `Open`: any client may send it.
//! - `Cluster(operation, denial)`: the handler runs if the client has this right on the cluster. Otherwise
//!   the function `denial` of `cluster_denials` responds.
//! - `Resources`: the rights depend on the body. The handler gets a `RequestAuthorizer`, and does not compile
//!   if it leaves that unused.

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
use protocol::wire::WireDecoder;

use crate::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use crate::handle::{
    cluster, cluster_denials, configs, groups, records, security, topics, transactions,
};
use crate::node::SharedNodeState;
use crate::node::metadata_mode::MetadataMode;
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::Shard;

/// The function that serves the requests of one API.
pub type RequestHandler =
    fn(Rc<Shard>, ApiRequest) -> Pin<Box<dyn Future<Output = RequestOutcome>>>;

/// The properties of an API that clients may call.
pub struct ApiDispatchTableEntry {
    pub handler: RequestHandler,
    /// The earlier requests of the connection that it waits for.
    pub order: RequestOrdering,
    /// How its memory is estimated.
    pub weight: RequestMemoryEstimationMethod,
}

/// The basis for estimating the memory of a request.
pub enum RequestMemoryEstimationMethod {
    /// The number of its elements: its arrays stay in the frame and are read from there.
    Elements(fn(&mut WireDecoder<'_>, i16) -> bool),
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
pub fn is_enabled(key: ApiKey, node: &SharedNodeState) -> bool {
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

/// Wraps a handler in the access of its row.
macro_rules! authorized {
    ($handler:path, Open) => {
        |shard, request| Box::pin($handler(shard, request))
    };
    ($handler:path, Cluster($operation:ident, $denial:ident)) => {
        |shard, request| {
            let authorizer = RequestAuthorizer::new(&shard, &request);
            if authorizer.allows(AclOperation::$operation, AclResource::Cluster) {
                return Box::pin($handler(shard, request));
            }
            Box::pin(async move { cluster_denials::$denial(&request) })
        }
    };
    ($handler:path, Resources) => {
        |shard, request| {
            let authorizer = RequestAuthorizer::new(&shard, &request);
            Box::pin($handler(shard, request, authorizer))
        }
    };
}

/// Returns the row of an API, or `None` if no node serves it.
pub fn api(key: ApiKey) -> Option<ApiDispatchTableEntry> {
    macro_rules! api {
        ($handler:path, $order:ident, $access:ident $(($($right:tt)*))? $(, $in_frame:path)?) => {
            ApiDispatchTableEntry {
                handler: authorized!($handler, $access $(($($right)*))?),
                order: RequestOrdering::$order,
                weight: weight!($($in_frame)?),
            }
        };
    }
    macro_rules! weight {
        () => {
            RequestMemoryEstimationMethod::Bytes
        };
        ($request:path) => {
            RequestMemoryEstimationMethod::Elements(|decoder, version| {
                <$request>::decode(decoder, version).is_ok()
            })
        };
    }
    Some(match key {
        // API => handler, order, access, and the request if its arrays stay in the frame.
        // Records.
        ApiKey::Produce => api!(records::produce::handle, Appends, Resources, ProduceRequest),
        ApiKey::Fetch => api!(records::fetch::handle, ReadsLogs, Resources, FetchRequest),
        ApiKey::ListOffsets => api!(
            records::list_offsets::handle,
            ReadsLogs,
            Resources,
            ListOffsetsRequest
        ),
        ApiKey::DeleteRecords => api!(
            records::delete_records::handle,
            ChangesLogs,
            Resources,
            DeleteRecordsRequest
        ),
        ApiKey::OffsetForLeaderEpoch => api!(
            records::offset_for_leader_epoch::handle,
            ReadsLogs,
            Resources,
            OffsetForLeaderEpochRequest
        ),
        ApiKey::DescribeProducers => {
            api!(records::describe_producers::handle, ReadsLogs, Resources)
        }
        // Topics.
        ApiKey::Metadata => api!(topics::metadata::handle, Reads, Resources, MetadataRequest),
        ApiKey::CreateTopics => api!(
            topics::create_topics::handle,
            Changes,
            Resources,
            CreateTopicsRequest
        ),
        ApiKey::DeleteTopics => api!(
            topics::delete_topics::handle,
            Changes,
            Resources,
            DeleteTopicsRequest
        ),
        ApiKey::CreatePartitions => api!(
            topics::create_partitions::handle,
            Changes,
            Resources,
            CreatePartitionsRequest
        ),
        ApiKey::DescribeTopicPartitions => {
            api!(topics::describe_topic_partitions::handle, Reads, Resources)
        }
        // Settings.
        ApiKey::AlterConfigs => api!(
            configs::alter_configs::alter_configs,
            Changes,
            Resources,
            AlterConfigsRequest
        ),
        ApiKey::IncrementalAlterConfigs => api!(
            configs::alter_configs::incremental_alter_configs,
            Changes,
            Resources,
            IncrementalAlterConfigsRequest
        ),
        ApiKey::DescribeConfigs => api!(
            configs::describe_configs::handle,
            Reads,
            Resources,
            DescribeConfigsRequest
        ),
        ApiKey::DescribeClientQuotas => api!(
            configs::client_quotas::describe_client_quotas,
            Reads,
            Cluster(DescribeConfigs, describe_client_quotas)
        ),
        ApiKey::AlterClientQuotas => api!(
            configs::client_quotas::alter_client_quotas,
            Changes,
            Cluster(AlterConfigs, alter_client_quotas)
        ),
        ApiKey::DescribeUserScramCredentials => {
            api!(
                configs::describe_user_scram_credentials::handle,
                Reads,
                Cluster(Describe, describe_user_scram_credentials)
            )
        }
        ApiKey::AlterUserScramCredentials => {
            api!(
                configs::alter_user_scram_credentials::handle,
                Changes,
                Cluster(Alter, alter_user_scram_credentials)
            )
        }
        ApiKey::ListClientMetricsResources => {
            api!(
                configs::list_client_metrics_resources::handle,
                Reads,
                Cluster(DescribeConfigs, list_client_metrics_resources)
            )
        }
        // Groups.
        ApiKey::OffsetCommit => api!(groups::offset_commit::handle, Changes, Resources),
        ApiKey::OffsetFetch => api!(groups::offset_fetch::handle, Reads, Resources),
        ApiKey::JoinGroup => api!(groups::join_group::handle, Free, Resources),
        ApiKey::Heartbeat => api!(groups::heartbeat::handle, Free, Resources),
        ApiKey::LeaveGroup => api!(groups::leave_group::handle, Changes, Resources),
        ApiKey::SyncGroup => api!(groups::sync_group::handle, Free, Resources),
        ApiKey::DescribeGroups => api!(groups::describe_groups::handle, Reads, Resources),
        ApiKey::ListGroups => api!(groups::list_groups::handle, Reads, Resources),
        ApiKey::DeleteGroups => api!(groups::delete_groups::handle, Changes, Resources),
        ApiKey::OffsetDelete => api!(groups::offset_delete::handle, Changes, Resources),
        ApiKey::ConsumerGroupHeartbeat => {
            api!(groups::consumer_group::heartbeat, Free, Open)
        }
        ApiKey::ConsumerGroupDescribe => {
            api!(groups::consumer_group::describe, Reads, Open)
        }
        ApiKey::FindCoordinator => api!(
            groups::find_coordinator::handle,
            Changes,
            Resources,
            FindCoordinatorRequest
        ),
        // Transactions.
        ApiKey::TxnOffsetCommit => {
            api!(transactions::txn_offset_commit::handle, Changes, Resources)
        }
        ApiKey::InitProducerId => api!(transactions::init_producer_id::handle, Changes, Resources),
        ApiKey::AddPartitionsToTxn => api!(
            transactions::add_partitions_to_txn::handle,
            Changes,
            Resources
        ),
        ApiKey::AddOffsetsToTxn => {
            api!(transactions::add_offsets_to_txn::handle, Changes, Resources)
        }
        ApiKey::EndTxn => api!(transactions::end_txn::handle, Changes, Resources),
        ApiKey::WriteTxnMarkers => api!(
            transactions::write_txn_markers::handle,
            ChangesLogs,
            Resources
        ),
        ApiKey::DescribeTransactions => api!(
            transactions::describe_transactions::handle,
            Reads,
            Resources
        ),
        ApiKey::ListTransactions => api!(transactions::list_transactions::handle, Reads, Resources),
        // The cluster.
        ApiKey::ApiVersions => api!(cluster::api_versions::handle, Reads, Open),
        ApiKey::AlterReplicaLogDirs => api!(
            cluster::alter_replica_log_dirs::handle,
            Changes,
            Cluster(Alter, alter_replica_log_dirs)
        ),
        ApiKey::DescribeLogDirs => api!(
            cluster::describe_log_dirs::handle,
            ReadsLogs,
            Cluster(Describe, describe_log_dirs)
        ),
        ApiKey::ElectLeaders => api!(
            cluster::elect_leaders::handle,
            Changes,
            Cluster(Alter, elect_leaders)
        ),
        ApiKey::AlterPartitionReassignments => {
            api!(
                cluster::partition_reassignments::alter,
                Changes,
                Cluster(Alter, alter_partition_reassignments)
            )
        }
        ApiKey::ListPartitionReassignments => api!(
            cluster::partition_reassignments::list,
            Reads,
            Cluster(Describe, list_partition_reassignments)
        ),
        ApiKey::DescribeQuorum => api!(
            cluster::describe_quorum::handle,
            Reads,
            Cluster(Describe, describe_quorum)
        ),
        ApiKey::UpdateFeatures => api!(
            cluster::update_features::handle,
            Changes,
            Cluster(Alter, update_features)
        ),
        ApiKey::DescribeCluster => api!(cluster::describe_cluster::handle, Reads, Resources),
        ApiKey::UnregisterBroker => api!(
            cluster::unregister_broker::handle,
            Changes,
            Cluster(Alter, unregister_broker)
        ),
        ApiKey::AddRaftVoter => api!(
            cluster::raft_voters::add_raft_voter,
            Changes,
            Cluster(Alter, add_raft_voter)
        ),
        ApiKey::RemoveRaftVoter => api!(
            cluster::raft_voters::remove_raft_voter,
            Changes,
            Cluster(Alter, remove_raft_voter)
        ),
        // The controller's requests to brokers in ZooKeeper mode. They wait for each other.
        ApiKey::LeaderAndIsr => api!(
            cluster::leader_and_isr::handle,
            ChangesLogs,
            Cluster(ClusterAction, leader_and_isr)
        ),
        ApiKey::StopReplica => api!(
            cluster::stop_replica::handle,
            ChangesLogs,
            Cluster(ClusterAction, stop_replica)
        ),
        ApiKey::UpdateMetadata => api!(
            cluster::update_metadata::handle,
            ChangesLogs,
            Cluster(ClusterAction, update_metadata)
        ),
        ApiKey::AlterPartition => api!(
            cluster::requests_to_controller::alter_partition,
            Free,
            Cluster(ClusterAction, alter_partition)
        ),
        ApiKey::AllocateProducerIds => {
            api!(
                cluster::requests_to_controller::allocate_producer_ids,
                Free,
                Cluster(ClusterAction, allocate_producer_ids)
            )
        }
        ApiKey::ControlledShutdown => {
            api!(
                cluster::requests_to_controller::controlled_shutdown,
                Free,
                Cluster(ClusterAction, controlled_shutdown)
            )
        }
        // Authentication and authorization.
        ApiKey::SaslHandshake => api!(security::sasl::sasl_handshake, Free, Open),
        ApiKey::SaslAuthenticate => api!(security::sasl::sasl_authenticate, Free, Open),
        ApiKey::DescribeAcls => api!(
            security::acls::describe_acls,
            Reads,
            Cluster(Describe, describe_acls)
        ),
        ApiKey::CreateAcls => api!(
            security::acls::create_acls,
            Changes,
            Cluster(Alter, create_acls)
        ),
        ApiKey::DeleteAcls => api!(
            security::acls::delete_acls,
            Changes,
            Cluster(Alter, delete_acls)
        ),
        ApiKey::CreateDelegationToken => {
            api!(security::delegation_tokens::create, Changes, Resources)
        }
        ApiKey::RenewDelegationToken => {
            api!(security::delegation_tokens::renew, Changes, Resources)
        }
        ApiKey::ExpireDelegationToken => {
            api!(security::delegation_tokens::expire, Changes, Resources)
        }
        ApiKey::DescribeDelegationToken => {
            api!(security::delegation_tokens::describe, Reads, Resources)
        }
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
