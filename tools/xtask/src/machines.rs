//! `cargo xtask machines`: the crash tests and a load with three nodes, on other kernels and architectures.
//!
//! `guest` runs a script in qemu. The scripts are `crash_tests.sh` and `load.sh`, and each gets a new guest.

pub mod guest;

use std::fs;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::architecture::Architecture;
use crate::package::binaries;
use crate::step::{JSON_MESSAGES, XtaskError, built_executables, cargo_command, workspace_root};
use guest::{Guest, GuestClock, Kernel};

const USAGE: &str = "\
usage: cargo xtask machines [options]
  --architecture NAME   x86_64 or aarch64; by default both, or that of --binary and --test
  --kernel NAME         Debian's 6.1, 6.12, or for aarch64 6.12-16k with pages of 16 KiB; all by default
  --cpus N              of a guest; 1 by default, since they wait for each other unless each has an idle core
  --only PART           tests or load; both by default
  --binary FILE         this build of chiplog runs the load; by default a release is built
  --test FILE           this test program of the engine or the ring runs, and none is built; can be repeated
or, for a script of your own, by default on the architecture of this machine:
  --script FILE         the shell script that the guests run
  --file PATH           a file or directory for the script's directory; can be repeated
  --package NAME        a Debian package for the script; can be repeated, and needs root";

/// The test programs of the ring, which run beside its unit tests and the engine's.
/// `mailboxes` would take minutes, and `overlay` needs util-linux.
const RING_TESTS: [&str; 5] = [
    "killed_connections",
    "limits",
    "round_trips",
    "signals",
    "tasks",
];

/// The variables of random tests, which the guests get too.
const SEED_VARIABLES: [&str; 2] = ["CHIPLOG_SEED", "CHIPLOG_SEEDS"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Tests,
    Load,
    Script,
}

#[derive(Debug, Default)]
struct MachinesOptions {
    architecture: Option<Architecture>,
    kernel: Option<Kernel>,
    cpus: Option<NonZeroU32>,
    only: Option<Part>,
    binary: Option<PathBuf>,
    tests: Vec<PathBuf>,
    script: String,
    files: Vec<PathBuf>,
    packages: Vec<String>,
}

/// Runs one guest at a time, goes on after a failure, and ends with a line for each guest.
pub fn run(arguments: &[&str]) -> Result<(), XtaskError> {
    let options = MachinesOptions::parse(arguments)?;
    let (mut report, mut failures) = (String::new(), 0);
    for (architecture, kernel, part) in options.runs()? {
        let title = format!("{architecture}, Linux {kernel}, {part:?}");
        println!("==> {title}");
        let mut guest = Guest::new(kernel, architecture);
        guest.cpus = options.cpus.map_or(1, NonZeroU32::get);
        guest.time_max = Duration::from_hours(1);
        let script = options.prepare(part, &mut guest)?;
        let begin = Instant::now();
        let failure = match guest.run(&script) {
            Ok(output) if output.exit_code == 0 => None,
            Ok(output) => Some(format!(
                "exit code {}, after: {}",
                output.exit_code,
                output.text.trim_end().lines().last().unwrap_or_default()
            )),
            Err(error) => Some(error.to_string()),
        };
        failures += usize::from(failure.is_some());
        let result = failure.map_or("passed".to_owned(), |why| format!("FAILED: {why}"));
        let seconds = begin.elapsed().as_secs();
        report.push_str(&format!("{title:<32} {seconds:>5} s  {result}\n"));
    }
    print!("\n{report}");
    match failures {
        0 => Ok(()),
        _ => Err(XtaskError::new(format!("{failures} of these failed"))),
    }
}

impl MachinesOptions {
    fn parse(arguments: &[&str]) -> Result<MachinesOptions, XtaskError> {
        let mut options = MachinesOptions::default();
        for option in arguments.chunks(2) {
            match *option {
                ["--architecture", name] => options.architecture = Some(Architecture::parse(name)?),
                ["--kernel", name] => options.kernel = Some(Kernel::parse(name)?),
                ["--cpus", number] => {
                    let invalid = |_| XtaskError::new("--cpus needs a number above 0");
                    options.cpus = Some(number.parse().map_err(invalid)?);
                }
                ["--only", "tests"] => options.only = Some(Part::Tests),
                ["--only", "load"] => options.only = Some(Part::Load),
                ["--binary", path] => options.binary = Some(path.into()),
                ["--test", path] => options.tests.push(path.into()),
                ["--script", path] => {
                    let script = fs::read_to_string(path);
                    options.script = script.map_err(XtaskError::at(Path::new(path)))?;
                    options.only = Some(Part::Script);
                    options.architecture.get_or_insert(Architecture::HOST);
                }
                ["--file", path] => options.files.push(path.into()),
                ["--package", name] => options.packages.push(name.to_owned()),
                _ => return Err(XtaskError::new(USAGE)),
            }
        }
        let programs = options.binary.iter().chain(&options.tests);
        options.architecture = Architecture::of_programs(programs, options.architecture)?;
        Ok(options)
    }

