//! The broker's session with the controller: it registers (`registration`), sends heartbeats (`heartbeats`), and
//! asks for the controlled shutdown.
//!
//! The session runs on the thread `kraft` and does no disk work, so nothing that a shard does can delay it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use config::KraftBrokerSettings;
use node::state::kraft_status::KraftBrokerStatus;
use protocol::ids::BrokerEpoch;
use ring::event::first_of;

use super::heartbeats;
use super::lifecycle_connection::KraftLifecycleConnection;
use super::registration::{KraftBrokerRegistration, KraftRegistrationError};

/// How long a controlled shutdown may take while the controller responds, as in Kafka.
const CONTROLLED_SHUTDOWN_MAX: Duration = Duration::from_secs(5 * 60);

/// Registers the broker, and sends heartbeats until it may shut down. If the controller rejects the broker,
/// `status` has the fatal error. A broker that migrates from ZooKeeper never gets one: it tries again.
pub async fn run(
    status: Arc<KraftBrokerStatus>,
    settings: KraftBrokerSettings,
    registration: KraftBrokerRegistration,
) {
    let ended = status.wait_until(|status| status.may_shut_down().then_some(()));
    first_of(ended, keep_session(&status, &settings, &registration)).await;
    status.allow_shutdown();
}

async fn keep_session(
    status: &KraftBrokerStatus,
    settings: &KraftBrokerSettings,
    registration: &KraftBrokerRegistration,
) {
    let mut connection = KraftLifecycleConnection::new(status, settings);
    loop {
        match registration.register(&mut connection).await {
            Ok(()) => {}
            // The observer fails too at the records of such a cluster, but cannot name the features.
            Err(error @ KraftRegistrationError::Features(_)) => {
                return status.fail_with_precedence(error.to_string());
            }
            Err(error) => return status.fail(error.to_string()),
        }
        match heartbeats::send_until_shutdown(&mut connection, registration).await {
            Ok(()) => return,
            // ZooKeeper keeps the id unique, and the controllers may have been replaced for another attempt.
            Err(error) if registration.is_migrating() => {
                tracing::warn!(%error, "registering with the KRaft controller again");
                ring::timer::sleep(settings.heartbeat_interval).await;
            }
            Err(error) => return status.fail(error.to_string()),
        }
    }
}

/// The controlled shutdown: returns when the controller has moved the leaderships of this broker and all other
/// brokers know it, or when that cannot be expected any more. Afterwards no heartbeat is sent.
pub async fn hand_over(status: &KraftBrokerStatus, settings: &KraftBrokerSettings) {
    status.begin_leaving();
    let began = Instant::now();
    while status.epoch() != BrokerEpoch::NONE && !status.may_shut_down() {
        let allowed = status.wait_until(|status| status.may_shut_down().then_some(()));
        if ring::timer::timeout(settings.request_timeout, allowed)
            .await
            .is_ok()
        {
            break;
        }
        // After a session without heartbeats, a controller that runs has fenced the broker.
        let silence = status.since_last_heartbeat().unwrap_or_default();
        let cause = if silence >= settings.session_timeout {
            "no controller has accepted a heartbeat for broker.session.timeout.ms"
        } else if began.elapsed() >= CONTROLLED_SHUTDOWN_MAX {
            "the controller has not completed it in 5 minutes"
        } else {
            tracing::info!(
                "waiting for the controlled shutdown, which ends when all other brokers have reported \
                 that they know the new leaders"
            );
            continue;
        };
        tracing::warn!("stopping without a controlled shutdown: {cause}");
        break;
    }
    status.allow_shutdown();
}

#[cfg(test)]
mod tests;
