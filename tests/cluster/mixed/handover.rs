//! Shows: if the controller is killed in the middle of creations, deletions, reassignments and preferred elections,
//! a controller of the other kind completes them: Kafka after chiplog, and chiplog after Kafka.
//!
//! Broker 3 is never the controller. Each operation needs it, and stops half done because the controller's requests
//! do not reach it. Then the controller is cut off from ZooKeeper while it writes the states of a new topic, and
//! more work is requested by znodes that it never reads.

use chiplog_tests::cluster::{BrokerKind, Cluster, POLL};
use chiplog_tests::raw::{Body, CREATE_TOPICS};
use chiplog_tests::state::{SOON, reach_in_steps};

use super::operations::command::run_tool;
use super::records::{count_missing, write};

const RECORDS: usize = 10;
/// The partitions of the topic whose states are written in part.
const PARTITIONS: i32 = 6;

/// The change from one controller to the next. The names of its topics end with the id of the old one.
struct Handover<'a> {
    cluster: &'a mut Cluster,
    old: i32,
    new: i32,
}

#[test]
fn the_other_kind_completes_the_work_of_a_killed_controller() {
    let kinds = [
        BrokerKind::selected(),
        BrokerKind::Kafka,
        BrokerKind::Chiplog,
    ];
    let mut cluster = crate::start_with_proxies(kinds, |id, setup| {
        setup
            .set("chiplog.controller.enable", &(id != 3).to_string())
            .set("auto.leader.rebalance.enable", "false")
            .set("replica.lag.time.max.ms", "30000")
    });
    for (old, new) in [(1, 2), (2, 1)] {
        let cluster = &mut cluster;
        let mut handover = Handover { cluster, old, new };
        handover.prepare();
        handover.begin_by_requests();
        handover.kill_during_creation();
        handover.assert_completed();
    }
}

