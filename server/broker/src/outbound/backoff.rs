//! Computes the backoff between attempts to reach a broker or the controller: short at first, then twice as long each time.

use std::time::Duration;

use node::state::kraft_status::{KraftActiveController, KraftBrokerStatus};

/// The first pause.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// The first pause after an election. The new leader refuses requests until its first record is committed.
const PAUSE_AFTER_ELECTION: Duration = Duration::from_millis(5);

/// Counts consecutive failures, which determine the next pause.
#[derive(Debug, Default)]
pub struct RetryBackoff {
    failures: u32,
    next_pause: Option<Duration>,
    /// The KRaft controller that was active after the last pause.
    controller: Option<KraftActiveController>,
}

impl RetryBackoff {
    /// For attempts that begin at the present KRaft controller. If it is replaced during the first, no pause follows.
    pub fn at_active_controller(status: &KraftBrokerStatus) -> Self {
        Self {
            controller: status.active_controller(),
            ..Self::default()
        }
    }

    /// The broker responded. Returns whether the attempt before had failed.
    pub fn on_success(&mut self) -> bool {
        std::mem::take(self).failures > 0
    }

    /// An attempt failed. Returns the pause before the next one, which is at most `pause_max`.
    pub fn on_failure(&mut self, pause_max: Duration) -> Duration {
        let pause = self.next_pause.unwrap_or(PAUSE_MIN).min(pause_max);
        self.failures = self.failures.saturating_add(1);
        self.next_pause = Some(pause.saturating_mul(2));
        pause
    }

    /// Whether the last attempt was the first one that failed.
    pub fn is_first_failure(&self) -> bool {
        self.failures == 1
    }

    /// Waits for the `pause` of [`Self::on_failure`]. In KRaft mode it ends when the active controller changes.
    pub async fn pause_for_controller(
        &mut self,
        status: Option<&KraftBrokerStatus>,
        pause: Duration,
    ) {
        let Some(status) = status else {
            return ring::timer::sleep(pause).await;
        };
        if self.is_first_failure() && self.controller.is_none() {
            self.controller = status.active_controller();
        }
        let changed = status
            .wait_until(|it| Some(it.active_controller()).filter(|it| *it != self.controller));
        if let Ok(controller) = ring::timer::timeout(pause, changed).await {
            self.on_controller_changed(controller);
        }
    }

    fn on_controller_changed(&mut self, controller: Option<KraftActiveController>) {
        if controller.is_some() {
            self.next_pause = Some(PAUSE_AFTER_ELECTION);
        }
        self.controller = controller;
    }
}

#[cfg(test)]
mod tests {
    use controller::image::AdvertisedEndpoint;
    use protocol::ids::BrokerId;

    use super::*;

    #[test]
    fn pauses_grow_until_an_attempt_succeeds() {
        let mut retry = RetryBackoff::default();
        let mut pauses = |count| -> Vec<_> {
            let max = Duration::from_millis(300);
            let pauses = (0..count).map(|_| retry.on_failure(max).as_millis());
            let pauses = pauses.collect();
            assert!(retry.on_success());
            pauses
        };
        assert_eq!(pauses(5), [50, 100, 200, 300, 300]);
        assert_eq!(pauses(1), [50]);
        assert_eq!(pauses(99).last(), Some(&300));
        assert!(!retry.on_success());
    }

    #[test]
    fn pauses_are_short_again_after_an_election() {
        let (mut retry, max) = (RetryBackoff::default(), Duration::from_millis(60));
        retry.on_failure(max);
        retry.on_controller_changed(None);
        assert_eq!(retry.on_failure(max), max);
        retry.on_controller_changed(Some(KraftActiveController {
            id: BrokerId(1),
            endpoint: AdvertisedEndpoint {
                name: "CONTROLLER".into(),
                host: "a".into(),
                port: 1,
                security_protocol: 0,
            },
        }));
        let pauses = [(); 5].map(|()| retry.on_failure(max).as_millis());
        assert_eq!(pauses, [5, 10, 20, 40, 60]);
        assert!(!retry.is_first_failure());
    }
}
