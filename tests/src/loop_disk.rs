//! A file system of its own that a test can freeze or shut down, on a loop device. Needs root.
//!
//! A shell mounts it and takes commands. When the test ends in any way, the shell's input ends, and it thaws and
//! unmounts the file system.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use tempfile::TempDir;

use crate::state::{SOON, reach};

const SCRIPT: &str = r#"
trap '' INT TERM HUP PIPE
PATH=$PATH:/usr/sbin:/sbin
cd "$1" && truncate -s "$3" image && mkfs.$2 -q image > /dev/null && mkdir disk || exit
echo done
mount -o loop image disk || exit
echo done
while read -r command; do eval "$command" >&2 && echo done || echo failed; done
fsfreeze --unfreeze disk 2> /dev/null
umount --lazy disk
"#;

/// A mounted file system.
pub struct LoopDisk {
    shell: Child,
    output: BufReader<ChildStdout>,
    directory: TempDir,
}

/// Keeps a file system frozen until it is dropped. Declare it after the nodes: a process that writes to a frozen
/// file system cannot end.
pub struct FreezeGuard<'a>(&'a mut LoopDisk);

impl LoopDisk {
    /// Creates and mounts a small ext4. If that is not permitted, reports the skip and returns `None`.
    pub fn mount() -> Option<LoopDisk> {
        LoopDisk::mount_of("ext4", 256 << 20)
    }

    /// The same with a size and a type, which options of `mkfs` may follow. The image takes only the space that is written.
    pub fn mount_of(file_system: &str, bytes: u64) -> Option<LoopDisk> {
        LoopDisk::mount_in(&std::env::temp_dir(), file_system, bytes)
    }

    /// Another file system, whose device makes no write while this one is frozen. Drop it first.
    pub fn mount_inner(&self, file_system: &str, bytes: u64) -> Option<LoopDisk> {
        LoopDisk::mount_in(&self.directory.path().join("disk"), file_system, bytes)
    }

    fn mount_in(parent: &Path, file_system: &str, bytes: u64) -> Option<LoopDisk> {
        let directory = TempDir::new_in(parent).expect("a temporary directory can be made");
        let mut command = Command::new("sh");
        command.args(["-c", SCRIPT, "sh"]).arg(directory.path());
        command.args([file_system, &bytes.to_string()]);
        let started = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut shell = started.expect("sh can be started");
        let mut disk = LoopDisk {
            output: BufReader::new(shell.stdout.take().expect("a pipe")),
            shell,
            directory,
        };
        assert!(disk.is_done(), "the image of a file system can be written");
        let is_mounted = disk.is_done();
        if !is_mounted {
            test_support::skip(&format!(
                "{file_system} cannot be mounted from a loop device here"
            ));
        }
        is_mounted.then_some(disk)
    }

    /// The path for a log directory on the file system.
    pub fn log_directory(&self) -> PathBuf {
        self.directory.path().join("disk/data")
    }

    /// Writes all changes to its device.
    pub fn sync(&self) {
        let root = File::open(self.directory.path().join("disk")).expect("it is mounted");
        rustix::fs::syncfs(&root).expect("the file system can be written");
    }

    /// The bytes that `df` shows as available, once all changes are written.
    pub fn available_bytes(&self) -> u64 {
        self.sync();
        let found = rustix::fs::statvfs(self.directory.path().join("disk")).expect("it has a size");
        found.f_bavail * found.f_frsize
    }

    /// The path for a log directory on another file system.
    pub fn other_log_directory(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    /// A value of `log.dirs` with both, the one on this file system first.
    pub fn log_dirs(&self) -> String {
        let (own, other) = (self.log_directory(), self.other_log_directory());
        format!("{},{}", own.display(), other.display())
    }

    /// Blocks all changes of the file system, as a snapshot does.
    pub fn freeze(&mut self) -> FreezeGuard<'_> {
        assert!(
            self.run("fsfreeze --freeze disk"),
            "the file system can be frozen"
        );
        FreezeGuard(self)
    }

    /// Stops the file system without writing its journal or the page cache, as a power loss does.
    pub fn lose_power(&mut self) {
        assert!(
            self.run("xfs_io -x -c shutdown disk"),
            "the file system can be shut down"
        );
    }

    /// Mounts it again, once the kernel has closed the files of its killed users.
    pub fn mount_again(&mut self) {
        reach("an unused file system", SOON, || {
            self.run("umount --quiet disk 2> /dev/null").then_some(())
        });
        // Other tests' mount namespaces may have copies of the mount. Removing its directory ends those.
        assert!(
            self.run("rmdir disk && mkdir disk && mount -o loop image disk"),
            "the file system recovers"
        );
    }

    fn run(&mut self, command: &str) -> bool {
        let input = self.shell.stdin.as_mut().expect("a pipe");
        writeln!(input, "{command}").is_ok() && self.is_done()
    }

    fn is_done(&mut self) -> bool {
        let mut line = String::new();
        self.output.read_line(&mut line).is_ok() && line == "done\n"
    }
}

impl Drop for FreezeGuard<'_> {
    fn drop(&mut self) {
        // After a failure the shell tries again as it ends.
        self.0.run("fsfreeze --unfreeze disk");
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        // Closes the shell's input first.
        let _ = self.shell.wait();
    }
}
