//! Decides whether shards are pinned, and to which CPUs. Reads and changes nothing.
//!
//! A pinned shard cannot leave a CPU that another process keeps busy, and two nodes would choose the same CPUs. So
//! `auto` pins only if the CPUs were set aside for this process.

use config::ShardPinningMode;

use super::process_cpus::{CpuTopologyEntry, ProcessCpuFacts};

/// The CPUs of a node whose shards are pinned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardCpuAssignment {
    /// All CPUs of the process.
    pub of_process: Vec<usize>,
    /// One for each shard, all different.
    pub of_shards: Vec<usize>,
    /// Those that helper threads and the kernel's workers share.
    pub of_other_threads: Vec<usize>,
    /// For the log.
    pub reason: &'static str,
}

/// Why the scheduler places the shards.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnpinnedShardsReason {
    #[error("chiplog.pin.shards is false")]
    Disabled,
    #[error("num.shards is {shards}, and the process has only {cpus} of the machine's CPUs")]
    TooFewCpus { shards: usize, cpus: usize },
    #[error("the process has no CPUs set aside, so other programs may use the same ones")]
    WholeMachine,
    #[error("the process has the CPUs of its parent, so other programs may use the same ones")]
    Inherited,
    #[error("the pod's QoS class is not Guaranteed, so other pods use the same CPUs")]
    SharedPool,
    #[error("the CPU quota of the process is for {quota} of its {cpus} CPUs")]
    Quota { quota: usize, cpus: usize },
    #[error("the process has {cpus} CPUs and num.shards is {shards}, so others may use the rest")]
    SpareCpus { shards: usize, cpus: usize },
    #[error("the system does not allow it: {0}")]
    Denied(String),
}

/// Chooses a CPU for each of `shards` shards.
pub fn choose_cpus(
    mode: ShardPinningMode,
    shards: usize,
    facts: &ProcessCpuFacts,
) -> Result<ShardCpuAssignment, UnpinnedShardsReason> {
    let (all, cpus) = (&facts.allowed, facts.allowed.len());
    let (isolated, scheduled): (Vec<CpuTopologyEntry>, Vec<_>) =
        all.iter().partition(|cpu| cpu.is_isolated);
    let fits_isolated = isolated.len() >= shards;
    let reason = match mode {
        ShardPinningMode::Never => return Err(UnpinnedShardsReason::Disabled),
        // Two busy shards could be left on one CPU while another is idle.
        _ if shards > cpus => return Err(UnpinnedShardsReason::TooFewCpus { shards, cpus }),
        ShardPinningMode::Always => "chiplog.pin.shards is true",
        ShardPinningMode::Auto => require_own_cpus(facts, shards, fits_isolated)?,
    };
    let numbers = |cpus: &[CpuTopologyEntry]| cpus.iter().map(|cpu| cpu.number).collect();
    let mut of_shards = best_first(if fits_isolated { &isolated } else { all });
    of_shards.truncate(shards);
    Ok(ShardCpuAssignment {
        of_process: numbers(all),
        of_shards,
        // On an isolated CPU a thread would stay with the shard that has started it.
        of_other_threads: numbers(if scheduled.is_empty() {
            all
        } else {
            &scheduled
        }),
        reason,
    })
}

/// Returns what shows that the node has its CPUs to itself.
fn require_own_cpus(
    facts: &ProcessCpuFacts,
    shards: usize,
    fits_isolated: bool,
) -> Result<&'static str, UnpinnedShardsReason> {
    let (cpus, quota) = (facts.allowed.len(), facts.within_quota);
    let is_first_of_core = |cpu: &&CpuTopologyEntry| earlier_siblings(cpu, &facts.allowed) == 0;
    if cpus >= facts.online {
        Err(UnpinnedShardsReason::WholeMachine)
    } else if facts.is_in_shared_pool {
        Err(UnpinnedShardsReason::SharedPool)
    } else if quota < cpus {
        Err(UnpinnedShardsReason::Quota { quota, cpus })
    } else if fits_isolated {
        Ok("the process has an isolated CPU for each")
    } else if facts.is_inherited {
        Err(UnpinnedShardsReason::Inherited)
    } else if shards == cpus {
        Ok("the process has one CPU set aside for each")
    } else if shards == facts.allowed.iter().filter(is_first_of_core).count() {
        Ok("the process has one physical core set aside for each")
    } else {
        Err(UnpinnedShardsReason::SpareCpus { shards, cpus })
    }
}

/// SMT siblings share a core's time, so they come after all physical cores. NUMA nodes are filled one after the
/// other, since shards send each other messages.
fn best_first(cpus: &[CpuTopologyEntry]) -> Vec<usize> {
    let mut sorted = cpus.to_vec();
    sorted.sort_by_cached_key(|cpu| (earlier_siblings(cpu, cpus), cpu.numa_node, cpu.number));
    sorted.iter().map(|cpu| cpu.number).collect()
}

