//! Tests of the active controller's decisions, and the controller with a log in memory that they share.

mod balancer;
mod brokers;
mod cordons;
mod demotions;
mod elr;
mod leaderless;
mod partitions;
mod random_events;
mod random_losses;
mod suspicions;

use std::time::Duration;

use protocol::ids::{PartitionIndex, Uuid};
use protocol::messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use protocol::messages::broker_registration::{BrokerRegistrationRequest, Feature};

use super::*;
use crate::decision::{ApiError, MetadataRecordsAndResponse};
use crate::fail_over::EarlyFencing;
use crate::features::SUPPORTED;
use crate::image::{ConfigResourceType, LeaderRecoveryState, PartitionImage};
use crate::partition_change::TopicIdPartition;
use crate::record::{broker_ids, config_record, feature_record, raw_ids};
use crate::record_codec::{decode, encode_at_level};
use crate::replica_directories::{self, AssignedDirectory};
use crate::testing::{apply, counted, with_defaults};
use crate::topics::CommitOrValidate;
use crate::topics::create::{NewTopic, create};
use crate::zk_control::{LeaderIsrProposal, TopicNameOrId};

const SESSION: Duration = Duration::from_secs(9);
const SETTINGS: SessionSettings = SessionSettings {
    controller: BrokerId(0),
    timeout: SESSION,
    early_fencing: EarlyFencing::IfEndedOrSilent,
};

struct TestController {
    image: MetadataImage,
    /// The image of a node that reads the encoded records.
    replayed: MetadataImage,
    sessions: KraftBrokerSessions,
    next_offset: Offset,
    now: Instant,
    /// If the next decision has more records, only this many are committed, and another controller becomes active.
    fails_after: Option<usize>,
}

impl TestController {
    /// Active brokers 0 to 3, and a topic `t` with partitions on these replicas.
    fn new(level: i16, partitions: &[&[i32]]) -> Self {
        let now = Instant::now();
        let mut this = Self {
            image: MetadataImage::new("c"),
            replayed: MetadataImage::new("c"),
            sessions: KraftBrokerSessions::new(SETTINGS, now),
            next_offset: Offset(0),
            now,
            fails_after: None,
        };
        let bootstrap = [feature_record(METADATA_VERSION, level)];
        this.commit(&activation::first_records(&this.image, &bootstrap));
        for id in 0..4 {
            this.register(&registration_of(id, 1)).unwrap();
            assert!(!this.beat(id, |_| {}).is_fenced);
        }
        let topics = [NewTopic {
            assignments: (0..)
                .zip(partitions.iter().map(|it| broker_ids(it)))
                .collect(),
            ..NewTopic::with_defaults("t")
        }];
        let mode = CommitOrValidate::Commit;
        let created = with_defaults(|it| create(&this.image, it, &topics, mode, &mut counted()));
        this.finish(created).unwrap();
        this
    }

    fn commit(&mut self, records: &[MetadataRecord]) {
        let prefix = self.fails_after.take().filter(|it| *it < records.len());
        let level = self.context().level();
        for record in &records[..prefix.unwrap_or(records.len())] {
            let value = encode_at_level(record, level);
            let decoded = decode(&value).unwrap();
            assert_eq!(encode_at_level(&decoded, level), value);
            let version_max = match (record, level) {
                (_, 30..) => 4,
                (_, 17..) => 3,
                (MetadataRecord::RegisterBroker(_), 8..) => 2,
                (
                    MetadataRecord::RegisterBroker(_) | MetadataRecord::BrokerRegistrationChange(_),
                    _,
                ) => 1,
                _ => 0,
            };
            assert!(value[2] <= version_max, "{record:?} at level {level}");
            apply(&mut self.image, std::slice::from_ref(record));
            apply(&mut self.replayed, &[decoded]);
            self.next_offset = Offset(self.next_offset.0 + 1);
        }
        if prefix.is_some() {
            self.fail_over();
        }
    }

    fn finish<T>(
        &mut self,
        decision: Result<MetadataRecordsAndResponse<T>, ApiError>,
    ) -> Result<T, ErrorCode> {
        let decision = decision.map_err(|error| error.code)?;
        self.commit(&decision.records);
        Ok(decision.outcome)
    }

    fn fail_over(&mut self) {
        self.sessions = KraftBrokerSessions::new(SETTINGS, self.now);
        self.commit(&leadership::elect_missing_leaders(&self.context()));
    }

    fn register(
        &mut self,
        request: &BrokerRegistrationRequest<'static>,
    ) -> Result<BrokerEpoch, ErrorCode> {
        let mut sessions = self.sessions.clone();
        let decision = registration::register_broker(&self.context(), &mut sessions, request);
        self.sessions = sessions;
        self.finish(decision)
    }

