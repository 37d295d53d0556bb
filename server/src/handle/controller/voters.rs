//! AddRaftVoter and RemoveRaftVoter at a controller (KIP-853).

use std::borrow::Cow;
use std::rc::Rc;
use std::time::Duration;

use broker::outbound::connection::{CONNECT_TIMEOUT, VersionedConnection};
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use cluster::kraft::voter::KraftVoterHandle;
use controller::image::KRAFT_VERSION;
use logging::feature_off;
use logging::rate_limit::LineLimit;
use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse};
use protocol::messages::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use raft::{RaftListener, RaftReplicaKey, RaftVoterChange, RaftVoterChangeError, RaftVoterEntry};

/// How long a change waits for the one before it, or for the new voter to catch up, and how often it looks.
const WAIT_MAX: Duration = Duration::from_secs(10);
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

pub async fn add(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(AddRaftVoterRequest::decode)?;
    let (error_code, error_message) = described(added(&shard, &body).await);
    let response = AddRaftVoterResponse {
        error_code,
        error_message,
        ..Default::default()
    };
    request.respond(&response, AddRaftVoterResponse::encode)
}

pub async fn remove(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(RemoveRaftVoterRequest::decode)?;
    let change = RaftVoterChange::Remove(RaftReplicaKey {
        id: BrokerId(body.voter_id),
        directory: body.voter_directory_id,
    });
    let removed = async {
        wait_until_possible(&shard, body.cluster_id.as_deref(), &change, WAIT_MAX).await?;
        KraftVoterHandle::of(&shard)
            .change_voters(change)
            .await
            .ok_or_else(stopped)?
    };
    let (error_code, error_message) = described(removed.await);
    let response = RemoveRaftVoterResponse {
        error_code,
        error_message,
        ..Default::default()
    };
    request.respond(&response, RemoveRaftVoterResponse::encode)
}

async fn added(shard: &Shard, body: &AddRaftVoterRequest<'_>) -> Result<(), RaftVoterChangeError> {
    let mut entry = RaftVoterEntry {
        key: RaftReplicaKey {
            id: BrokerId(body.voter_id),
            directory: body.voter_directory_id,
        },
        listeners: body
            .listeners
            .iter()
            .map(|it| RaftListener::new(&it.name, &it.host, it.port))
            .collect(),
        kraft_versions: (0, i16::MAX),
    };
    let wait_max = WAIT_MAX.min(Duration::from_millis(body.timeout_ms.try_into().unwrap_or(0)) / 2);
    wait_until_possible(
        shard,
        body.cluster_id.as_deref(),
        &RaftVoterChange::Add(entry.clone()),
        wait_max,
    )
    .await?;
    entry.kraft_versions = supported_kraft_versions(shard, &entry).await?;
    let voter = KraftVoterHandle::of(shard);
    let added = match body.ack_when_committed {
        true => voter.change_voters(RaftVoterChange::Add(entry)).await,
        // A Kafka controller that adds itself fetches nothing until it has the response.
        false => voter.begin_adding(entry).await,
    };
    added.ok_or_else(stopped)?
}

async fn wait_until_possible(
    shard: &Shard,
    cluster_id: Option<&str>,
    change: &RaftVoterChange,
    wait_max: Duration,
) -> Result<(), RaftVoterChangeError> {
    static WAITS: LineLimit = LineLimit::few();
    let voter = KraftVoterHandle::of(shard);
    let ours = &voter.status.node.cluster_id;
    if let Some(given) = cluster_id.filter(|given| given != ours) {
        let message = format!("The given id \"{given}\" doesn't match the cluster id \"{ours}\"");
        return Err(RaftVoterChangeError {
            code: ErrorCode::InconsistentClusterId,
            message,
        });
    }
    let (deadline, mut is_logged) = (ring::timer::now() + wait_max, false);
    loop {
        let planned = change.clone();
        match voter
            .inspect(move |raft| raft.voters_after(&planned))
            .await
            .ok_or_else(stopped)?
        {
            Err(error)
                if error.code == ErrorCode::RequestTimedOut && ring::timer::now() < deadline =>
            {
                if !std::mem::replace(&mut is_logged, true)
                    && let Some(more) = WAITS.due(change.to_string())
                {
                    let (wait_ms_max, cause) = (wait_max.as_millis(), error.message);
                    tracing::info!(wait_ms_max, %cause, "waiting to {change}{more}");
                }
                ring::timer::sleep(LOOK_INTERVAL).await;
            }
            Err(error) if error.code == ErrorCode::UnsupportedVersion => {
                feature_off::log_refusal("a change of a static quorum's voters", KRAFT_VERSION, 1);
                return Err(error);
            }
            result => return result.map(drop),
        }
    }
}

/// Asks the new voter, which also shows that a controller listens at its address.
async fn supported_kraft_versions(
    shard: &Shard,
    entry: &RaftVoterEntry,
) -> Result<(i16, i16), RaftVoterChangeError> {
    let node = &KraftVoterHandle::of(shard).status.node;
    let failed = |code, cause: String| RaftVoterChangeError {
        code,
        message: format!("Aborted add voter operation for {}: {cause}", entry.key),
    };
    let address = entry.address(&node.controller_security().name);
    let address = address.ok_or_else(|| {
        failed(
            ErrorCode::InvalidRequest,
            "it has no controller listener".into(),
        )
    })?;
    let endpoint = node.controller_endpoint(&address.host, address.port);
    let peer = VersionedConnection::open_to_controller(node, &endpoint, CONNECT_TIMEOUT).await;
    let unreachable = |error| failed(ErrorCode::RequestTimedOut, format!("{address}: {error}"));
    let peer = peer.map_err(unreachable)?;
    let peer = peer.with_all_features(CONNECT_TIMEOUT).await;
    let peer = peer.map_err(unreachable)?;
    let versions = peer
        .supported_levels(KRAFT_VERSION)
        .filter(|_| peer.versions_of(protocol::api::ApiKey::Vote).is_some());
    versions.ok_or_else(|| {
        failed(
            ErrorCode::InvalidRequest,
            format!("{address} is not the listener of a controller with kraft.version"),
        )
    })
}

fn stopped() -> RaftVoterChangeError {
    RaftVoterChangeError {
        code: ErrorCode::NotLeaderOrFollower,
        message: "The controller is shutting down".into(),
    }
}

fn described(result: Result<(), RaftVoterChangeError>) -> (i16, Option<Cow<'static, str>>) {
    match result {
        Ok(()) => (ErrorCode::None.code(), None),
        Err(error) => (error.code.code(), Some(error.message.into())),
    }
}
