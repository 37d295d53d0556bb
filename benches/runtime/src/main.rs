//! Compares runtimes by the CPU time of the same append server on `ring`, on tokio-uring and on a
//! plain epoll loop, with one load generator.
//!
//! `runtime-bench compare` runs all servers and prints a table (see `benches/README.md`); it uses
//! `serve` and `load`. `write` measures file writes, and `mailbox` measures messages between cores.

use clap::{Parser, Subcommand};
use serve_epoll::EpollBenchServerWriteBatching;
use std::error::Error;

mod append_frame;
mod compare;
mod cpu_time;
mod load;
mod mailbox;
mod serve_epoll;
mod serve_ring;
#[cfg(feature = "tokio-uring")]
mod serve_tokio_uring;
mod write;

#[derive(Parser)]
#[command(about = "Compares runtimes by the CPU time of an append server")]
struct RuntimeBenchArgs {
    #[command(subcommand)]
    command: RuntimeBenchCommand,
}

#[derive(Subcommand)]
enum RuntimeBenchCommand {
    /// Run an append server until it is killed.
    Serve(RuntimeBenchServerOptions),
    /// Send load to a server and print its CPU time and latencies.
    Load(load::RuntimeBenchLoadGeneratorOptions),
    /// Run all servers with all loads, interleaved, and print medians.
    Compare(compare::RuntimeCompareOptions),
    /// Send messages between two cores and print their cost.
    Mailbox(mailbox::MailboxBenchOptions),
    /// Append to files at a fixed rate and print write latency and CPU time.
    Write(write::WriteBenchOptions),
}

/// The server to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum RuntimeBenchServerKind {
    /// This repository's runtime.
    Ring,
    /// A hand-written loop of epoll, read, pwritev and write.
    Epoll,
    /// Like epoll, but with one pwritev for all frames received after a wake-up.
    EpollGathering,
    /// tokio-uring 0.5 (requires the feature `tokio-uring`).
    TokioUring,
}

#[derive(Clone, Debug, clap::Args)]
struct RuntimeBenchServerOptions {
    /// The server to run.
    #[arg(long, value_enum)]
    kind: RuntimeBenchServerKind,
    /// Core to run on.
    #[arg(long, default_value_t = 0)]
    core: usize,
    /// File to append to; it is truncated.
    #[arg(long)]
    file: std::path::PathBuf,
    /// Expected frame size in bytes, which determines the size of receive buffers.
    #[arg(long, default_value_t = 1024)]
    frame_bytes: usize,
    /// How `ring` writes: `ring`, `inline`, or `table` as in chiplog.
    #[arg(long, default_value = "table")]
    write_path: String,
}

fn main() -> Result<(), Box<dyn Error>> {
    match RuntimeBenchArgs::parse().command {
        RuntimeBenchCommand::Serve(options) => {
            ring::affinity::pin_to_core(options.core)?;
            match options.kind {
                RuntimeBenchServerKind::Ring => serve_ring::serve(&options, announce),
                RuntimeBenchServerKind::Epoll => serve_epoll::serve(
                    &options,
                    EpollBenchServerWriteBatching::PerConnection,
                    announce,
                ),
                RuntimeBenchServerKind::EpollGathering => {
                    serve_epoll::serve(&options, EpollBenchServerWriteBatching::PerWakeUp, announce)
                }
                #[cfg(feature = "tokio-uring")]
                RuntimeBenchServerKind::TokioUring => serve_tokio_uring::serve(&options, announce),
                #[cfg(not(feature = "tokio-uring"))]
                RuntimeBenchServerKind::TokioUring => {
                    Err("built without the feature tokio-uring".into())
                }
            }
        }
        RuntimeBenchCommand::Load(options) => load::run(&options),
        RuntimeBenchCommand::Compare(options) => compare::run(&options),
        RuntimeBenchCommand::Mailbox(options) => mailbox::run(&options),
        RuntimeBenchCommand::Write(options) => write::run(&options),
    }
}

/// Prints the address of the server for the parent process.
fn announce(address: std::net::SocketAddr) {
    println!("listening {address}");
}
