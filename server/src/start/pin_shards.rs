//! Pins each shard to a CPU of its own (`chiplog.pin.shards`): `process_cpus` reads what the process was given, and
//! `choose_cpus` decides.
//!
//! Invariant: the main thread is never pinned or moved, so its affinity shows when the CPUs of the process change.

mod choose_cpus;
mod process_cpus;

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;
use std::{io, process};

use ring::affinity;

pub(super) use self::choose_cpus::ShardCpuAssignment;
use broker::shard::{Shard, ShardId};
use config::ShardPinningMode;
use node::SharedNodeState;

use self::choose_cpus::{UnpinnedShardsReason, choose_cpus};
use self::process_cpus::ProcessCpuFacts;

/// How often a node that has started with pinned shards looks at its CPUs.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Decides and logs whether the shards are pinned, and if so moves the other threads to their CPUs. Blocks.
pub(super) fn plan(node: &SharedNodeState) -> Option<ShardCpuAssignment> {
    plan_after(node, None)
}

/// `change` numbers the changes of the process's CPUs. Without it, the line about a return to an earlier state would be
/// suppressed as a repeat.
fn plan_after(node: &SharedNodeState, change: Option<u64>) -> Option<ShardCpuAssignment> {
    let mode = node.config.pin_shards;
    match decide(mode, node.shards) {
        Ok(cpus) => {
            affinity::share_cores(&cpus.of_other_threads);
            tracing::info!(cpus = ?cpus.of_shards, change, "shards are pinned, because {}", cpus.reason);
            Some(cpus)
        }
        Err(reason) if mode == ShardPinningMode::Always => {
            tracing::warn!(
                change,
                "shards are not pinned although chiplog.pin.shards is true: {reason}"
            );
            None
        }
        Err(reason) => {
            tracing::info!(change, "shards are not pinned, because {reason}");
            None
        }
    }
}

fn decide(
    mode: ShardPinningMode,
    shards: usize,
) -> Result<ShardCpuAssignment, UnpinnedShardsReason> {
    let denied = |error: io::Error| UnpinnedShardsReason::Denied(error.to_string());
    let facts = ProcessCpuFacts::read(Path::new("/sys/devices/system")).map_err(denied)?;
    let cpus = choose_cpus(mode, shards, &facts)?;
    // A sandbox may deny the call. A thread of its own tries it, so that the log says what the shards then do.
    let first = cpus.of_shards[0];
    let trial = affinity::spawn_unpinned("pin-trial", move || affinity::pin_to(first));
    let outcome = trial.and_then(|it| it.join().expect("a panic ends the process"));
    outcome.map(|()| cpus).map_err(denied)
}

/// Pins the calling thread, which is that of shard `id`.
pub(super) fn pin(cpus: &ShardCpuAssignment, id: ShardId) {
    let cpu = cpus.of_shards[id.0];
    if let Err(error) = affinity::pin_to(cpu) {
        tracing::warn!(shard = id.0, cpu, %error, "could not pin a shard; it runs on any CPU");
    }
}

/// Decides again whenever the CPUs of the process are no longer the `known` ones. A new cpuset undoes some or all pins,
/// depending on the kernel, and threads that have set their affinity would not get added CPUs.
pub(super) async fn follow_cpus_forever(shard: Rc<Shard>, mut known: Vec<usize>) {
    let mut change = 0_u64;
    loop {
        ring::timer::sleep(CHECK_INTERVAL).await;
        match affinity::cores_of_process(process::id()) {
            Ok(cpus) if cpus != known => known = cpus,
            _ => continue,
        }
        change += 1;
        tracing::info!(cpus = ?known, change, "the CPUs of the process have changed");
        let (node, given) = (shard.node.clone(), known.clone());
        let planned = ring::offload_concurrent(move || {
            affinity::share_cores(&given);
            plan_after(&node, Some(change))
        });
        let planned = planned.await;
        for to in shard.ids() {
            let planned = planned.clone();
            shard.post_to(to, move |there| {
                affinity::update_kernel_workers();
                if let Some(cpus) = planned {
                    pin(&cpus, there.id);
                }
            });
        }
    }
}
