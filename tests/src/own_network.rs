//! Runs a test in its own network namespace and with its own host name, for nodes that listen on
//! all addresses.

use std::env;
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

/// Set in the process in the new namespace.
const INSIDE: &str = "CHIPLOG_TEST_OWN_NETWORK";

/// Runs `test`, which calls this function, again in a process with its own network, mounts and host
/// name, and with `hosts` as its /etc/hosts. Returns true in the new process; in the original one
/// the test is finished, and its output was printed as it came.
pub fn enter(test: &str, host_name: &str, hosts: &str) -> bool {
    if env::var_os(INSIDE).is_some() {
        return true;
    }
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let file = directory.path().join("hosts");
    fs::write(&file, hosts).expect("writable");
    let mut command = Command::new("unshare");
    if !rustix::process::geteuid().is_root() {
        command.arg("--map-root-user");
    }
    let begin = "ip link set lo up && hostname \"$0\" && mount --bind \"$1\" /etc/hosts";
    let script = format!("exec 2>&1 && {begin} && shift && exec \"$@\"");
    command.args(["--net", "--mount", "--uts", "sh", "-c", &script, host_name]);
    command
        .arg(&file)
        .arg(env::current_exe().expect("a program"));
    command
        .args(["--exact", test, "--nocapture"])
        .env(INSIDE, "1");
    let spawned = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
    let mut child = spawned.expect("unshare is installed");
    let mut has_passed = false;
    for line in BufReader::new(child.stdout.take().expect("a pipe")).split(b'\n') {
        let line = line.expect("the pipe is readable");
        let line = String::from_utf8_lossy(&line);
        has_passed |= line.contains("1 passed");
        println!("{line}");
    }
    let status = child.wait().expect("the process is a child");
    assert!(
        status.success() && has_passed,
        "{test} failed in its own network: {status}"
    );
    false
}
