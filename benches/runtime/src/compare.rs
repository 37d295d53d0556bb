//! Runs the servers with all loads, interleaved, and prints medians and ranges.

use crate::load::{LOADS, Load};
use crate::{RuntimeBenchServerKind, cpu_time};
use clap::ValueEnum;
use std::error::Error;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

#[derive(Clone, Debug, clap::Args)]
pub struct RuntimeCompareOptions {
    /// Directory on the file system to append to.
    #[arg(long)]
    directory: PathBuf,
    /// Number of runs for each server and load.
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
}

/// A server process that is killed when this is dropped.
struct ServerProcess(Child);

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // An error means that it has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub fn run(options: &RuntimeCompareOptions) -> Result<(), Box<dyn Error>> {
    let kinds = RuntimeBenchServerKind::value_variants();
    let file = options.directory.join("runtime-bench.appended");
    println!("| bytes of a frame | server | median CPU time of a frame, µs | min to max |");
    println!("|---|---|---|---|");
    for load in LOADS {
        let mut times = vec![Vec::new(); kinds.len()];
        for run in 0..usize::from(options.runs) {
            // The order changes with each round, so that no server is always the first.
            for index in (0..kinds.len()).map(|turn| (run + turn) % kinds.len()) {
                times[index].push(run_once(&file, load, kinds[index])? / load.frames());
            }
        }
        for (kind, mut times) in kinds.iter().zip(times) {
            times.sort();
            let [min, median, max] =
                [0, times.len() / 2, times.len() - 1].map(|at| times[at].as_secs_f64() * 1e6);
            let bytes = load.frame_bytes;
            println!("| {bytes} | {kind:?} | {median:.2} | {min:.2} to {max:.2} |");
        }
    }
    Ok(())
}

/// Returns the CPU time that a new server takes for the load.
fn run_once(
    file: &Path,
    load: Load,
    kind: RuntimeBenchServerKind,
) -> Result<Duration, Box<dyn Error>> {
    warm_up_memory(file, load.frames() as usize * load.frame_bytes)?;
    let kind = kind.to_possible_value().expect("all kinds have names");
    let mut server = ServerProcess(
        Command::new(std::env::current_exe()?)
            .args(["serve", "--kind", kind.get_name(), "--file"])
            .arg(file)
            .args(["--frame-bytes", &load.frame_bytes.to_string()])
            .stdout(Stdio::piped())
            .spawn()?,
    );
    let mut line = String::new();
    BufReader::new(server.0.stdout.take().ok_or("no output")?).read_line(&mut line)?;
    let address = line.trim().parse().or(Err("the server did not start"))?;
    let before = cpu_time::of_process(server.0.id())?;
    // The next server would inherit the core of this thread.
    let sent = std::thread::spawn(move || load.send_to(address)).join();
    sent.or(Err("the load failed"))??;
    let time = cpu_time::of_process(server.0.id())? - before;
    drop(server);
    std::fs::remove_file(file)?;
    Ok(time)
}

/// Writes and deletes as much data as the run will. The host of a virtual machine may have
/// reclaimed free memory, which makes its first use several times slower.
fn warm_up_memory(file: &Path, bytes: usize) -> std::io::Result<()> {
    let mut writer = std::fs::File::create(file)?;
    let block = vec![1; 1 << 20];
    for _ in 0..bytes.div_ceil(block.len()) {
        writer.write_all(&block)?;
    }
    std::fs::remove_file(file)
}
