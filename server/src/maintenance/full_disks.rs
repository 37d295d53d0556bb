//! Keeps the reserve of each log directory's disk (`engine/disk/reserves`), and says when it takes no records.

use std::sync::Arc;
use std::time::Duration;

use engine::reserves::space;
use node::directories::LogDirectories;
use protocol::ids::Uuid;
use ring::{DiskCallKind, MountedFileSystem};

const INTERVAL: Duration = Duration::from_secs(1);

/// Starts a timer for each directory, so that a stalled disk holds back only its own.
pub fn start(directories: &Arc<LogDirectories>) {
    for (id, disk) in directories.disks() {
        ring::spawn(check_until_offline(directories.clone(), id, disk));
    }
}

async fn check_until_offline(directories: Arc<LogDirectories>, id: Uuid, disk: MountedFileSystem) {
    let mut was_full = false;
    while !directories.has_failed(id) {
        let shared = directories.clone();
        let checked = disk.offload(DiskCallKind::Read, move || {
            space::check(disk, shared.path_of(id))
        });
        // `directory_presence` reports a directory that cannot be read.
        let is_full = checked.await.unwrap_or(was_full);
        let directory = directories.path_of(id).display();
        match (was_full, is_full) {
            (false, true) => tracing::error!(
                %directory,
                "the disk is full, and takes no records until space is freed. Reading, retention and deleting topics go on"
            ),
            (true, false) => {
                tracing::info!(%directory, "the disk has free space, and takes records again")
            }
            _ => {}
        }
        was_full = is_full;
        ring::timer::sleep(INTERVAL).await;
    }
}
