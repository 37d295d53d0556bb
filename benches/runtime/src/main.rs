//! Compares `ring` with tokio-uring by the CPU time of the same append server.
//!
//! `compare` starts this program with `serve` for each run, and sends the load itself (see `benches/README.md`).

use clap::{Parser, Subcommand};
use std::error::Error;

mod append_frame;
mod compare;
mod cpu_time;
mod load;
mod serve_ring;
#[cfg(feature = "tokio-uring")]
mod serve_tokio_uring;

const SERVER_CORE: usize = 0;
const LOAD_CORE: usize = 1;

#[derive(Parser)]
#[command(about = "Compares ring with tokio-uring by the CPU time of an append server")]
struct RuntimeBenchArgs {
    #[command(subcommand)]
    command: RuntimeBenchCommand,
}

#[derive(Subcommand)]
enum RuntimeBenchCommand {
    /// Run the servers with all loads, interleaved, and print medians.
    Compare(compare::RuntimeCompareOptions),
    /// Run an append server until it is killed.
    Serve(RuntimeBenchServerOptions),
}

/// The server to run.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum RuntimeBenchServerKind {
    /// This repository's runtime.
    Ring,
    /// tokio-uring 0.5.
    #[cfg(feature = "tokio-uring")]
    TokioUring,
}

#[derive(Clone, Debug, clap::Args)]
struct RuntimeBenchServerOptions {
    /// The server to run.
    #[arg(long, value_enum)]
    kind: RuntimeBenchServerKind,
    /// File to append to; it is truncated.
    #[arg(long)]
    file: std::path::PathBuf,
    /// Expected frame size in bytes, which determines the size of receive buffers.
    #[arg(long)]
    frame_bytes: usize,
}

fn main() -> Result<(), Box<dyn Error>> {
    match RuntimeBenchArgs::parse().command {
        RuntimeBenchCommand::Compare(options) => compare::run(&options),
        RuntimeBenchCommand::Serve(options) => {
            ring::affinity::pin_to_core(SERVER_CORE)?;
            match options.kind {
                RuntimeBenchServerKind::Ring => serve_ring::serve(&options, announce),
                #[cfg(feature = "tokio-uring")]
                RuntimeBenchServerKind::TokioUring => serve_tokio_uring::serve(&options, announce),
            }
        }
    }
}

/// Prints the address of the server for the parent process.
fn announce(address: std::net::SocketAddr) {
    println!("{address}");
}
