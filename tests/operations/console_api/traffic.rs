//! The traffic of the whole cluster, and the progress of groups.

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::raw::{batch, produce_to};

use super::access::{login_of, start_secured};
use super::*;

fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or_default()
}

/// The value of a series at a time, if the history has that point.
fn point(history: &Value, series: &str, time: &Value) -> Option<f64> {
    let mut times = history["times"].as_array()?.iter();
    history["series"][series][times.position(|it| it == time)?].as_f64()
}

#[test]
fn rates_and_plots_are_those_of_all_brokers_and_name_a_lost_one() {
    let mut cluster = Cluster::start(ClusterOptions {
        adapt: &|_, setup| with_http_port(setup),
        ..ClusterOptions::replicated([BrokerKind::Chiplog; 3])
    });
    for (topic, broker) in [("idle", 1), ("light", 2), ("heavy", 3)] {
        cluster.create_topic_on(topic, &[broker], 1);
    }
    let api = WebConsoleApiTestClient::of(&cluster[1]);
    let traffic = reach_in_steps(STEP, "an interval has both topics", SOON, || {
        cluster.produce(2, "light", &[b"v"]);
        cluster.produce(3, "heavy", &[&[b'x'; 10_000]]);
        // The brokers' first intervals may differ.
        let counts = api.get("history")["series"]["brokers"].take();
        let is_complete = *counts.as_array()?.last()? == 3.0;
        Some(api.get("traffic")).filter(|it| is_complete && it["rows"]["topics"] == 2)
    });
    let (time, total) = (&traffic["endMs"], number(&traffic["total"]["bytesIn"]));
    let bytes_in = |route: &str| point(&api.get(route), "bytesIn", time).unwrap();
    let shares = [1, 2, 3].map(|id| bytes_in(&format!("history?broker={id}")));
    assert!(shares[0] == 0.0 && 0.0 < shares[1] && shares[1] < shares[2]);
    for sum in [bytes_in("history"), shares.iter().sum()] {
        assert!((sum / total - 1.0).abs() < 0.001, "{sum} is not {total}");
    }
    assert_eq!(bytes_in("history?topic=heavy"), shares[2]);
    assert_eq!(point(&api.get("history"), "brokers", time), Some(3.0));
    let of_one = json!({ "reportingBrokers": 1, "missing": [] });
    assert_has(&api.get("history?broker=2"), of_one);

    // The next interval may have begun, so the load goes on.
    let column_is = |route: &str, name: &str, expected: Value| {
        reach_in_steps(STEP, &format!("{route} has {expected}"), SOON, || {
            cluster.produce(2, "light", &[b"v"]);
            cluster.produce(3, "heavy", &[&[b'x'; 10_000]]);
            (api.column(route, name) == expected).then_some(())
        });
    };
    let by_rate = "sort=bytesIn&order=desc";
    column_is(
        &format!("topics?{by_rate}"),
        "name",
        json!(["heavy", "light", "idle"]),
    );
    for (query, name, expected) in [
        ("by=brokers", "broker", json!([1, 2, 3])),
        (&format!("by=brokers&{by_rate}"), "broker", json!([3, 2, 1])),
        ("by=shards&q=broker+2,+shard+0", "shard", json!([0])),
        ("by=topics", "topic", json!(["heavy", "light"])),
        (
            "by=topics&sort=name&order=desc",
            "topic",
            json!(["light", "heavy"]),
        ),
        ("by=partitions&q=LIGHT-0", "broker", json!([2])),
        (
            &format!("by=clients&{by_rate}&size=1"),
            "clientId",
            json!(["chiplog-tests"]),
        ),
        ("by=users", "user", json!(["ANONYMOUS"])),
    ] {
        column_is(&format!("traffic/rows?{query}"), name, expected);
    }

    cluster[3].stop();
    cluster.wait_until_gone(3);
    for route in [
        "traffic",
        "traffic/rows",
        "history",
        "history?broker=3",
        "topics",
        "groups",
    ] {
        let response = api.get_when(route, |it| it["missing"] != json!([]));
        assert_eq!(column(&response["missing"], "broker"), json!([3]));
        assert_eq!(response["missing"][0]["cause"], "noResponse");
    }
    assert_eq!(api.column("topics?q=heavy", "bytesIn"), json!([null]));
    assert_eq!(api.column("topics?q=idle", "bytesIn"), json!([0.0]));

    cluster[3].start_again();
    let history = api.get_when("history", |it| it["missing"] == json!([]));
    assert_eq!(history["reportingBrokers"], 3);
    assert_eq!(point(&history, "brokers", time), Some(2.0));
    assert_eq!(point(&history, "bytesIn", time), Some(shares[1]));
}

