//! The console of one broker shows the whole cluster, also what is broken.

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};

use super::*;

#[test]
fn a_cluster_shows_a_reassignment_and_a_lost_broker() {
    let mut cluster = Cluster::start(ClusterOptions {
        adapt: &|_, setup| with_http_port(setup).set(WRITES.0, WRITES.1),
        ..ClusterOptions::replicated([BrokerKind::Chiplog; 3])
    });
    cluster.create_topic("t", 3);
    cluster.create_topic_on("alone", &[3], 1);
    cluster.wait_until_settled();
    // Broker 1 is the controller.
    let api = WebConsoleApiTestClient::of(&cluster[2]);
    for partition in 0..3 {
        let value = text(&partition.to_string());
        api.post(
            "topic/produce",
            json!({ "topic": "t", "partition": partition, "value": value }),
        );
    }
    api.post(
        "topic/produce",
        json!({ "topic": "alone", "value": text("v") }),
    );
    let values = || {
        column(
            &api.get("records?topic=t&from=oldest")["records"],
            "value/data",
        )
    };
    assert_eq!(values(), json!(["0", "1", "2"]));
    api.post("topics/create", json!({ "topic": "created" }));
    let brokers = api.get_when("brokers", |it| {
        column(&it["items"], "replicas") == json!([4, 4, 5])
            && column(&it["items"], "isSafeToStop") == json!([true, true, true])
    });
    assert_eq!(
        column(&brokers["items"], "isController"),
        json!([true, false, false])
    );
    assert_eq!(
        column(&brokers["items"], "isThisNode"),
        json!([false, true, false])
    );
    assert_eq!(
        api.column("broker/configs?id=3&q=broker.id&sort=name&size=1", "value"),
        json!(["3"])
    );

    cluster[3].stop();
    cluster.wait_until_gone(3);
    let health = api.get_when("cluster", |it| {
        it["underReplicated"] == 4 && it["brokersDown"] == 1
    });
    assert_has(
        &health,
        json!({ "brokers": 3, "offline": 1, "underMinIsr": 0, "mode": "zookeeper" }),
    );
    let brokers = &api.get("brokers")["items"];
    assert_eq!(column(brokers, "isUp"), json!([true, true, false]));
    assert_eq!(column(brokers, "isInSync"), json!([true, true, false]));
    let broker = api.get("broker?id=1");
    assert_has(
        &broker,
        json!({ "isSafeToStop": false, "stopRisksTotal": 4 }),
    );
    assert_has(
        &broker["stopRisks"][0],
        json!({ "topic": "created", "blocks": true }),
    );
    let topics = api.get("topics?problems=true");
    assert_eq!(column(&topics["items"], "records"), json!([null, "0", "3"]));
    assert_eq!(
        topics["warnings"],
        json!(["Partitions without a leader are left out."])
    );
    assert_eq!(values(), json!(["0", "1", "2"]));
    let refused = api.try_post("topic/produce", json!({ "topic": "alone" }));
    assert_refused(refused, 503, "unavailable", "leader");

    cluster[3].start_again();
    cluster.wait_until_settled();
    cluster.create_topic_on("moved", &[1], 1);
    let value = vec![b'x'; 900_000];
    (0..8).for_each(|_| cluster.produce(1, "moved", &[&value]));
    let plan = json!({ "version": 1, "partitions": [{ "topic": "moved", "partition": 0, "replicas": [3] }] });
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, plan.to_string()).unwrap();
    let path = file.path().display();
    let command =
        format!("reassign-partitions --execute --throttle 1024 --reassignment-json-file {path}");
    cluster.run(1, &command).succeeded();
    let moves = api.get_when("reassignments", |it| it["items"][0]["progress"].is_number());
    let row = &moves["items"][0];
    assert_has(
        row,
        json!({ "topic": "moved", "adding": [3], "removing": [1], "isr": [1] }),
    );
    assert_eq!(
        row["sizeBytes"],
        api.column("topic/partitions?topic=moved", "sizeBytes")[0]
    );
    assert!(row["progress"].as_f64() < Some(1.0), "{row}");
    // The replica that is being added does not count.
    api.get_when("broker?id=3", |it| {
        it["replicas"] == 6 && it["isInSync"] == true
    });
}

mod long {
    use chiplog_tests::paths::free_port;
    use chiplog_tests::secured_node::login_module;

    use super::*;

    #[test]
    fn a_silent_broker_is_left_out_with_a_warning() {
        let cluster = Cluster::start(ClusterOptions {
            brokers: BrokerKind::Chiplog.with_ids([1, 2]),
            // The paused broker stays registered.
            settings: &[("zookeeper.session.timeout.ms", "60000")],
            adapt: &|_, setup| with_http_port(setup),
            ..ClusterOptions::default()
        });
        for (id, topic) in [(1, "here"), (2, "there")] {
            cluster.create_topic_on(topic, &[id], 1);
            cluster.produce(id, topic, &[b"v"]);
        }
        let api = WebConsoleApiTestClient::of(&cluster[1]);
        let records_are = |expected: Value| {
            api.get_when("topics", |it| column(&it["items"], "records") == expected)
        };
        records_are(json!(["1", "1"]));
        cluster.pause(2, || {
            let warnings = records_are(json!(["1", null]))["warnings"].to_string();
            assert!(
                warnings.contains("Broker 2 cannot be reached"),
                "{warnings}"
            );
        });
        records_are(json!(["1", "1"]));
    }

