//! Checks that a leader's snapshot can be a later state of this broker's image.
//!
//! A snapshot beyond the local log has no batch in common with it, so `raft` cannot compare the two. A quorum
//! that was formatted again must still be noticed: the difference between the images would delete every log.

use controller::MetadataImage;
use protocol::ids::{BrokerEpoch, BrokerId};

/// A fact that no later image of the same quorum can contradict.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataSnapshotHistoryConflict {
    #[error("its snapshot has an earlier registration of broker {0}")]
    EarlierRegistration(BrokerId),
    #[error("its snapshot has fewer producer ids")]
    FewerProducerIds,
    /// Also if the broker was unregistered, which ends it as well.
    #[error("its snapshot lacks the registration of this process")]
    OwnRegistrationMissing,
}

/// `me` is this broker with the epoch of its process.
pub fn check(
    before: &MetadataImage,
    snapshot: &MetadataImage,
    me: (BrokerId, BrokerEpoch),
) -> Result<(), MetadataSnapshotHistoryConflict> {
    if snapshot.next_producer_id() < before.next_producer_id() {
        return Err(MetadataSnapshotHistoryConflict::FewerProducerIds);
    }
    for known in before.brokers() {
        let found = snapshot.broker(known.id);
        let is_same_process = found.is_some_and(|it| it.incarnation == known.incarnation);
        if is_same_process {
            continue;
        }
        if found.is_some_and(|it| it.epoch <= known.epoch) {
            return Err(MetadataSnapshotHistoryConflict::EarlierRegistration(
                known.id,
            ));
        }
        if (known.id, known.epoch) == me {
            return Err(MetadataSnapshotHistoryConflict::OwnRegistrationMissing);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use controller::MetadataRecord;
    use controller::record::{ProducerIdsRecord, RegisterBrokerRecord};
    use protocol::ids::Uuid;

    use super::*;

    /// Brokers with their epochs, which also serve as incarnations.
    fn image(brokers: &[(i32, u8)], next_producer_id: i64) -> MetadataImage {
        let mut image = MetadataImage::new("cluster");
        for (id, epoch) in brokers {
            let record = MetadataRecord::RegisterBroker(RegisterBrokerRecord {
                broker_id: *id,
                broker_epoch: i64::from(*epoch),
                incarnation_id: Uuid([*epoch; 16]),
                ..RegisterBrokerRecord::default()
            });
            image.apply(&record).unwrap();
        }
        let record = MetadataRecord::ProducerIds(ProducerIdsRecord {
            next_producer_id,
            ..ProducerIdsRecord::default()
        });
        image.apply(&record).unwrap();
        image
    }

    #[test]
    fn only_a_later_state_is_accepted() {
        use MetadataSnapshotHistoryConflict::*;
        let before = image(&[(1, 10), (2, 20)], 1000);
        let checked = |brokers: &[(i32, u8)], producers, own_epoch| {
            let me = (BrokerId(1), BrokerEpoch(own_epoch));
            check(&before, &image(brokers, producers), me)
        };
        assert_eq!(checked(&[(1, 10), (2, 30)], 1000, 10), Ok(()));
        assert_eq!(checked(&[(1, 40)], 2000, 40), Ok(()));
        assert_eq!(checked(&[], 1000, -1), Ok(()));
        assert_eq!(checked(&[(1, 10)], 0, 10), Err(FewerProducerIds));
        let earlier = Err(EarlierRegistration(BrokerId(2)));
        assert_eq!(checked(&[(1, 10), (2, 5)], 1000, 10), earlier);
        assert_eq!(checked(&[(2, 20)], 1000, 10), Err(OwnRegistrationMissing));
    }
}
