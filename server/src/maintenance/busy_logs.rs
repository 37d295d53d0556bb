//! Takes back what only busy logs need: the tails without readers, and the reserved space of one that is
//! quiet or whose disk gets full. Locks the program in memory when the first log is busy.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Once;

use broker::partition::Partition;
use broker::shard::Shard;
use engine::DiskSpace;
use engine::log::Log;
use node::clock;
use ring::{DiskCallKind, MountedFileSystem};

use super::retention::by_disk;

/// The disks whose logs are giving space back. Each has its own task, since it may stall.
#[derive(Default)]
pub struct BusyLogs(Rc<RefCell<Vec<MountedFileSystem>>>);

impl BusyLogs {
    /// To be called about once a second. Returns whether something is left for the next call.
    pub fn check(&self, shard: &Shard) -> bool {
        if shard.is_stopping() {
            return false;
        }
        let (mut partitions, now) = (shard.partitions(), clock::now_ms());
        if partitions
            .iter()
            .any(|it| it.log().is_ok_and(|log| !log.is_quiet(now)))
        {
            lock_program();
        }
        partitions.retain(|it| it.log().is_ok_and(|log| log.has_reserved_space()));
        let is_left =
            engine::expire_copies() | engine::expire_direct_buffers() | !partitions.is_empty();
        for (disk, partitions) in by_disk(partitions) {
            if self.0.borrow().contains(&disk) {
                continue;
            }
            self.0.borrow_mut().push(disk);
            let checked = self.0.clone();
            ring::spawn(async move {
                release_space(disk, partitions).await;
                checked.borrow_mut().retain(|other| *other != disk);
            });
        }
        is_left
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
