//! Measures the p99 of a producer before and while each of three combined nodes is slow in turn.

use std::path::Path;

use generator::Result;
use generator::clock::Nanos;
use rustix::process::Signal;

use crate::broker::{Broker, Setup};
use crate::cluster::{self, NODES, reach};
use crate::options::Options;
use crate::results::Figures;
use crate::side::Side;
use crate::steady_producer::{self, TINY_RECORDS};

pub const BEFORE: &str = "p99 before, ms";
pub const MEANWHILE: &str = "p99 from 10 s on, ms";

/// The slow node runs for this time, and is then stopped for [`STALL`].
const RUN: Nanos = Nanos(20_000_000);
const STALL: Nanos = Nanos(150_000_000);
/// The time that a cluster has to take the node out of the way.
const REACTION: Nanos = Nanos(10_000_000_000);
/// The time for the producer to find the leaders, and to send what has waited for them.
const SETTLING: Nanos = Nanos(3_000_000_000);

/// Passes the result of each run to `keep`.
pub fn measure(
    side: &Side,
    options: &Options,
    dir: &Path,
    mut keep: impl FnMut(Figures) + Send,
) -> Result<()> {
    let mut nodes = steady_producer::start_cluster(side, Setup::default(), dir)?;
    let measured = Nanos((options.seconds * 1e9) as u64);
    let config = steady_producer::config(&nodes);
    steady_producer::beside(side, &config, TINY_RECORDS, |waits| {
        for run in 0..options.runs as usize {
            waits.until(Nanos::now().plus(SETTLING))?;
            let before = waits.p99_ms(Nanos::now(), measured)?;
            let (node, from) = (&mut nodes[run % NODES], Nanos::now().plus(REACTION));
            while Nanos::now() < from.plus(measured) {
                node.process.signal(Signal::STOP);
                STALL.pause();
                node.process.signal(Signal::CONT);
                RUN.pause();
            }
            keep(vec![
                (BEFORE, before),
                (MEANWHILE, waits.p99_ms(from, measured)?),
            ]);
            if !side.is_kafka() {
                end_demotion(node)?;
            }
            cluster::restore_leaders(&nodes)?;
        }
        Ok(())
    })?;
    nodes.into_iter().try_for_each(Broker::remove)
}

/// The node would otherwise return only after 90 s.
fn end_demotion(node: &mut Broker) -> Result<()> {
    node.process.signal(Signal::TERM);
    reach("the node has ended", RUN, || {
        node.process.has_ended().then_some(())
    })?;
    node.start_again()
}
