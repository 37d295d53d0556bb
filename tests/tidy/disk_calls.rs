//! Checks that the engine accesses the disk only through one layer, where tests can inject
//! failures, and that the server does not access it.

use crate::sources::{Source, all, assert_none};

/// The files of the layer.
const LAYER: &[&str] = &[
    "engine/src/disk.rs",
    "engine/src/disk/error.rs",
    "engine/src/disk/fault.rs",
    "engine/src/disk/repairs.rs",
    "engine/src/disk/ring_write.rs",
    "engine/src/disk/stamp.rs",
    "engine/src/disk/syncs.rs",
    "engine/src/disk/watch.rs",
];

/// Allowed lines outside the layer, each with a reason.
const EXCEPT: &[(&str, &str)] = &[
    // Locks do not change the disk, and the kernel releases them when the process ends.
    (
        "engine/src/directory/lock.rs",
        "use rustix::fs::{FlockOperation, fcntl_lock};",
    ),
    // Calls the layer.
    ("engine/src/segment/sealed.rs", "self.file_state.open("),
    // Reads certificates and logins at start.
    ("server/zookeeper/src/security.rs", "std::fs::read("),
    // Reads server.properties at start.
    ("server/config/src/file.rs", "std::fs::read"),
    // Reads the memory limits from the kernel.
    (
        "server/node/src/state/memory_budget.rs",
        "fs::read_to_string(",
    ),
    // Only looks whether a file exists, on a helper thread.
    (
        "server/node/src/directories/vanished_directories.rs",
        "std::fs::metadata(",
    ),
    // Reads the CPUs of the process from the kernel, before the shards start and on the main thread.
    (
        "server/src/start/pin_shards/process_cpus.rs",
        "fs::read_to_string(",
    ),
    // Identifies the kernel's boot and a directory, once at start.
    ("server/node/src/entropy.rs", "fs::"),
    // The audit log is in no log directory, and has a thread of its own.
    ("server/node/src/audit/files.rs", "fs::"),
    ("server/node/src/audit/files.rs", "File::options("),
    // Reads /proc/self, on the thread of a scrape.
    ("server/src/monitor/process_samples.rs", "fs::"),
];

/// Functions of std, rustix and libc that access the disk.
const FUNCTIONS: &[&str] = &[
    "File::open",
    "File::create",
    "File::options",
    "rustix::fs::",
    "rustix::io::pread",
    "rustix::io::pwrite",
    "libc::",
];

/// Methods of the files and options of std and ring that access the disk.
const METHODS: &[&str] = &[
    "open",
    "set_len",
    "set_modified",
    "set_permissions",
    "set_times",
    "sync_all",
    "sync_data",
    "fdatasync",
    "fsync",
    "fallocate",
    "sync_range",
    "read_at",
    "read_exact",
    "read_exact_at",
    "read_to_end",
    "read_to_string",
    "read_dir",
    "try_read_at",
    "load_into_cache",
    "write_all",
    "write_all_at",
    "write_at",
    "write_vectored_at",
    "write_vectored_all_at",
    "try_clone",
    "try_clone_std",
    "metadata",
    "symlink_metadata",
    "is_dir",
    "is_file",
    "exists",
    "try_exists",
    "canonicalize",
];

/// Returns whether a line of the engine accesses the disk.
fn bypasses(code: &str) -> bool {
    let method = METHODS
        .iter()
        .any(|method| code.contains(&format!(".{method}(")));
    let truncates = code.contains("file.truncate(");
    method || truncates || calls(code) || code.contains("ring::offload")
}

/// Returns whether a line calls a function that accesses the disk.
fn calls(code: &str) -> bool {
    FUNCTIONS.iter().any(|function| code.contains(function))
        || code.match_indices("fs::").any(|(at, piece)| {
            let before = code[..at].chars().next_back();
            let own = before.is_none_or(|letter| !letter.is_alphanumeric() && letter != '_');
            // Types start with an upper-case letter.
            let next = code[at + piece.len()..].chars().next();
            own && next.is_some_and(|letter| letter.is_ascii_lowercase())
        })
}

#[test]
fn disk_calls_are_recognised() {
    for call in [
        "std::fs::rename(a, b)?;",
        "    fs::remove_file(&path)",
        "let file = File::open(path)?;",
        "OpenOptions::new().write(true).open(path)",
        "            .open(path)?;",
        "file.set_len(0)",
        "rustix::fs::fdatasync(file)",
        "ring::offload(move || x)",
        "iter().map(std::fs::read)",
        "file.truncate(position).await",
        "entry.path().is_dir()",
    ] {
        assert!(bypasses(call), "{call}");
    }
    for other in [
        "use std::fs::{File, OpenOptions};",
        "use std::fs::OpenOptions;",
        "disk::read_exact_at(&file, into, 0)?",
        "bytes.truncate(7);",
        "prefs::open()",
    ] {
        assert!(!bypasses(other), "{other}");
    }
}

#[test]
fn disk_calls_are_only_in_their_layer() {
    let mut faults = Vec::new();
    let mut used = Vec::new();
    for source in all(".rs") {
        let engine = source.path.starts_with("engine/src/");
        let server = [
            "server/src/",
            "server/broker/",
            "server/cluster/",
            "server/logging/",
            "server/node/",
            "server/status/",
            "server/zk_mode/",
            "server/config/",
            "server/zookeeper/",
        ]
        .iter()
        .any(|folder| source.path.starts_with(folder));
        if source.is_test() || LAYER.contains(&source.path.as_str()) {
            continue;
        }
        for (number, code) in Source::code(source.without_tests()) {
            if !(engine && bypasses(code) || server && calls(code)) {
                continue;
            }
            let listed = EXCEPT
                .iter()
                .find(|(path, piece)| *path == source.path && code.contains(piece));
            match listed {
                Some(listed) => used.push(listed),
                None => faults.push(format!(
                    "{}:{number}: {}: use engine/src/disk.rs",
                    source.path,
                    code.trim()
                )),
            }
        }
    }
    let unused = EXCEPT.iter().filter(|listed| !used.contains(listed));
    faults.extend(
        unused.map(|(path, piece)| {
            format!("{path}: no longer contains {piece}, remove the exception")
        }),
    );
    assert_none("disk access outside the layer", &faults);
}