#[test]
fn groups_have_their_lag_in_seconds_and_their_rates() {
    let (node, api) = start(&[QUICK_ROUNDS]);
    node.create_topic("orders", 1);
    let mut client = node.connect();
    let values = [&b"v"[..]; 1000];
    produce_to(&mut client, "orders", &batch(&values)).unwrap();
    for (group, offset) in [("done", 1000), ("reading", 0), ("stuck", 0)] {
        commit(&mut client, group, "orders", &[offset]);
    }
    let groups = api.get_when("groups", |it| {
        let seconds = column(&it["items"], "progress/lagSeconds");
        seconds[0] == 0.0 && number(&seconds[1]) > 0.0 && number(&seconds[2]) > 0.0
    });
    let expected = json!({ "isLowerBound": false, "catchUpSeconds": 0.0 });
    assert_has(&groups["items"][0]["progress"], expected);
    // Its records are older than its first commit.
    let expected = json!({ "isLowerBound": true, "readRate": 0.0, "catchUpSeconds": null });
    assert_has(&groups["items"][2]["progress"], expected);

    produce_to(&mut client, "orders", &batch(&values[..100])).unwrap();
    commit(&mut client, "reading", "orders", &[500]);
    let group = api.get_when("group?group=reading", |it| {
        number(&it["progress"]["readRate"]) > 0.0 && number(&it["progress"]["writeRate"]) > 0.0
    });
    let of = |name: &str| number(&group["progress"][name]);
    assert!(
        (of("readRate") / of("writeRate") - 5.0).abs() < 0.01,
        "{group}"
    );
    let caught_up = of("catchUpSeconds") * (of("readRate") - of("writeRate"));
    assert_eq!(caught_up.round(), 600.0, "{group}");
    assert_eq!(group["lagByTopic"][0]["progress"], group["progress"]);
    for (order, names) in [
        ("catchUpSeconds", ["reading", "done", "stuck"]),
        ("readRate", ["done", "stuck", "reading"]),
    ] {
        let route = format!("groups?topic=orders&sort={order}");
        api.get_when(&route, |it| column(&it["items"], "name") == json!(names));
    }
}

#[test]
fn acls_hide_the_traffic_of_other_users_and_topics() {
    let (secured, api) = start_secured(&[WRITES]);
    let node = &secured.node;
    node.create_topic("open", 1);
    run_tool(
        node,
        "acls --add --allow-principal User:alice --operation All --cluster",
    );
    let [alice, bob] = ["alice", "bob"].map(|user| api.logged_in(login_of(user)));
    let seen = |user: &WebConsoleApiTestClient| {
        [
            ("topics", "topic"),
            ("partitions", "topic"),
            ("users", "user"),
            ("clients", "user"),
        ]
        .map(|(by, name)| user.column(&format!("traffic/rows?by={by}&sort=name"), name))
    };
    let of_bob = reach_in_steps(STEP, "an interval has both users", SOON, || {
        for topic in ["alices", "open"] {
            alice.post(
                "topic/produce",
                json!({ "topic": topic, "value": text("v") }),
            );
        }
        let (of_alice, of_bob) = (seen(&alice), seen(&bob));
        let is_complete = of_alice[0] == json!(["alices", "open"])
            && of_alice[2].to_string().contains(r#""alice","bob""#);
        (is_complete && of_bob.iter().all(|it| *it != json!([]))).then_some(of_bob)
    });
    assert_eq!(of_bob, ["open", "open", "bob", "bob"].map(|it| json!([it])));
    assert_eq!(alice.get("traffic")["hidesOtherUsers"], false);
    assert_eq!(bob.get("traffic")["hidesOtherUsers"], true);
}
