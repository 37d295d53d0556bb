//! The memory that requests may use: a part of the memory available to the process.
//!
//! That is the machine's memory, or the limit of its control group (v2 or v1) or of a parent group.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The maximum, on machines with much memory.
const REQUESTS_BYTES_MAX: usize = 2 << 30;
/// The divisor of the available memory. Freed memory stays with the process for a while, and logs,
/// groups and the page cache need the rest.
const REQUESTS_SHARE: usize = 8;
/// The limit for unused buffers is the default for requests divided by this, but at most half of their limit.
const CACHED_SHARE: usize = 8;

/// The control group hierarchies with memory limits, and the files that have the limits.
const V2: (&str, &[&str]) = ("sys/fs/cgroup", &["memory.max", "memory.high"]);
const V1: (&str, &[&str]) = ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"]);

/// The memory limits of all shards together.
#[derive(Debug)]
pub struct NodeMemoryLimits {
    /// The limit for requests and their responses.
    pub requests_bytes: usize,
    /// The limit for unused buffers that are kept for later requests.
    pub cached_bytes: usize,
    /// Whether each of the permits to exceed the limit is taken (`broker/shard/memory_admission`).
    pub exceeding: [Arc<AtomicBool>; 4],
}

impl NodeMemoryLimits {
    /// Uses `requests_bytes` if it is set, otherwise a part of the available memory. `root` is `/`
    /// except in tests.
    pub fn new(requests_bytes: Option<usize>, root: &Path) -> NodeMemoryLimits {
        let usable = usable_bytes(root).unwrap_or(usize::MAX);
        let default_bytes = REQUESTS_BYTES_MAX.min(usable / REQUESTS_SHARE);
        let requests_bytes = requests_bytes.unwrap_or(default_bytes);
        NodeMemoryLimits {
            requests_bytes,
            cached_bytes: (default_bytes / CACHED_SHARE).min(requests_bytes / 2),
            exceeding: Default::default(),
        }
    }
}

/// The smallest limit on the memory of the process.
fn usable_bytes(root: &Path) -> Option<usize> {
    let own_groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let limits = own_groups.lines().flat_map(|line| group_limits(root, line));
    limits.chain(machine_bytes(root)).min()
}

/// The limits of one of the process's groups and its parents. `line` is `0::/a/b` for v2 and
/// `4:memory:/a/b` for v1. In a container the group may be the root of the hierarchy, although its
/// path is longer.
fn group_limits(root: &Path, line: &str) -> Vec<usize> {
    let mut fields = line.splitn(3, ':').skip(1);
    let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else {
        return Vec::new();
    };
    let (hierarchy, files) = match controllers {
        "" => V2,
        some if some.split(',').any(|one| one == "memory") => V1,
        _ => return Vec::new(),
    };
    let groups = Path::new(path.trim_start_matches('/')).ancestors();
    let files = groups.flat_map(|group| files.iter().map(move |file| group.join(file)));
    // A file without a limit contains "max", or does not exist.
    let limit = |file| {
        let text = fs::read_to_string(root.join(hierarchy).join(file)).ok()?;
        text.trim().parse().ok()
    };
    files.filter_map(limit).collect()
}

fn machine_bytes(root: &Path) -> Option<usize> {
    let text = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let line = text.lines().find_map(|it| it.strip_prefix("MemTotal:"))?;
    let kib: usize = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// Paths relative to the root, and the contents of the files.
    type Files = [(&'static str, &'static str)];

    /// The budget with these files, on a machine with 32 GiB.
    fn budget(files: &Files) -> NodeMemoryLimits {
        let root = tempfile::tempdir().unwrap();
        let machine = [(
            "proc/meminfo",
            "MemTotal:       33554432 kB\nMemFree: 1 kB\n",
        )];
        for (path, text) in machine.iter().chain(files) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        NodeMemoryLimits::new(None, root.path())
    }

    #[test]
    fn requests_may_use_an_eighth_of_the_memory() {
        let v2 = ("proc/self/cgroup", "0::/pods/a\n");
        let v1 = (
            "proc/self/cgroup",
            "5:cpu:/x\n4:hugetlb,memory:/docker/a\n0::/\n",
        );
        let unlimited = (
            "sys/fs/cgroup/memory/memory.limit_in_bytes",
            "9223372036854771712\n",
        );
        let own = "sys/fs/cgroup/pods/a/memory.max";
        let cases: [(&str, &Files, usize); 8] = [
            ("a large machine", &[], 2048),
            (
                "a small machine",
                &[("proc/meminfo", "MemTotal: 262144 kB\n")],
                32,
            ),
            ("v2", &[v2, (own, "67108864\n")], 8),
            ("v2 without a limit", &[v2, (own, "max\n")], 2048),
            (
                "v2, a limit further out",
                &[
                    v2,
                    (own, "max\n"),
                    ("sys/fs/cgroup/pods/memory.high", "134217728\n"),
                ],
                16,
            ),
            (
                "v2 in a container",
                &[
                    ("proc/self/cgroup", "0::/\n"),
                    ("sys/fs/cgroup/memory.max", "67108864"),
                ],
                8,
            ),
            (
                "v1",
                &[
                    v1,
                    unlimited,
                    (
                        "sys/fs/cgroup/memory/docker/a/memory.limit_in_bytes",
                        "67108864",
                    ),
                ],
                8,
            ),
            (
                "v1 in a container",
                &[
                    v1,
                    ("sys/fs/cgroup/memory/memory.limit_in_bytes", "67108864"),
                ],
                8,
            ),
        ];
        for (name, files, requests_mib) in cases {
            let budget = budget(files);
            assert_eq!(budget.requests_bytes, requests_mib * MIB, "{name}");
            assert_eq!(budget.cached_bytes, requests_mib * MIB / 8, "{name}");
        }
    }

    #[test]
    fn a_configured_limit_is_used() {
        let given = NodeMemoryLimits::new(Some(7), Path::new("/"));
        assert_eq!(given.requests_bytes, 7);
    }
}