impl Handover<'_> {
    fn prepare(&self) {
        let Handover { cluster, old, new } = self;
        for way in ["request", "znode"] {
            let topics = [
                ("deleted", &[*new, *old, 3][..]),
                ("moved", &[*old, *new]),
                ("elected", &[*new, 3]),
            ];
            for (operation, replicas) in topics {
                let topic = format!("{operation}-by-{way}{old}");
                cluster.create_topic_on(&topic, replicas, 2);
                write(&cluster[replicas[0]], &topic, 0..RECORDS);
            }
            let topic = format!("elected-by-{way}{old}");
            self.reassign(&topic);
            cluster.wait_until_all_say("a follower is preferred", |described| {
                described
                    .first_of(&topic)
                    .is_some_and(|it| it.replicas[0] == 3 && it.leader == *new)
            });
        }
        assert_eq!(cluster.controller(), *old);
    }

    fn begin_by_requests(&self) {
        let Handover { cluster, old, new } = self;
        let process = cluster[*old].process_id();
        cluster.links(3).from_brokers.cut(process);
        self.run(&format!(
            "kafka-topics --create --topic created{old} --replica-assignment 3:{new}"
        ));
        self.reassign(&format!("moved-by-request{old}"));
        self.run(&format!("kafka-leader-election --election-type preferred --topic elected-by-request{old} --partition 0"));
        let deleted = format!("deleted-by-request{old}");
        self.run(&format!("kafka-topics --delete --topic {deleted}"));
        reach_in_steps(POLL, "one replica is deleted", SOON, || {
            (!self.has_log(*new, &deleted)).then_some(())
        });

        let znodes = cluster.zookeeper.znodes();
        assert!(znodes.contains_key(&format!("/admin/delete_topics/{deleted}")));
        assert!(self.has_log(3, &deleted) && !self.has_log(3, &format!("created{old}")));
        let moved = &znodes[&format!("/brokers/topics/moved-by-request{old}")];
        assert!(moved.contains(r#""adding_replicas":{"0":[3]}"#), "{moved}");
    }

    fn kill_during_creation(&mut self) {
        let Handover { cluster, old, new } = self;
        let (controller, zookeeper) = (&cluster[*old], &cluster.zookeeper);
        let head = Body::new()
            .i32(1)
            .string(&format!("half{old}"))
            .i32(PARTITIONS)
            .i16(3);
        let create = head.i32(0).i32(0).i32(30_000).i8(0);
        let state = format!(
            "/brokers/topics/half{old}/partitions/{}/state",
            PARTITIONS / 2
        );
        let mut client = controller.connect();
        let link = &cluster.links(*old).to_metadata_service;
        link.cut_at(controller.process_id(), state.as_bytes(), || {
            client
                .send(CREATE_TOPICS, 2, &create)
                .expect("the controller runs");
        });
        zookeeper.write(&format!("/admin/delete_topics/deleted-by-znode{old}"), "");
        let moved =
            format!(r#"{{"topic":"moved-by-znode{old}","partition":0,"replicas":[3,{new}]}}"#);
        let elected = format!(r#"{{"topic":"elected-by-znode{old}","partition":0}}"#);
        for (path, partition) in [
            ("/admin/reassign_partitions", moved),
            ("/admin/preferred_replica_election", elected),
        ] {
            zookeeper.write(
                path,
                &format!(r#"{{"version":1,"partitions":[{partition}]}}"#),
            );
        }
        cluster[*old].kill();
    }

    fn assert_completed(&mut self) {
        let (old, new) = (self.old, self.new);
        let topics = [
            ("created", 0),
            ("moved-by-request", RECORDS),
            ("moved-by-znode", RECORDS),
            ("elected-by-request", RECORDS),
            ("elected-by-znode", RECORDS),
        ];
        self.cluster.wait_until_gone(old);
        for (name, records) in topics {
            let topic = format!("{name}{old}");
            // The remaining replica was elected when the old controller failed, and a reassignment keeps it.
            let leader = if name.starts_with("moved") { new } else { 3 };
            self.cluster
                .wait_until_others_say(old, &format!("{topic} is complete"), |described| {
                    let partition = described.first_of(&topic);
                    partition.is_some_and(|it| {
                        it.replicas == [3, new] && it.in_sync.len() == 2 && it.leader == leader
                    })
                });
            assert_eq!(
                count_missing(&self.cluster[leader], &topic, records),
                0,
                "{topic}"
            );
        }

        // Deletions wait for all replicas.
        self.cluster[old].start_again();
        self.cluster
            .wait_until_all_say("all partitions are created", |described| {
                let half = described
                    .partitions
                    .iter()
                    .filter(|it| it.topic == format!("half{old}"));
                half.filter(|it| it.in_sync.len() == 3).count().try_into() == Ok(PARTITIONS)
            });
        reach_in_steps(POLL, "no work is left in ZooKeeper", SOON, || {
            let is_work = |(path, data): (&String, &String)| {
                let is_request = path.starts_with("/admin/") && path != "/admin/delete_topics";
                is_request || path.contains("/deleted-") || data.contains(r#"ing_replicas":{""#)
            };
            (!self.cluster.zookeeper.znodes().iter().any(is_work)).then_some(())
        });
        for topic in ["request", "znode"].map(|way| format!("deleted-by-{way}{old}")) {
            assert_eq!(
                (1..=3).find(|id| self.has_log(*id, &topic)),
                None,
                "{topic}"
            );
        }
        assert_eq!(self.cluster.controller(), new);
    }

    /// Requests the replicas 3 and `new`.
    fn reassign(&self, topic: &str) {
        let file = format!("{{{topic}:0=3,{}}}", self.new);
        self.run(&format!(
            "kafka-reassign-partitions --execute --additional --reassignment-json-file {file}"
        ));
    }

    fn run(&self, command: &str) {
        run_tool(command, &self.cluster[self.new]).succeeded();
    }

    fn has_log(&self, id: i32, topic: &str) -> bool {
        let directory = self.cluster[id].log_directory();
        directory.join(format!("{topic}-0")).exists()
    }
}
