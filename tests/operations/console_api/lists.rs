//! What a standalone node shows of its topics, groups, settings and traffic.

use std::time::{Duration, Instant};

use chiplog_tests::raw::{batch, produce_to};
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};

use super::*;

#[test]
fn topics_are_described_searched_sorted_and_paged() {
    let (node, api) = start(&[("broker.rack", "east")]);
    node.create_topic_with("orders", 3, &[("retention.ms", "9007199254740993")]);
    node.create_topic("Payments", 1);
    node.create_topic("audit", 2);
    let (mut client, records) = (node.connect(), batch(&[b"a", b"b", b"c"]));
    produce_to(&mut client, "orders", &records).unwrap();
    commit(&mut client, "billing", "orders", &[1]);
    let bytes = records.len().to_string();

    let names = |query: &str| api.column(&format!("topics?{query}"), "name");
    assert_eq!(names(""), json!(["Payments", "audit", "orders"]));
    assert_eq!(names("q=PAY"), json!(["Payments"]));
    assert_eq!(names("internal=true&q=__"), json!(["__consumer_offsets"]));
    assert_eq!(names("problems=true"), json!([]));
    assert_eq!(names("sort=partitions&size=2&page=2"), json!(["orders"]));
    for sort in ["records", "size", "lag", "groups"] {
        assert_eq!(
            names(&format!("sort={sort}&order=desc&size=1")),
            json!(["orders"])
        );
    }
    let row = json!({
        "name": "orders", "partitions": 3, "replicationFactor": 1, "underReplicated": 0, "offline": 0,
        "records": "3", "sizeBytes": bytes, "groups": 1, "lag": "2",
    });
    let page = api.get("topics?size=1&page=99");
    assert_has(&page, json!({ "total": 3, "page": 3, "warnings": [] }));
    assert_has(&page["items"][0], row.clone());
    let topic = api.get("topic?topic=orders");
    assert_has(&topic, row);
    assert_has(
        &topic,
        json!({ "retentionMs": "9007199254740993", "cleanupPolicy": "delete" }),
    );
    assert_has(
        &topic["can"],
        json!({ "read": true, "write": false, "delete": false }),
    );
    let partitions = api.get("topic/partitions?topic=orders&sort=records");
    assert_eq!(column(&partitions["items"], "partition"), json!([1, 2, 0]));
    let expected = json!({ "startOffset": "0", "endOffset": "3", "sizeBytes": bytes });
    assert_has(&partitions["items"][2], expected);
    let changed = &api.get("topic/configs?topic=orders&changed=true")["items"][0];
    assert_has(
        changed,
        json!({ "name": "retention.ms", "source": "topic" }),
    );

    let cluster = api.get("cluster");
    let expected =
        json!({ "mode": "standalone", "brokers": 1, "topics": 4, "partitions": 7, "offline": 0 });
    assert_has(&cluster, expected);
    let id = &cluster["nodeId"];
    let broker = api.get(&format!("broker?id={id}"));
    let expected = json!({
        "rack": "east", "port": node.port(), "isController": true, "isInSync": true, "isSafeToStop": true,
        "leaders": 7, "stopRisksTotal": 7,
    });
    assert_has(&broker, expected);
    assert_eq!(broker["logDirs"][0]["sizeBytes"], cluster["sizeBytes"]);
    let rack = &api.get(&format!("broker/configs?id={id}&q=broker.rack"))["items"][0];
    assert_has(rack, json!({ "value": "east", "source": "file" }));

    run_tool(
        &node,
        "configs --alter --user ann --client app --add-config producer_byte_rate=1024",
    );
    let quota = json!({
        "entity": [{ "type": "user", "name": "ann" }, { "type": "client-id", "name": "app" }],
        "values": [{ "name": "producer_byte_rate", "value": 1024.0 }],
    });
    assert_eq!(api.get("quotas?q=ann")["items"], json!([quota]));
    assert_has(&api.get("acls"), json!({ "isEnabled": false, "total": 0 }));
    assert_has(
        &api.get("reassignments"),
        json!({ "total": 0, "sizeBytes": "0" }),
    );
}

