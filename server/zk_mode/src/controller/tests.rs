//! A controller with a ZooKeeper in memory. Its brokers have no listeners, so nothing is sent.

use std::rc::Rc;
use std::time::Duration;

use controller::zookeeper::{PartitionState, TopicAssignment, ZnodeContent, ZnodePath};
use protocol::ids::{BrokerEpoch, BrokerId};
use zookeeper::in_memory::InMemoryZooKeeper;
use zookeeper::{ZkWriteOp, ZnodeCreateMode};

use super::epoch_fence::{ControllerLoopError, PARTITIONS_PER_WRITE_MAX};
use super::scoped_task::CancelOnDropTaskHandle;
use super::*;

const REGISTRATION: &str = r#"{"version":5,"jmx_port":-1,"endpoints":["OTHER://localhost:1"],
    "listener_security_protocol_map":{"OTHER":"PLAINTEXT"}}"#;

/// Brokers 1 to 3, of which 1 takes part in elections once it is started.
struct Cluster {
    zookeeper: InMemoryZooKeeper,
    member: Rc<ZkBrokerStatus>,
}

fn run(test: impl AsyncFnOnce(Cluster)) {
    let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
    runtime.block_on(async {
        let cluster = Cluster {
            zookeeper: InMemoryZooKeeper::new(),
            member: Rc::new(ZkBrokerStatus::new(BrokerEpoch(1))),
        };
        for id in 1..=3 {
            cluster.register(id).await;
        }
        let zookeeper = cluster.zookeeper.clone();
        let ended = ring::timer::timeout(Duration::from_secs(60), test(cluster)).await;
        assert!(ended.is_ok(), "stuck at {:#?}", zookeeper.contents());
    });
}

fn znode(path: &str) -> ZnodePath {
    ZnodePath::from_path(path).unwrap()
}

impl Cluster {
    fn start(&self) -> CancelOnDropTaskHandle {
        let settings = [("zookeeper.connect", "unused:2181"), ("broker.id", "1")];
        let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let config = Arc::new(ServerConfig::load(None, settings).unwrap());
        let (zookeeper, member) = (self.zookeeper.clone(), self.member.clone());
        CancelOnDropTaskHandle::spawn(async move {
            let (_sender, requests) = channel(1);
            let listeners = Arc::new(ListenerSecurityRegistry::new(&config));
            serve(&config, &listeners, &zookeeper, &member, requests).await;
        })
    }

    async fn register(&self, id: i32) {
        let create = ZkWriteOp::Create {
            znode: ZnodePath::Broker(BrokerId(id)),
            data: REGISTRATION.into(),
            lifetime: ZnodeCreateMode::Ephemeral,
        };
        self.zookeeper.write(vec![create]).await.unwrap();
    }

    async fn put(&self, path: &str, text: &str) {
        let found = self.zookeeper.read(&znode(path)).await.unwrap();
        let step = ZkWriteOp::put(znode(path), text.into(), found.map(|it| it.version));
        self.zookeeper.write(vec![step]).await.unwrap();
    }

    async fn delete(&self, path: &str) {
        self.zookeeper
            .write(vec![ZkWriteOp::Delete(znode(path))])
            .await
            .unwrap();
    }

