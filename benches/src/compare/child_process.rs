//! A child process that is killed when the comparison no longer needs it.
//!
//! Its data is deleted anyway, and the controlled shutdown of a quorum's last voter would wait for the others.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use generator::clock::Nanos;
use generator::{BenchError, IoErrorContextExt, Result};
use rustix::process::{Pid, Signal, kill_process};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// The delay between checks whether it is ready.
const LOOK_AGAIN_AFTER: Nanos = Nanos(10_000_000);
/// The timeout for a server to begin its work.
const READY_WITHIN: Nanos = Nanos(300_000_000_000);
/// The number of lines of a process's output that an error quotes.
const QUOTED_LINES: usize = 15;

/// The cores on which a process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CpuAffinity {
    /// All cores.
    Free,
    /// Only this core.
    Core(usize),
}

/// A child process that does not outlive the comparison.
pub struct BenchChildProcess {
    child: Child,
    name: String,
    output: PathBuf,
}

impl BenchChildProcess {
    /// Starts `command` and writes its output to `output`.
    pub fn start(
        name: &str,
        command: &mut Command,
        output: &Path,
        placement: CpuAffinity,
    ) -> Result<Self> {
        let doing = || format!("starting {name}");
        let log = File::create(output).context(doing())?;
        let log_too = log.try_clone().context(doing())?;
        command.stdin(Stdio::null()).stdout(log).stderr(log_too);
        // A child inherits the CPU affinity of the thread that starts it.
        let own = sched_getaffinity(None).context(doing())?;
        set_affinity(placement)?;
        let child = command.spawn();
        sched_setaffinity(None, &own).context(doing())?;
        Ok(Self {
            child: child.context(doing())?,
            name: name.to_owned(),
            output: output.to_owned(),
        })
    }

    /// Starts `command` with a pipe for its standard output, and writes its errors to `output`.
    pub fn start_piped(
        name: &str,
        command: &mut Command,
        output: &Path,
    ) -> Result<(Self, ChildStdout)> {
        let doing = || format!("starting {name}");
        command.stdin(Stdio::null()).stdout(Stdio::piped());
        command.stderr(File::create(output).context(doing())?);
        let mut child = command.spawn().context(doing())?;
        let stdout = child.stdout.take().expect("it is a pipe");
        let process = Self {
            child,
            name: name.to_owned(),
            output: output.to_owned(),
        };
        Ok((process, stdout))
    }

    /// Waits until `is_ready` returns true. Fails if the process ends before.
    pub fn wait_until(&mut self, is_ready: impl Fn() -> bool) -> Result<()> {
        let begun = Nanos::now();
        while !is_ready() {
            self.require_alive()?;
            if begun.elapsed() > READY_WITHIN {
                return Err(self.failure("does not start"));
            }
            LOOK_AGAIN_AFTER.pause();
        }
        Ok(())
    }

    /// An error that quotes the end of the process's output, since that file is deleted with the data.
    pub fn failure(&self, what: &str) -> BenchError {
        let output = fs::read(&self.output).unwrap_or_default();
        let output = String::from_utf8_lossy(&output);
        let is_stack_frame = |line: &&str| line.starts_with('\t');
        let lines: Vec<_> = output.lines().filter(|it| !is_stack_frame(it)).collect();
        let last = lines[lines.len().saturating_sub(QUOTED_LINES)..].join("\n");
        BenchError::Unusable(
            format!("{} {what}\n{last}", self.name)
                .trim_end()
                .to_owned(),
        )
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns an error if the process has ended.
    pub fn require_alive(&mut self) -> Result<()> {
        let name = &self.name;
        match self.child.try_wait().context(format!("watching {name}"))? {
            None => Ok(()),
            Some(status) => Err(self.failure(&format!("ended: {status}"))),
        }
    }

    pub fn has_ended(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Sends a signal, unless the process has ended.
    pub fn signal(&mut self, signal: Signal) {
        if !self.has_ended() {
            // A child that was not waited for exists.
            let _ = kill_process(Pid::from_child(&self.child), signal);
        }
    }
}

impl Drop for BenchChildProcess {
    fn drop(&mut self) {
        // Both fail only for a process that was already waited for.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Sets the CPU affinity of the calling thread and of processes that it starts.
pub fn set_affinity(placement: CpuAffinity) -> Result<()> {
    let CpuAffinity::Core(core) = placement else {
        return Ok(());
    };
    let mut cores = CpuSet::new();
    cores.set(core);
    sched_setaffinity(None, &cores).context(format!("moving to core {core}"))
}
