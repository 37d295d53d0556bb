//! The APIs of a KRaft controller's listener: those with handlers of their own, and those whose handlers a broker has too.

mod brokers;
mod disk;
mod quorum;
mod voters;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::connection::authentication::stale_login::{NOT_CAUGHT_UP, forms_quorum, is_open};
use broker::handlers::{ApiRow, Forwarding, RequestOrdering, Weight};
use broker::shard::Shard;
use cluster::kraft::voter::KraftVoterHandle;
use controller::image::METADATA_VERSION;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use security::principal::KafkaPrincipal;

use super::apis::{self, authorized};
use super::enabled_apis::is_forwarded;
use super::error_responses;

/// Returns the row of an API that a controller serves with a handler of its own.
pub fn own_api(key: ApiKey) -> Option<ApiRow> {
    macro_rules! api {
        ($handler:path, $($access:tt)*) => {
            ApiRow {
                handler: authorized!($handler, $($access)*),
                pass: None,
                order: RequestOrdering::Free,
                weight: Weight::Bytes,
                forwarding: Forwarding::Never,
                audit: apis::api(key).and_then(|row| row.audit),
            }
        };
    }
    Some(match key {
        ApiKey::Vote
        | ApiKey::BeginQuorumEpoch
        | ApiKey::EndQuorumEpoch
        | ApiKey::Fetch
        | ApiKey::FetchSnapshot
        | ApiKey::UpdateRaftVoter => {
            api!(quorum::raft_request, Cluster(ClusterAction, raft_request))
        }
        ApiKey::DescribeQuorum => api!(quorum::describe_quorum, Cluster(Describe, describe_quorum)),
        ApiKey::DescribeCluster => api!(quorum::describe_cluster, Resources),
        ApiKey::DescribeLogDirs => api!(disk::describe, Cluster(Describe, describe_log_dirs)),
        ApiKey::AddRaftVoter => api!(voters::add, Cluster(Alter, add_raft_voter)),
        ApiKey::RemoveRaftVoter => api!(voters::remove, Cluster(Alter, remove_raft_voter)),
        ApiKey::BrokerRegistration => api!(
            brokers::register,
            Cluster(ClusterAction, broker_registration)
        ),
        ApiKey::BrokerHeartbeat => {
            api!(brokers::heartbeat, Cluster(ClusterAction, broker_heartbeat))
        }
        ApiKey::ControllerRegistration => api!(
            brokers::register_controller,
            Cluster(ClusterAction, controller_registration)
        ),
        ApiKey::AlterPartition => api!(
            brokers::alter_partition,
            Cluster(ClusterAction, alter_partition)
        ),
        ApiKey::AssignReplicasToDirs => api!(
            brokers::assign_directories,
            Cluster(ClusterAction, assign_replicas_to_dirs)
        ),
        ApiKey::AllocateProducerIds => api!(
            brokers::allocate_producer_ids,
            Cluster(ClusterAction, allocate_producer_ids)
        ),
        _ => return None,
    })
}

/// Until a controller has caught up, its ACLs and users are missing or may be old. It then serves only super users, and
/// describes neither. Its stored ACLs decide only about the requests without which it cannot catch up.
///
/// The error closes the connection, since a denial would end a Kafka controller.
pub fn check_acls_are_loaded(
    shard: &Shard,
    key: ApiKey,
    principal: &KafkaPrincipal,
) -> Result<(), &'static str> {
    let needs_acls =
        (shard.config.authorizer.as_ref()).is_some_and(|it| !it.is_super_user(principal));
    if needs_acls && !is_open(key) && shard.image().feature(METADATA_VERSION).is_none() {
        return Err(
            "this controller has no ACLs yet, and serves only super.users. They must include the other controllers",
        );
    }
    let describes_access = matches!(
        key,
        ApiKey::DescribeAcls
            | ApiKey::DescribeDelegationToken
            | ApiKey::DescribeUserScramCredentials
    );
    match (needs_acls || describes_access)
        && !forms_quorum(key)
        && KraftVoterHandle::is_stale(shard)
    {
        true => Err(NOT_CAUGHT_UP),
        false => Ok(()),
    }
}

/// Whether a controller serves an API. There is no Metadata, and nothing about records or groups.
pub fn serves(key: ApiKey) -> bool {
    let is_shared = matches!(
        key,
        ApiKey::ApiVersions
            | ApiKey::SaslHandshake
            | ApiKey::SaslAuthenticate
            | ApiKey::Envelope
            | ApiKey::DescribeAcls
            | ApiKey::DescribeConfigs
            | ApiKey::DescribeDelegationToken
            | ApiKey::DescribeUserScramCredentials
    );
    is_shared || is_forwarded(key) || own_api(key).is_some()
}
