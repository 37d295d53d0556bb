//! Keeps the controller's gauges current. A scrape cannot ask the controller, which may be waiting for ZooKeeper.

use std::time::{Duration, Instant};

use controller::zk_control::{ActiveZkControllerStateMachine, ControllerPartitionCounts};
use node::state::event_counters::ZkControllerStatistics;

use super::input::{ControllerEventLoopInput, ControllerInputQueue};

/// Counting looks at every partition, so it is not done after each decision.
const COUNT_INTERVAL_MIN: Duration = Duration::from_millis(500);

/// Publishes the counts of one term, and resets them to 0 when it is dropped.
pub struct ControllerPartitionGaugePublisher<'a> {
    statistics: &'a ZkControllerStatistics,
    next_count_at: Instant,
    /// Whether the event loop will be woken at `next_count_at`.
    is_wakeup_scheduled: bool,
}

impl<'a> ControllerPartitionGaugePublisher<'a> {
    pub fn new(statistics: &'a ZkControllerStatistics) -> Self {
        ControllerPartitionGaugePublisher {
            statistics,
            next_count_at: ring::timer::now(),
            is_wakeup_scheduled: false,
        }
    }

    /// The term may have changed. Counts now, or has the event loop call again.
    pub fn on_decided(
        &mut self,
        term: &ActiveZkControllerStateMachine,
        inbox: &ControllerInputQueue,
    ) {
        let now = ring::timer::now();
        if now >= self.next_count_at {
            self.statistics.set_counts(term.partition_counts());
            (self.next_count_at, self.is_wakeup_scheduled) = (now + COUNT_INTERVAL_MIN, false);
        } else if !self.is_wakeup_scheduled {
            self.is_wakeup_scheduled = true;
            let (inbox, at) = (inbox.clone(), self.next_count_at);
            ring::spawn(async move {
                ring::timer::sleep_until(at).await;
                inbox.push(ControllerEventLoopInput::Continue);
            });
        }
    }
}

impl Drop for ControllerPartitionGaugePublisher<'_> {
    fn drop(&mut self) {
        self.statistics
            .set_counts(ControllerPartitionCounts::default());
    }
}
