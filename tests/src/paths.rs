//! Paths and ports: Cargo's target directory, the `chiplog` command, Kafka's jars, free ports.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Mutex, OnceLock};

/// Ports for nodes are below Linux's range for outgoing connections, so that no client uses the
/// port of a node that is about to start.
const FIRST_PORT: u16 = 12_000;
const PORT_COUNT: u16 = 18_000;

/// The directory of the tests in the workspace.
pub fn tests_directory() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Cargo's target directory, derived from the path of the running test.
pub fn target_directory() -> PathBuf {
    profile_directory()
        .parent()
        .expect("a profile's folder lies in target/")
        .to_path_buf()
}

/// The `chiplog` command of the same profile as the running test.
///
/// `CHIPLOG_COMMAND` selects another one, for example of a release build.
pub fn chiplog_command() -> PathBuf {
    if let Some(command) = std::env::var_os("CHIPLOG_COMMAND") {
        return command.into();
    }
    let command = profile_directory().join("chiplog");
    assert!(
        command.exists(),
        "{} is missing: cargo build -p chiplog",
        command.display()
    );
    static LATER: OnceLock<Option<PathBuf>> = OnceLock::new();
    let later = LATER.get_or_init(|| changed_since(&command));
    assert!(
        later.is_none(),
        "{} is older than {}: cargo build -p chiplog",
        command.display(),
        later.as_deref().unwrap_or(Path::new("")).display()
    );
    command
}

/// Returns a source file that is newer than the command. `cargo test` does not rebuild the command
/// for the tests' packages.
fn changed_since(command: &Path) -> Option<PathBuf> {
    let changed = |path: &Path| fs::metadata(path).and_then(|found| found.modified());
    let built = changed(command).ok()?;
    // Cargo's list of source files. Those of a directory that was moved do not exist.
    let list = fs::read_to_string(command.with_extension("d")).ok()?;
    let mut sources = sources_in(&list).into_iter();
    sources.find(|source| changed(source).is_ok_and(|at| at > built))
}

/// Returns the prerequisites of a make rule, in which spaces in paths are escaped by a backslash.
fn sources_in(rule: &str) -> Vec<PathBuf> {
    let Some((_, sources)) = rule.split_once(": ") else {
        return Vec::new();
    };
    let marked = sources.trim_end().replace("\\ ", "\0");
    let paths = marked.split(' ').map(|path| path.replace('\0', " "));
    paths.map(PathBuf::from).collect()
}

/// The class path of Kafka's jars.
pub fn kafka_class_path() -> String {
    class_path("peers/libs", "cargo xtask peers")
}

/// The class path of Kafka 4's jars.
pub fn kafka_4_class_path() -> String {
    class_path("peers/kafka-4/libs", "cargo xtask peers")
}

/// The class path of Kafka 4's jars with Kafka Streams.
pub fn streams_4_class_path() -> String {
    let streams = class_path("peers/streams-4/libs", "cargo xtask peers");
    format!("{}:{streams}", kafka_4_class_path())
}

/// The class path of the jars that `kafka-metadata-shell` needs beside Kafka's.
pub fn shell_class_path() -> String {
    class_path("peers/shell/libs", "cargo xtask peers")
}

fn class_path(folder: &str, download: &str) -> String {
    let libs = target_directory().join(folder);
    assert!(libs.exists(), "{} is missing: {download}", libs.display());
    format!("{}/*", libs.display())
}

/// Removes a partition's directory from a running node atomically, by renaming it; deleting its
/// files one by one fails if the node creates another file. The new name in the log directory has
/// no meaning to the node.
pub fn remove_directory_atomically(partition: &Path) -> io::Result<()> {
    fs::rename(partition, partition.with_file_name("taken away"))
}

/// Returns a port on 127.0.0.1 that is not in use. No other test process of this user gets the same
/// port while this process runs, so that a restarted node can use it again.
pub fn free_port() -> u16 {
    free_ports(&[0])
}

/// Like [`free_port`], for a port from which those at these distances are free.
pub fn free_ports(distances: &[u16]) -> u16 {
    static TAKEN: AtomicU16 = AtomicU16::new(0);
    static LOCKS: Mutex<Vec<File>> = Mutex::new(Vec::new());
    let user = rustix::process::geteuid().as_raw();
    let locks = std::env::temp_dir().join(format!("chiplog-test-ports-{user}"));
    fs::create_dir_all(&locks).expect("a temporary directory can be made");
    let begin = std::process::id() % u32::from(PORT_COUNT);
    let begin = u16::try_from(begin).expect("a remainder of a u16 is one");
    loop {
        let taken = TAKEN.fetch_add(1, Ordering::Relaxed);
        assert!(taken < PORT_COUNT, "all ports for tests are in use");
        let port = FIRST_PORT + (begin + taken) % PORT_COUNT;
        let take = |port: u16| {
            let lock = File::create(locks.join(port.to_string())).expect("writable");
            let is_ours = lock.try_lock().is_ok();
            (is_ours && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()).then_some(lock)
        };
        let taken: Option<Vec<_>> = distances.iter().map(|it| take(port + it)).collect();
        if let Some(taken) = taken {
            LOCKS.lock().expect("lock poisoned").extend(taken);
            return port;
        }
    }
}

fn profile_directory() -> PathBuf {
    let test = std::env::current_exe().expect("the system knows this program's path");
    test.ancestors()
        .nth(5)
        .expect("a test lies in target/<profile>/build/<package>/<hash>/out")
        .to_path_buf()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, SystemTime};

    /// Deleting the files one by one fails if another one appears before the end.
    #[test]
    fn directories_in_use_can_be_removed() {
        for _ in 0..50 {
            let place = tempfile::tempdir().expect("a temporary directory can be made");
            let partition = place.path().join("t-0");
            fs::create_dir(&partition).expect("writable");
            let mut names = (0..).map(|number: u32| partition.join(number.to_string()));
            names.by_ref().take(50).for_each(|name| {
                File::create(name).expect("writable");
            });
            std::thread::scope(|scope| {
                scope.spawn(|| names.find(|name| File::create(name).is_err()));
                let removed = remove_directory_atomically(&partition);
                // Otherwise a failure would let the other thread run on.
                let _ = fs::rename(&partition, place.path().join("failed"));
                removed.expect("nothing prevents it");
            });
        }
    }

    #[test]
    fn outdated_commands_are_detected() {
        let place = tempfile::tempdir().expect("a temporary directory can be made");
        let at = |name: &str| place.path().join(name);
        let built = SystemTime::now() - Duration::from_secs(100);
        for name in ["chiplog", "a.rs", "with space.rs"] {
            let file = fs::File::create(at(name)).expect("writable");
            file.set_modified(built).expect("writable");
        }
        let rule = format!(
            "{0}/chiplog: {0}/a.rs {0}/gone.rs {0}/with\\ space.rs\n",
            place.path().display()
        );
        fs::write(at("chiplog.d"), rule).expect("writable");
        assert_eq!(changed_since(&at("chiplog")), None);
        fs::write(at("with space.rs"), "changed").expect("writable");
        assert_eq!(changed_since(&at("chiplog")), Some(at("with space.rs")));
    }
}
