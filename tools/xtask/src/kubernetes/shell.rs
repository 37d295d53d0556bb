//! Runs the scripts of the task in its directory, and waits for states. Each has a time limit.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use crate::step::{XtaskError, workspace_root};

pub const POLL: Duration = Duration::from_secs(1);
const SCRIPT_TIME_MAX: &str = "15m";
const WAIT_MAX: Duration = Duration::from_mins(10);

/// Returns the standard output. The script finds `tools/deploy` in `$DEPLOY`, and podman's options in `$PODMAN`.
pub fn shell(script: &str) -> Result<String, XtaskError> {
    shell_with(script, &[])
}

/// The same with `arguments` in `$@`.
pub fn shell_with(script: &str, arguments: &[&str]) -> Result<String, XtaskError> {
    let mut command = Command::new("timeout");
    command.args(["--kill-after=10", SCRIPT_TIME_MAX, "bash"]);
    let ended = prepare(&mut command, script, arguments).output();
    let ended = ended.map_err(XtaskError::at(Path::new("timeout")))?;
    let [output, errors] = [&ended.stdout, &ended.stderr].map(|it| String::from_utf8_lossy(it));
    match ended.status.success() {
        true => Ok(output.into_owned()),
        false => Err(XtaskError::new(format!(
            "{} ended with {}:\n{output}{errors}",
            script.trim().lines().next().unwrap_or_default(),
            ended.status
        ))),
    }
}

/// Starts a script whose output goes to the end of `NAME.log`. It ends with the namespaces at the latest.
pub fn start(name: &str, script: &str, arguments: &[&str]) -> Result<Child, XtaskError> {
    let path = format!("{name}.log");
    let spawn = || {
        let log = File::options().create(true).append(true).open(&path)?;
        let mut command = Command::new("bash");
        prepare(&mut command, script, arguments)
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
    };
    spawn().map_err(XtaskError::at(Path::new(&path)))
}

/// Repeats `attempt` until it succeeds. Otherwise returns its last error.
pub fn reach<T>(mut attempt: impl FnMut() -> Result<T, XtaskError>) -> Result<T, XtaskError> {
    let begin = Instant::now();
    loop {
        match attempt() {
            Err(_) if begin.elapsed() < WAIT_MAX => thread::park_timeout(POLL),
            result => return result,
        }
    }
}

pub fn ensure(condition: bool, otherwise: impl Into<String>) -> Result<(), XtaskError> {
    condition
        .then_some(())
        .ok_or_else(|| XtaskError::new(otherwise))
}

/// Requires that `result` is a failure for this `reason`.
pub fn refused(result: Result<String, XtaskError>, reason: &str) -> Result<(), XtaskError> {
    match result {
        Ok(output) => Err(XtaskError::new(format!(
            "expected \"{reason}\", but it succeeded:\n{output}"
        ))),
        Err(error) => ensure(
            error.to_string().contains(reason),
            format!("expected \"{reason}\", but {error}"),
        ),
    }
}

fn prepare<'c>(bash: &'c mut Command, script: &str, arguments: &[&str]) -> &'c mut Command {
    let podman = "podman --root /var/lib/containers/storage --storage-driver overlay --runtime crun --cgroup-manager cgroupfs --events-backend none";
    bash.args(["-euo", "pipefail", "-c", script, "bash"])
        .args(arguments)
        .env("DEPLOY", workspace_root().join("tools/deploy"))
        .env("PODMAN", podman)
        .stdin(Stdio::null())
}