    /// The heartbeat of a broker that has applied the whole log, with a change.
    fn beat(
        &mut self,
        id: i32,
        change: impl FnOnce(&mut BrokerHeartbeatRequest),
    ) -> BrokerHeartbeatResponse {
        let mut request = BrokerHeartbeatRequest {
            broker_id: id,
            broker_epoch: self.broker(id).epoch.0,
            current_metadata_offset: self.next_offset.0 - 1,
            ..Default::default()
        };
        change(&mut request);
        let mut sessions = self.sessions.clone();
        let decision = heartbeat::heartbeat(&self.context(), &mut sessions, &request);
        self.sessions = sessions;
        self.finish(decision).unwrap()
    }

    /// Lets time pass, and returns the brokers that are fenced then.
    fn pass(&mut self, time: Duration) -> Vec<i32> {
        self.now += time;
        let mut sessions = self.sessions.clone();
        let decision = heartbeat::fence_failed(&self.context(), &mut sessions);
        self.sessions = sessions;
        self.finish(Ok(decision))
            .unwrap()
            .keys()
            .map(|id| id.0)
            .collect()
    }

    fn alter(
        &mut self,
        sender: i32,
        index: i32,
        proposal: LeaderIsrProposal,
    ) -> Result<PartitionImage, ErrorCode> {
        let sender = (BrokerId(sender), self.broker(sender).epoch);
        let proposals = [(
            TopicNameOrId::Name("t".into()),
            PartitionIndex(index),
            proposal,
        )];
        self.finish(alter_partition::alter_partitions(
            &self.image,
            sender,
            &proposals,
        ))?
        .remove(0)
    }

    fn reassign(&mut self, index: i32, replicas: Option<&[i32]>) -> Result<(), ErrorCode> {
        let topics = [("t".to_owned(), vec![(index, replicas.map(broker_ids))])];
        let results = self.finish(crate::reassignments::reassign(&self.image, &topics))?;
        results[0].1[0].1.clone().map_err(|error| error.code)
    }

    fn assign(
        &mut self,
        id: i32,
        index: i32,
        directory: Uuid,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let partition = TopicIdPartition {
            topic: self.image.topic("t").unwrap().id,
            index: PartitionIndex(index),
        };
        let sender = (BrokerId(id), self.broker(id).epoch);
        let assigned = [AssignedDirectory {
            partition,
            directory,
        }];
        self.finish(leadership::assign_directories(
            &self.context(),
            sender,
            &assigned,
        ))
    }

    fn allow_unclean_elections(&mut self) {
        let key = "unclean.leader.election.enable";
        self.commit(&[config_record(
            (ConfigResourceType::Topic, "t"),
            key,
            Some("true"),
        )]);
    }

    fn context(&self) -> KraftDecisionContext<'_> {
        KraftDecisionContext {
            image: &self.image,
            next_offset: self.next_offset,
            now: self.now,
            allows_unclean_by_default: false,
        }
    }

    fn broker(&self, id: i32) -> &RegisteredBroker {
        self.image.broker(BrokerId(id)).unwrap()
    }

    fn partition(&self, index: i32) -> &PartitionImage {
        self.image
            .topic("t")
            .unwrap()
            .partition(PartitionIndex(index))
            .unwrap()
    }

    fn leader_and_isr(&self, index: i32) -> (i32, Vec<i32>) {
        let now = self.partition(index);
        (now.leader.map_or(-1, |id| id.0), raw_ids(&now.isr))
    }

    /// A proposal with the current epochs of the partition.
    fn proposal(&self, index: i32, isr: &[i32]) -> LeaderIsrProposal {
        let now = self.partition(index);
        LeaderIsrProposal {
            leader_epoch: now.leader_epoch,
            partition_epoch: now.partition_epoch,
            isr: isr
                .iter()
                .map(|id| (BrokerId(*id), BrokerEpoch::NONE))
                .collect(),
            recovery: LeaderRecoveryState::Recovered,
        }
    }
}

/// Each broker has the directories 0 and 1.
fn directory(broker: i32, index: u8) -> Uuid {
    Uuid([10 + 2 * broker as u8 + index; 16])
}

fn registration_of(id: i32, incarnation: u128) -> BrokerRegistrationRequest<'static> {
    let features = SUPPORTED.map(|(name, min, max)| Feature {
        name: name.into(),
        min_supported_version: min,
        max_supported_version: max,
    });
    BrokerRegistrationRequest {
        broker_id: id,
        cluster_id: "c".into(),
        incarnation_id: Uuid(incarnation.to_be_bytes()),
        features: features.into(),
        log_dirs: vec![directory(id, 0), directory(id, 1)],
        ..Default::default()
    }
}

#[test]
fn the_first_records_are_those_that_the_level_has() {
    for (level, keys) in [(7, &[12][..]), (8, &[12, 21]), (13, &[23, 12, 21, 24])] {
        let mut image = MetadataImage::new("c");
        let bootstrap = [
            feature_record(crate::image::KRAFT_VERSION, 1),
            feature_record(METADATA_VERSION, level),
        ];
        let records = activation::first_records(&image, &bootstrap);
        assert_eq!(Vec::from_iter(records.iter().map(|it| it.key())), keys);
        apply(&mut image, &records);
        assert_eq!(activation::first_records(&image, &bootstrap), []);
    }
}
