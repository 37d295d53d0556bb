//! Repeats bursts of logins in a process of its own, while another client is measured.
//!
//! It simulates clients on other machines, so it gets only the time that the broker and that client leave. With
//! `nice` alone it would keep a core while the shards share another one. As a thread it would delay that client
//! when it waits for a core while it holds a lock of the address space.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::thread;

use benches::login_burst;
use clap::Args;
use generator::{BenchError, IoErrorContextExt, Result};

use crate::compared_server::BenchClientConnectionSettings;
use crate::secured_server;

/// The options of `bench-compare login-bursts`.
#[derive(Args)]
pub struct LoginBurstBenchOptions {
    /// Address of the listener.
    #[arg(long)]
    broker: SocketAddr,
    /// File with the clients' properties.
    #[arg(long)]
    command_config: Option<PathBuf>,
    /// Number of clients in a burst.
    #[arg(long)]
    clients: usize,
}

/// Calls `measure` while bursts follow each other. Returns its result and the mean seconds of a burst. A login that
/// fails is an error.
pub fn during_bursts<T>(
    access: &BenchClientConnectionSettings,
    clients: usize,
    measure: impl FnOnce() -> Result<T>,
) -> Result<(T, f64)> {
    let doing = "running bursts of logins";
    let mut command = Command::new(std::env::current_exe().context(doing)?);
    command.args(["login-bursts", "--broker", &access.address.to_string()]);
    command.args(["--clients", &clients.to_string()]);
    if let Some(properties) = &access.properties {
        command.arg("--command-config").arg(properties);
    }
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let child = command.spawn().context(doing)?;
    let measured = measure();
    // Closes its standard input first.
    let output = child.wait_with_output().context(doing)?;
    match String::from_utf8_lossy(&output.stdout).trim().parse() {
        Ok(seconds) if output.status.success() => Ok((measured?, seconds)),
        _ => Err(BenchError::Unusable(format!("{doing}: {}", output.status))),
    }
}

/// Repeats bursts until the standard input is closed, and prints their mean seconds.
pub fn run(options: LoginBurstBenchOptions) -> Result<()> {
    ring::set_idle_policy().context("lowering the priority")?;
    let broker = secured_server::endpoint(&BenchClientConnectionSettings {
        address: options.broker,
        properties: options.command_config,
    })?;
    let input = thread::spawn(|| io::copy(&mut io::stdin(), &mut io::sink()));
    let (mut bursts, mut seconds) = (0, 0.0);
    while bursts == 0 || !input.is_finished() {
        seconds += login_burst::run(&broker, options.clients)?.seconds();
        bursts += 1;
    }
    println!("{}", seconds / f64::from(bursts));
    Ok(())
}
