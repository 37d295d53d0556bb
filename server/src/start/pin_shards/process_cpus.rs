//! Reads which CPUs the process may use, where they are in the machine, and what shows that others use them too.

use std::fs;
use std::os::unix::process::parent_id;
use std::path::Path;
use std::{env, io, process, thread};

use ring::affinity;

/// What is known about the CPUs of the process.
#[derive(Clone, Debug)]
pub struct ProcessCpuFacts {
    /// Those of its affinity, in ascending order.
    pub allowed: Vec<CpuTopologyEntry>,
    /// The number of the machine's CPUs that are online; 0 if it is unknown.
    pub online: usize,
    /// The number of allowed CPUs that the CFS quota of its control group lets it keep busy.
    pub within_quota: usize,
    /// Whether the parent process has the same affinity.
    pub is_inherited: bool,
    /// Whether it is in a Kubernetes pod whose QoS class is not Guaranteed.
    pub is_in_shared_pool: bool,
}

/// A CPU as the kernel numbers them: one hardware thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CpuTopologyEntry {
    pub number: usize,
    /// The lowest number among it and its SMT siblings.
    pub physical_core: usize,
    pub numa_node: usize,
    /// Whether the scheduler moves no threads to it or from it (`isolcpus`).
    pub is_isolated: bool,
}

impl ProcessCpuFacts {
    /// `system` is `/sys/devices/system`. The calling thread must have the affinity of the process. Blocks.
    pub fn read(system: &Path) -> io::Result<ProcessCpuFacts> {
        let allowed = affinity::cores_of_process(process::id())?;
        // The first process of a container has no parent in it.
        let is_inherited = parent_id() != 0
            && affinity::cores_of_process(parent_id()).is_ok_and(|parent| parent == allowed);
        Ok(ProcessCpuFacts {
            allowed: topology(system, &allowed),
            online: read_list(&system.join("cpu/online")).len(),
            within_quota: thread::available_parallelism()?.get(),
            is_inherited,
            is_in_shared_pool: is_in_shared_pool(),
        })
    }
}

/// The kubelet gives a negative `oom_score_adj` to Guaranteed pods, and a positive one to the other classes. The path
/// of the control group has the class too, but a container does not see it.
fn is_in_shared_pool() -> bool {
    let is_guaranteed =
        || fs::read_to_string("/proc/self/oom_score_adj").is_ok_and(|it| it.starts_with('-'));
    env::var_os("KUBERNETES_SERVICE_HOST").is_some() && !is_guaranteed()
}

/// Where files are missing, each CPU is a physical core of NUMA node 0.
fn topology(system: &Path, cpus: &[usize]) -> Vec<CpuTopologyEntry> {
    let list = |path: &str| read_list(&system.join(path));
    let isolated = list("cpu/isolated");
    let with_cpus = |node| (node, list(&format!("node/node{node}/cpulist")));
    let nodes: Vec<_> = list("node/online").into_iter().map(with_cpus).collect();
    let entry = |&number: &usize| {
        let siblings = list(&format!("cpu/cpu{number}/topology/thread_siblings_list"));
        let node = nodes.iter().find(|(_, cpus)| cpus.contains(&number));
        CpuTopologyEntry {
            number,
            physical_core: siblings.first().copied().unwrap_or(number),
            numa_node: node.map_or(0, |(node, _)| *node),
            is_isolated: isolated.contains(&number),
        }
    };
    cpus.iter().map(entry).collect()
}

/// Reads a list such as `0-3,8`. One that cannot be read is empty.
fn read_list(path: &Path) -> Vec<usize> {
    let range = |text: &str| {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        Some(first.parse::<u16>().ok()?..=last.parse::<u16>().ok()?)
    };
    let text = fs::read_to_string(path).unwrap_or_default();
    let numbers = text.trim().split(',').filter_map(range).flatten();
    numbers.map(usize::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_topology_is_read_from_the_lists_that_exist() {
        let system = tempfile::tempdir().unwrap();
        for (path, text) in [
            ("cpu/isolated", "3,6-7\n"),
            ("cpu/cpu1/topology/thread_siblings_list", "1,5\n"),
            ("cpu/cpu6/topology/thread_siblings_list", "2,6\n"),
            ("cpu/cpu9/topology/thread_siblings_list", "(null)\n"),
            ("node/online", "0,2\n"),
            ("node/node0/cpulist", "0-1,4-5\n"),
            ("node/node2/cpulist", "2-3,6-7\n"),
        ] {
            let path = system.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let found = topology(system.path(), &[1, 6, 8, 9]).into_iter();
        let found: Vec<_> = found
            .map(|it| (it.physical_core, it.numa_node, it.is_isolated))
            .collect();
        assert_eq!(
            found,
            [(1, 0, false), (2, 2, true), (8, 0, false), (9, 0, false)]
        );
    }
}
