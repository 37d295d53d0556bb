//! Runs the programs of a check side by side, and reports what each one took.
//!
//! The output of a program is kept in target/check, and printed if the program fails.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::thread;
use std::time::Instant;

use rustix::process::{Pid, WaitId, WaitIdOptions, nice, waitid};
use test_support::SKIPPED;

use crate::step::{TEST_THREADS, XtaskError, target_directory};

/// The number of test programs at a time, each with one test for each core. Most tests wait for
/// servers. With more at a time, sessions expire.
const PROGRAMS_AT_A_TIME: usize = 2;

/// A tenth of the usual share of a CPU.
const BACKGROUND_NICENESS: i32 = 10;

/// The unit of the times in /proc.
const TICKS_PER_SECOND: f64 = 100.0;

/// One run of a program.
#[derive(Debug)]
pub struct Job {
    /// The name in the report and of the file with the output.
    pub name: String,
    /// The program with its arguments and variables.
    pub command: Command,
    /// The command line that repeats the run.
    pub repeat_with: String,
}

/// The jobs of a check.
#[derive(Debug)]
pub struct Schedule {
    /// These run one by one, before all others.
    pub exclusive: Vec<Job>,
    /// These start in this order, [`PROGRAMS_AT_A_TIME`] at a time.
    pub queued: Vec<Job>,
    /// These run one by one beside the queued jobs with a low priority, mostly while those wait for servers.
    /// Those that are left after the queued jobs run like them, since a busy machine has no time to spare.
    pub background: Vec<Job>,
}

/// Runs all jobs, and lists the tests that were skipped. Those are failures too where `CI` is set.
pub fn run(schedule: Schedule) -> Result<(), XtaskError> {
    let skipped = run_in(&target_directory().join("check"), schedule)?;
    println!("{} tests skipped", skipped.len());
    skipped.iter().for_each(|test| println!("    {test}"));
    if !skipped.is_empty() && std::env::var_os("CI").is_some() {
        return Err(XtaskError::new("CI is set, so no test may be skipped"));
    }
    Ok(())
}

/// Returns the skipped tests. The failure lists the jobs that failed.
fn run_in(outputs: &Path, schedule: Schedule) -> Result<Vec<String>, XtaskError> {
    fs::create_dir_all(outputs).map_err(XtaskError::at(outputs))?;
    println!("==> tests, with output in {}", outputs.display());
    let (failures, skipped) = (Mutex::new(Vec::new()), Mutex::new(Vec::new()));
    let run_job = |job| match run_and_report(job, outputs) {
        Ok(tests) => skipped.lock().expect("lock poisoned").extend(tests),
        Err(why) => failures
            .lock()
            .expect("lock poisoned")
            .push(why.to_string()),
    };
    schedule.exclusive.into_iter().for_each(run_job);
    let queue = Mutex::new(schedule.queued.into_iter());
    let background = Mutex::new(schedule.background.into_iter());
    let next_background = || background.lock().expect("lock poisoned").next();
    let next_queued = || queue.lock().expect("lock poisoned").next();
    let next = || next_queued().or_else(next_background);
    let first_background = next_background().into_iter();
    thread::scope(|scope| {
        scope.spawn(|| {
            // On Linux the priority belongs to this thread, and the processes that it starts inherit it.
            // If it cannot be lowered, the jobs only compete with the others.
            let _ = nice(BACKGROUND_NICENESS);
            first_background
                .chain(std::iter::from_fn(next_background))
                .for_each(run_job);
        });
        for _ in 0..PROGRAMS_AT_A_TIME {
            scope.spawn(|| std::iter::from_fn(next).for_each(run_job));
        }
    });
    let failures = failures.into_inner().expect("lock poisoned");
    if failures.is_empty() {
        return Ok(skipped.into_inner().expect("lock poisoned"));
    }
    Err(XtaskError::new(format!("failed:\n{}", failures.join("\n"))))
}