    /// Writes the topic `t` as old tools do, without an id. Its replicas are on brokers 2 and 3.
    async fn put_topic(&self, partitions: usize) {
        let partitions: Vec<_> = (0..partitions)
            .map(|index| format!(r#""{index}":[2,3]"#))
            .collect();
        self.put(
            "/brokers/topics/t",
            &format!(r#"{{"partitions":{{{}}}}}"#, partitions.join(",")),
        )
        .await;
    }

    /// Waits until `probe` returns something for the content of a znode.
    async fn reach<T>(&self, path: &str, probe: impl Fn(Option<&[u8]>) -> Option<T>) -> T {
        loop {
            let (found, changed) = self.zookeeper.watch(&znode(path)).await.unwrap();
            match probe(found.as_ref().map(|it| &*it.data)) {
                Some(reached) => return reached,
                None => changed.await,
            }
        }
    }

    async fn reach_gone(&self, path: &str) {
        self.reach(path, |found| found.is_none().then_some(()))
            .await;
    }

    async fn reach_leader(&self, index: usize, leader: Option<i32>) -> PartitionState {
        self.reach(
            &format!("/brokers/topics/t/partitions/{index}/state"),
            |found| {
                let state = PartitionState::parse(found?).ok()?;
                (state.leader == leader.map(BrokerId)).then_some(state)
            },
        )
        .await
    }
}

#[test]
fn an_election_whose_response_is_lost_is_won_once() {
    run(async |cluster| {
        cluster.put("/controller_epoch", "7").await;
        cluster.put_topic(1).await;
        cluster.zookeeper.lose_next_response();
        let _running = cluster.start();
        assert_eq!(cluster.reach_leader(0, Some(2)).await.controller_epoch.0, 8);
        assert!(cluster.member.is_elected());
        assert_eq!(
            cluster.zookeeper.contents()["/feature"],
            r#"{"features":{},"version":2,"status":1}"#
        );
    });
}

#[test]
fn a_replaced_controller_writes_nothing() {
    run(async |cluster| {
        let zookeeper = &cluster.zookeeper;
        let first = ControllerCandidate::new(zookeeper, BrokerId(1), 10)
            .win()
            .await;
        cluster.delete("/controller").await;
        let second = ControllerCandidate::new(zookeeper, BrokerId(2), 10)
            .win()
            .await;
        assert_eq!((first.epoch.0, second.epoch.0), (1, 2));
        let write = [ZkWriteOp::put(ZnodePath::Consumers, Vec::new(), None)];
        assert!(matches!(
            first.write(write.clone()).await,
            Err(ControllerLoopError::Replaced)
        ));
        assert!(second.write(write).await.is_ok());
    });
}

#[test]
fn a_fenced_controller_begins_a_new_term() {
    run(async |cluster| {
        let _running = cluster.start();
        cluster.put_topic(1).await;
        cluster.reach_leader(0, Some(2)).await;
        cluster.put("/controller_epoch", "5").await;
        cluster.delete("/brokers/ids/2").await;
        assert_eq!(cluster.reach_leader(0, Some(3)).await.controller_epoch.0, 6);
    });
}

#[test]
fn states_whose_response_is_lost_are_written_once() {
    run(async |cluster| {
        let _running = cluster.start();
        let last = PARTITIONS_PER_WRITE_MAX + 1;
        cluster.put_topic(last + 1).await;
        cluster.reach_leader(last, Some(2)).await;
        cluster.delete("/brokers/ids/2").await;
        cluster.zookeeper.lose_next_response();
        for index in [last, 0] {
            assert_eq!(cluster.reach_leader(index, Some(3)).await.leader_epoch.0, 1);
        }
        assert_eq!(
            cluster.zookeeper.largest_write(),
            2 + 2 * PARTITIONS_PER_WRITE_MAX
        );
    });
}

#[test]
fn damaged_znodes_hold_up_no_other_partition() {
    run(async |cluster| {
        cluster.put_topic(4).await;
        for path in [
            "/brokers/ids/4",
            "/brokers/topics/damaged",
            "/brokers/topics/t/partitions/1/state",
            "/config/topics/t",
        ] {
            cluster.put(path, "{oops").await;
        }
        let _running = cluster.start();
        for index in [0, 2, 3] {
            cluster.reach_leader(index, Some(2)).await;
        }
        for path in [
            "/admin/reassign_partitions",
            "/admin/preferred_replica_election",
            "/admin/delete_topics/unknown",
        ] {
            cluster.put(path, "{oops").await;
            cluster.reach_gone(path).await;
        }
        assert_eq!(cluster.zookeeper.contents()["/controller_epoch"], "1");
    });
}

#[test]
fn a_topic_keeps_its_id_when_an_old_tool_adds_partitions() {
    run(async |cluster| {
        let _running = cluster.start();
        let mut ids = Vec::new();
        for partitions in [1, 2] {
            cluster.put_topic(partitions).await;
            cluster.reach_leader(partitions - 1, Some(2)).await;
            let id = |found: Option<&[u8]>| TopicAssignment::parse(found?).ok()?.topic_id;
            ids.push(cluster.reach("/brokers/topics/t", id).await);
        }
        assert_eq!(ids[0], ids[1]);
    });
}

#[test]
fn allowing_unclean_elections_elects_a_leader() {
    for settings in [
        "/config/topics/t",
        "/config/brokers/1",
        "/config/brokers/<default>",
    ] {
        run(async |cluster| {
            let _running = cluster.start();
            cluster.put_topic(1).await;
            for (leader, next) in [(2, Some(3)), (3, None)] {
                cluster.reach_leader(0, Some(leader)).await;
                cluster.delete(&format!("/brokers/ids/{leader}")).await;
                cluster.reach_leader(0, next).await;
            }
            cluster.register(2).await;
            cluster
                .put(
                    settings,
                    r#"{"config":{"unclean.leader.election.enable":" TRUE"}}"#,
                )
                .await;
            assert_eq!(cluster.reach_leader(0, Some(2)).await.isr, [BrokerId(2)]);
        });
    }
}

#[test]
fn old_brokers_and_tools_are_served_through_znodes() {
    run(async |cluster| {
        cluster.delete("/brokers/ids/2").await;
        let _running = cluster.start();
        cluster.put_topic(1).await;
        let mut state = cluster.reach_leader(0, Some(3)).await;
        cluster.register(2).await;
        state.isr.push(BrokerId(2));
        cluster
            .put(
                "/brokers/topics/t/partitions/0/state",
                str::from_utf8(&state.to_bytes()).unwrap(),
            )
            .await;
        for task in [
            "/isr_change_notification/isr_change_0000000000",
            "/admin/preferred_replica_election",
        ] {
            cluster
                .put(task, r#"{"partitions":[{"topic":"t","partition":0}]}"#)
                .await;
            cluster.reach_gone(task).await;
        }
        cluster.reach_leader(0, Some(2)).await;
        let task = "/admin/reassign_partitions";
        cluster
            .put(
                task,
                r#"{"partitions":[{"topic":"t","partition":0,"replicas":[3]}]}"#,
            )
            .await;
        cluster.reach_gone(task).await;
        assert_eq!(cluster.reach_leader(0, Some(3)).await.isr, [BrokerId(3)]);
    });
}
