//! Runs the steps of a task. If a step fails, the command that repeats it is printed.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

/// The variable with the number of tests that a test program runs at once.
pub const TEST_THREADS: &str = "RUST_TEST_THREADS";

/// Cargo's option for messages in JSON on standard output, and the usual ones on standard error.
pub const JSON_MESSAGES: &str = "--message-format=json-render-diagnostics";

/// The reason why a task failed, as a message for its user.
#[derive(Debug)]
pub struct XtaskError(String);

impl XtaskError {
    pub fn new(why: impl Into<String>) -> XtaskError {
        XtaskError(why.into())
    }

    /// Converts the error of an operation on `path`.
    pub fn at<E: fmt::Display>(path: &Path) -> impl FnOnce(E) -> XtaskError {
        move |error| XtaskError(format!("{}: {error}", path.display()))
    }
}

impl fmt::Display for XtaskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Prints `title`, calls `work`, and prints its duration; after a failure also `repeat_with`.
pub fn timed<T>(
    title: &str,
    repeat_with: &str,
    work: impl FnOnce() -> Result<T, XtaskError>,
) -> Result<T, XtaskError> {
    println!("==> {title}");
    let begin = Instant::now();
    let result = work();
    let seconds = begin.elapsed().as_secs_f64();
    match result {
        Ok(value) => {
            println!("    {title}: {seconds:.1} s");
            Ok(value)
        }
        Err(XtaskError(why)) => Err(XtaskError(format!(
            "{title} failed after {seconds:.1} s: {why}\nrepeat with: {repeat_with}"
        ))),
    }
}

/// Runs `cargo` with `arguments` in the workspace's root.
pub fn cargo(arguments: &[&str]) -> Result<(), XtaskError> {
    succeed(cargo_command().args(arguments))
}

/// The Cargo that runs this program, in the workspace's root.
pub fn cargo_command() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(workspace_root());
    command
}

/// A profile of Cargo.
#[derive(Clone, Copy, Debug)]
pub enum CargoProfile {
    Debug,
    Release,
}

/// The absolute path of `CHIPLOG_COMMAND`. Without that variable the command is built.
pub fn chiplog_command(profile: CargoProfile) -> Result<PathBuf, XtaskError> {
    if let Some(command) = std::env::var_os("CHIPLOG_COMMAND") {
        return std::fs::canonicalize(&command).map_err(|error| {
            XtaskError(format!("CHIPLOG_COMMAND={}: {error}", command.display()))
        });
    }
    let (option, path) = match profile {
        CargoProfile::Debug => ("--profile=dev", "debug/chiplog"),
        CargoProfile::Release => ("--release", "release/chiplog"),
    };
    cargo(&["build", option, "--package", "chiplog", "--locked"])?;
    Ok(target_directory().join(path))
}

/// Runs `command` in the workspace's root; a non-zero exit status is a failure.
pub fn succeed(command: &mut Command) -> Result<(), XtaskError> {
    let program = command.get_program().to_string_lossy().into_owned();
    let status = set_test_threads(command)
        .current_dir(workspace_root())
        .status()
        .map_err(|error| XtaskError(format!("cannot start {program}: {error}")))?;
    if status.success() {
        Ok(())
    } else {
        Err(XtaskError(format!("{program} ended with {status}")))
    }
}

/// Runs `command`, and returns its standard output.
pub fn output_of(command: &mut Command) -> Result<String, XtaskError> {
    let program = command.get_program().to_string_lossy().into_owned();
    let ended = command.stderr(Stdio::inherit()).output();
    let ended =
        ended.map_err(|error| XtaskError::new(format!("cannot start {program}: {error}")))?;
    match ended.status.success() {
        true => Ok(String::from_utf8_lossy(&ended.stdout).into_owned()),
        false => Err(XtaskError::new(format!(
            "{program} ended with {}",
            ended.status
        ))),
    }
}

/// Runs a build with [`JSON_MESSAGES`], and returns the executables that it has built or found to be current.
pub fn built_executables(cargo: &mut Command) -> Result<Vec<PathBuf>, XtaskError> {
    let executable = |line: &str| {
        let message: serde_json::Value = serde_json::from_str(line).ok()?;
        Some(PathBuf::from(message["executable"].as_str()?))
    };
    Ok(output_of(cargo)?.lines().filter_map(executable).collect())
}

/// Lets twice as many tests as cores run at once, since most of them wait for servers.
fn set_test_threads(command: &mut Command) -> &mut Command {
    if std::env::var_os(TEST_THREADS).is_none() {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        command.env(TEST_THREADS, (2 * cores).to_string());
    }
    command
}

/// Fails with the message `missing` unless `command`, which prints a version, succeeds.
pub fn require(command: &[&str], missing: &str) -> Result<(), XtaskError> {
    match Command::new(command[0]).args(&command[1..]).output() {
        Ok(output) if output.status.success() => Ok(()),
        _ => Err(XtaskError::new(missing)),
    }
}

/// The root directory of the workspace.
pub fn workspace_root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("tools/xtask/ lies in the workspace's root")
}

/// Cargo's target directory, which contains all downloads.
///
/// It is derived from the path of this program (`target/<profile>/xtask`), so that
/// `CARGO_TARGET_DIR` is respected.
pub fn target_directory() -> PathBuf {
    let program = std::env::current_exe().expect("the system knows this program's path");
    program
        .ancestors()
        .nth(2)
        .expect("xtask lies in target/<profile>")
        .to_path_buf()
}
