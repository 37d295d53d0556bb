//! The response type and the supported versions of each request, in one table. Newer versions may
//! interpret the fields differently.

use protocol::api::ApiKey;
use protocol::messages as m;
use protocol::wire::{DecodeError, EncodeError, WireDecoder, WireEncoder};

/// A request with its response type and supported versions.
pub trait ToolClientRequest {
    /// The API.
    const KEY: ApiKey;
    /// The oldest version with all required fields.
    const OLDEST: i16;
    /// The newest version that the tools fill in correctly.
    const NEWEST: i16;
    /// The response, which owns its data.
    type Response: Default;
    /// Encodes the body of the request.
    fn encode(&self, encoder: &mut WireEncoder, version: i16) -> Result<(), EncodeError>;
    /// Decodes the body of the response.
    fn decode(decoder: &mut WireDecoder<'_>, version: i16) -> Result<Self::Response, DecodeError>;
    /// Returns whether the broker sends a response.
    fn expects_response(&self) -> bool {
        true
    }
    /// For how long the broker will not read the next request. Only quotas of bytes hold a connection for longer
    /// than the timeout of a request.
    fn throttle_time_ms(_: &Self::Response) -> i32 {
        0
    }
}

/// OffsetFetch with the field `groups`, which has replaced `group_id` and `topics` (KIP-709).
pub struct MultiGroupOffsetFetchRequest<'a>(pub m::offset_fetch::OffsetFetchRequest<'a>);

impl ToolClientRequest for MultiGroupOffsetFetchRequest<'_> {
    const KEY: ApiKey = ApiKey::OffsetFetch;
    const OLDEST: i16 = 8;
    const NEWEST: i16 = 8;
    type Response = m::offset_fetch::OffsetFetchResponse<'static>;

    fn encode(&self, encoder: &mut WireEncoder, version: i16) -> Result<(), EncodeError> {
        self.0.encode(encoder, version)
    }

    fn decode(decoder: &mut WireDecoder<'_>, version: i16) -> Result<Self::Response, DecodeError> {
        m::offset_fetch::OffsetFetchResponse::decode(decoder, version).map(|it| it.into_owned())
    }
}

/// ListClientMetricsResources for other types of resources, which Kafka 4 calls ListConfigResources (KIP-1142).
pub struct ListConfigResourcesRequest(
    pub m::list_client_metrics_resources::ListClientMetricsResourcesRequest,
);

impl ToolClientRequest for ListConfigResourcesRequest {
    const KEY: ApiKey = ApiKey::ListClientMetricsResources;
    const OLDEST: i16 = 1;
    const NEWEST: i16 = 1;
    type Response = m::list_client_metrics_resources::ListClientMetricsResourcesResponse<'static>;

    fn encode(&self, encoder: &mut WireEncoder, version: i16) -> Result<(), EncodeError> {
        self.0.encode(encoder, version)
    }

    fn decode(decoder: &mut WireDecoder<'_>, version: i16) -> Result<Self::Response, DecodeError> {
        m::list_client_metrics_resources::ListClientMetricsResourcesResponse::decode(
            decoder, version,
        )
        .map(|it| it.into_owned())
    }
}

/// DeleteTopics with the ids of the topics, which a later topic of the same name does not have (KIP-516).
pub struct DeleteTopicsByIdRequest<'a>(pub m::delete_topics::DeleteTopicsRequest<'a>);

impl ToolClientRequest for DeleteTopicsByIdRequest<'_> {
    const KEY: ApiKey = ApiKey::DeleteTopics;
    const OLDEST: i16 = 6;
    const NEWEST: i16 = 6;
    type Response = m::delete_topics::DeleteTopicsResponse<'static>;

    fn encode(&self, encoder: &mut WireEncoder, version: i16) -> Result<(), EncodeError> {
        self.0.encode(encoder, version)
    }

    fn decode(decoder: &mut WireDecoder<'_>, version: i16) -> Result<Self::Response, DecodeError> {
        m::delete_topics::DeleteTopicsResponse::decode(decoder, version).map(|it| it.into_owned())
    }
}

macro_rules! exchanges {
    ($($module:ident::$request:ident$(<$life:lifetime>)? => $response:ident$(<$response_life:lifetime>)?,
       $key:ident, $oldest:literal..=$newest:literal $(, has_response $has_response:expr)?
       $(, throttled_by $throttle:ident)?;)*) => {
        $(impl ToolClientRequest for m::$module::$request$(<$life>)? {
            const KEY: ApiKey = ApiKey::$key;
            const OLDEST: i16 = $oldest;
            const NEWEST: i16 = $newest;
            type Response = m::$module::$response$(<$response_life>)?;

            fn encode(&self, encoder: &mut WireEncoder, version: i16) -> Result<(), EncodeError> {
                self.encode(encoder, version)
            }

            fn decode(decoder: &mut WireDecoder<'_>, version: i16) -> Result<Self::Response, DecodeError> {
                exchanges!(@decode m::$module::$response, decoder, version $(, $response_life)?)
            }

            $(fn expects_response(&self) -> bool {
                let has_response: fn(&Self) -> bool = $has_response;
                has_response(self)
            })?

            $(fn throttle_time_ms(response: &Self::Response) -> i32 {
                response.$throttle
            })?
        })*
    };
    (@decode $response:path, $decoder:ident, $version:ident, $life:lifetime) => {
        <$response>::decode($decoder, $version).map(|response| response.into_owned())
    };
    (@decode $response:path, $decoder:ident, $version:ident) => {
        <$response>::decode($decoder, $version)
    };
}