#[test]
fn reading_creates_no_topic() {
    let (node, api) = start(&[]);
    for route in [
        "topic",
        "topic/partitions",
        "topic/tiering",
        "topic/configs",
        "records",
        "history",
    ] {
        assert_refused(
            api.try_get(&format!("{route}?topic=absent")),
            404,
            "not_found",
            "",
        );
    }
    assert_refused(
        api.try_get("group?group=absent"),
        404,
        "not_found",
        "absent",
    );
    assert_eq!(api.get("groups")["total"], 0);
    assert_eq!(run_tool(&node, "topics --list").trim(), "");
}

#[test]
fn groups_have_their_members_and_lag() {
    let (node, api) = start(&[WRITES]);
    node.create_topic("orders", 2);
    node.create_topic("audit", 1);
    let mut client = node.connect();
    for topic in ["orders", "audit"] {
        produce_to(&mut client, topic, &batch(&[&b"v"[..]; 10])).unwrap();
        commit(&mut client, HOSTILE, topic, &[6]);
    }
    commit(&mut client, "..", "orders", &[1, 5]);
    let consumer: BaseConsumer = (ClientConfig::new().set("bootstrap.servers", node.bootstrap()))
        .set("group.id", HOSTILE)
        .set("client.id", "app\u{1b}[2J\"")
        .set("enable.auto.commit", "false")
        .create()
        .unwrap();
    consumer.subscribe(&["orders"]).unwrap();
    reach_in_steps(STEP, "the consumer has its partitions", SOON, || {
        consumer.poll(Duration::ZERO);
        (consumer.assignment().unwrap().count() == 2).then_some(())
    });

    let groups = &api.get("groups?sort=lag")["items"];
    assert_eq!(column(groups, "name"), json!([HOSTILE, ".."]));
    // An offset beyond the end of its partition has no lag.
    assert_eq!(column(groups, "lag"), json!(["8", "9"]));
    assert_has(
        &groups[0],
        json!({ "state": "Stable", "members": 1, "topics": ["audit", "orders"] }),
    );
    assert_eq!(api.column("groups?topic=audit", "lag"), json!(["4"]));
    assert_eq!(api.column("groups?state=empty", "name"), json!([".."]));

    let name = escaped(HOSTILE);
    let by_topic = [
        json!({ "partitions": 1, "lag": "4", "recordsWithoutCommit": "0" }),
        json!({ "partitions": 2, "lag": "4", "recordsWithoutCommit": "0" }),
    ];
    let group = api.get(&format!("group?group={name}"));
    assert_eq!(group["assignor"], "range");
    assert_eq!(
        column(&group["lagByTopic"], "topic"),
        json!(["audit", "orders"])
    );
    for (at, expected) in by_topic.into_iter().enumerate() {
        assert_has(&group["lagByTopic"][at], expected);
    }
    let offsets = &api.get(&format!("group/offsets?group={name}"))["items"];
    assert_eq!(column(offsets, "committedOffset"), json!(["6", "6", null]));
    assert_eq!(column(offsets, "endOffset"), json!(["10", "10", "0"]));
    assert_eq!(
        column(offsets, "host"),
        json!([null, "/127.0.0.1", "/127.0.0.1"])
    );
    let member = &api.get(&format!("group/members?group={name}"))["items"][0];
    let assignment = json!([{ "topic": "orders", "partitions": [0, 1] }]);
    assert_has(
        member,
        json!({ "clientId": "app\u{1b}[2J\"", "assignment": assignment, "lag": "4" }),
    );

    let reset = json!({ "group": HOSTILE, "topic": "orders", "to": "earliest" });
    assert_refused(
        api.try_post("group/reset-offsets", reset),
        409,
        "conflict",
        "members",
    );
    assert_refused(
        api.try_post("group/delete", json!({ "group": HOSTILE })),
        409,
        "conflict",
        "",
    );
}

