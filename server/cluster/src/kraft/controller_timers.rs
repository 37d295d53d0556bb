//! What a controller does without a request: it follows the committed images, registers itself, and while it is active
//! fences failed brokers, holds the periodic elections and writes no-op records. Runs on the controller's shard.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker::outbound::connection::{CONNECT_TIMEOUT, error_of};
use broker::shard::{METADATA_SHARD, Shard};
use config::kraft_controller::KraftControllerSettings;
use controller::fail_over::Evidence;
use controller::image::{AdvertisedEndpoint, METADATA_VERSION};
use controller::kraft_control::registration::CONTROLLER_REGISTRATION_LEVEL_MIN;
use controller::kraft_control::{KraftDecisionContext, heartbeat, leadership, unregistration};
use controller::record::NoOpRecord;
use controller::{ApiError, MetadataRecord, MetadataRecordsAndResponse};
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use node::entropy::random_uuid;
use node::state::fail_over::fencings;
use node::state::kraft_controller_status::KraftControllerStatus;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, Offset};
use protocol::messages::controller_registration::{
    ControllerRegistrationRequest, ControllerRegistrationResponse, Feature, Listener,
};

use super::registration::{FIRST_ELECTION_MAX, supported_features};
use super::voter::KraftVoterHandle;
use crate::inter_broker::controller_client::ControllerRequestError;
use crate::inter_broker::kraft_controller_connection::KraftControllerConnection;
use crate::metadata::change::MetadataChangeShardRequest;
use crate::metadata::publish::publish;

/// A timer that is later than this shows that the process was paused. Heartbeats get as long again to be read.
const PAUSE_MIN: Duration = Duration::from_millis(500);
/// How often the sessions are looked at, at least.
const SESSION_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const REGISTRATION_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A periodic decision.
type Records = fn(&KraftDecisionContext<'_>, &KraftControllerStatus) -> Vec<MetadataRecord>;

/// `endpoints` are the advertised controller listeners.
pub fn start(
    shard: &Rc<Shard>,
    settings: &KraftControllerSettings,
    endpoints: Vec<AdvertisedEndpoint>,
) {
    ring::spawn(publish_forever(shard.clone(), settings.clone()));
    ring::spawn(register(shard.clone(), endpoints));
    if settings.joins_by_itself || settings.rejoins {
        let always = settings.joins_by_itself;
        ring::spawn(super::auto_join::join_forever(shard.clone(), always));
    }
    ring::spawn(fence_forever(shard.clone()));
    ring::spawn(super::describe_voters::serve_forever(status_of(shard)));
    ring::spawn(super::watch_log_comparisons::watch_forever(shard.clone()));
    ring::spawn(super::demotions::review_forever(shard.clone()));
    ring::spawn(super::balancer::review_forever(shard.clone()));
    let no_op: Records = |_, _| vec![MetadataRecord::NoOp(NoOpRecord {})];
    let preferred: Records = |context, status| {
        let demoted = status.with_sessions(|it| it.demotions.present());
        leadership::elect_preferred_leaders(context.image, demoted.map(|it| it.broker))
    };
    ring::spawn(repeat(
        shard.clone(),
        "write a no-op record",
        settings.no_op_interval,
        no_op,
    ));
    ring::spawn(repeat(
        shard.clone(),
        "elect preferred leaders",
        settings.preferred_election_interval,
        preferred,
    ));
    ring::spawn(repeat(
        shard.clone(),
        "elect missing leaders",
        Some(settings.unclean_election_interval),
        |context, _| leadership::elect_missing_leaders(context),
    ));
}

/// Makes a decision of the active controller, and returns its outcome once its records are committed.
pub async fn decide<T: Send + 'static>(
    shard: &Rc<Shard>,
    decide: impl Fn(
        &KraftDecisionContext<'_>,
        &KraftControllerStatus,
    ) -> Result<MetadataRecordsAndResponse<T>, ApiError>
    + Send
    + 'static,
) -> Result<T, ApiError> {
    let status = status_of(shard);
    let change = MetadataChangeShardRequest::new(move |image| {
        decide(&status.decision_context(image), &status)
    });
    shard.send_request(METADATA_SHARD, change).await
}

/// Logs and counts a fencing that is committed.
pub fn report_fencing((broker, evidence): (BrokerId, Evidence)) {
    fencings(evidence).fetch_add(1, Ordering::Relaxed);
    tracing::warn!(%broker, evidence = evidence.name(), "fenced a broker that {}", evidence.description());
}

fn report_kept((broker, reason): (BrokerId, &str)) {
    static LINES: LineLimit = LineLimit::few();
    if let Some(more) = LINES.due((broker, reason)) {
        tracing::warn!(%broker, "a broker sends no heartbeats, but is not fenced yet: {reason}{more}");
    }
}

fn status_of(shard: &Shard) -> Arc<KraftControllerStatus> {
    KraftVoterHandle::of(shard).status.clone()
}

async fn publish_forever(shard: Rc<Shard>, settings: KraftControllerSettings) {
    let is_combined = settings.is_combined;
    let mut offset = Offset(-1);
    loop {
        offset = KraftVoterHandle::of(&shard)
            .feed
            .newer_than(offset)
            .await
            .offset;
        publish(&shard).await;
        // Otherwise the broker reports what its shards have installed.
        if !is_combined {
            status_of(&shard).node.set_installed_offset(offset);
        }
    }
}

