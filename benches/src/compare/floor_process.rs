//! Runs the bare broker as a separate process of this program, so that its cost is measured like a broker's.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;

use benches::floor::broker::{self as bare_broker, DirectMode, JournalKind};
use benches::floor::segments::Retention;
use clap::{Args, value_parser};
use generator::admin_client::BenchAdminClient;
use generator::{IoErrorContextExt, Result};

use crate::broker::{evict_directory, free_address};
use crate::child_process::{BenchChildProcess, CpuAffinity};

/// The bare broker's default memory for batches.
pub const MEMORY_MIB: u16 = 64;

/// The arguments of `bench-compare floor-broker`.
#[derive(Args)]
pub struct Arguments {
    /// Address to listen on.
    #[arg(long)]
    listen: SocketAddr,
    /// Directory to write to.
    #[arg(long)]
    dir: PathBuf,
    #[command(flatten)]
    options: Options,
}

/// What the bare broker stores.
#[derive(Args)]
pub struct Options {
    /// Number of partitions, which all topics share.
    #[arg(long, default_value_t = 6)]
    pub partitions: usize,
    /// Memory for the newest batches; older ones are sent from the files.
    #[arg(long, default_value_t = MEMORY_MIB, value_parser = value_parser!(u16).range(1..4096))]
    pub memory_mib: u16,
    /// Respond after one write to a journal, and write the partitions' files later.
    #[arg(long)]
    pub journal: Option<JournalKind>,
    /// Write with O_DIRECT, from 16 MiB of memory for each partition.
    #[arg(long, conflicts_with = "journal")]
    pub direct: Option<DirectMode>,
    /// Begin a new file after this many bytes.
    #[arg(long, requires = "retention_bytes")]
    pub segment_bytes: Option<u64>,
    /// Delete a partition's oldest files beyond this many bytes.
    #[arg(long, requires = "segment_bytes")]
    pub retention_bytes: Option<u64>,
}

/// A running bare broker.
pub struct FloorProcess {
    process: BenchChildProcess,
    pub address: SocketAddr,
    dir: PathBuf,
}

impl Arguments {
    /// Runs the bare broker in this process.
    pub fn serve(self) -> Result<()> {
        let (address, options) = (self.listen, self.options);
        let listener = TcpListener::bind(address).context(format!("listening at {address}"))?;
        let limits = options.segment_bytes.zip(options.retention_bytes);
        let options = bare_broker::Options {
            partitions: options.partitions,
            journal: options.journal,
            direct: options.direct,
            memory_bytes: usize::from(options.memory_mib) << 20,
            retention: limits.map(|(segment_bytes, retention_bytes)| Retention {
                segment_bytes,
                retention_bytes,
            }),
        };
        match bare_broker::serve(listener, &self.dir, options)? {}
    }
}

impl FloorProcess {
    /// Starts a bare broker with its files in `dir`, and waits for its first response.
    pub fn start(options: &Options, dir: &Path, affinity: CpuAffinity) -> Result<Self> {
        let address = free_address()?;
        let own = std::env::current_exe().context("looking for the own program")?;
        fs::create_dir_all(dir).context(format!("creating {}", dir.display()))?;
        let journal = options.journal.map(|it| format!("--journal={it:?}"));
        let direct = options.direct.map(|it| format!("--direct={it:?}"));
        let segment = options.segment_bytes;
        let retention = options.retention_bytes;
        let mut command = Command::new(own);
        command
            .args(["floor-broker", "--listen", &address.to_string(), "--dir"])
            .arg(dir)
            .arg(format!("--partitions={}", options.partitions))
            .arg(format!("--memory-mib={}", options.memory_mib))
            .args(journal.or(direct).map(|it| it.to_lowercase()))
            .args(segment.map(|it| format!("--segment-bytes={it}")))
            .args(retention.map(|it| format!("--retention-bytes={it}")));
        let output = dir.join("output.log");
        let mut process =
            BenchChildProcess::start("the bare broker", &mut command, &output, affinity)?;
        process.wait_until(|| BenchAdminClient::connect_to(address).is_ok())?;
        Ok(Self {
            process,
            address,
            dir: dir.to_owned(),
        })
    }

    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Writes its files to the disk, and drops them from the page cache.
    pub fn evict(&self) -> Result<()> {
        evict_directory(&self.dir).context("evicting the bare broker's files from the page cache")
    }

    /// Stops it and deletes its files.
    pub fn remove(self) -> Result<()> {
        drop(self.process);
        fs::remove_dir_all(&self.dir).context(format!("removing {}", self.dir.display()))
    }
}
