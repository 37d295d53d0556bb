//! Requests of a KRaft controller, during a migration.

use node::state::kraft_status::KraftBrokerStatus;
use node::state::listener_security::ListenerSecurity;

use super::*;

/// The broker's epoch in the quorum, which is lower than that in ZooKeeper.
const IN_QUORUM: BrokerEpoch = BrokerEpoch(5);
const FULL: i8 = 2;

fn with_migrating_broker(test: impl AsyncFnOnce(Broker, &Path)) {
    let of_quorum = [
        ("process.roles", "broker"),
        ("node.id", "0"),
        ("controller.quorum.voters", "100@a:9093"),
        ("controller.listener.names", "CONTROLLER"),
    ];
    let settings = ServerConfig::local(of_quorum).unwrap().kraft.unwrap();
    let security = ListenerSecurity::load_for_controllers(&settings).unwrap();
    let status = KraftBrokerStatus::new(BrokerId(ME), "cluster".into(), security);
    status.registered(IN_QUORUM);
    let status = ZkBrokerStatus::new(REGISTERED).with_migration(Some(Arc::new(status)));
    let directory = tempfile::tempdir().unwrap();
    with_status(status, &[directory.path()], test);
}

fn of_kraft(request: LeaderAndIsrRequest<'static>) -> LeaderAndIsrRequest<'static> {
    LeaderAndIsrRequest {
        is_kraft_controller: true,
        controller_epoch: 2,
        broker_epoch: IN_QUORUM.0,
        ..request
    }
}

#[test]
fn a_kraft_controller_changes_replicas_within_a_leader_epoch() {
    with_migrating_broker(async |broker, _| {
        assert_eq!(broker.assign(TOPIC, vec![state(0, ME, 3)]).await, [0]);
        broker.observed();
        let grown = LeaderAndIsrPartitionState {
            replicas: vec![ME, OTHER, 2],
            isr: vec![ME, OTHER],
            partition_epoch: 1,
            ..state(0, ME, 3)
        };
        assert_eq!(broker.assign(TOPIC, vec![grown.clone()]).await, [11]);
        let request = of_kraft(broker.request(TOPIC, vec![grown]));
        assert_eq!(broker.send(&request).await, Ok(vec![0]));
        let partition = broker.partition(0).unwrap();
        assert_eq!(partition.leader().unwrap().replica_count(), 3);
        assert_eq!(partition.leader().unwrap().isr().len(), 2);
        assert_eq!(broker.observed(), [""; 0], "no coordinator is loaded again");
        let older = of_kraft(broker.request(TOPIC, vec![state(0, OTHER, 2)]));
        assert_eq!(broker.send(&older).await, Ok(vec![11]));
    });
}

#[test]
fn a_full_request_sets_all_other_logs_aside() {
    with_migrating_broker(async |broker, directory| {
        let both = vec![state(0, ME, 0), state(1, ME, 0)];
        assert_eq!(broker.assign(TOPIC, both).await, [0, 0]);
        let strays = || {
            let names = std::fs::read_dir(directory).unwrap();
            let names = names.map(|entry| entry.unwrap().file_name().into_string().unwrap());
            names.filter(|name| name.ends_with("-stray")).count()
        };
        for (topic_id, r#type, expected) in
            [(TOPIC, 1, 0), (TOPIC, FULL, 1), (Uuid([2; 16]), FULL, 2)]
        {
            let request = LeaderAndIsrRequest {
                r#type,
                ..of_kraft(broker.request(topic_id, vec![state(0, ME, 0)]))
            };
            assert_eq!(broker.send(&request).await, Ok(vec![0]));
            assert_eq!(strays(), expected);
            assert!(directory.join("t-0").exists());
        }
    });
}

#[test]
fn update_metadata_says_which_kind_of_controller_is_in_charge() {
    with_migrating_broker(async |broker, _| {
        let node = &broker.shard.node;
        let update = async |is_kraft_controller, controller_epoch, r#type| {
            let request = QueueUpdateMetadataShardRequest(UpdateMetadataRequest {
                controller_id: OTHER,
                is_kraft_controller,
                controller_epoch,
                r#type,
                ..Default::default()
            });
            assert_eq!(
                broker.shard.send_request(METADATA_SHARD, request).await,
                Ok(())
            );
            let image = broker.shard.image();
            (
                node.controller(),
                node.broker_epoch(&image),
                image.topics().len(),
            )
        };
        broker.publish(ME).await;
        assert_eq!(update(true, 2, 0).await, (None, IN_QUORUM, 1));
        assert_eq!(update(true, 2, FULL).await, (None, IN_QUORUM, 0));
        assert_eq!(
            update(false, 3, 0).await,
            (Some(BrokerId(OTHER)), REGISTERED, 0)
        );
    });
}

#[test]
fn a_broker_that_does_not_migrate_refuses_a_kraft_controller() {
    with_broker(async |broker, _| {
        let request = LeaderAndIsrRequest {
            broker_epoch: REGISTERED.0,
            ..of_kraft(broker.request(TOPIC, vec![state(0, ME, 0)]))
        };
        assert_eq!(
            broker.send(&request).await,
            Err(ErrorCode::StaleBrokerEpoch)
        );
    });
}
