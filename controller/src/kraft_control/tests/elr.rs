//! Eligible replicas in Kafka's own fields.

use super::*;
use crate::alter_configs::{AlterConfigOp, BrokerConfigRules, alter_broker};
use crate::elr::{self, MIN_INSYNC_REPLICAS};
use crate::image::ELR_VERSION;
use crate::kraft_control::leaderless::{Wait, drop_outdated_eligible};
use crate::record::PartitionChangeRecord;
use crate::replica_directories::directory_of_incomplete_log;
use crate::standalone_bootstrap;

impl TestController {
    pub(super) fn set_elr(&mut self, level: i16) {
        let records = vec![feature_record(ELR_VERSION, level)];
        self.commit(&elr::with_feature_change(&self.image, records, 1));
    }

    /// Sets the minimum of topic `t`.
    pub(super) fn set_minimum(&mut self, minimum: usize) {
        let (resource, value) = ((ConfigResourceType::Topic, "t"), minimum.to_string());
        let mut records = vec![config_record(resource, MIN_INSYNC_REPLICAS, Some(&value))];
        records.extend(elr::after_settings(&self.image, &records));
        self.commit(&records);
    }

    /// The ISR, the ELR and the last leader of partition 0, which a controller of Kafka would see.
    fn lists(&self) -> [Vec<i32>; 3] {
        let now = self.partition(0);
        [&now.isr, &now.elr, &now.last_eligible_leaders].map(|it| raw_ids(it))
    }

    fn leader(&self) -> i32 {
        self.leader_and_isr(0).0
    }

    /// A change of partition 0 by a controller of Kafka.
    fn change_as_kafka(&mut self, change: PartitionChangeRecord) {
        let topic_id = self.image.topic("t").unwrap().id;
        self.commit(&[MetadataRecord::PartitionChange(PartitionChangeRecord {
            topic_id,
            partition_id: 0,
            ..change
        })]);
    }

    fn default_minimum(&self) -> String {
        self.image.overrides(ConfigResourceType::Broker, "")[MIN_INSYNC_REPLICAS].clone()
    }
}

fn of_chiplog() -> TestController {
    let mut controller = TestController::with_min_insync(30, 2);
    controller.set_elr(1);
    controller
}

fn of_kafka(replicas: &[i32]) -> TestController {
    let mut controller = TestController::new(30, &[replicas]);
    controller.set_elr(1);
    controller.set_minimum(2);
    controller
}

fn lists(isr: &[i32], elr: &[i32], last_leader: &[i32]) -> [Vec<i32>; 3] {
    [isr, elr, last_leader].map(<[i32]>::to_vec)
}

#[test]
fn the_last_in_sync_replica_becomes_eligible() {
    for mut controller in [of_chiplog(), of_kafka(&[0, 1, 2])] {
        controller.fence_all(&[2, 1]);
        assert_eq!(controller.lists(), lists(&[0], &[1], &[]));
        controller.fence_all(&[0]);
        assert_eq!(controller.lists(), lists(&[], &[0, 1], &[0]));
        assert_eq!(drop_outdated_eligible(&controller.image), []);
        let mut loaded = MetadataImage::new("c");
        apply(&mut loaded, &controller.image.records());
        assert_eq!(loaded, controller.image);

        controller.restart_cleanly(0);
        controller.beat(0, |_| {});
        assert_eq!(
            (controller.leader(), controller.lists()),
            (0, lists(&[0], &[1], &[]))
        );
        controller.beat(2, |_| {});
        controller
            .alter(0, 0, controller.proposal(0, &[0, 2]))
            .unwrap();
        assert_eq!(controller.lists(), lists(&[0, 2], &[], &[]));
    }
}

