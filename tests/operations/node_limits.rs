//! Shows: the limits of memory, threads and connections are the node's, whatever the number of its shards.

mod memory;
mod shards;

use chiplog_tests::cluster::{
    BrokerKind, Cluster, ClusterOptions, KraftQuorumOptions, KraftRoles, KraftVoterSource,
    MetadataService,
};
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::raw::{Body, Connection, PRODUCE};

use crate::http::with_http_port;

fn with(setup: Setup, settings: &[(&str, &str)]) -> Setup {
    let set = |setup: Setup, (key, value): &(&str, &str)| setup.set(key, value);
    settings.iter().fold(with_http_port(setup), set)
}

fn start_node(settings: &[(&str, &str)]) -> Node {
    Node::start_with(with(Setup::new(), settings))
}

/// Three combined nodes, of which a slow one neither loses its session nor leaves an ISR.
fn start_cluster(settings: &[(&str, &str)]) -> Cluster {
    let patient = [
        ("replica.lag.time.max.ms", "600000"),
        ("broker.session.timeout.ms", "600000"),
        ("chiplog.fast.failover", "false"),
    ];
    let quorum =
        KraftQuorumOptions::three_of_chiplog(KraftRoles::Combined, KraftVoterSource::Static);
    Cluster::start(ClusterOptions {
        adapt: &|_, setup| with(setup, &[&patient[..], settings].concat()),
        metadata: MetadataService::Kraft(quorum),
        ..ClusterOptions::replicated([BrokerKind::Chiplog; 3])
    })
}

/// Sends `records` to each of a topic's first partitions in one request with acks=all. Returns their error codes.
fn produce_to_all(
    client: &mut Connection,
    topic: &str,
    partitions: i32,
    records: &[u8],
) -> Vec<i16> {
    let head = Body::new().i16(-1).i16(-1).i32(30_000).i32(1).string(topic);
    let request = (0..partitions).fold(head.i32(partitions), |body, index| {
        body.i32(index).bytes(records)
    });
    let mut response = client.ask(PRODUCE, 3, &request);
    let _ = (response.i32(), response.string(), response.i32());
    let error = |_| {
        (
            response.i32(),
            response.i16(),
            response.i64(),
            response.i64(),
        )
            .1
    };
    (0..partitions).map(error).collect()
}