    #[test]
    fn a_kafka_broker_serves_the_console_with_the_login_of_its_user() {
        let adapt = |id, setup: Setup| {
            let listeners = format!(
                "PLAINTEXT://127.0.0.1:{{port}},SASL_PLAINTEXT://127.0.0.1:{}",
                free_port()
            );
            let users = format!(
                r#"{} required user_alice="a" user_bob="b";"#,
                login_module("PLAIN")
            );
            let setup = (setup
                .set("listeners", &listeners)
                .set("advertised.listeners", &listeners))
            .set("sasl.enabled.mechanisms", "PLAIN")
            .set(
                "listener.name.sasl_plaintext.plain.sasl.jaas.config",
                &users,
            )
            .set(
                "authorizer.class.name",
                "kafka.security.authorizer.AclAuthorizer",
            )
            .set("super.users", "User:ANONYMOUS;User:alice")
            .set("offsets.topic.num.partitions", "1");
            match id {
                2 => with_http_port(setup).set(WRITES.0, WRITES.1),
                _ => setup,
            }
        };
        let cluster = Cluster::start(ClusterOptions {
            brokers: vec![(1, BrokerKind::Kafka), (2, BrokerKind::Chiplog)],
            adapt: &adapt,
            ..ClusterOptions::default()
        });
        cluster.create_topic_on("t", &[1], 1);
        cluster.create_topic_on("__consumer_offsets", &[1], 1);
        let value = vec![b'x'; 100_000];
        (0..5).for_each(|_| cluster.produce(1, "t", &[&value, b"small"]));
        commit(&mut cluster[1].connect(), "g", "t", &[4]);
        let acl = "acls --add --allow-principal User:bob --operation Describe --topic t";
        cluster.run(1, acl).succeeded();
        let api = WebConsoleApiTestClient::of(&cluster[2]);
        let alice = api.logged_in(json!({ "username": "alice", "password": "a" }));
        let bob = api.logged_in(json!({ "username": "bob", "password": "b" }));

        let offsets = |route| column(&alice.get(route)["records"], "offset");
        assert_eq!(
            offsets("records?topic=t&q=small"),
            json!(["9", "7", "5", "3", "1"])
        );
        assert_eq!(
            offsets("records?topic=t&from=offset&offset=7"),
            json!(["7", "8", "9"])
        );
        assert_has(
            &alice.get("groups")["items"][0],
            json!({ "coordinator": 1, "lag": "6", "progress": null }),
        );
        let of_kafka = json!([{ "broker": 1, "cause": "unsupported", "error": null }]);
        for route in ["traffic", "history", "topics", "groups", "group?group=g"] {
            alice.get_when(route, |it| it["missing"] == of_kafka);
        }
        alice.post(
            "group/reset-offsets",
            json!({ "group": "g", "topic": "t", "to": "earliest" }),
        );
        alice.post("topic/produce", json!({ "topic": "t", "value": text("v") }));
        alice.post("topics/create", json!({ "topic": "u" }));
        let topic = alice.get("topic?topic=t");
        assert_has(
            &topic,
            json!({ "records": "11", "lag": "11", "bytesIn": null, "warnings": [] }),
        );
        assert!(topic["sizeBytes"].is_string(), "{topic}");
        assert_eq!(alice.get("reassignments")["total"], 0);
        cluster.create_topic_on("pair", &[1, 2], 1);
        let sound =
            json!({ "lost": null, "silent": [], "offlineDirectory": [], "waitingLeaders": [] });
        for user in [&alice, &bob] {
            user.get_when("health", |it| {
                sound
                    .as_object()
                    .unwrap()
                    .iter()
                    .all(|(key, value)| it[key] == *value)
            });
        }
        cluster.pause(1, || {
            bob.get_when("health", |it| it["silent"] == json!([1]));
        });
        bob.get_when("health", |it| it["silent"] == json!([]));
        let id = &alice.get("topic?topic=pair")["id"];
        alice.post("topic/delete", json!({ "topic": "pair", "topicId": id }));

        let topics = bob.get_when("topics", |page| page["items"][0]["records"] == "11");
        assert_has(
            &topics["items"][0],
            json!({ "name": "t", "groups": 0, "sizeBytes": null }),
        );
        assert_refused(bob.try_get("records?topic=t"), 403, "forbidden", "Read");
        assert_refused(
            bob.try_get("broker/configs?id=1"),
            403,
            "forbidden",
            "DescribeConfigs",
        );
        assert_refused(
            bob.try_post("topic/produce", json!({ "topic": "t" })),
            403,
            "forbidden",
            "Write",
        );
    }
}