#[test]
fn logs_are_compared_after_both_lists_have_ended() {
    for (ends, leader) in [([60, 100], 1), ([100, 60], 0)] {
        let mut controller = of_chiplog();
        controller.fence_all(&[2, 1]);
        controller.restart(0, |_| {});
        controller.restart(1, |_| {});
        assert_eq!(controller.lists(), lists(&[], &[], &[0]));
        controller.report(0, 0, ends[0]);
        assert_eq!(controller.leader(), -1);
        controller.fail_over();
        controller.report(1, 0, ends[1]);
        controller.report(0, 0, ends[0]);
        assert_eq!(
            (controller.leader(), controller.lists()),
            (leader, lists(&[leader], &[], &[]))
        );
        assert_eq!(
            controller.partition(0).recovery,
            LeaderRecoveryState::Recovered
        );
    }
}

#[test]
fn an_eligible_replica_replaces_an_absent_leader_once_it_could_commit() {
    let mut controller = of_chiplog();
    controller.fence_all(&[2, 1, 0]);
    controller.report(1, 0, 100);
    assert_eq!(controller.wait(), Some(Wait::Absent(broker_ids(&[0]))));
    controller.report(2, 0, 50);
    assert_eq!(
        (controller.leader(), controller.lists()),
        (1, lists(&[1], &[0], &[]))
    );
}

#[test]
fn an_incomplete_log_does_not_lead_from_an_empty_isr() {
    let mut controller = of_chiplog();
    controller.fence_all(&[2, 1, 0]);
    controller
        .assign(0, 0, directory_of_incomplete_log(Offset(60)))
        .unwrap();
    controller.report(0, 0, 60);
    assert_eq!(controller.leader(), -1);
    controller.report(1, 0, 100);
    assert_eq!(
        (controller.leader(), controller.lists()),
        (1, lists(&[1], &[], &[]))
    );
}

#[test]
fn last_known_leader_is_fenced() {
    let mut controller = of_kafka(&[0, 1, 2]);
    controller.fence_all(&[2, 1]);
    for id in [0, 1] {
        controller.restart(id, |it| it.chiplog_compares_logs = false);
    }
    assert_eq!(controller.lists(), lists(&[], &[], &[0]));
    for id in [1, 2] {
        controller.beat(id, |_| {});
    }
    controller.fail_over();
    assert_eq!(controller.leader(), -1);
    controller.beat(0, |_| {});
    assert_eq!(
        (controller.leader(), controller.lists()),
        (0, lists(&[0], &[], &[]))
    );
    assert_eq!(
        controller.partition(0).recovery,
        LeaderRecoveryState::Recovering
    );
}

#[test]
fn an_intact_kafka_broker_is_preferred_to_any_unclean_start() {
    for minimum_of_last_leader in [0, 2] {
        let mut controller = of_kafka(&[0, 1, 2]);
        controller.fence_all(&[2, 1]);
        controller.restart(0, |it| {
            it.chiplog_min_insync_replicas = minimum_of_last_leader;
            it.chiplog_compares_logs = minimum_of_last_leader > 0;
        });
        controller.report(0, 0, 60);
        assert_eq!(
            (controller.leader(), controller.lists()),
            (-1, lists(&[], &[1], &[0]))
        );
        controller.beat(1, |_| {});
        assert_eq!(controller.leader(), 1);
    }
}

#[test]
fn lists_are_converted_with_the_feature() {
    let mut controller = TestController::with_min_insync(30, 2);
    controller.fence_all(&[2, 1]);
    controller.restart(0, |_| {});
    let before = controller.partition(0).clone();
    controller.set_elr(1);
    assert_eq!(controller.lists(), lists(&[], &[1], &[0]));
    controller.set_elr(0);
    let after = controller.partition(0).clone();
    assert_eq!(
        after,
        PartitionImage {
            partition_epoch: after.partition_epoch,
            ..before
        }
    );
    controller.report(0, 0, 60);
    controller.report(1, 0, 100);
    assert_eq!(controller.leader(), 1);
}

