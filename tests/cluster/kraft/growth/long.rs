//! Shows: a directory of an older chiplog grows from one node to three under load, survives the loss of that node, and
//! shrinks to one again, by the steps of docs/quorum.md. `CHIPLOG_OLDER_COMMAND` names the older binary. Without that
//! variable it is this build.

use chiplog_tests::cluster::POLL;
use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::Node;
use chiplog_tests::paths::free_port;
use chiplog_tests::records::write;
use chiplog_tests::state::{SOON, reach_in_steps};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::numbered_load::{self, NumberedLoad};
use super::{COMMITTED, RECORDS, assert_has_data, quorum_settings, reassign_all, setup};
use crate::kraft::voter_commands::{self, identity, run, wait_for_voters};

#[test]
fn an_older_directory_grows_and_shrinks_under_load() {
    let (ports, controller_ports) = ([(); 3].map(|()| free_port()), [(); 3].map(|()| free_port()));
    let bootstrap = ports.map(|it| format!("127.0.0.1:{it}")).join(",");
    let mut first = start_older(ports[0]);
    transact(&bootstrap, "first");
    let load = NumberedLoad::start(&bootstrap);
    load.wait_for_progress("on the older node");

    first.stop();
    first.upgrade();
    for (key, value) in quorum_settings(controller_ports[0], &controller_ports) {
        first.set(key, &value);
    }
    first.start_again();
    load.wait_for_progress("in a quorum of one");
    let cluster_id = format!("--cluster-id={}", identity(&first, "cluster.id"));
    let [mut second, mut third] = [2, 3].map(|id| {
        let settings = quorum_settings(controller_ports[id - 1], &controller_ports).into_iter();
        let setup = settings.fold(setup(id), |setup, (key, value)| setup.set(key, &value));
        let setup = setup.on_port(ports[id - 1]);
        Node::start_with(setup.formatted(&[&cluster_id, "--no-initial-controllers"]))
    });
    let grow = "metadata-quorum grow --replication-factor 3 --throttle 50000000";
    run(&first, grow).succeeded();
    require_in_sync(&first, 2);
    load.wait_for_progress("on three nodes");

    first.kill();
    load.wait_for_progress("without the first node");
    transact(&bootstrap, "second");

    // The first node never returns, and its voter is removed while it is down.
    require_in_sync(&second, 1);
    reassign_all(&second, &[2]);
    for (id, node) in [(1, &first), (3, &third)] {
        voter_commands::remove(&second, id, &identity(node, "directory.id")).succeeded();
    }
    third.stop();
    for id in ["1", "3"] {
        let server = second.bootstrap();
        chiplog(&[
            "cluster",
            "unregister",
            "--bootstrap-server",
            &server,
            "--id",
            id,
        ])
        .succeeded();
    }
    wait_for_voters(&second, &[&second]);
    load.wait_for_progress("on the last node");
    // A shutdown that rejects records which it has stored ends the producer, but only if it meets a write.
    for _ in 0..10 {
        second.stop();
        second.start_again();
        load.wait_for_progress("after its restart");
    }
    transact(&bootstrap, "third");

    load.finish();
    assert_has_data(&second, RECORDS);
    let settings = run(&second, "configs --describe --topic t").succeeded();
    assert!(settings.contains("retention.ms=777000000"), "{settings}");
    let read = "console-consumer --topic transactions --partition 0 --offset earliest \
                --isolation-level read_committed --max-messages 3";
    reach_in_steps(POLL, "the committed transactions are read", SOON, || {
        (run(&second, read).output == "first\nsecond\nthird\n").then_some(())
    });
}

/// Starts a standalone node of the older binary, and gives it topics, records and a group's offset.
fn start_older(port: u16) -> Node {
    let node = Node::start_with(
        setup(1)
            .on_port(port)
            .set("transaction.state.log.num.partitions", "2")
            .older(),
    );
    node.create_topic_with("t", 1, &[("retention.ms", "777000000")]);
    node.create_topic("transactions", 1);
    node.create_topic(numbered_load::TOPIC, numbered_load::PARTITIONS);
    write(&node, "t", 0..RECORDS);
    let reset = format!("--reset-offsets --topic t --to-offset {COMMITTED} --execute");
    run(&node, &format!("consumer-groups --group g {reset}")).succeeded();
    node
}

/// Commits a record, and leaves another transaction open. The next call aborts that one.
fn transact(bootstrap: &str, value: &str) {
    let mut settings = numbered_load::settings(bootstrap);
    let producer: BaseProducer = settings.set("transactional.id", "x").create().unwrap();
    producer.init_transactions(SOON).unwrap();
    let begin = |value: &str| {
        producer.begin_transaction().unwrap();
        let record = BaseRecord::<(), _>::to("transactions").payload(value);
        producer.send(record).unwrap();
        producer.flush(SOON).unwrap();
    };
    begin(value);
    producer.commit_transaction(SOON).unwrap();
    begin("aborted");
}

fn require_in_sync(node: &Node, replicas: usize) {
    for entity in ["--broker-defaults", "--topic __transaction_state"] {
        let setting = format!("--add-config min.insync.replicas={replicas}");
        run(node, &format!("configs --alter {entity} {setting}")).succeeded();
    }
}
