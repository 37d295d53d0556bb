//! Fills the disk of a node with a file, as another program would.

use std::fs::File;
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate, fstatvfs};

use crate::node::Node;
use crate::state::{SOON, reach};

/// The file.
#[derive(Debug)]
pub struct Ballast(File);

impl Ballast {
    /// Returns when the node takes no records in this log directory. A disk of up to 256 MiB has 3 MiB for
    /// groups and transactions then.
    pub fn fill(node: &Node, directory: &Path) -> Ballast {
        let ballast = Ballast(File::create(directory.join("ballast")).expect("writable"));
        // The node may still free the space of segments that it has deleted.
        reach("the node logs that the disk is full", SOON, || {
            ballast.leave(1 << 20);
            node.output().contains("the disk is full").then_some(())
        });
        ballast
    }

    /// Like [`Ballast::fill`], but leaves only what the node has reserved.
    pub fn fill_completely(node: &Node, directory: &Path) -> Ballast {
        let ballast = Ballast::fill(node, directory);
        ballast.leave(0);
        ballast
    }

    /// The node may write meanwhile, so each step takes only a part.
    fn leave(&self, free_bytes: u64) {
        loop {
            let disk = fstatvfs(&self.0).expect("the disk is mounted");
            let excess = (disk.f_bavail * disk.f_frsize).saturating_sub(free_bytes);
            if excess == 0 {
                return;
            }
            let end = self.0.metadata().expect("the file exists").len();
            let step = excess.div_ceil(2).next_multiple_of(disk.f_frsize);
            match fallocate(&self.0, FallocateFlags::empty(), end, step) {
                Ok(()) | Err(rustix::io::Errno::NOSPC) => {}
                Err(error) => panic!("cannot fill the disk: {error}"),
            }
        }
    }
}
