//! Tests the paths of znodes.

use super::*;

#[test]
fn paths_are_written_and_parsed() {
    use ConfigEntity as E;
    use ConfigEntityParentZnode as G;
    let name = |name: &str| Some(name.to_owned());
    let topic = || "t.1".to_owned();
    let config = ZnodePath::Config;
    for (node, path) in [
        (ZnodePath::Consumers, "/consumers"),
        (ZnodePath::Brokers, "/brokers/ids"),
        (ZnodePath::Broker(BrokerId(7)), "/brokers/ids/7"),
        (ZnodePath::BrokerSequence, "/brokers/seqid"),
        (ZnodePath::Topics, "/brokers/topics"),
        (ZnodePath::Topic(topic()), "/brokers/topics/t.1"),
        (
            ZnodePath::Partitions(topic()),
            "/brokers/topics/t.1/partitions",
        ),
        (
            ZnodePath::Partition(topic(), PartitionIndex(3)),
            "/brokers/topics/t.1/partitions/3",
        ),
        (
            ZnodePath::PartitionState(topic(), PartitionIndex(3)),
            "/brokers/topics/t.1/partitions/3/state",
        ),
        (ZnodePath::Controller, "/controller"),
        (ZnodePath::ControllerEpoch, "/controller_epoch"),
        (ZnodePath::ConfigEntities(G::Topics), "/config/topics"),
        (ZnodePath::ConfigEntities(G::Brokers), "/config/brokers"),
        (ZnodePath::ConfigEntities(G::Clients), "/config/clients"),
        (ZnodePath::ConfigEntities(G::Users), "/config/users"),
        (ZnodePath::ConfigEntities(G::Ips), "/config/ips"),
        (
            ZnodePath::ConfigEntities(G::ClientsOf(name("a/b"))),
            "/config/users/a%2Fb/clients",
        ),
        (config(E::Topic(topic())), "/config/topics/t.1"),
        (config(E::Broker(None)), "/config/brokers/<default>"),
        (config(E::Broker(Some(BrokerId(1)))), "/config/brokers/1"),
        (config(E::Client(name("c"))), "/config/clients/c"),
        (config(E::Client(None)), "/config/clients/<default>"),
        (
            config(E::User(name("a b*+~.-_/%é"))),
            "/config/users/a%20b%2A%2B%7E.-_%2F%25%C3%A9",
        ),
        (
            config(E::User(name("<default>"))),
            "/config/users/%3Cdefault%3E",
        ),
        (
            config(E::UserClient(name("ann"), None)),
            "/config/users/ann/clients/<default>",
        ),
        (config(E::Ip(name("::1"))), "/config/ips/%3A%3A1"),
        (
            ZnodePath::Notifications(ZkNotificationKind::ConfigChanges),
            "/config/changes",
        ),
        (
            ZnodePath::Notification(ZkNotificationKind::ConfigChanges, 12),
            "/config/changes/config_change_0000000012",
        ),
        (
            ZnodePath::Notification(ZkNotificationKind::IsrChanges, 0),
            "/isr_change_notification/isr_change_0000000000",
        ),
        (
            ZnodePath::Notification(ZkNotificationKind::LogDirFailures, -1),
            "/log_dir_event_notification/log_dir_event_-000000001",
        ),
        (ZnodePath::DeletedTopics, "/admin/delete_topics"),
        (ZnodePath::DeletedTopic(topic()), "/admin/delete_topics/t.1"),
        (ZnodePath::Reassignments, "/admin/reassign_partitions"),
        (
            ZnodePath::PreferredElections,
            "/admin/preferred_replica_election",
        ),
        (ZnodePath::ProducerIds, "/latest_producer_id_block"),
        (ZnodePath::ClusterId, "/cluster/id"),
        (ZnodePath::Features, "/feature"),
    ] {
        assert_eq!(node.to_string(), path);
        assert_eq!(ZnodePath::from_path(path).as_ref(), Some(&node), "{path}");
        let (parent, name) = path.rsplit_once('/').unwrap();
        if let Some(parent) = ZnodePath::from_path(parent) {
            assert_eq!(parent.child(name), Some(node));
        }
    }
    for path in [
        "",
        "/",
        "/brokers",
        "/brokers/ids/07",
        "/brokers/topics/t/partitions/x",
        "/config/ips/::1",
        "/config/users/%zz",
        "/config/users/%4",
        "/config/users/%é",
        "/config/users/%FF",
        "/config/changes/config_change_12",
        "/kafka-acl",
        "/kafka-acl/TOPIC",
        "/kafka-acl/Topic/a/b",
        "brokers/ids",
    ] {
        assert_eq!(ZnodePath::from_path(path), None, "{path}");
    }
}

#[test]
fn a_broker_creates_the_persistent_znodes_of_kafka() {
    let mut paths: Vec<String> = ZnodePath::persistent()
        .map(|node| node.to_string())
        .collect();
    paths.sort();
    assert_eq!(
        paths,
        [
            "/admin/delete_topics",
            "/brokers/ids",
            "/brokers/seqid",
            "/brokers/topics",
            "/config/brokers",
            "/config/changes",
            "/config/clients",
            "/config/ips",
            "/config/topics",
            "/config/users",
            "/consumers",
            "/isr_change_notification",
            "/latest_producer_id_block",
            "/log_dir_event_notification",
        ]
    );
}
