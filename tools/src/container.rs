//! `chiplog container`: the entry point of the container image. It runs a node with the environment
//! variables of the images apache/kafka, confluentinc/cp-kafka and bitnami/kafka.
//!
//! `variables` reads them, and `settings` turns them into settings, with `tls` and `logins` for those that
//! name files or users, and `log_levels` for those of Log4j.
//!
//! Only `format_directories` writes files, in the log directories, so the image runs under any user and with a
//! read-only root. No message has the value of a variable that may be secret.

mod format_directories;
mod log_levels;
mod logins;
mod settings;
#[cfg(test)]
mod tests;
mod tls;
mod variables;

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use clap::Args;
use client::note;
use config::{NodeStorageSettings, ServerConfig};
use rustix::fs::{MemfdFlags, memfd_create};
use server::BootstrapScramCredentials;
use server::monitor::NodeHealthAndMetricsSource;
use text::jvm_options::JAAS_FILE;

use crate::tool_error::{ToolResult, run_tool};
use crate::{log_lines, serve};
use logins::ContainerJaasSource;
use settings::ContainerNodeSettings;
use variables::{ContainerEnvironmentVariables, JVM_OPTIONS};

/// The logger of the entry point.
const LOGGER: &str = "container";

/// The options of `chiplog container`.
#[derive(Args)]
pub struct ContainerEntryPointOptions {
    /// Only check the configuration, and list where each setting comes from.
    #[arg(long)]
    check: bool,
    /// Only format the new log directories of a node of a KRaft cluster. A controller needs this once, before its
    /// first start.
    #[arg(long, conflicts_with = "check")]
    format: bool,
}

pub fn run(options: &ContainerEntryPointOptions) -> ExitCode {
    try_run(options).unwrap_or_else(|error| {
        note!("chiplog: {}", server::logging::text::one_line(&error));
        ExitCode::from(2)
    })
}

fn try_run(options: &ContainerEntryPointOptions) -> Result<ExitCode, String> {
    let variables = ContainerEnvironmentVariables::new(std::env::vars_os())?;
    let quotes = variables.warning_about_quotes();
    let with_quotes = |error: String| match &quotes {
        Some(quotes) => format!("{}. {quotes}", error.trim_end_matches('.')),
        None => error,
    };
    let mut settings =
        ContainerNodeSettings::read(variables, Path::new("/")).map_err(with_quotes)?;
    settings.warnings.extend(quotes.clone());
    if let Some(source) = &settings.jaas {
        let error = restart_with_jaas_file(source);
        return Err(format!("cannot pass the JAAS file to the node: {error}"));
    }
    log_lines::begin_with(&settings.log_levels);
    let config = ServerConfig::load_with_origins(settings.file.as_deref(), settings.overrides());
    let config = config.map_err(|error| with_quotes(settings.with_variables(error.to_string())))?;
    let credentials = BootstrapScramCredentials::parse(&settings.scram_credentials)?;
    if options.check {
        return Ok(run_tool(list_origins, &settings));
    }
    log_lines::use_format(config.logging_format());
    for warning in &settings.warnings {
        tracing::warn!(target: LOGGER, "{warning}");
    }
    if options.format && !config.is_in_kraft_mode() {
        return Err(
            "--format is only for the nodes of a KRaft cluster, and these settings name none"
                .to_owned(),
        );
    }
    if config.is_in_kraft_mode() {
        let storage = NodeStorageSettings::of(&config);
        let formatted = match options.format {
            true => format_directories::format_on_request(&storage),
            false => format_directories::format_if_new(&storage),
        };
        formatted.map_err(|error| error.to_string())?;
    }
    if options.format {
        return Ok(ExitCode::SUCCESS);
    }
    let monitor = NodeHealthAndMetricsSource::new(&config);
    if let Err(error) = announce_readiness(monitor.clone()) {
        note!("chiplog: could not start a thread: {error}");
        return Ok(ExitCode::FAILURE);
    }
    Ok(serve::run_node(config, &credentials, &monitor))
}

/// Logs two of Kafka's lines once the node is ready. Each module of Testcontainers waits for one of them.
fn announce_readiness(monitor: Arc<NodeHealthAndMetricsSource>) -> io::Result<()> {
    // The node receives a signal only if all threads block it.
    ring::signal::block()?;
    let announce = move || {
        while !monitor.wait_until(Duration::from_secs(3600), |it| it.readiness().is_ok()) {}
        tracing::info!(target: LOGGER, "Transitioning from RECOVERY to RUNNING");
        tracing::info!(target: LOGGER, "Kafka Server started");
    };
    let thread = thread::Builder::new().name("announce-ready".to_owned());
    thread.spawn(announce).map(drop)
}

fn list_origins(settings: &ContainerNodeSettings, out: &mut dyn Write) -> ToolResult {
    let mut lines = Vec::from_iter(settings.warnings.iter().map(|it| format!("WARN {it}")));
    let file = settings.file.iter();
    lines.extend(file.map(|file| format!("settings of {}, and:", file.display())));
    let overrides = settings.overrides().into_iter();
    lines.extend(overrides.map(|it| format!("{} ({})", it.key, it.origin)));
    for line in lines {
        writeln!(out, "{}", server::logging::text::one_line(&line))?;
    }
    Ok(())
}

/// Replaces this process by one whose KAFKA_OPTS names the file, since the node looks for it only there.
/// Returns only after a failure.
fn restart_with_jaas_file(source: &ContainerJaasSource) -> io::Error {
    let restart = || -> io::Result<io::Error> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(std::env::args_os().skip(1));
        let (path, _kept_open) = match source {
            ContainerJaasSource::MountedFile(path) => (path.display().to_string(), None),
            ContainerJaasSource::ZooKeeperLogin(text) => {
                // Without CLOEXEC the new process inherits it.
                let mut file = File::from(memfd_create("zookeeper-login", MemfdFlags::empty())?);
                file.write_all(text.as_bytes())?;
                for name in logins::ZOOKEEPER_VARIABLES {
                    command.env_remove(name).env_remove(format!("{name}_FILE"));
                }
                (format!("/proc/self/fd/{}", file.as_raw_fd()), Some(file))
            }
        };
        let mut options = std::env::var_os(JVM_OPTIONS).unwrap_or_default();
        options.push(format!(" -D{JAAS_FILE}={path}"));
        Ok(command.env(JVM_OPTIONS, options).exec())
    };
    restart().unwrap_or_else(|error| error)
}