fn earlier_siblings(cpu: &CpuTopologyEntry, among: &[CpuTopologyEntry]) -> usize {
    let siblings = among
        .iter()
        .filter(|it| it.physical_core == cpu.physical_core);
    siblings.filter(|it| it.number < cpu.number).count()
}

#[cfg(test)]
mod tests {
    use config::ShardPinningMode::{Always, Auto, Never};

    use super::UnpinnedShardsReason::*;
    use super::*;

    /// These CPUs of a machine with 16. Siblings are neighbours, the cores alternate between two NUMA nodes, and
    /// 12 to 15 are isolated.
    fn given(cpus: impl IntoIterator<Item = usize>) -> ProcessCpuFacts {
        let entry = |number: usize| CpuTopologyEntry {
            number,
            physical_core: number / 2 * 2,
            numa_node: number / 2 % 2,
            is_isolated: number >= 12,
        };
        let allowed: Vec<_> = cpus.into_iter().map(entry).collect();
        ProcessCpuFacts {
            within_quota: allowed.len(),
            allowed,
            online: 16,
            is_inherited: false,
            is_in_shared_pool: false,
        }
    }

    fn with(mut facts: ProcessCpuFacts, change: fn(&mut ProcessCpuFacts)) -> ProcessCpuFacts {
        change(&mut facts);
        facts
    }

    #[test]
    fn shards_are_pinned_on_request_or_to_cpus_that_are_set_aside() {
        let inherited = |facts| with(facts, |it| it.is_inherited = true);
        let quota_of_two = |facts| with(facts, |it| it.within_quota = 2);
        let burstable = |facts| with(facts, |it| it.is_in_shared_pool = true);
        let without_sysfs = |facts| with(facts, |it| it.online = 0);
        #[rustfmt::skip]
        let cases = [
            ("a developer's machine", Auto, 16, given(0..16), Err(WholeMachine)),
            ("a container with all CPUs, isolated ones too", Auto, 4, given(0..16), Err(WholeMachine)),
            ("no /sys", Auto, 4, without_sysfs(given(4..8)), Err(WholeMachine)),
            ("a shell in a container", Auto, 4, inherited(given(4..8)), Err(Inherited)),
            ("a pod without limits", Auto, 4, burstable(given(4..8)), Err(SharedPool)),
            ("a quota below the set", Auto, 2, quota_of_two(given(4..8)), Err(Quota { quota: 2, cpus: 4 })),
            ("a quota for the whole set", Auto, 2, quota_of_two(given(4..6)), Ok(vec![4, 5])),
            ("an exclusive cpuset", Auto, 4, given(4..8), Ok(vec![4, 6, 5, 7])),
            ("one CPU", Auto, 1, given([3]), Ok(vec![3])),
            ("a shard for each physical core", Auto, 2, given(4..8), Ok(vec![4, 6])),
            ("second siblings only", Auto, 2, given([1, 5]), Ok(vec![1, 5])),
            ("spare CPUs", Auto, 3, given(4..8), Err(SpareCpus { shards: 3, cpus: 4 })),
            ("too many shards", Auto, 5, given(4..8), Err(TooFewCpus { shards: 5, cpus: 4 })),
            ("isolated CPUs", Auto, 3, inherited(given(9..16)), Ok(vec![12, 14, 13])),
            ("too few isolated CPUs", Auto, 3, given([0, 2, 12]), Ok(vec![0, 12, 2])),
            ("one NUMA node first", Always, 4, given(0..12), Ok(vec![0, 4, 8, 2])),
            ("siblings last", Always, 7, given(0..12), Ok(vec![0, 4, 8, 2, 6, 10, 1])),
            ("true despite a quota", Always, 2, quota_of_two(inherited(given(0..12))), Ok(vec![0, 4])),
            ("true with too many shards", Always, 64, given(0..2), Err(TooFewCpus { shards: 64, cpus: 2 })),
            ("false", Never, 4, given(4..8), Err(Disabled)),
        ];
        for (name, mode, shards, facts, expected) in cases {
            let chosen = choose_cpus(mode, shards, &facts).map(|cpus| cpus.of_shards);
            assert_eq!(chosen, expected, "{name}");
        }
    }

    #[test]
    fn other_threads_avoid_isolated_cpus_if_there_are_others() {
        for (cpus, expected) in [(4..7, 4..7), (10..14, 10..12), (12..16, 12..16)] {
            let chosen = choose_cpus(Always, 2, &given(cpus)).unwrap();
            assert_eq!(chosen.of_other_threads, Vec::from_iter(expected));
        }
    }
}
