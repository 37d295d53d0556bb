//! Looks for active segments that another program has cut (`engine/directory/cut_segments`).

use std::rc::Rc;

use broker::partition::Partition;
use broker::shard::Shard;
use engine::log::Log;
use protocol::ids::Uuid;
use ring::DiskCallKind;

use super::retention::by_disk;

/// Checks this shard's logs in a directory, in the background.
pub fn check(shard: &Shard, directory: Uuid) {
    let mut partitions = shard.partitions();
    let is_there = |log: &Log| shard.node.directories.id_of(log) == directory;
    partitions.retain(|it| it.log().is_ok_and(|log| is_there(&log)));
    for (disk, partitions) in by_disk(partitions) {
        let start = |(at, it): (usize, &Rc<Partition>)| {
            Some((at, it.with_log(Log::start_cut_check).ok()??))
        };
        let mut checks = Vec::from_iter(partitions.iter().enumerate().filter_map(start));
        if checks.is_empty() {
            continue;
        }
        let run = move || {
            checks.retain(|(_, it)| it.is_batch_missing());
            checks
        };
        ring::spawn(async move {
            for (at, check) in disk.offload(DiskCallKind::Read, run).await {
                let _ = partitions[at].with_log(|log| log.on_missing_batch(&check));
            }
        });
    }
}
