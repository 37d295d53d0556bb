//! A root file system that a test may change: an overlay in memory, in the test's own namespaces.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use chiplog_tests::own_network;
use chiplog_tests::paths::target_directory;

/// The name of the test's machine, as Docker would give it.
pub const HOST_NAME: &str = "f00dcafe";
/// The search path of programs in Debian and in Docker.
pub const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

const HOSTS: &str = "127.0.0.1 localhost\n127.0.0.2 f00dcafe broker1 node1 controller1\n\
                     127.0.0.3 broker2 node2 controller2\n127.0.0.4 broker3 node3 controller3\n";

const MOUNT: &str = r#"
    mount -t tmpfs -o mode=755 tmpfs "$0"
    cd "$0"
    mkdir upper scratch merged
    mount -t overlay -o "lowerdir=$1,upperdir=upper,workdir=scratch" overlay merged
    cd merged
    mount -t tmpfs -o mode=755 tmpfs dev
    mknod -m 666 dev/null c 1 3
    mknod -m 666 dev/zero c 1 5
    mknod -m 666 dev/random c 1 8
    mknod -m 666 dev/urandom c 1 9
    ln -s /proc/self/fd dev/fd
    ln -s fd/0 dev/stdin
    rm -f etc/hosts
"#;

/// The overlay. It is never unmounted or deleted: it ends with the namespaces.
pub struct OverlayRootFileSystem(PathBuf);

impl OverlayRootFileSystem {
    /// Runs `test` again with its own network and mounts, and returns the overlay of `base` there. In the
    /// original process the result is `None`.
    pub fn enter(test: &str, base: impl FnOnce() -> PathBuf) -> Option<OverlayRootFileSystem> {
        if !rustix::process::geteuid().is_root() {
            test_support::skip("other users and overlays need root");
            return None;
        }
        // It may need the machine's network.
        let base = base();
        if !own_network::enter(test, HOST_NAME, HOSTS) {
            return None;
        }
        let mount_point = target_directory().join("tmp/overlay");
        fs::create_dir_all(&mount_point).expect("writable");
        output_of(
            Command::new("sh")
                .args(["-ec", MOUNT])
                .args([&mount_point, &base]),
        );
        let root = OverlayRootFileSystem(mount_point.join("merged"));
        root.write("/etc/hosts", HOSTS, 0o644);
        Some(root)
    }

    /// The path outside of the overlay for one inside.
    pub fn path(&self, inside: &str) -> PathBuf {
        self.0.join(inside.trim_start_matches('/'))
    }

    /// Creates a file of root with its directories. It appears with its complete content.
    pub fn write(&self, inside: &str, content: impl AsRef<[u8]>, mode: u32) {
        let (path, new) = (self.path(inside), self.path(&format!("{inside}.new")));
        let directory = path.parent().expect("a file is in a directory");
        if !directory.exists() {
            output_of(Command::new("install").arg("-d").arg(directory));
        }
        fs::write(&new, content).expect("writable");
        fs::set_permissions(&new, fs::Permissions::from_mode(mode)).expect("writable");
        fs::rename(new, path).expect("writable");
    }

    pub fn copy(&self, from: impl AsRef<Path>, inside: &str, mode: u32) {
        let from = from.as_ref();
        let content = fs::read(from).unwrap_or_else(|error| panic!("{from:?}: {error}"));
        self.write(inside, content, mode);
    }
}

/// Runs a command that must succeed, and returns its standard output.
pub fn output_of(command: &mut Command) -> String {
    let ended = command.output();
    let ended = ended.unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let (output, errors) = (&ended.stdout, &ended.stderr);
    let (output, errors) = (
        String::from_utf8_lossy(output),
        String::from_utf8_lossy(errors),
    );
    assert!(
        ended.status.success(),
        "{command:?}: {}\n{output}{errors}",
        ended.status
    );
    output.into_owned()
}
