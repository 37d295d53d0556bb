//! Share groups and streams groups.

use chiplog_tests::raw::{batch, produce_to};
use chiplog_tests::share::{ACCEPT, SharePartition, ShareSession, quick};
use chiplog_tests::streams_member::StreamsMember;

use super::*;

/// The topic `jobs` has three records.
fn start_with_jobs() -> (Node, WebConsoleApiTestClient) {
    let node = Node::start_with(quick(setup_with(&[WRITES, QUICK_ROUNDS])));
    let api = WebConsoleApiTestClient::of(&node);
    run_tool(
        &node,
        "features upgrade --feature share.version=1 --feature streams.version=1",
    );
    node.create_topic("jobs", 1);
    let produced = produce_to(&mut node.connect(), "jobs", &batch(&[b"a", b"b", b"c"]));
    assert_eq!(produced.unwrap(), (0, 0));
    (node, api)
}

#[test]
fn a_share_group_lags_by_its_unfinished_records() {
    let (node, api) = start_with_jobs();
    run_tool(
        &node,
        "share-groups --reset-offsets --group workers --topic jobs --to-latest --execute",
    );
    let reset = json!({ "group": "workers", "topic": "jobs", "to": "earliest" });
    assert_has(
        &api.post("group/reset-offsets", reset)["offsets"][0],
        json!({ "from": "3", "to": "0" }),
    );
    let partition = SharePartition::first(&node, "workers", "jobs");
    for member in ["first", "second"] {
        partition.join(&node, member);
    }
    let mut session = ShareSession::new(node.connect(), &partition, "first");
    session.acquire();
    assert_eq!(session.acknowledge(&[(1, 2, &[ACCEPT])]), [0; 3]);

    assert_has(
        &api.get("group/offsets?group=workers")["items"][0],
        json!({ "committedOffset": "0", "endOffset": "3", "lag": "1", "members": 2 }),
    );
    api.get_when("group?group=workers", |it| {
        it["progress"]["lagSeconds"].as_f64() > Some(0.0)
    });
    assert_eq!(
        api.column("group/members?group=workers", "partitions"),
        json!([1, 1])
    );
    assert_has(
        &api.get("groups?type=share")["items"][0],
        json!({ "type": "share", "members": 2, "lag": "1" }),
    );
    assert_eq!(api.column("groups?type=streams", "name"), json!([]));
    assert_eq!(api.try_get("groups?type=queue").status, 400);
    let route = "records?topic=__share_group_state&q=deliveryState";
    api.get_when(route, |it| it.to_string().contains("ShareUpdate"));
}

#[test]
fn a_streams_group_has_tasks() {
    let (node, api) = start_with_jobs();
    let member = StreamsMember::join(&node, "app", "jobs");
    let listed = ["0", "1"].map(|id| json!({ "subtopology": id, "partitions": [0] }));
    assert_has(
        &api.get("group/members?group=app")["items"][0],
        json!({ "processId": "process", "activeTasks": { "count": 2, "listed": listed }, "recordsWithoutCommit": "3" }),
    );
    assert_eq!(
        api.column("group/offsets?group=app", "topic"),
        json!(["app-words-repartition", "jobs"])
    );
    member.leave();
    api.post(
        "group/reset-offsets",
        json!({ "group": "app", "topic": "jobs", "to": "offset", "offset": "2" }),
    );
    assert_has(
        &api.get("group?group=app"),
        json!({ "type": "streams", "state": "Empty", "lag": "1" }),
    );
}
