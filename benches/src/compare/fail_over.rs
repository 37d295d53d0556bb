//! Measures the longest wait of a librdkafka producer while each of three combined nodes fails in turn.
//!
//! The nodes have their default timeouts.

use std::path::Path;

use generator::Result;
use generator::clock::Nanos;
use rdkafka::ClientConfig;
use rustix::process::Signal;

use crate::broker::{Broker, Setup};
use crate::cluster::{self, NODES, reach};
use crate::results::Figures;
use crate::side::Side;
use crate::steady_producer::{self, TINY_RECORDS, Waits};

pub const AFTER_KILL: &str = "longest wait after kill -9, s";
pub const AFTER_FREEZE: &str = "longest wait after SIGSTOP, s";
pub const AFTER_STOP: &str = "longest wait after SIGTERM, s";

/// How long all partitions take records before a failure, and how long a node that has ended stays away at least.
const QUIET: Nanos = Nanos(1_000_000_000);
/// The default session timeout. A node that returns earlier was suspected falsely, and later suspicions would back off.
const FROZEN_MIN: Nanos = Nanos(9_000_000_000);
const POLL_INTERVAL: Nanos = Nanos(10_000_000);

/// Lets a node fail `runs` times in each way, and passes each result to `keep`.
pub fn measure(
    side: &Side,
    runs: u32,
    dir: &Path,
    mut keep: impl FnMut(Figures) + Send,
) -> Result<()> {
    let mut nodes = steady_producer::start_cluster(side, Setup::default(), dir)?;
    for (name, signal) in [
        (AFTER_KILL, Signal::KILL),
        (AFTER_FREEZE, Signal::STOP),
        (AFTER_STOP, Signal::TERM),
    ] {
        steady_producer::beside(side, &config(&nodes, signal), TINY_RECORDS, |waits| {
            (0..runs as usize).try_for_each(|run| {
                let longest = fail(&mut nodes, run % NODES, signal, waits)?;
                keep(vec![(name, longest.seconds())]);
                Ok(())
            })
        })?;
    }
    nodes.into_iter().try_for_each(Broker::remove)
}

/// A frozen node keeps its connections, so only a producer with the manual's short timeouts leaves it in time.
fn config(nodes: &[Broker], signal: Signal) -> ClientConfig {
    let mut config = steady_producer::config(nodes);
    if signal == Signal::STOP {
        let mut blocks = include_str!("../../../docs/fail_over.md").split("```properties\n");
        let lines = blocks.nth(1).expect("the page has them").lines();
        for (key, value) in lines.map_while(|it| it.split_once('=')) {
            config.set(key, value);
        }
    }
    config
}

/// Sends a signal to a node, and brings the node back once the others have taken over. Returns the longest wait.
fn fail(nodes: &mut [Broker], index: usize, signal: Signal, waits: &Waits) -> Result<Nanos> {
    waits.longest_until(Nanos::now().plus(QUIET))?;
    let (node, begun) = (&mut nodes[index], Nanos::now());
    node.process.signal(signal);
    let longest;
    if signal == Signal::STOP {
        longest = waits.longest_until(begun.plus(FROZEN_MIN))?;
        node.process.signal(Signal::CONT);
    } else {
        reach("the node has ended", POLL_INTERVAL, || {
            node.process.has_ended().then_some(())
        })?;
        longest = waits.longest_until(Nanos::now().max(begun.plus(QUIET)))?;
        node.start_again()?;
    }
    cluster::restore_leaders(nodes)?;
    Ok(longest)
}
