//! What the brokers' heartbeats have reported for the balancer. A clone shares the lists of logs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use protocol::balancer::State;
use protocol::ids::{BrokerEpoch, BrokerId};
use protocol::messages::broker_heartbeat::{BrokerHeartbeatRequest, ChiplogDisk};

use crate::image::MetadataImage;

/// How often a broker measures its disks and logs. Its next heartbeat has them.
pub const MEASURE_INTERVAL: Duration = Duration::from_secs(5);
/// No plan is made on older sizes.
const AGE_MAX: Duration = Duration::from_secs(30);

/// The last report of each broker.
#[derive(Clone, Debug, Default)]
pub struct Reports(BTreeMap<BrokerId, Report>);

#[derive(Clone, Debug)]
struct Report {
    epoch: BrokerEpoch,
    /// `None` unless the broker enables the balancer.
    settings: Option<Settings>,
    disks: Option<(Instant, Arc<[ChiplogDisk]>)>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    /// `chiplog.balance.bytes.per.second`.
    pub rate: u64,
    /// `chiplog.balance.wait.ms`.
    pub wait: Duration,
}

impl Reports {
    /// Takes the disks out of a heartbeat of a registered broker that has just arrived.
    pub fn on_heartbeat(&mut self, request: &mut BrokerHeartbeatRequest, now: Instant) {
        let (id, epoch) = (
            BrokerId(request.broker_id),
            BrokerEpoch(request.broker_epoch),
        );
        let settings = (request.chiplog_balance_rate > 0).then(|| Settings {
            rate: request.chiplog_balance_rate.unsigned_abs(),
            wait: Duration::from_millis(request.chiplog_balance_wait_ms.unsigned_abs()),
        });
        let disks = match std::mem::take(&mut request.chiplog_disks) {
            _ if settings.is_none() => None,
            disks if !disks.is_empty() => Some((now, disks.into())),
            _ => (self.0.remove(&id)).and_then(|it| it.disks.filter(|_| it.epoch == epoch)),
        };
        let report = Report {
            epoch,
            settings,
            disks,
        };
        self.0.insert(id, report);
    }

    /// Whether a review has anything to compute.
    pub fn any_enables(&self) -> bool {
        self.0.values().any(|it| it.settings.is_some())
    }

    /// The most careful settings of the active brokers, if all enable the balancer and have measured recently.
    pub(super) fn settings(&self, image: &MetadataImage, now: Instant) -> Result<Settings, State> {
        let active = Vec::from_iter(self.of_active(image).map(|it| it.1));
        let all = active.iter().flatten().map(|it| it.settings);
        let careful = all.clone().flatten().reduce(|a, b| Settings {
            rate: a.rate.min(b.rate),
            wait: a.wait.max(b.wait),
        });
        let is_recent = |report: &Option<&Report>| {
            let disks = report.and_then(|it| it.disks.as_ref());
            disks.is_some_and(|(at, _)| now < *at + AGE_MAX)
        };
        match (careful, all.clone().any(|it| it.is_none())) {
            (None, true) => Err(State::Off),
            (Some(_), true) => Err(State::PartlyEnabled),
            (Some(settings), false) if active.iter().all(is_recent) => Ok(settings),
            (_, false) => Err(State::Measuring),
        }
    }

    /// The disks of each active broker.
    pub(super) fn disks<'a>(
        &'a self,
        image: &'a MetadataImage,
    ) -> impl Iterator<Item = (BrokerId, &'a [ChiplogDisk])> {
        let active = self.of_active(image);
        active.filter_map(|(id, report)| Some((id, &*report?.disks.as_ref()?.1)))
    }

    fn of_active<'a>(
        &'a self,
        image: &'a MetadataImage,
    ) -> impl Iterator<Item = (BrokerId, Option<&'a Report>)> {
        image.brokers().filter(|it| it.is_active()).map(|broker| {
            let report = self.0.get(&broker.id);
            (broker.id, report.filter(|it| it.epoch == broker.epoch))
        })
    }
}
