//! Sends the broker's heartbeats (BrokerHeartbeat): one at a time, in an interval, and at once when it has
//! something new to report. With the fast fail-over, brief heartbeats fill the interval.
//!
//! As in Kafka, a broker that was fenced keeps running, and its next heartbeats have it unfenced.
//!
//! One whose registration was replaced stops. Kafka's keeps running, and never gets a role again.

use std::pin::pin;
use std::time::{Duration, Instant};

use broker::outbound::backoff::RetryBackoff;
use broker::outbound::connection::error_of;
use controller::fail_over::{BRIEF_HEARTBEAT_INTERVAL, EarlyFencing, OVERDUE};
use node::state::kraft_status::{KraftActiveController, KraftBrokerStatus};
use protocol::api::ApiKey;
use protocol::balancer;
use protocol::demotion::Demotion;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, Uuid};
use protocol::messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use ring::event::first_of;

use super::lifecycle_connection::KraftLifecycleConnection;
use super::registration::KraftBrokerRegistration;
use crate::inter_broker::controller_client::ControllerRequestError;

/// The interval while the broker waits to be unfenced, or for the end of its controlled shutdown.
const INTERVAL_WHILE_WAITING: Duration = Duration::from_millis(100);
/// Limits the rate of heartbeats that are sent early.
const INTERVAL_MIN: Duration = Duration::from_millis(10);
/// The longest pause after a failure.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The first version of the request with cordoned directories.
const CORDONS_SINCE: i16 = 2;

/// Why the broker's session cannot go on.
#[derive(Debug, thiserror::Error)]
pub(super) enum KraftHeartbeatError {
    /// Kafka's broker keeps running, and never gets another role.
    #[error(
        "the controller no longer has the registration of broker {id} with the epoch {epoch} ({}): \
         another process has registered with this node.id, the broker was unregistered, or the \
         controllers have lost metadata",
        .code.name()
    )]
    NotRegistered {
        id: BrokerId,
        epoch: BrokerEpoch,
        code: ErrorCode,
    },
    #[error(
        "a log directory has failed, and the controller could not be informed in {} ms \
         (log.dir.failure.timeout.ms). The broker stops, so that its partitions get other leaders",
        .0.as_millis()
    )]
    FailedDirectoryUnreported(Duration),
}

/// The parts of the status whose change does not wait for the interval.
#[derive(PartialEq, Eq)]
struct KraftHeartbeatUrgentState {
    is_ready_to_unfence: bool,
    is_leaving: bool,
    failed_directories: Vec<Uuid>,
    cordoned_directories: Option<Vec<Uuid>>,
    requests: u64,
    early_fencing: EarlyFencing,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Full,
    /// It only shows that the broker runs, and reports its probes.
    Brief,
}

impl KraftHeartbeatUrgentState {
    fn of(connection: &KraftLifecycleConnection<'_>) -> Self {
        let status = connection.status;
        Self {
            early_fencing: status
                .fail_over
                .early_fencing(connection.settings.early_fencing),
            is_ready_to_unfence: status.is_ready_to_unfence(),
            is_leaving: status.is_leaving(),
            failed_directories: status.failed_directories(),
            cordoned_directories: status.cordoned_directories(),
            requests: status.heartbeat_requests(),
        }
    }
}

/// Returns when the controller has completed the controlled shutdown.
pub(super) async fn send_until_shutdown(
    connection: &mut KraftLifecycleConnection<'_>,
    registration: &KraftBrokerRegistration,
) -> Result<(), KraftHeartbeatError> {
    let (status, settings) = (connection.status, connection.settings);
    let mut backoff = RetryBackoff::default();
    // The list of failed directories only grows.
    let (mut reported_directories, mut unreported_since) = (0, None);
    let mut first_rejection = None;
    loop {
        let state = KraftHeartbeatUrgentState::of(connection);
        if state.failed_directories.len() > reported_directories {
            let since = unreported_since.get_or_insert_with(Instant::now);
            let timeout = settings.failed_directory_timeout;
            if since.elapsed() > timeout {
                return Err(KraftHeartbeatError::FailedDirectoryUnreported(timeout));
            }
        }
        let response = match send(connection, registration, &state, Kind::Full).await {
            Ok(response) => response,
            Err(ControllerRequestError::Rejected(
                code @ (ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered),
            )) => {
                if registration.is_migrating() || is_from_own_quorum(status, &mut first_rejection) {
                    let (id, epoch) = (status.broker_id, status.epoch());
                    return Err(KraftHeartbeatError::NotRegistered { id, epoch, code });
                }
                tracing::warn!(
                    error = code.name(),
                    "a controller does not know this broker's registration, and may be of another cluster; retrying \
                     until it also serves this cluster's metadata log"
                );
                connection.pause(&mut backoff, PAUSE_MAX).await;
                continue;
            }
            Err(error) => {
                first_rejection = None;
                tracing::warn!(%error, "could not send a heartbeat to the controller; retrying");
                connection.pause(&mut backoff, PAUSE_MAX).await;
                continue;
            }
        };
        first_rejection = None;
        if backoff.on_success() {
            tracing::info!("the controller accepts heartbeats again");
        }
        (reported_directories, unreported_since) = (state.failed_directories.len(), None);
        if state.is_leaving && response.should_shut_down {
            tracing::info!("the controller has moved the leaderships of this node");
            return Ok(());
        }
        report_fencing(status, &response);
        status.on_heartbeat_accepted(response.is_fenced);
        if status.take_registration_outdated()
            && let Err(error) = registration.send(connection).await
        {
            tracing::warn!(%error, "could not add the log directories to the registration; retrying");
        }
        let is_waiting = state.is_leaving || (state.is_ready_to_unfence && response.is_fenced);
        let interval = match is_waiting {
            true => INTERVAL_WHILE_WAITING.min(settings.heartbeat_interval),
            false => settings.heartbeat_interval,
        };
        wait_for_next(connection, registration, &state, interval).await;
    }
}