exchanges! {
    add_partitions_to_txn::AddPartitionsToTxnRequest<'_> => AddPartitionsToTxnResponse<'static>, AddPartitionsToTxn, 0..=3;
    add_raft_voter::AddRaftVoterRequest<'_> => AddRaftVoterResponse<'static>, AddRaftVoter, 0..=0;
    alter_client_quotas::AlterClientQuotasRequest<'_> => AlterClientQuotasResponse<'static>, AlterClientQuotas, 0..=1;
    alter_partition_reassignments::AlterPartitionReassignmentsRequest<'_> => AlterPartitionReassignmentsResponse<'static>, AlterPartitionReassignments, 0..=0;
    alter_replica_log_dirs::AlterReplicaLogDirsRequest<'_> => AlterReplicaLogDirsResponse<'static>, AlterReplicaLogDirs, 0..=2;
    alter_share_group_offsets::AlterShareGroupOffsetsRequest<'_> => AlterShareGroupOffsetsResponse<'static>, AlterShareGroupOffsets, 0..=0;
    alter_user_scram_credentials::AlterUserScramCredentialsRequest<'_> => AlterUserScramCredentialsResponse<'static>, AlterUserScramCredentials, 0..=0;
    api_versions::ApiVersionsRequest<'_> => ApiVersionsResponse<'static>, ApiVersions, 3..=4;
    consumer_group_describe::ConsumerGroupDescribeRequest<'_> => ConsumerGroupDescribeResponse<'static>, ConsumerGroupDescribe, 0..=1;
    consumer_group_heartbeat::ConsumerGroupHeartbeatRequest<'_> => ConsumerGroupHeartbeatResponse<'static>, ConsumerGroupHeartbeat, 0..=1;
    create_acls::CreateAclsRequest<'_> => CreateAclsResponse<'static>, CreateAcls, 1..=3;
    create_delegation_token::CreateDelegationTokenRequest<'_> => CreateDelegationTokenResponse<'static>, CreateDelegationToken, 0..=3;
    create_partitions::CreatePartitionsRequest<'_> => CreatePartitionsResponse<'static>, CreatePartitions, 0..=3;
    create_topics::CreateTopicsRequest<'_> => CreateTopicsResponse<'static>, CreateTopics, 2..=7;
    delete_acls::DeleteAclsRequest<'_> => DeleteAclsResponse<'static>, DeleteAcls, 1..=3;
    delete_groups::DeleteGroupsRequest<'_> => DeleteGroupsResponse<'static>, DeleteGroups, 0..=2;
    delete_records::DeleteRecordsRequest<'_> => DeleteRecordsResponse<'static>, DeleteRecords, 0..=2;
    delete_share_group_offsets::DeleteShareGroupOffsetsRequest<'_> => DeleteShareGroupOffsetsResponse<'static>, DeleteShareGroupOffsets, 0..=0;
    delete_topics::DeleteTopicsRequest<'_> => DeleteTopicsResponse<'static>, DeleteTopics, 1..=5;
    describe_acls::DescribeAclsRequest<'_> => DescribeAclsResponse<'static>, DescribeAcls, 1..=3;
    describe_client_quotas::DescribeClientQuotasRequest<'_> => DescribeClientQuotasResponse<'static>, DescribeClientQuotas, 0..=1;
    describe_cluster::DescribeClusterRequest<'_> => DescribeClusterResponse<'static>, DescribeCluster, 0..=1;
    describe_configs::DescribeConfigsRequest<'_> => DescribeConfigsResponse<'static>, DescribeConfigs, 1..=4;
    describe_delegation_token::DescribeDelegationTokenRequest<'_> => DescribeDelegationTokenResponse<'static>, DescribeDelegationToken, 0..=3;
    describe_groups::DescribeGroupsRequest<'_> => DescribeGroupsResponse<'static>, DescribeGroups, 0..=5;
    describe_log_dirs::DescribeLogDirsRequest<'_> => DescribeLogDirsResponse<'static>, DescribeLogDirs, 0..=5;
    describe_producers::DescribeProducersRequest<'_> => DescribeProducersResponse<'static>, DescribeProducers, 0..=0;
    describe_quorum::DescribeQuorumRequest<'_> => DescribeQuorumResponse<'static>, DescribeQuorum, 0..=2;
    describe_share_group_offsets::DescribeShareGroupOffsetsRequest<'_> => DescribeShareGroupOffsetsResponse<'static>, DescribeShareGroupOffsets, 0..=1;
    describe_topic_partitions::DescribeTopicPartitionsRequest<'_> => DescribeTopicPartitionsResponse<'static>, DescribeTopicPartitions, 0..=0;
    describe_transactions::DescribeTransactionsRequest<'_> => DescribeTransactionsResponse<'static>, DescribeTransactions, 0..=0;
    describe_user_scram_credentials::DescribeUserScramCredentialsRequest<'_> => DescribeUserScramCredentialsResponse<'static>, DescribeUserScramCredentials, 0..=0;
    elect_leaders::ElectLeadersRequest<'_> => ElectLeadersResponse<'static>, ElectLeaders, 1..=2;
    end_txn::EndTxnRequest<'_> => EndTxnResponse, EndTxn, 0..=3;
    expire_delegation_token::ExpireDelegationTokenRequest<'_> => ExpireDelegationTokenResponse, ExpireDelegationToken, 0..=2;
    fetch::FetchRequest<'_> => FetchResponse<'static>, Fetch, 4..=12, throttled_by throttle_time_ms;
    find_coordinator::FindCoordinatorRequest<'_> => FindCoordinatorResponse<'static>, FindCoordinator, 0..=3;
    heartbeat::HeartbeatRequest<'_> => HeartbeatResponse, Heartbeat, 0..=4;
    incremental_alter_configs::IncrementalAlterConfigsRequest<'_> => IncrementalAlterConfigsResponse<'static>, IncrementalAlterConfigs, 0..=1;
    init_producer_id::InitProducerIdRequest<'_> => InitProducerIdResponse, InitProducerId, 0..=4;
    join_group::JoinGroupRequest<'_> => JoinGroupResponse<'static>, JoinGroup, 1..=9;
    leave_group::LeaveGroupRequest<'_> => LeaveGroupResponse<'static>, LeaveGroup, 0..=2;
    list_client_metrics_resources::ListClientMetricsResourcesRequest => ListClientMetricsResourcesResponse<'static>, ListClientMetricsResources, 0..=0;
    list_groups::ListGroupsRequest<'_> => ListGroupsResponse<'static>, ListGroups, 0..=5;
    list_offsets::ListOffsetsRequest<'_> => ListOffsetsResponse<'static>, ListOffsets, 1..=11;
    list_partition_reassignments::ListPartitionReassignmentsRequest<'_> => ListPartitionReassignmentsResponse<'static>, ListPartitionReassignments, 0..=0;
    list_transactions::ListTransactionsRequest<'_> => ListTransactionsResponse<'static>, ListTransactions, 0..=1;
    metadata::MetadataRequest<'_> => MetadataResponse<'static>, Metadata, 1..=12;
    offset_commit::OffsetCommitRequest<'_> => OffsetCommitResponse<'static>, OffsetCommit, 2..=9;
    offset_delete::OffsetDeleteRequest<'_> => OffsetDeleteResponse<'static>, OffsetDelete, 0..=0;
    offset_fetch::OffsetFetchRequest<'_> => OffsetFetchResponse<'static>, OffsetFetch, 2..=7;
    produce::ProduceRequest<'_> => ProduceResponse<'static>, Produce, 3..=11, has_response |request| request.acks != 0, throttled_by throttle_time_ms;
    remove_raft_voter::RemoveRaftVoterRequest<'_> => RemoveRaftVoterResponse<'static>, RemoveRaftVoter, 0..=0;
    renew_delegation_token::RenewDelegationTokenRequest<'_> => RenewDelegationTokenResponse, RenewDelegationToken, 0..=2;
    share_acknowledge::ShareAcknowledgeRequest<'_> => ShareAcknowledgeResponse<'static>, ShareAcknowledge, 1..=2;
    share_fetch::ShareFetchRequest<'_> => ShareFetchResponse<'static>, ShareFetch, 1..=2, throttled_by throttle_time_ms;
    share_group_describe::ShareGroupDescribeRequest<'_> => ShareGroupDescribeResponse<'static>, ShareGroupDescribe, 1..=1;
    share_group_heartbeat::ShareGroupHeartbeatRequest<'_> => ShareGroupHeartbeatResponse<'static>, ShareGroupHeartbeat, 1..=1;
    streams_group_describe::StreamsGroupDescribeRequest<'_> => StreamsGroupDescribeResponse<'static>, StreamsGroupDescribe, 0..=1;
    sync_group::SyncGroupRequest<'_> => SyncGroupResponse<'static>, SyncGroup, 0..=5;
    unregister_broker::UnregisterBrokerRequest => UnregisterBrokerResponse<'static>, UnregisterBroker, 0..=0;
    unregister_controller::UnregisterControllerRequest => UnregisterControllerResponse<'static>, UnregisterController, 0..=0;
    update_features::UpdateFeaturesRequest<'_> => UpdateFeaturesResponse<'static>, UpdateFeatures, 1..=2;
    write_txn_markers::WriteTxnMarkersRequest<'_> => WriteTxnMarkersResponse<'static>, WriteTxnMarkers, 0..=1;
}