fn run_and_report(mut job: Job, outputs: &Path) -> Result<Vec<String>, XtaskError> {
    let name = &job.name;
    let path = outputs.join(name.replace(['/', ':', ' '], "-") + ".log");
    let begin = Instant::now();
    let (status, cpu_seconds) = run_to_file(&mut job.command, &path)
        .map_err(|error| XtaskError::new(format!("  {name} cannot be run: {error}")))?;
    let seconds = begin.elapsed().as_secs_f64();
    let times = format!("{name:<44} {seconds:6.1} s, CPU {cpu_seconds:6.1} s");
    let output = fs::read(&path).map_err(XtaskError::at(&path))?;
    let output = String::from_utf8_lossy(&output);
    if status.success() {
        println!("    {times}");
        let skips = output.lines().filter_map(|it| it.split_once(SKIPPED));
        return Ok(skips.map(|(_, test)| format!("{name}: {test}")).collect());
    }
    let failure = format!("  {name}: {status}\n    repeat with: {}", job.repeat_with);
    println!("    {times}  FAILED\n{output}\n{failure}");
    Err(XtaskError::new(failure))
}

/// Returns the exit status and the CPU seconds. The output goes to a file, because a server that
/// outlives a failed test would keep a pipe open.
fn run_to_file(command: &mut Command, path: &Path) -> io::Result<(ExitStatus, f64)> {
    let output = File::create(path)?;
    if std::env::var_os(TEST_THREADS).is_none() {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        command.env(TEST_THREADS, cores.max(2).to_string());
    }
    let mut child = command
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output)
        .spawn()?;
    let cpu_seconds = cpu_seconds_at_exit(&child);
    Ok((child.wait()?, cpu_seconds?))
}

/// Waits for `child` without reaping it. Returns its CPU time, with that of the processes that it
/// has waited for.
fn cpu_seconds_at_exit(child: &Child) -> io::Result<f64> {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    waitid(WaitId::Pid(Pid::from_child(child)), options)?;
    let stat = fs::read_to_string(format!("/proc/{}/stat", child.id()))?;
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    // utime, stime, cutime and cstime in proc_pid_stat(5).
    let times = after_name.split_whitespace().skip(11).take(4);
    let ticks: f64 = times.filter_map(|field| field.parse::<f64>().ok()).sum();
    Ok(ticks / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(name: &str, script: &str) -> Job {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Job {
            name: name.to_owned(),
            command,
            repeat_with: format!("repeat {name}"),
        }
    }

    #[test]
    fn skipped_tests_are_listed() {
        let outputs = tempfile::tempdir().expect("a temporary directory can be created");
        let script = format!("echo 'test x ... {SKIPPED}x: needs root' >&2");
        let schedule = Schedule {
            exclusive: vec![job("a", &script), job("b", "echo ok")],
            queued: Vec::new(),
            background: Vec::new(),
        };
        let skipped = run_in(outputs.path(), schedule).expect("the jobs pass");
        assert_eq!(skipped, ["a: x: needs root"]);
    }

    #[test]
    fn all_jobs_run_and_all_failures_are_listed() {
        let outputs = tempfile::tempdir().expect("a temporary directory can be created");
        let schedule = Schedule {
            exclusive: vec![job("a", "exit 1")],
            queued: vec![
                job("b", "exit 2"),
                job("c", "kill -9 $$"),
                job("d/e", "echo out; echo error >&2"),
            ],
            background: vec![job("f", "nice; exit 3")],
        };
        let failure = run_in(outputs.path(), schedule).expect_err("jobs fail");
        let failure = failure.to_string();
        let listed = |name: &&str| failure.contains(&format!("repeat {name}"));
        let failed: Vec<_> = ["a", "b", "c", "d/e", "f"]
            .into_iter()
            .filter(listed)
            .collect();
        assert_eq!(failed, ["a", "b", "c", "f"]);
        let output = |name| fs::read_to_string(outputs.path().join(name)).expect("it is kept");
        assert_eq!(output("d-e.log"), "out\nerror\n");
        let niceness: i32 = output("f.log").trim().parse().expect("a number");
        assert!(niceness >= BACKGROUND_NICENESS, "{niceness}");
    }
}
