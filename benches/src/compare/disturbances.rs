//! `--disturb`: what a cluster must bear without an election. Busy loops take its CPU time, its nodes pause in turn,
//! and some of their packets are lost.

use std::io::Write;
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use generator::admin_client::BenchAdminClient;
use generator::clock::Nanos;
use generator::{BenchError, IoErrorContextExt, Result};
use protocol::messages::describe_quorum::{
    DescribeQuorumRequest, RequestPartitionData, RequestTopicData,
};
use protocol::messages::metadata::MetadataRequest;
use rustix::process::{Pid, Signal, kill_process};

use crate::broker::Broker;
use crate::cluster::reach;
use crate::results::Figures;

const BUSY_LOOPS: usize = 4;
const PAUSE: Nanos = Nanos(1_000_000_000);
/// The number of times as long as a pause for which all nodes run after it.
const PAUSES_BETWEEN: usize = 9;
/// One of this many packets is lost.
const LOSS_ONE_IN: u32 = 100;
const POLL_INTERVAL: Nanos = Nanos(50_000_000);

/// Calls `measure` during the disturbances. Also returns their numbers, and those of the elections meanwhile.
pub fn beside<T>(nodes: &[Broker], measure: impl FnOnce() -> Result<T>) -> Result<(T, Figures)> {
    let before = Epochs::at(nodes[0].address)?;
    let brokers = nodes.iter().map(|node| node.address.port());
    let loss = PacketLoss::start(brokers.chain(before.controller_ports.iter().copied()))?;
    let is_over = AtomicBool::new(false);
    let (measured, pauses) = thread::scope(|scope| {
        for _ in 0..BUSY_LOOPS {
            scope.spawn(|| while !std::hint::black_box(is_over.load(Ordering::Relaxed)) {});
        }
        let pauses = scope.spawn(|| pause_in_turn(nodes, &is_over));
        let measured = measure();
        is_over.store(true, Ordering::Relaxed);
        (measured, pauses.join().expect("it does not panic"))
    });
    let (measured, pauses, lost) = (measured?, pauses?, loss.count()?);
    drop(loss);
    let after = Epochs::at(nodes[0].address)?;
    let figures = vec![
        ("pauses", f64::from(pauses)),
        ("lost packets", f64::from(lost)),
        ("quorum elections", f64::from(after.quorum - before.quorum)),
        (
            "partition elections",
            f64::from(after.partitions - before.partitions),
        ),
    ];
    Ok((measured, figures))
}

/// Returns the number of pauses.
fn pause_in_turn(nodes: &[Broker], is_over: &AtomicBool) -> Result<u32> {
    let mut pauses = 0;
    for node in nodes.iter().cycle() {
        let pid = Pid::from_raw(node.pid() as i32).expect("a child has an id");
        kill_process(pid, Signal::STOP).context("pausing a node")?;
        PAUSE.pause();
        kill_process(pid, Signal::CONT).context("resuming a node")?;
        pauses += 1;
        for _ in 0..PAUSES_BETWEEN {
            if is_over.load(Ordering::Relaxed) {
                return Ok(pauses);
            }
            PAUSE.pause();
        }
    }
    Ok(pauses)
}

/// The numbers that each election raises.
struct Epochs {
    quorum: i32,
    /// The sum of all partitions' leader epochs.
    partitions: i32,
    controller_ports: Vec<u16>,
}

impl Epochs {
    fn at(broker: SocketAddr) -> Result<Self> {
        let mut broker = BenchAdminClient::connect_to(broker)?;
        let request = DescribeQuorumRequest {
            topics: vec![RequestTopicData {
                topic_name: "__cluster_metadata".into(),
                partitions: vec![RequestPartitionData { partition_index: 0 }],
            }],
        };
        let quorum = broker.call(&request)?;
        let mut results = quorum.topics.iter().flat_map(|it| &it.partitions);
        let Some(led) = results.find(|it| it.error_code == 0) else {
            return Err(BenchError::Broken("the quorum has no leader".to_owned()));
        };
        let all = broker.call(&MetadataRequest {
            topics: None,
            ..MetadataRequest::default()
        })?;
        let partitions = all.topics.iter().flat_map(|it| &it.partitions);
        let listeners = quorum.nodes.iter().flat_map(|it| &it.listeners);
        Ok(Self {
            quorum: led.leader_epoch,
            partitions: partitions.map(|it| it.leader_epoch).sum(),
            controller_ports: listeners.map(|it| it.port).collect(),
        })
    }
}

/// A table of nftables that drops packets from and to some ports of the loopback interface. It belongs to a process of
/// `nft`, so the kernel removes it even if this program is killed.
struct PacketLoss {
    nft: Child,
    table: String,
}

impl PacketLoss {
    fn start(ports: impl Iterator<Item = u16>) -> Result<Self> {
        let doing = "running nft, which --disturb needs";
        let ports = ports.map(|it| it.to_string()).collect::<Vec<_>>().join(",");
        let rule = |end| {
            format!(
                "iif lo tcp {end} {{ {ports} }} numgen random mod {LOSS_ONE_IN} 0 counter name lost drop;"
            )
        };
        let (from, to) = (rule("sport"), rule("dport"));
        let mut command = Command::new("nft");
        command.arg("--interactive").stdin(Stdio::piped());
        let mut loss = Self {
            nft: command.stdout(Stdio::null()).spawn().context(doing)?,
            table: format!("bench_compare_{}", std::process::id()),
        };
        let (input, table) = (loss.nft.stdin.as_mut().expect("a pipe"), &loss.table);
        writeln!(
            input,
            "add table inet {table} {{ flags owner; counter lost {{ }}; \
             chain input {{ type filter hook input priority 0; {from} {to} }}; }}"
        )
        .context(doing)?;
        // Without the right to change the rules this fails at once.
        list(&["tables"])?;
        reach("nft drops packets", POLL_INTERVAL, || loss.count().ok())?;
        Ok(loss)
    }

    /// The number of packets that were dropped.
    fn count(&self) -> Result<u32> {
        let listing = list(&["counter", "inet", &self.table, "lost"])?;
        let mut words = listing.split_whitespace().skip_while(|it| *it != "packets");
        let count = words.nth(1).and_then(|it| it.parse().ok());
        count.ok_or_else(|| BenchError::Unusable(format!("nft lists no counter: {listing}")))
    }
}

impl Drop for PacketLoss {
    fn drop(&mut self) {
        // Closes its input first.
        let _ = self.nft.wait();
    }
}

fn list(what: &[&str]) -> Result<String> {
    let output = Command::new("nft").arg("list").args(what).output();
    let output = output.context("running nft")?;
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    match output.status.success() {
        true => Ok(text(&output.stdout)),
        false => Err(BenchError::Unusable(format!(
            "nft failed; --disturb needs root: {}",
            text(&output.stderr).trim_end()
        ))),
    }
}
