//! UnregisterBroker: removes a broker that will not return (KIP-500).

use protocol::error::ErrorCode;
use protocol::ids::BrokerId;

use crate::decision::{ApiError, MetadataRecordsAndResponse};
use crate::image::MetadataImage;
use crate::partition_change::TargetReplicasLeaderAndIsr;
use crate::record::{MetadataRecord, UnregisterBrokerRecord};

/// Removes `broker` from the metadata and from every ISR, and elects other leaders.
pub fn unregister(
    image: &MetadataImage,
    broker: BrokerId,
) -> Result<MetadataRecordsAndResponse<()>, ApiError> {
    let Some(registered) = image.broker(broker) else {
        let text = format!("Broker ID {broker} is not currently registered");
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, text));
    };
    let removal = MetadataRecord::UnregisterBroker(UnregisterBrokerRecord {
        broker_id: broker.0,
        broker_epoch: registered.epoch.0,
    });
    let mut after = image.clone();
    after.apply(&removal).expect("the broker is registered");
    let mut records = Vec::new();
    for topic in image.topics() {
        for (index, now) in &topic.partitions {
            let mut target = TargetReplicasLeaderAndIsr::unchanged(now);
            target.remove_from_isr(broker);
            if target.leader == Some(broker) {
                target.elect_as_configured(&after, now, &topic.name, false);
            }
            records.extend(target.record(image, topic.id, *index, now));
        }
    }
    records.push(removal);
    Ok(MetadataRecordsAndResponse {
        records,
        outcome: (),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, counted, image_with, topic, with_defaults};
    use crate::topics::CommitOrValidate;
    use crate::topics::create::create;
    use protocol::ids::PartitionIndex;

    #[test]
    fn unregistering_elects_other_leaders() {
        let mut image = image_with(2);
        let both = [topic("both", 2, 2), topic("one", 2, 1)];
        let created = with_defaults(|defaults| {
            create(
                &image,
                defaults,
                &both,
                CommitOrValidate::Commit,
                &mut counted(),
            )
            .unwrap()
        });
        apply(&mut image, &created.records);
        let removed = BrokerId(1);
        let decision = unregister(&image, removed).unwrap();
        apply(&mut image, &decision.records);
        assert!(image.broker(removed).is_none());
        for index in 0..2 {
            let topic = image.topic("both").unwrap();
            let partition = topic.partition(PartitionIndex(index)).unwrap();
            assert_eq!(partition.leader, Some(BrokerId(0)));
            assert_eq!(partition.isr, [BrokerId(0)]);
        }
        let alone = image.topic("one").unwrap().partitions.values();
        for partition in alone.filter(|partition| partition.replicas == [removed]) {
            assert_eq!((partition.leader, &*partition.isr), (None, &[removed][..]));
        }
        let again = unregister(&image, removed).unwrap_err();
        assert_eq!(again.code, ErrorCode::BrokerIdNotRegistered);
    }
}
