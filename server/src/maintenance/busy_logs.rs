//! Takes back what only busy logs need: the tails without readers, and the reserved space of one that is
//! quiet or whose disk gets full. Locks the program in memory when the first log is busy.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Once;
use std::time::Duration;

use broker::partition::Partition;
use broker::shard::Shard;
use engine::DiskSpace;
use engine::log::Log;
use node::clock;
use ring::{DiskCallKind, MountedFileSystem};

use super::retention::by_disk;

const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the node stops. Each disk has its own task, since it may stall.
pub async fn watch_forever(shard: Rc<Shard>) {
    let checked: Rc<RefCell<Vec<MountedFileSystem>>> = Rc::default();
    while !shard.is_stopping() {
        let mut partitions = shard.partitions();
        let now = clock::now_ms();
        if partitions
            .iter()
            .any(|it| it.log().is_ok_and(|log| !log.is_quiet(now)))
        {
            lock_program();
        }
        engine::expire_copies();
        partitions.retain(|it| it.log().is_ok_and(|log| log.has_reserved_space()));
        for (disk, partitions) in by_disk(partitions) {
            if checked.borrow().contains(&disk) {
                continue;
            }
            checked.borrow_mut().push(disk);
            let checked = checked.clone();
            ring::spawn(async move {
                release_space(disk, partitions).await;
                checked.borrow_mut().retain(|other| *other != disk);
            });
        }
        ring::timer::sleep(INTERVAL).await;
    }
}

async fn release_space(disk: MountedFileSystem, partitions: Vec<Rc<Partition>>) {
    let Ok(directory) = partitions[0].log().map(|log| log.directory().to_owned()) else {
        return;
    };
    let space = disk.offload(DiskCallKind::Read, move || DiskSpace::of(&directory));
    let is_short = space.await.is_ok_and(|space| space.is_short());
    for partition in partitions {
        let is_due =
            |log: &Log| (is_short && log.has_reserved_blocks()) || log.is_quiet(clock::now_ms());
        if partition.log().is_ok_and(|log| is_due(&log)) {
            partition.release_space();
        }
    }
}

fn lock_program() {
    static ONCE: Once = Once::new();
    let lock = || {
        if let Err(error) = ring::program_pages::lock() {
            tracing::info!(
                %error,
                "could not lock the program in memory, so requests may pause when memory is short; \
                 raise the limit on locked memory (ulimit -l) to 64 MiB"
            );
        }
    };
    ONCE.call_once(|| drop(ring::offload_concurrent(lock)));
}