#[test]
fn a_change_by_kafka_keeps_its_own_list() {
    let mut controller = of_chiplog();
    controller.fence_all(&[2, 1]);
    controller.change_as_kafka(PartitionChangeRecord {
        leader: 0,
        ..Default::default()
    });
    assert_eq!(controller.lists(), lists(&[0], &[1], &[]));
}

#[test]
fn all_logs_are_compared_after_kafka_has_cleared_the_lists() {
    let mut controller = of_chiplog();
    controller.fence_all(&[2, 1, 0]);
    let epoch = controller.partition(0).partition_epoch;
    controller.commit(&[
        elr::clear_record("t"),
        elr::clear_record(""),
        feature_record(ELR_VERSION, 0),
    ]);
    assert_eq!(controller.lists(), lists(&[], &[], &[]));
    assert_eq!(controller.partition(0).partition_epoch.0, epoch.0 + 1);
    assert!(
        controller
            .image
            .clone()
            .apply(&elr::clear_record("unknown"))
            .is_err()
    );
    controller.report(2, 0, 50);
    controller.report(1, 0, 100);
    assert_eq!(controller.wait(), Some(Wait::Absent(broker_ids(&[0]))));
    controller.report(0, 0, 60);
    assert_eq!(controller.leader_and_isr(0), (1, vec![1]));
}

#[test]
fn a_new_minimum_ends_only_the_lists_that_it_outdates() {
    let mut controller = of_chiplog();
    controller.fence_all(&[2, 1]);
    controller.set_minimum(3);
    assert_eq!(controller.lists(), lists(&[0], &[1], &[]));
    controller.set_minimum(1);
    assert_eq!(controller.lists(), lists(&[0], &[], &[]));
    controller.fence_all(&[0]);
    controller.set_minimum(2);
    assert_eq!(controller.lists(), lists(&[], &[0], &[0]));
}

#[test]
fn the_minimum_moves_to_the_metadata_and_stays() {
    let mut controller = TestController::with_min_insync(30, 2);
    let of_broker = (ConfigResourceType::Broker, "1");
    controller.commit(&[config_record(of_broker, MIN_INSYNC_REPLICAS, Some("3"))]);
    controller.set_elr(1);
    assert_eq!(controller.default_minimum(), "2");
    assert!(controller.image.overrides(of_broker.0, "1").is_empty());
    let rules = BrokerConfigRules {
        find: &|_| None,
        check: &|_| Ok(()),
    };
    let set = AlterConfigOp::Set("3".into());
    for (broker, change, is_allowed) in [
        ("", set.clone(), true),
        ("", AlterConfigOp::Delete, false),
        ("1", set, false),
    ] {
        let changes = [(MIN_INSYNC_REPLICAS.to_owned(), change)];
        let error = alter_broker(&controller.image, &rules, broker, &changes).err();
        assert_eq!(
            error.map(|it| it.code),
            (!is_allowed).then_some(ErrorCode::InvalidConfig)
        );
    }

    let bootstrap = vec![
        feature_record(METADATA_VERSION, 30),
        feature_record(ELR_VERSION, 1),
    ];
    controller.image = MetadataImage::new("c");
    let first =
        activation::first_records(&controller.image, &elr::with_first_minimum(bootstrap, 3));
    apply(&mut controller.image, &first);
    assert_eq!(controller.default_minimum(), "3");
}

#[test]
fn a_standalone_node_leads_after_kafka_has_emptied_the_isr() {
    for (elr, last_leader) in [(vec![0], vec![0]), (vec![], vec![0]), (vec![], vec![])] {
        let mut controller = of_kafka(&[0]);
        controller.change_as_kafka(PartitionChangeRecord {
            leader: -1,
            isr: Some(Vec::new()),
            eligible_leader_replicas: Some(elr),
            last_known_elr: Some(last_leader),
            ..Default::default()
        });
        controller.commit(&standalone_bootstrap::elect(&controller.image, BrokerId(0)));
        assert_eq!(
            (controller.leader(), controller.lists()),
            (0, lists(&[0], &[], &[]))
        );
    }
}
