//! The table of APIs, with a row for each. An API without a row does not compile.
//!
//! ApiVersions advertises the APIs that are enabled. A request of another API closes the connection, as
//! in Kafka.
//!
//! Each row states its access, which decides the signature of its handler:
//! - `Open`: any client may send it.
//! - `Cluster(operation, denial)`: the handler runs if the client has this right on the cluster. Otherwise
//!   the function `denial` of `error_responses` responds.
//! - `Resources`: the rights depend on the body. The handler gets a `RequestAuthorizer`, and does not compile
//!   if it leaves that unused.
//!
//! A row with `forwarded` is served by the KRaft controller if the broker has one (`forward`).
//! A row with `audited` names the rule by which its changes are logged with their author (`audit`).

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::handlers::{ApiRow, Forwarding, RequestOrdering, Weight};
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::messages::alter_configs::in_frame::AlterConfigsRequest;
use protocol::messages::create_partitions::in_frame::CreatePartitionsRequest;
use protocol::messages::create_topics::in_frame::CreateTopicsRequest;
use protocol::messages::delete_records::in_frame::DeleteRecordsRequest;
use protocol::messages::delete_topics::in_frame::DeleteTopicsRequest;
use protocol::messages::describe_configs::in_frame::DescribeConfigsRequest;
use protocol::messages::find_coordinator::in_frame::FindCoordinatorRequest;
use protocol::messages::incremental_alter_configs::in_frame::IncrementalAlterConfigsRequest;
use protocol::messages::list_offsets::in_frame::ListOffsetsRequest;
use protocol::messages::metadata::in_frame::MetadataRequest;
use protocol::messages::offset_for_leader_epoch::in_frame::OffsetForLeaderEpochRequest;

use crate::handle::{
    audit, cluster, configs, error_responses, groups, records, security, share, topics,
    transactions,
};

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
            let denied = ErrorCode::ClusterAuthorizationFailed;
            Box::pin(async move { error_responses::$denial(&request, denied) })
        }
    };
    ($handler:path, Resources) => {
        |shard, request| {
            let authorizer = RequestAuthorizer::new(&shard, &request);
            Box::pin($handler(shard, request, authorizer))
        }
    };
}

pub(super) use authorized;

