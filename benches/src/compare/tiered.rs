//! What the scenarios of tiered storage use: their sizes, brokers with a store, and a topic that is only in it.

mod fetch;
pub mod node;
pub mod s3;
pub mod topic;

use std::path::PathBuf;

use clap::{Args, ValueEnum, value_parser};
use generator::{BenchError, Result};

/// The size that the plugin advises, and chiplog's default.
const CHUNK_BYTES: usize = 4 << 20;

/// A store beside which producers are measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, ValueEnum)]
pub enum Store {
    /// Tiering is off.
    #[value(skip)]
    None,
    /// SeaweedFS on the same cores and disk.
    S3,
    /// A proxy that discards the uploads. It stands for an S3 server on other machines.
    Proxy,
    /// A directory on the same disk.
    Directory,
    /// An S3 server that does not respond.
    Stalled,
}

/// The options of these scenarios.
#[derive(Args, Clone, Debug)]
pub struct TieredOptions {
    /// MB of values that each run of tiered-s3, tiered-consumers and tiered-directory reads.
    #[arg(long = "tiered-mb", default_value_t = 1_500, value_parser = value_parser!(u32).range(1..))]
    pub mb: u32,
    /// Size of the segments of tiered topics in MiB.
    #[arg(long = "tiered-segment-mib", default_value_t = 32, value_parser = value_parser!(u32).range(1..=1_024))]
    pub segment_mib: u32,
    /// Size of each broker's cache for reads from the store in MiB.
    #[arg(long = "tiered-cache-mib", default_value_t = 256)]
    pub cache_mib: u32,
    /// Milliseconds that the proxy adds to each response of S3.
    #[arg(long = "tiered-delay-ms", default_value_t = 50)]
    pub delay_ms: u32,
    /// Number of consumers in tiered-consumers runs.
    #[arg(long = "tiered-consumers", default_value_t = 100, value_parser = value_parser!(u32).range(1..=1_000))]
    pub consumers: u32,
    /// Stores that tiered-produce compares with a node without tiering.
    #[arg(
        long = "tiered-stores",
        value_enum,
        value_delimiter = ',',
        default_value = "s3,proxy,directory,stalled"
    )]
    pub stores: Vec<Store>,
    /// Priority of S3 in tiered-produce runs, since a real store does not use the broker's cores.
    #[arg(long = "tiered-s3-priority", value_enum, default_value = "idle")]
    pub s3_priority: s3::Priority,
    /// Directory in which `cargo xtask peers` has put Aiven's plugin and SeaweedFS.
    #[arg(long = "tiered-peers", default_value = "target/peers")]
    peers: PathBuf,
}

impl TieredOptions {
    pub fn segment_bytes(&self) -> u32 {
        self.segment_mib << 20
    }

    /// The settings with which Kafka loads the plugin.
    pub fn plugin(&self) -> Result<String> {
        match self.peers.join("tiered-storage/libs").is_dir() {
            true => Ok(launch::tiering::plugin(&self.peers, CHUNK_BYTES)),
            false => Err(self.missing("Aiven's plugin")),
        }
    }

    /// The program of the S3 server.
    pub fn weed(&self) -> Result<PathBuf> {
        launch::seaweedfs::program(&self.peers).ok_or_else(|| self.missing("SeaweedFS"))
    }

    fn missing(&self, what: &str) -> BenchError {
        let peers = self.peers.display();
        BenchError::Unusable(format!("{what} is not in {peers}: run cargo xtask peers"))
    }
}
