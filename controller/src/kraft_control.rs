//! The decisions that only the active controller of a KRaft quorum makes: those about brokers' registrations and
//! sessions, and the changes of partitions that follow from them. Those of admin requests are a standalone node's too.
//!
//! Each decision is made on the committed image, and may be repeated if its records were not written. Many records may
//! be split into several batches, so each prefix of them is a valid state, which the next controller completes.

pub mod activation;
pub mod alter_partition;
pub mod balancer;
pub mod demotions;
pub mod heartbeat;
pub mod leaderless;
pub mod leadership;
pub mod longer_logs;
pub mod recovered_quorum;
pub mod registration;
mod sessions;
mod suspicions;
#[cfg(test)]
mod tests;
pub mod unregistration;

use std::time::Instant;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, Offset};

pub use self::sessions::KraftBrokerSessions;
pub use self::suspicions::{SessionSettings, Suspicions};
use crate::image::{METADATA_VERSION, MetadataImage, RegisteredBroker};
use crate::record::MetadataRecord;

/// What a decision is made on.
#[derive(Clone, Copy, Debug)]
pub struct KraftDecisionContext<'a> {
    /// The committed metadata.
    pub image: &'a MetadataImage,
    /// The offset that the first record will have.
    pub next_offset: Offset,
    /// The time of the decision.
    pub now: Instant,
    /// `unclean.leader.election.enable` in the controller's file.
    pub allows_unclean_by_default: bool,
}

impl KraftDecisionContext<'_> {
    fn level(&self) -> i16 {
        self.image.feature(METADATA_VERSION).unwrap_or(0)
    }

    /// The image with records of the decision in progress.
    fn image_after(&self, records: &[MetadataRecord]) -> MetadataImage {
        let mut image = self.image.clone();
        for record in records {
            image
                .apply(record)
                .expect("a record that was decided on the image applies to it");
        }
        image
    }
}

/// The registration of the sender of a request.
pub fn registered(
    image: &MetadataImage,
    id: BrokerId,
    epoch: BrokerEpoch,
) -> Result<&RegisteredBroker, ErrorCode> {
    let broker = image.broker(id).filter(|broker| broker.epoch == epoch);
    broker
        .map(|broker| &**broker)
        .ok_or(ErrorCode::StaleBrokerEpoch)
}