/// Returns when a full heartbeat is due.
async fn wait_for_next(
    connection: &mut KraftLifecycleConnection<'_>,
    registration: &KraftBrokerRegistration,
    state: &KraftHeartbeatUrgentState,
    interval: Duration,
) {
    let (status, mut sent_at) = (connection.status, Instant::now());
    let due = sent_at + interval;
    loop {
        ring::timer::sleep(INTERVAL_MIN).await;
        let is_changed = || KraftHeartbeatUrgentState::of(connection) != *state;
        let changed = status.wait_until(|_| is_changed().then_some(()));
        let full = first_of(changed, ring::timer::sleep_until(due));
        if status.fail_over.watcher().is_none() {
            full.await;
            return;
        }
        let brief = ring::timer::sleep_until(sent_at + BRIEF_HEARTBEAT_INTERVAL);
        first_of(full, first_of(brief, status.fail_over.changed())).await;
        sent_at = Instant::now();
        if sent_at >= due || is_changed() || !connection.is_current() {
            return;
        }
        match send(connection, registration, state, Kind::Brief).await {
            Ok(it) if it.is_fenced == status.is_fenced() => {
                status.on_heartbeat_accepted(it.is_fenced)
            }
            _ => return,
        }
    }
}

/// A heartbeat has no cluster id, so a controller of another cluster at the leader's address rejects it too. A fetch has
/// one. So a rejection counts only if the same controller has served a fetch since its `first` one in a row.
fn is_from_own_quorum(
    status: &KraftBrokerStatus,
    first: &mut Option<(Option<KraftActiveController>, Instant)>,
) -> bool {
    let active = status.active_controller();
    first.take_if(|(controller, _)| *controller != active);
    let (_, rejected_at) = first.get_or_insert_with(|| (active, Instant::now()));
    status.observer_statistics.figures().leader_responded_at > *rejected_at
}

async fn send(
    connection: &mut KraftLifecycleConnection<'_>,
    registration: &KraftBrokerRegistration,
    state: &KraftHeartbeatUrgentState,
    kind: Kind,
) -> Result<BrokerHeartbeatResponse, ControllerRequestError> {
    let status = connection.status;
    let sent = connection.send_request(ApiKey::BrokerHeartbeat, |encoder, version| {
        let demotion = status.demotion.present().unwrap_or(Demotion::NONE);
        let balance = status.balance.settings().unwrap_or_default();
        let request = BrokerHeartbeatRequest {
            broker_id: status.broker_id.0,
            broker_epoch: status.epoch().0,
            current_metadata_offset: status.installed_offset().0,
            want_fence: !state.is_ready_to_unfence,
            want_shut_down: state.is_leaving,
            offline_log_dirs: state.failed_directories.clone(),
            cordoned_log_dirs: (state.cordoned_directories.clone())
                .filter(|_| version >= CORDONS_SINCE),
            chiplog_min_insync_replicas: registration.min_insync_replicas,
            chiplog_compares_logs: !registration.is_migrating(),
            chiplog_log_ends: match kind {
                Kind::Full => status.log_ends(),
                Kind::Brief => Vec::new(),
            },
            chiplog_early_fencing: state.early_fencing.code(),
            chiplog_is_brief: kind == Kind::Brief,
            chiplog_probes: status.fail_over.report(),
            chiplog_allows_demotions: status.demotion.is_allowed() && !registration.is_migrating(),
            chiplog_has_early_acks: status.fail_over.has_early_acks(),
            chiplog_followers: status.demotion.followers(),
            chiplog_demoted: demotion.broker.0,
            chiplog_delay_us: demotion.delay_us,
            chiplog_others_delay_us: demotion.others_delay_us,
            chiplog_balance_rate: balance.bytes_per_second,
            chiplog_balance_wait_ms: balance.wait_ms,
            chiplog_disks: match kind {
                Kind::Brief => Vec::new(),
                _ => status.balance.take_disks(),
            },
        };
        request.encode(encoder, version)
    });
    // The next controller will ask about the broker in the process of this one.
    let suspect_controller = || {
        if let Some(id) = status.fail_over.watcher() {
            status.fail_over.add_suspect(id);
        }
    };
    let mut sent = pin!(sent);
    let received = match ring::timer::timeout(OVERDUE, &mut sent).await {
        Ok(received) => received.inspect_err(|_| suspect_controller()),
        Err(_) => {
            suspect_controller();
            sent.await
        }
    };
    let response = received?.decode(BrokerHeartbeatResponse::decode)?;
    match error_of(response.error_code) {
        ErrorCode::None => {
            status.fail_over.set_suspects(&response.chiplog_suspects);
            status.demotion.set_present(Demotion::from_fields(
                response.chiplog_demoted,
                response.chiplog_delay_us,
                response.chiplog_others_delay_us,
            ));
            status.balance.set_balancer(balancer::Status::from_fields(
                response.chiplog_balancer,
                response.chiplog_moves_left,
                response.chiplog_bytes_left,
            ));
            Ok(response)
        }
        code => Err(ControllerRequestError::Rejected(code)),
    }
}

fn report_fencing(status: &KraftBrokerStatus, response: &BrokerHeartbeatResponse) {
    match (status.is_fenced(), response.is_fenced) {
        (true, false) => tracing::info!("the controller has unfenced this broker"),
        (false, true) => tracing::warn!(
            is_caught_up = response.is_caught_up,
            "the controller has fenced this broker, which leads no partition until it is unfenced"
        ),
        _ => {}
    }
}
