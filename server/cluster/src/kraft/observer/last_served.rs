//! Finds the newest registration of this broker that was unfenced, and offsets at which its process still ran, among
//! the batches that the observer applies.

use std::collections::VecDeque;
use std::sync::Arc;

use controller::MetadataImage;
use controller::image::RegisteredBroker;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, TimestampMs};

/// A broker that stays unfenced for this long after an offset has sent a heartbeat after it, and a power loss leaves
/// the files that it had written by then. It is far above the controller's session time-out, which is not known.
const UNFENCED_MIN_MS: i64 = 180_000;
/// A longer time between two batches does not count: the controller may have been paused.
const BATCH_DISTANCE_MAX_MS: i64 = 1000;
const SAMPLE_DISTANCE_MS: i64 = 5000;
/// A broker that is killed right after it has asked for its shutdown may lack this many records before that one.
const FETCH_LAG_RECORDS: i64 = 5;

/// A registration that some image has shown to have been unfenced.
#[derive(Clone)]
pub struct ServedBrokerRegistration {
    pub registration: Arc<RegisteredBroker>,
    /// An offset shortly before its controlled shutdown if that is known, or else that of the registration.
    pub ran_at: Offset,
    /// The last offset after which it stayed unfenced for several minutes.
    pub ran_long_after: Option<Offset>,
}

pub(super) struct LastServedBrokerRegistration {
    broker: BrokerId,
    pub found: Option<ServedBrokerRegistration>,
    unfenced: Option<UnfencedPeriod>,
}

/// The time for which one controller has kept one registration unfenced. A new controller begins a new session.
struct UnfencedPeriod {
    epochs: (BrokerEpoch, LeaderEpoch),
    last_batch: TimestampMs,
    length_ms: i64,
    /// The offsets of some batches, with the length at that time.
    samples: VecDeque<(i64, Offset)>,
}

impl LastServedBrokerRegistration {
    pub fn new(broker: BrokerId) -> Self {
        Self {
            broker,
            found: None,
            unfenced: None,
        }
    }

    /// `batch` is the offset of the batch that has made the image; `None` for a snapshot.
    pub fn update(&mut self, image: &MetadataImage, batch: Option<Offset>) {
        let own = image.broker(self.broker);
        if batch.is_none() || own.is_none_or(|it| it.fenced) {
            self.unfenced = None;
        }
        // Only an unfenced broker begins a controlled shutdown, and a snapshot still shows that after its end.
        let Some(own) = own.filter(|it| !it.fenced || it.in_controlled_shutdown) else {
            return;
        };
        let same = (self.found.as_ref()).filter(|it| it.registration.epoch == own.epoch);
        let ran_at = match (same, batch) {
            (Some(same), Some(batch))
                if own.in_controlled_shutdown && !same.registration.in_controlled_shutdown =>
            {
                same.ran_at.max(Offset(batch.0 - FETCH_LAG_RECORDS))
            }
            (Some(same), _) => same.ran_at,
            (None, _) => Offset(own.epoch.0),
        };
        self.found = Some(ServedBrokerRegistration {
            registration: own.clone(),
            ran_at,
            ran_long_after: same.and_then(|it| it.ran_long_after),
        });
    }

    /// Counts the time up to a batch, also one of no-op records. `image` has its records.
    pub fn on_batch(
        &mut self,
        image: &MetadataImage,
        offset: Offset,
        epoch: LeaderEpoch,
        time: TimestampMs,
    ) {
        let own = image.broker(self.broker);
        let own = own.filter(|it| !it.fenced && !it.in_controlled_shutdown);
        let (Some(own), Some(found)) = (own, &mut self.found) else {
            return;
        };
        let epochs = (own.epoch, epoch);
        self.unfenced.take_if(|period| period.epochs != epochs);
        let period = (self.unfenced).get_or_insert_with(|| UnfencedPeriod::begin(epochs, time));
        found.ran_long_after = period.extend(offset, time).or(found.ran_long_after);
    }
}

impl UnfencedPeriod {
    fn begin(epochs: (BrokerEpoch, LeaderEpoch), time: TimestampMs) -> Self {
        Self {
            epochs,
            last_batch: time,
            length_ms: 0,
            samples: VecDeque::new(),
        }
    }

    /// Returns an offset that has now become [`UNFENCED_MIN_MS`] old.
    fn extend(&mut self, offset: Offset, time: TimestampMs) -> Option<Offset> {
        let distance_ms = time.0.saturating_sub(self.last_batch.0);
        self.last_batch = time;
        self.length_ms += distance_ms.clamp(0, BATCH_DISTANCE_MAX_MS);
        let (now, samples) = (self.length_ms, &mut self.samples);
        if (samples.back()).is_none_or(|(at, _)| now - at >= SAMPLE_DISTANCE_MS) {
            samples.push_back((now, offset));
        }
        let old = samples.pop_front_if(|(at, _)| now - *at >= UNFENCED_MIN_MS);
        old.map(|(_, offset)| offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The last offset that is found among `count` batches at this distance.
    fn found_among(count: i64, distance_ms: i64) -> Option<Offset> {
        let mut period = UnfencedPeriod::begin((BrokerEpoch(1), LeaderEpoch(1)), TimestampMs(0));
        let found = (0..count).map(|n| period.extend(Offset(n), TimestampMs(n * distance_ms)));
        found.flatten().max()
    }

    #[test]
    fn an_offset_counts_after_three_minutes_of_batches() {
        assert_eq!(found_among(360, 500), None);
        assert_eq!(found_among(361, 500), Some(Offset(0)));
        assert_eq!(found_among(1001, 500), Some(Offset(640)));
    }

    #[test]
    fn pauses_and_a_clock_that_goes_back_do_not_count() {
        assert_eq!(found_among(100, 3_600_000), None);
        assert_eq!(found_among(1000, -500), None);
    }
}
