//! Runs the bare loops as separate processes of this program.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use benches::floor::broker as bare_broker;
use benches::floor::receive::MinimalBenchServerReceiveOptions;
use generator::admin_client::BenchAdminClient;
use generator::{IoErrorContextExt, Result};

use crate::broker::{evict_directory, free_address};
use crate::child_process::{BenchChildProcess, CpuAffinity};

/// The bare broker's default memory for batches.
pub const MEMORY_MIB: u16 = 64;

/// The bare loop to run.
#[derive(Clone, Copy, Debug)]
pub enum MinimalBenchServerKind {
    /// The bare broker, in a directory that is created and deleted.
    Broker(bare_broker::Options),
    /// Receive, CRC-32C, write; to a directory that is created and deleted.
    Receive(MinimalBenchServerReceiveOptions),
    /// sendfile from a directory that `prepare` has filled.
    Sendfile,
}

pub struct MinimalBenchServerProcess {
    process: BenchChildProcess,
    pub address: SocketAddr,
    removes: Option<PathBuf>,
}

impl MinimalBenchServerProcess {
    /// Starts a bare loop and waits for its first response.
    pub fn start(
        which: MinimalBenchServerKind,
        dir: &Path,
        placement: CpuAffinity,
    ) -> Result<Self> {
        let address = free_address()?;
        let own = std::env::current_exe().context("looking for the own program")?;
        fs::create_dir_all(dir).context(format!("creating {}", dir.display()))?;
        let mut command = Command::new(own);
        let (name, removes) = match which {
            MinimalBenchServerKind::Broker(_) => ("floor-broker", Some(dir.to_owned())),
            MinimalBenchServerKind::Receive(_) => ("floor-receive", Some(dir.to_owned())),
            MinimalBenchServerKind::Sendfile => ("floor-sendfile", None),
        };
        command.args([name, "--listen", &address.to_string(), "--dir"]);
        command.arg(dir);
        let retention = match which {
            MinimalBenchServerKind::Broker(options) => {
                command.arg(format!("--partitions={}", options.partitions));
                command.arg(format!("--memory-mib={}", options.memory_bytes >> 20));
                command.args(
                    options
                        .journal
                        .map(|it| format!("--journal={it:?}").to_lowercase()),
                );
                options.retention
            }
            MinimalBenchServerKind::Receive(options) => {
                command.args(options.has_whole_responses.then_some("--whole-responses"));
                options.retention
            }
            MinimalBenchServerKind::Sendfile => None,
        };
        if let Some(retention) = retention {
            command.arg(format!("--segment-bytes={}", retention.segment_bytes));
            command.arg(format!("--retention-bytes={}", retention.retention_bytes));
        }
        let output = dir.join("output.log");
        let mut process = BenchChildProcess::start(name, &mut command, &output, placement)?;
        process.wait_until(|| BenchAdminClient::ping(address).is_ok())?;
        Ok(Self {
            process,
            address,
            removes,
        })
    }

    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Writes the files that the loop has created to the disk, and drops them from the page cache.
    pub fn evict(&self) -> Result<()> {
        let evicted = self.removes.as_deref().map_or(Ok(()), evict_directory);
        evicted.context("evicting the bare loop's files from the page cache")
    }

    /// Stops the loop and deletes its files.
    pub fn remove(self) -> Result<()> {
        drop(self.process);
        match self.removes {
            None => Ok(()),
            Some(dir) => fs::remove_dir_all(&dir).context(format!("removing {}", dir.display())),
        }
    }
}
