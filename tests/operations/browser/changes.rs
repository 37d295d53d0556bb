//! Forms and lists of records while the cluster changes under them.

use chiplog_tests::cluster::Cluster;
use chiplog_tests::raw::try_end_offset;
use chiplog_tests::share::{SharePartition, quick};
use chiplog_tests::transactional::TransactionalProducer;

use super::*;

const PRODUCE: i16 = 0;

#[test]
fn each_change_does_what_its_form_has_shown_or_nothing() {
    let node = start();
    let (bootstrap, feature) = (node.bootstrap(), "share.version=1");
    chiplog(&[
        "features",
        "--bootstrap-server",
        &bootstrap,
        "upgrade",
        "--feature",
        feature,
    ])
    .succeeded();
    run_with_other_clients("races.js", &["share"], &node, None);
}

#[test]
fn records_are_shown_as_what_they_are() {
    let node = start();
    for topic in ["texts", "payments"] {
        node.create_topic(topic, 1);
    }
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", node.bootstrap())
        .create()
        .expect("valid settings");
    let trace: Vec<u8> = (0..=255).cycle().take(3000).collect();
    let header = Header {
        key: "trace",
        value: Some(&trace),
    };
    let value = r#"{"city":"M\u00fcnchen \u4e2d\u6587 \ud83d\ude00","kept":"\\u00fc \u0022 \u202e \ud83d"}"#;
    let record = BaseRecord::<str, str>::to("texts").payload(value);
    let sent = producer.send(record.headers(OwnedHeaders::new().insert(header)));
    sent.expect("the queue has room");
    producer.flush(SOON).expect("the node takes the record");

    let mut client = node.connect();
    for (value, commits) in [
        ("paid", Some(true)),
        ("withdrawn", Some(false)),
        ("pending", None),
    ] {
        let writer = TransactionalProducer::initialise(&node, value);
        writer.add(&mut client, "payments", &[0]);
        let batches = [(0, writer.batch(0, &[value.as_bytes()]))];
        client.ask(PRODUCE, 7, &writer.produce("payments", &batches));
        if let Some(commits) = commits {
            writer.end(&mut client, commits);
            writer.wait_until_complete(&mut client);
        }
    }
    run_with_other_clients("record-meaning.js", &[], &node, None);
}

fn start() -> Node {
    Node::start_with(quick(with_changes(Setup::new())))
}

fn with_changes(setup: Setup) -> Setup {
    let setup = setup
        .set("chiplog.console.write.enable", "true")
        .set("offsets.topic.num.partitions", "1")
        .set("transaction.state.log.num.partitions", "1")
        .set("group.initial.rebalance.delay.ms", "0");
    with_http_port(setup)
}

/// The console is that of `node`. In a cluster, broker 2 leads the new topics and must coordinate the groups.
fn run_with_other_clients(
    script: &str,
    arguments: &[&str],
    node: &Node,
    cluster: Option<&Cluster>,
) {
    let (url, mut members) = (HttpTestClient::of(node).url("/"), Vec::new());
    let number = |text: &str| text.parse::<i64>().expect("a number");
    let leader = cluster.map_or(node, |it| &it[2]);
    let create = |topic: &str| {
        if cluster.is_none() {
            return node.create_topic(topic, 1);
        }
        run_tool(
            node,
            "topics --create --replica-assignment 2:1:3 --topic",
            &[topic],
        );
        reach("the leader has the new log", SOON, || {
            (try_end_offset(&mut leader.connect(), topic, 0) == Ok(0)).then_some(())
        });
    };
    run_script_with_steps(&url, script, arguments, |step| match *step {
        ["create", topic] => create(topic),
        ["recreate", topic] => {
            run_tool(node, "topics --delete --topic", &[topic]);
            create(topic);
        }
        ["share-commit", group, topic, offset] => {
            let partition = SharePartition::first(node, group, topic);
            partition.group_coordinator(node);
            partition.share_coordinator(node);
            assert_eq!(partition.reset(node, number(offset)), 0);
        }
        ["share-join", group, topic] => SharePartition::first(node, group, topic).join(node, "m"),
        ["produce", topic, count, value] => {
            let records = batch(&vec![value.as_bytes(); number(count) as usize]);
            let produced = produce_to(&mut leader.connect(), topic, &records);
            assert_eq!(produced.expect("the node responds").0, 0);
        }
        ["commit", group, topic, offset] => {
            commit(&mut leader.connect(), group, topic, &[number(offset)])
        }
        ["join", group, topic] => members.push(join(node, group, topic)),
        ["trim", topic, offset] => {
            let file = tempfile::NamedTempFile::new().expect("a temporary file can be made");
            let plan = serde_json::json!({
                "version": 1,
                "partitions": [{ "topic": topic, "partition": 0, "offset": number(offset) }],
            });
            std::fs::write(&file, plan.to_string()).expect("writable");
            run_tool(
                node,
                "delete-records --offset-json-file",
                &[&file.path().to_string_lossy()],
            );
        }
        _ => run_tool(node, &step.join(" "), &[]),
    });
}

pub(super) fn join(node: &Node, group: &str, topic: &str) -> BaseConsumer {
    let member: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", node.bootstrap())
        .set("group.id", group)
        .set("enable.auto.commit", "false")
        .create()
        .expect("valid settings");
    member.subscribe(&[topic]).expect("a valid name");
    reach("the member has its partition", SOON, || {
        member.poll(Duration::from_millis(20));
        (member.assignment().ok()?.count() == 1).then_some(())
    });
    member
}

mod long {
    use chiplog_tests::cluster::BrokerKind::Chiplog;
    use chiplog_tests::cluster::{
        ClusterOptions, KraftQuorumOptions, KraftRoles, KraftVoterSource, MetadataService,
    };

    use super::*;

    #[test]
    fn each_change_in_a_cluster_does_what_its_form_has_shown_or_nothing() {
        let quorum =
            KraftQuorumOptions::three_of_chiplog(KraftRoles::Combined, KraftVoterSource::Static);
        let cluster = Cluster::start(ClusterOptions {
            metadata: MetadataService::Kraft(quorum),
            adapt: &|_, setup| with_changes(setup),
            ..ClusterOptions::replicated([Chiplog; 3])
        });
        cluster.create_topic_on("__consumer_offsets", &[2, 1, 3], 2);
        run_with_other_clients("races.js", &[], &cluster[1], Some(&cluster));
    }
}