    fn runs(&self) -> Result<Vec<(Architecture, Kernel, Part)>, XtaskError> {
        let both = vec![Architecture::X86_64, Architecture::Aarch64];
        let kernels = self.kernel.map_or(Kernel::ALL.to_vec(), |it| vec![it]);
        let parts = (self.only).map_or(vec![Part::Tests, Part::Load], |it| vec![it]);
        let mut runs = Vec::new();
        for architecture in self.architecture.map_or(both, |it| vec![it]) {
            for &kernel in kernels.iter().filter(|it| it.exists_for(architecture)) {
                runs.extend(parts.iter().map(|&part| (architecture, kernel, part)));
            }
        }
        match runs.is_empty() {
            true => Err(XtaskError::new(
                "Debian has no such kernel for this architecture",
            )),
            false => Ok(runs),
        }
    }

    /// Builds what `part` needs, gives it to `guest`, and returns the script.
    fn prepare(&self, part: Part, guest: &mut Guest) -> Result<String, XtaskError> {
        let (programs, script) = match part {
            Part::Script => (Vec::new(), self.script.as_str()),
            Part::Tests => {
                let programs = match self.tests.is_empty() {
                    true => build_tests(guest.architecture)?,
                    false => self.tests.clone(),
                };
                (programs, include_str!("machines/crash_tests.sh"))
            }
            Part::Load => {
                guest.clock = GuestClock::Instructions;
                let program = match &self.binary {
                    Some(given) => given.clone(),
                    None => binaries::build_dynamic(guest.architecture, "release")?,
                };
                (vec![program], include_str!("machines/load.sh"))
            }
        };
        // The programs become the script's arguments.
        let mut head = "set --".to_owned();
        for program in &programs {
            let name = program.file_name().unwrap_or_default().to_string_lossy();
            head.push_str(&format!(" \"$HOME\"/{}", quoted(&name)));
        }
        if let (Part::Tests, Some(program)) = (part, programs.last()) {
            let directory = ring_directory(program).to_string_lossy().into_owned();
            head.push_str(&format!("; RING_DIRECTORY={}", quoted(&directory)));
        }
        for name in SEED_VARIABLES {
            if let Ok(value) = std::env::var(name) {
                head.push_str(&format!("; export {name}={}", quoted(&value)));
            }
        }
        guest.files = [programs, self.files.clone()].concat();
        guest.packages = self.packages.clone();
        Ok(format!("{head}\n{script}"))
    }
}

fn build_tests(architecture: Architecture) -> Result<Vec<PathBuf>, XtaskError> {
    let mut cargo = cargo_command();
    cargo
        .args(["test", "--locked", "--no-run", JSON_MESSAGES, "--lib"])
        .args(["--package=chiplog-engine", "--package=chiplog-ring"])
        .args(RING_TESTS.map(|name| format!("--test={name}")));
    architecture.select_for(&mut cargo)?;
    built_executables(&mut cargo)
}

/// The directory of the ring's crate in the clone that `program` is in, or else in this one.
fn ring_directory(program: &Path) -> PathBuf {
    let program = std::path::absolute(program).unwrap_or_default();
    let mut candidates = program.ancestors().map(|clone| clone.join("engine/ring"));
    let found = candidates.find(|directory| directory.exists());
    found.unwrap_or_else(|| workspace_root().join("engine/ring"))
}

/// `text` as one word of the shell.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runs(arguments: &[&str]) -> Result<Vec<(Architecture, Kernel, Part)>, XtaskError> {
        MachinesOptions::parse(arguments)?.runs()
    }

    #[test]
    fn by_default_both_parts_run_on_five_machines() {
        assert_eq!(runs(&[]).unwrap().len(), 10);
    }

    #[test]
    fn large_pages_are_only_for_aarch64() {
        let found = runs(&["--kernel", "6.12-16k", "--only", "load"]).unwrap();
        let kernel = Kernel::Linux6_12With16KibPages;
        assert_eq!(found, [(Architecture::Aarch64, kernel, Part::Load)]);
        assert!(runs(&["--kernel", "6.12-16k", "--architecture", "x86_64"]).is_err());
    }
}