/// Brokers store an assignment as its group's leader has sent it.
#[test]
fn an_assignment_is_limited_and_has_only_topics_that_the_user_sees() {
    const JOIN_GROUP: i16 = 11;
    const SYNC_GROUP: i16 = 14;
    let (node, api) = start(&[]);
    node.create_topic("t", 1);
    let mut client = node.connect();
    commit(&mut client, "g", "t", &[0]);
    let join = Body::new().string("g").i32(600_000).string("");
    let join = join.string("consumer").i32(1).string("range").bytes(&[]);
    let mut joined = client.ask(JOIN_GROUP, 0, &join);
    assert_eq!(joined.i16(), 0);
    let (generation, _assignor) = (joined.i32(), joined.string());
    let member = joined.string().unwrap();
    let mut assignment = Body::new().i16(0).i32(3);
    for (topic, count) in [(&*"n".repeat(30_000), 1000), ("absent", 1), ("t", 100_001)] {
        assignment = assignment
            .string(topic)
            .i32(count as i32)
            .raw(&vec![0; 4 * count]);
    }
    let sync = Body::new().string("g").i32(generation).string(&member);
    let sync = sync.i32(1).string(&member).bytes(&assignment.bytes(&[]).0);
    assert_eq!(client.ask(SYNC_GROUP, 0, &sync).i16(), 0);

    let members = api.get("group/members?group=g");
    assert_eq!(members["items"][0]["partitions"], 100_000);
    assert!(members["warnings"].to_string().contains("are left out"));
    assert_eq!(api.column("groups", "topics"), json!([["t"]]));
}

#[test]
fn plots_have_the_traffic_of_the_node_and_of_a_topic() {
    let (node, api) = start(&[]);
    node.create_topic("busy", 1);
    node.create_topic("idle", 1);
    let mut client = node.connect();
    let last =
        |history: &Value, series: &str| history["series"][series].as_array()?.last()?.as_f64();
    let records = batch(&[b"a", b"b"]);
    let history = reach_in_steps(STEP, "a point has the traffic", SOON, || {
        produce_to(&mut client, "busy", &records).unwrap();
        Some(api.get("history")).filter(|it| last(it, "produceRequests") > Some(0.0))
    });
    let of = |series| last(&history, series).unwrap();
    let bytes_per_record = of("bytesIn") / of("recordsIn");
    assert!(
        (bytes_per_record * 2.0 / records.len() as f64 - 1.0).abs() < 0.05,
        "{history}"
    );
    assert!(
        of("produceP99Ms") >= of("produceP50Ms") && of("produceP99Ms") > 0.0,
        "{history}"
    );
    assert!(
        of("connections") >= 1.0 && of("bytesOut") == 0.0,
        "{history}"
    );
    let sum = |route: &str| {
        let rates = api.get(route)["series"]["bytesIn"].take();
        (rates.as_array().unwrap().iter())
            .map(|it| it.as_f64().unwrap())
            .sum::<f64>()
    };
    assert!(sum("history?topic=busy") >= of("bytesIn"));
    assert_eq!(sum("history?topic=idle"), 0.0);
    assert_refused(
        api.try_get("history?broker=9"),
        404,
        "not_found",
        "broker 9",
    );
    assert_eq!(
        api.get("history?since=9007199254740991")["times"],
        json!([])
    );
}

