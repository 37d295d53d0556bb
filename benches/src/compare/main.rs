//! `bench-compare`: compares chiplog, Apache Kafka and the bare loops on one machine.
//!
//! Both brokers start with new data directories on the same file system and are warmed up. Every
//! scenario then runs several times, alternating between the participants, so that disturbances
//! affect all of them. The program only stops processes and deletes data of its own.

mod availability_probe;
mod binary_cache;
mod broker;
mod burst_process;
mod child_process;
mod cleaner_impact;
mod compared_server;
mod fail_over;
mod floor_process;
mod frozen_disk;
mod jvm_warm_up;
mod kernel_events;
mod loop_disk;
mod machine;
mod markdown;
mod memory_warm_up;
mod options;
mod replicated_workloads;
mod scenario_runner;
mod secured_server;
mod summary;
mod workloads;
mod zk_cluster;
mod zookeeper;

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::ExitCode;

use benches::floor::{receive, sendfile};
use benches::{IoErrorContextExt, Result};
use clap::{Parser, Subcommand};

use burst_process::LoginBurstBenchOptions;
use frozen_disk::FrozenDiskBenchOptions;
use options::BrokerComparisonBenchOptions;

#[derive(Parser)]
#[command(about = "Measures chiplog, Apache Kafka and the bare loops side by side")]
struct BrokerComparisonBenchArgs {
    #[command(subcommand)]
    command: BrokerComparisonBenchCommand,
}

#[derive(Subcommand)]
enum BrokerComparisonBenchCommand {
    /// Run the comparison.
    Run(Box<BrokerComparisonBenchOptions>),
    /// Measure how long clients wait while one of a broker's two disks is frozen; needs root.
    FrozenDisk(Box<FrozenDiskBenchOptions>),
    /// Repeat bursts of logins until the standard input is closed.
    LoginBursts(LoginBurstBenchOptions),
    /// Run the bare loop for produce requests: receive, CRC-32C, write.
    FloorReceive {
        /// Address to listen on.
        #[arg(long)]
        listen: SocketAddr,
        /// Directory to write to.
        #[arg(long)]
        dir: PathBuf,
        /// Number of files.
        #[arg(long, default_value_t = 6)]
        partitions: usize,
    },
    /// Run the bare loop for fetch requests: sendfile.
    FloorSendfile {
        /// Address to listen on.
        #[arg(long)]
        listen: SocketAddr,
        /// Directory of the files that `run` has prepared.
        #[arg(long)]
        dir: PathBuf,
    },
}

fn main() -> ExitCode {
    match run(BrokerComparisonBenchArgs::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench-compare: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: BrokerComparisonBenchCommand) -> Result<()> {
    let listen_at = |address| TcpListener::bind(address).context(format!("listening at {address}"));
    match command {
        BrokerComparisonBenchCommand::Run(options) => scenario_runner::run(&options),
        BrokerComparisonBenchCommand::FrozenDisk(options) => frozen_disk::run(&options),
        BrokerComparisonBenchCommand::LoginBursts(options) => burst_process::run(options),
        BrokerComparisonBenchCommand::FloorReceive {
            listen,
            dir,
            partitions,
        } => match receive::serve(listen_at(listen)?, &dir, partitions)? {},
        BrokerComparisonBenchCommand::FloorSendfile { listen, dir } => {
            match sendfile::serve(listen_at(listen)?, &dir)? {}
        }
    }
}
