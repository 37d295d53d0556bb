//! What each shard of a chiplog broker has used, from /proc/PID/task.
//!
//! A shard is its thread `shard-N` and the kernel's workers for its ring, which are named `iou-wrk-` and that thread's
//! id. A worker that ends between two readings is missing from the second; workers end only after seconds without work.

use std::collections::HashMap;
use std::{fs, io};

use generator::clock::Nanos;

/// The CPU time and the writes of a shard or a thread.
#[derive(Clone, Copy, Debug, Default)]
pub struct BrokerShardUsage {
    pub cpu: Nanos,
    /// The size of the pages of files that it changed.
    pub written_bytes: u64,
}

/// One reading of a broker's shards: for each thread's id, its shard and its usage.
pub struct BrokerShardThreadsReading(HashMap<String, (usize, BrokerShardUsage)>);

impl BrokerShardThreadsReading {
    /// Reads the threads of the process `pid`.
    pub fn of(pid: u32) -> io::Result<Self> {
        let mut threads = HashMap::new();
        for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
            let thread = thread?;
            // A read fails if the thread has ended meanwhile.
            let read = |file| fs::read_to_string(thread.path().join(file)).unwrap_or_default();
            let number = |text: Option<&str>| text.and_then(|it| it.parse().ok()).unwrap_or(0);
            let (schedstat, io) = (read("schedstat"), read("io"));
            let written = io.lines().find_map(|it| it.strip_prefix("write_bytes: "));
            let usage = BrokerShardUsage {
                cpu: Nanos(number(schedstat.split(' ').next())),
                written_bytes: number(written),
            };
            let id = thread.file_name().to_string_lossy().into_owned();
            threads.insert(id, (read("comm").trim_end().to_owned(), usage));
        }
        let shard_of = |name: &str| -> Option<usize> {
            let owner = match name.strip_prefix("iou-wrk-") {
                Some(id) => threads.get(id)?.0.as_str(),
                None => name,
            };
            owner.strip_prefix("shard-")?.parse().ok()
        };
        let of_shards = (threads.iter())
            .filter_map(|(id, (name, usage))| Some((id.clone(), (shard_of(name)?, *usage))));
        Ok(Self(of_shards.collect()))
    }

    /// What each shard has used since `earlier`, in the order of their numbers.
    pub fn since(&self, earlier: &Self) -> Vec<BrokerShardUsage> {
        let shards = self.0.values().map(|(shard, _)| shard + 1).max();
        let mut used = vec![BrokerShardUsage::default(); shards.unwrap_or(0)];
        for (id, (shard, now)) in &self.0 {
            let (_, before) = earlier.0.get(id).copied().unwrap_or_default();
            let sum = &mut used[*shard];
            sum.cpu = sum.cpu.plus(now.cpu.since(before.cpu));
            sum.written_bytes += now.written_bytes.saturating_sub(before.written_bytes);
        }
        used
    }
}