#[test]
fn bad_parameters_are_named() {
    let (node, api) = start(&[]);
    node.create_topic("t", 1);
    for (route, cause) in [
        ("topics?size=0", "size must be a whole number from 1 to 500"),
        ("topics?page=99999999999999999999", "page must be"),
        ("topics?sort=colour", "sort must be one of: name,"),
        ("traffic/rows?by=colour", "by must be one of: brokers,"),
        ("topics?limit=1", "no parameter \"limit\""),
        ("topics?q=a&q=b", "q is given twice"),
        ("topics?internal=yes", "internal must be"),
        ("topic", "topic is missing"),
        ("broker?id=-1", "id must be"),
        ("records?topic=t&from=offset", "offset is missing"),
        ("records?topic=t&from=time&time=-2", "time must be"),
        ("records?topic=t&cursor=f_0.-1", "cursor"),
        ("records?topic=t&in=all", "in must be"),
        ("records?topic=t&offset=1", "offset needs from=offset"),
        ("records?topic=t&from=end&time=1", "time needs from=time"),
        ("groups?state=stabel", "state must be one of: Stable,"),
        (
            "record?topic=t&partition=0&offset=9223372036854775807",
            "offset must be",
        ),
        (
            &format!("topics?q={}", "a".repeat(1025)),
            "more than 1024 bytes",
        ),
    ] {
        assert_refused(api.try_get(route), 400, "bad_request", cause);
    }
    assert_refused(
        api.send("POST", "records", b"[1"),
        400,
        "bad_request",
        "JSON",
    );
    let as_saved = "\u{feff}{\"topic\": \"t\", \"in\": \"key, value\"}\r\n";
    assert_eq!(api.send("POST", "records", as_saved.as_bytes()).status, 200);
    let long_name = json!({ "topic": "t".repeat(100_000) });
    assert!([400, 404].contains(&api.try_post("records", long_name).status));
    assert_refused(
        api.try_get("topic?topic=%00%FF"),
        404,
        "not_found",
        "no topic",
    );
    assert_refused(
        api.try_get("records?topic=t&partition=1"),
        404,
        "not_found",
        "no partition 1",
    );
    assert_refused(api.try_get("broker?id=77"), 404, "not_found", "77");
    assert_refused(api.try_get("nothing"), 404, "not_found", "route");
    assert_eq!(
        api.try_get("topic/delete?topic=t").header("allow"),
        Some("POST")
    );
}

mod long {
    use super::*;

    /// Prints the time of each route, whose snapshots have expired or are those of the route before it.
    #[test]
    fn lists_are_paged_with_10_000_partitions_and_1_000_groups() {
        let (node, api) = start(&[]);
        let mut client = node.connect();
        for number in 0..100 {
            node.create_topic(&format!("t{number:02}"), 100);
        }
        produce_to(&mut client, "t99", &batch(&[b"a"])).unwrap();
        for number in 0..1000 {
            let topic = format!("t{:02}", number % 100);
            commit(&mut client, &format!("g{number:03}"), &topic, &[0; 100]);
        }
        for (route, total, first) in [
            (
                "groups?sort=lag&order=desc",
                1000,
                json!({ "name": "g099", "lag": "1" }),
            ),
            ("topics", 100, json!({ "name": "t00", "groups": 10 })),
            (
                "topics?sort=records&order=desc",
                100,
                json!({ "name": "t99", "lag": "10" }),
            ),
            ("brokers", 1, json!({ "replicas": 10_001 })),
            ("topic/partitions?topic=t99", 100, json!({ "records": "1" })),
            ("group/offsets?group=g999", 100, json!({ "lag": "1" })),
        ] {
            let began = Instant::now();
            let page = api.get(route);
            println!("{route}: {:?}", began.elapsed());
            assert_has(&page, json!({ "total": total, "warnings": [] }));
            assert_eq!(page["items"].as_array().unwrap().len(), total.min(50));
            assert_has(&page["items"][0], first);
        }
    }
}

#[test]
fn a_group_of_the_consumer_protocol_has_its_members_and_lag() {
    let (node, api) = start(&[]);
    run_tool(&node, "features upgrade --feature group.version=1");
    node.create_topic("orders", 2);
    let mut client = node.connect();
    produce_to(&mut client, "orders", &batch(&[&b"v"[..]; 10])).unwrap();
    commit(&mut client, "readers", "orders", &[6]);
    let consumer: BaseConsumer = (ClientConfig::new().set("bootstrap.servers", node.bootstrap()))
        .set("group.id", "readers")
        .set("group.protocol", "consumer")
        .set("enable.auto.commit", "false")
        .create()
        .unwrap();
    consumer.subscribe(&["orders"]).unwrap();
    reach_in_steps(STEP, "the consumer has its partitions", SOON, || {
        consumer.poll(Duration::ZERO);
        (consumer.assignment().unwrap().count() == 2).then_some(())
    });
    let expected = json!({ "type": "consumer", "state": "Stable", "assignor": "uniform", "members": 1, "lag": "4" });
    assert_has(&api.get("group?group=readers"), expected);
    let assignments = json!([[{ "topic": "orders", "partitions": [0, 1] }]]);
    assert_eq!(
        api.column("group/members?group=readers", "assignment"),
        assignments
    );
}