/// Returns the row of an API, or `None` if no broker serves it.
pub fn api(key: ApiKey) -> Option<ApiRow> {
    macro_rules! api {
        ($handler:path, $order:ident, $access:ident $(($($right:tt)*))? $(, $in_frame:path)?) => {
            ApiRow {
                handler: authorized!($handler, $access $(($($right)*))?),
                pass: None,
                order: RequestOrdering::$order,
                weight: weight!($($in_frame)?),
                forwarding: Forwarding::Never,
                audit: None,
            }
        };
    }
    macro_rules! weight {
        () => {
            Weight::Bytes
        };
        ($request:path) => {
            Weight::Elements(|decoder, version| _ = <$request>::decode(decoder, version))
        };
    }
    Some(match key {
        // API => handler, order, access, and the request if its arrays stay in the frame.
        // Records.
        ApiKey::Produce => broker::produce::API,
        ApiKey::Fetch => broker::fetch::API,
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
        )
        .audited(&audit::records::DELETE),
        ApiKey::OffsetForLeaderEpoch => api!(
            records::offset_for_leader_epoch::handle,
            ReadsLogs,
            Resources,
            OffsetForLeaderEpochRequest
        ),
        ApiKey::DescribeProducers => {
            api!(records::describe_producers::handle, ReadsLogs, Resources)
        }
        ApiKey::ShareFetch => api!(share::fetch::handle, ReadsLogs, Resources),
        ApiKey::ShareAcknowledge => api!(share::acknowledge::handle, Changes, Resources),
        ApiKey::InitializeShareGroupState
        | ApiKey::ReadShareGroupState
        | ApiKey::WriteShareGroupState
        | ApiKey::DeleteShareGroupState
        | ApiKey::ReadShareGroupStateSummary => api!(share::state::handle, Free, Resources),
        // Topics.
        // An earlier produce may wait for a fail-over, and the response would then arrive with the former leaders.
        ApiKey::Metadata => api!(
            topics::metadata::handle,
            ReadsLogs,
            Resources,
            MetadataRequest
        ),
        ApiKey::CreateTopics => api!(
            topics::create_topics::handle,
            Changes,
            Resources,
            CreateTopicsRequest
        )
        .audited(&audit::topics::CREATE)
        .forwarded(error_responses::create_topics),
        ApiKey::DeleteTopics => api!(
            topics::delete_topics::handle,
            Changes,
            Resources,
            DeleteTopicsRequest
        )
        .audited(&audit::topics::DELETE)
        .forwarded(error_responses::delete_topics),
        ApiKey::CreatePartitions => api!(
            topics::create_partitions::handle,
            Changes,
            Resources,
            CreatePartitionsRequest
        )
        .audited(&audit::topics::GROW)
        .forwarded(error_responses::create_partitions),
        ApiKey::DescribeTopicPartitions => {
            api!(topics::describe_topic_partitions::handle, Reads, Resources)
        }
        // Settings.
        ApiKey::AlterConfigs => api!(
            configs::alter_configs::alter_configs,
            Changes,
            Resources,
            AlterConfigsRequest
        )
        .audited(&audit::settings::REPLACE)
        .forwarded_by_handler(),
        ApiKey::IncrementalAlterConfigs => api!(
            configs::alter_configs::incremental_alter_configs,
            Changes,
            Resources,
            IncrementalAlterConfigsRequest
        )
        .audited(&audit::settings::CHANGE)
        .forwarded_by_handler(),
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
        )
        .audited(&audit::settings::QUOTAS)
        .forwarded(error_responses::alter_client_quotas),
        ApiKey::DescribeUserScramCredentials => {
            api!(
                configs::describe_user_scram_credentials::handle,
                Reads,
                Cluster(Describe, describe_user_scram_credentials)
            )
        }
        ApiKey::AlterUserScramCredentials => api!(
            configs::alter_user_scram_credentials::handle,
            Changes,
            Cluster(Alter, alter_user_scram_credentials)
        )
        .audited(&audit::security::USERS)
        .forwarded(error_responses::alter_user_scram_credentials),
        ApiKey::ListClientMetricsResources => {
            api!(
                configs::list_client_metrics_resources::handle,
                Reads,
                Cluster(DescribeConfigs, list_client_metrics_resources)
            )
        }
        // Groups.
        ApiKey::OffsetCommit => api!(groups::offset_commit::handle, Changes, Resources)
            .audited(&audit::groups::SET_OFFSETS),
        ApiKey::OffsetFetch => api!(groups::offset_fetch::handle, Reads, Resources),
        ApiKey::JoinGroup => api!(groups::join_group::handle, Free, Resources),
        ApiKey::Heartbeat => api!(groups::heartbeat::handle, Free, Resources),
        ApiKey::LeaveGroup => api!(groups::leave_group::handle, Changes, Resources),
        ApiKey::SyncGroup => api!(groups::sync_group::handle, Free, Resources),
        ApiKey::DescribeGroups => api!(groups::describe_groups::handle, Reads, Resources),
        ApiKey::ListGroups => api!(groups::list_groups::handle, Reads, Resources),
        ApiKey::DeleteGroups => {
            api!(groups::delete_groups::handle, Changes, Resources).audited(&audit::groups::DELETE)
        }
        ApiKey::OffsetDelete => api!(groups::offset_delete::handle, Changes, Resources)
            .audited(&audit::groups::DELETE_OFFSETS),
        ApiKey::ConsumerGroupHeartbeat => {
            api!(groups::consumer_group::heartbeat, Changes, Resources)
        }
        ApiKey::ConsumerGroupDescribe => {
            api!(groups::consumer_group::describe, Reads, Resources)
        }
        ApiKey::ShareGroupHeartbeat => api!(groups::share_group::heartbeat, Changes, Resources),
        ApiKey::ShareGroupDescribe => api!(groups::share_group::describe, Reads, Resources),
        ApiKey::DescribeShareGroupOffsets => {
            api!(groups::describe_share_offsets::handle, ReadsLogs, Resources)
        }
        ApiKey::AlterShareGroupOffsets => {
            api!(groups::change_share_offsets::alter, Changes, Resources)
                .audited(&audit::groups::SET_SHARE_OFFSETS)
        }
        ApiKey::DeleteShareGroupOffsets => {
            api!(groups::change_share_offsets::delete, Changes, Resources)
                .audited(&audit::groups::DELETE_SHARE_OFFSETS)
        }
        ApiKey::StreamsGroupHeartbeat => api!(groups::streams_group::heartbeat, Changes, Resources),
        ApiKey::StreamsGroupDescribe => api!(groups::streams_group::describe, Reads, Resources),
        ApiKey::StreamsGroupTopologyDescriptionUpdate => {
            api!(groups::streams_group::update_description, Reads, Resources)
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
        ApiKey::InitProducerId => api!(transactions::init_producer_id::handle, Changes, Resources)
            .audited(&audit::records::PRODUCER_ID),
        ApiKey::AddPartitionsToTxn => api!(
            transactions::add_partitions_to_txn::handle,
            Changes,
            Resources
        ),
        ApiKey::AddOffsetsToTxn => {
            api!(transactions::add_offsets_to_txn::handle, Changes, Resources)
        }
        ApiKey::EndTxn => api!(transactions::end_txn::handle, Changes, Resources)
            .audited(&audit::records::NEXT_PRODUCER_ID),
        ApiKey::WriteTxnMarkers => api!(
            transactions::write_txn_markers::handle,
            ChangesLogs,
            Resources
        )
        .audited(&audit::records::MARKERS),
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
        )
        .audited(&audit::cluster::MOVE),
        ApiKey::DescribeLogDirs => api!(
            cluster::describe_log_dirs::handle,
            ReadsLogs,
            Cluster(Describe, describe_log_dirs)
        ),
        ApiKey::ElectLeaders => api!(
            cluster::elect_leaders::handle,
            Changes,
            Cluster(Alter, elect_leaders)
        )
        .audited(&audit::cluster::ELECT)
        .forwarded(error_responses::elect_leaders),
        ApiKey::AlterPartitionReassignments => api!(
            cluster::partition_reassignments::alter,
            Changes,
            Cluster(Alter, alter_partition_reassignments)
        )
        .audited(&audit::cluster::REASSIGN)
        .forwarded(error_responses::alter_partition_reassignments),
        ApiKey::ListPartitionReassignments => api!(
            cluster::partition_reassignments::list,
            Reads,
            Cluster(Describe, list_partition_reassignments)
        )
        .forwarded(error_responses::list_partition_reassignments),
        ApiKey::DescribeQuorum => api!(
            cluster::describe_quorum::handle,
            Reads,
            Cluster(Describe, describe_quorum)
        )
        .forwarded(error_responses::describe_quorum),
        ApiKey::UpdateFeatures => api!(
            cluster::update_features::handle,
            Changes,
            Cluster(Alter, update_features)
        )
        .audited(&audit::cluster::FEATURES)
        .forwarded(error_responses::update_features),
        ApiKey::DescribeCluster => api!(cluster::describe_cluster::handle, Reads, Resources),
        ApiKey::UnregisterBroker => api!(
            cluster::unregister_broker::handle,
            Changes,
            Cluster(Alter, unregister_broker)
        )
        .audited(&audit::cluster::UNREGISTER_BROKER)
        .forwarded(error_responses::unregister_broker),
        ApiKey::UnregisterController => api!(
            cluster::unregister_controller::handle,
            Changes,
            Cluster(Alter, unregister_controller)
        )
        .audited(&audit::cluster::UNREGISTER_CONTROLLER)
        .forwarded(error_responses::unregister_controller),
        ApiKey::AddRaftVoter => api!(
            cluster::raft_voters::add_raft_voter,
            Changes,
            Cluster(Alter, add_raft_voter)
        )
        .audited(&audit::cluster::ADD_VOTER)
        .forwarded(error_responses::add_raft_voter),
        ApiKey::RemoveRaftVoter => api!(
            cluster::raft_voters::remove_raft_voter,
            Changes,
            Cluster(Alter, remove_raft_voter)
        )
        .audited(&audit::cluster::REMOVE_VOTER)
        .forwarded(error_responses::remove_raft_voter),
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
        ApiKey::Envelope => api!(
            cluster::envelope::handle,
            Changes,
            Cluster(ClusterAction, envelope)
        ),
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
        )
        .audited(&audit::security::CREATE_ACLS)
        .forwarded(error_responses::create_acls),
        ApiKey::DeleteAcls => api!(
            security::acls::delete_acls,
            Changes,
            Cluster(Alter, delete_acls)
        )
        .audited(&audit::security::DELETE_ACLS)
        .forwarded(error_responses::delete_acls),
        ApiKey::CreateDelegationToken => {
            api!(security::delegation_tokens::create, Changes, Resources)
                .audited(&audit::security::CREATE_TOKEN)
                .forwarded_by_handler()
        }
        ApiKey::RenewDelegationToken => {
            api!(security::delegation_tokens::renew, Changes, Resources)
                .audited(&audit::security::RENEW_TOKEN)
                .forwarded_by_handler()
        }
        ApiKey::ExpireDelegationToken => {
            api!(security::delegation_tokens::expire, Changes, Resources)
                .audited(&audit::security::EXPIRE_TOKEN)
                .forwarded_by_handler()
        }
        ApiKey::DescribeDelegationToken => {
            api!(security::delegation_tokens::describe, Reads, Resources)
        }
        // APIs of `handle/controller`, and those of client metrics.
        ApiKey::Vote
        | ApiKey::BeginQuorumEpoch
        | ApiKey::EndQuorumEpoch
        | ApiKey::FetchSnapshot
        | ApiKey::BrokerRegistration
        | ApiKey::BrokerHeartbeat
        | ApiKey::ControllerRegistration
        | ApiKey::GetTelemetrySubscriptions
        | ApiKey::PushTelemetry
        | ApiKey::AssignReplicasToDirs
        | ApiKey::UpdateRaftVoter => return None,
    })
}