async fn repeat(
    shard: Rc<Shard>,
    what: &'static str,
    interval: Option<Duration>,
    records: Records,
) {
    static FAILURES: LineLimit = LineLimit::few();
    let (Some(interval), status) = (interval, status_of(&shard)) else {
        return;
    };
    loop {
        status.node.wait_until(|_| status.led_epoch()).await;
        ring::timer::sleep(interval).await;
        let decided = decide(&shard, move |context, status| {
            Ok(MetadataRecordsAndResponse {
                records: records(context, status),
                outcome: (),
            })
        });
        match decided.await {
            Ok(()) => {}
            // The loss of the lead is logged, and the next controller does it.
            Err(error) if error.code == ErrorCode::NotController => {}
            Err(error) => {
                if let Some(more) = FAILURES.due(what) {
                    let cause = Quoted(error.message.as_deref().unwrap_or_default());
                    let retry_ms = interval.as_millis();
                    tracing::warn!(error = error.code.name(), %cause, retry_ms, "could not {what}{more}");
                }
            }
        }
    }
}

/// Its first decision in an epoch also activates the controller.
async fn fence_forever(shard: Rc<Shard>) {
    let status = status_of(&shard);
    loop {
        let epoch = status.node.wait_until(|_| status.led_epoch()).await;
        let fenced = decide(&shard, |context, status| {
            Ok(status.with_sessions(|it| heartbeat::fence_failed(context, it)))
        });
        let now = match fenced.await {
            Ok(brokers) => {
                brokers.into_iter().for_each(report_fencing);
                ring::timer::read_clock()
            }
            Err(_) => ring::timer::read_clock() + PAUSE_MIN,
        };
        let image = KraftVoterHandle::of(&shard).committed().image;
        let kept = status.with_sessions(|it| it.suspicions.kept(&image, now));
        kept.into_iter().for_each(report_kept);
        let expiry = status
            .with_sessions(|it| it.next_expiry(&image))
            .map(|at| at.max(now));
        let due = expiry
            .into_iter()
            .fold(now + SESSION_CHECK_INTERVAL, std::cmp::min);
        let changed = status.node.wait_until(|_| {
            (status.led_epoch() != Some(epoch) || status.take_fencing_due()).then_some(())
        });
        ring::event::first_of(changed, ring::timer::sleep_until(due)).await;
        if ring::timer::read_clock() > due + PAUSE_MIN {
            ring::timer::sleep(PAUSE_MIN).await;
        }
    }
}

/// Tools find the controllers by their registrations, and features are only raised to what all have registered.
/// As in Kafka, a controller that is unregistered while it runs registers again.
async fn register(shard: Rc<Shard>, endpoints: Vec<AdvertisedEndpoint>) {
    let listeners = endpoints.into_iter().map(|it| Listener {
        name: it.name.into(),
        host: it.host.into(),
        port: it.port,
        security_protocol: it.security_protocol,
    });
    let features = supported_features(None)
        .into_iter()
        .map(|(name, min, max)| Feature {
            name: name.into(),
            min_supported_version: min,
            max_supported_version: max,
        });
    let request = ControllerRegistrationRequest {
        controller_id: shard.node.broker_id.0,
        incarnation_id: random_uuid(),
        zk_migration_ready: false,
        listeners: listeners.collect(),
        features: features.collect(),
    };
    let (status, voter) = (status_of(&shard), KraftVoterHandle::of(&shard));
    let (began, mut was_accepted) = (ring::timer::now(), false);
    // The image of a controller that has not caught up may lack a registration that the log has.
    let is_listed = || {
        let image = voter.committed().image;
        let mut ids = image.controllers().map(|it| it.controller_id);
        ids.any(|it| it == request.controller_id) || KraftVoterHandle::is_stale(&shard)
    };
    loop {
        status.node.wait_until(|it| it.active_controller()).await;
        let mut pause = REGISTRATION_RETRY_PAUSE;
        let level = voter.committed().image.feature(METADATA_VERSION);
        match level {
            _ if was_accepted && (level < Some(unregistration::LEVEL_MIN) || is_listed()) => {}
            Some(CONTROLLER_REGISTRATION_LEVEL_MIN..) => {
                match send_registration(&status, &request).await {
                    Ok(()) => was_accepted = true,
                    Err(ControllerRequestError::Rejected(ErrorCode::NotController))
                        if began.elapsed() < FIRST_ELECTION_MAX => {}
                    Err(error) => {
                        tracing::warn!(%error, "could not register this controller with the active one; retrying")
                    }
                }
            }
            Some(_) => {}
            None => pause /= 20,
        }
        ring::timer::sleep(pause).await;
    }
}

async fn send_registration(
    status: &KraftControllerStatus,
    request: &ControllerRegistrationRequest<'_>,
) -> Result<(), ControllerRequestError> {
    let connection = KraftControllerConnection::open(&status.node, CONNECT_TIMEOUT).await?;
    let encode = |out: &mut _, version| request.encode(out, version);
    let sent = connection.send_request(
        &status.node,
        ApiKey::ControllerRegistration,
        0,
        CONNECT_TIMEOUT,
        encode,
    );
    match error_of(
        sent.await?
            .decode(ControllerRegistrationResponse::decode)?
            .error_code,
    ) {
        ErrorCode::None => Ok(()),
        code => Err(ControllerRequestError::Rejected(code)),
    }
}
