//! UnregisterBroker in standalone mode: removes a broker that will not return (KIP-500).

use protocol::error::ErrorCode;
use protocol::ids::BrokerId;

use crate::decision::{ApiError, MetadataRecordsAndResponse};
use crate::image::MetadataImage;
use crate::record::{MetadataRecord, UnregisterBrokerRecord};
use crate::standalone_partition_change::TargetReplicasLeaderAndIsr;

/// Removes `broker` from the metadata and from every ISR, and elects other leaders.
pub fn unregister(
    image: &MetadataImage,
    broker: BrokerId,
) -> Result<MetadataRecordsAndResponse<()>, ApiError> {
    let Some(registered) = image.broker(broker) else {
        let text = format!("Broker ID {broker} is not currently registered");
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, text));
    };
    let mut records = Vec::new();
    for topic in image.topics() {
        for (index, now) in &topic.partitions {
            let mut target = TargetReplicasLeaderAndIsr::unchanged(now);
            target.isr.retain(|id| *id != broker);
            if target.isr.is_empty() {
                // The last replica in sync stays in the ISR: no other has all records.
                target.isr.clone_from(&now.isr);
            }
            if target.leader == Some(broker) {
                let mut others = target.clone();
                others.replicas.retain(|id| *id != broker);
                others.elect(image);
                target.leader = others.leader;
            }
            records.extend(target.record(image, topic.id, *index, now));
        }
    }
    records.push(MetadataRecord::UnregisterBroker(UnregisterBrokerRecord {
        broker_id: broker.0,
        broker_epoch: registered.epoch.0,
    }));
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
