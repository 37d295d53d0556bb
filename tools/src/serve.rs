//! `chiplog serve`: runs a node until SIGTERM or Ctrl-C.

use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use clap::Args;
use config::ServerConfig;
use security::jvm::Jvm;
use server::BootstrapScramCredentials;
use server::monitor::NodeHealthAndMetricsSource;
use status::NodeStatus;

use crate::log_lines;
use client::note;

/// The options of `chiplog serve`.
#[derive(Args)]
pub struct ServeCommandOptions {
    #[command(flatten)]
    node: ServerPropertiesCliOptions,
    /// A SCRAM credential for a cluster that has none yet, as for kafka-storage:
    /// 'SCRAM-SHA-256=[name=NAME,password=PASSWORD]'; may be given several times.
    #[arg(long, value_name = "CREDENTIAL")]
    add_scram: Vec<String>,
}

/// The options that configure a node.
#[derive(Args)]
pub struct ServerPropertiesCliOptions {
    /// Kafka's server.properties; without it, a local node with its data in ./data.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// A property that wins over the file; may be given several times.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = property)]
    overrides: Vec<(String, String)>,
}

/// Parses the value of `--override`.
pub fn property(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => {
            Ok((key.trim().to_owned(), value.trim().to_owned()))
        }
        _ => Err("it must be KEY=VALUE".to_owned()),
    }
}

impl ServerPropertiesCliOptions {
    /// Reads the configuration. Prints an error, and returns the exit code for it.
    pub fn load(self) -> Result<ServerConfig, ExitCode> {
        ServerConfig::load(self.config.as_deref(), self.overrides).map_err(|error| {
            note!("chiplog: {error}");
            ExitCode::from(2)
        })
    }
}

pub fn run(options: ServeCommandOptions) -> ExitCode {
    log_lines::begin();
    let config = match options.node.load() {
        Ok(config) => config,
        Err(code) => return code,
    };
    // Clap's errors would show the password.
    let credentials = match BootstrapScramCredentials::parse(&options.add_scram) {
        Ok(credentials) => credentials,
        Err(error) => {
            note!("chiplog: {error}");
            return ExitCode::from(2);
        }
    };
    log_lines::use_format(config.logging_format());
    if config.http.listener.is_none() && asks_for_jmx() {
        tracing::warn!(
            "The environment asks for JMX or jmx_exporter, which need a JVM. Set chiplog.http.listener, \
             and the node serves their series at /metrics."
        );
    }
    let monitor = NodeHealthAndMetricsSource::new(&config);
    run_node(config, &credentials, &monitor)
}

/// Whether the variables of Kafka's start script would open a port for metrics.
fn asks_for_jmx() -> bool {
    let value = |name| std::env::var(name).unwrap_or_default();
    let jvm_options = ["KAFKA_OPTS", "KAFKA_JMX_OPTS", "EXTRA_ARGS"].map(value);
    !value("JMX_PORT").is_empty()
        || (jvm_options.iter())
            .any(|it| it.contains("jmx_prometheus") || it.contains("jmxremote.port"))
}

/// Runs the node of `monitor`, and returns the exit code for its end.
pub fn run_node(
    config: ServerConfig,
    credentials: &BootstrapScramCredentials,
    monitor: &Arc<NodeHealthAndMetricsSource>,
) -> ExitCode {
    // Options that cannot be read are an error only for TLS and SASL.
    if let Ok(Err(error)) = Jvm::of_process().map(Jvm::check_security_manager) {
        note!("chiplog: {error}");
        return ExitCode::from(2);
    }
    if let Some(directory) = config.log_dirs.first() {
        security::kerberos::keep_rejected_keys_in(directory);
    }
    let ended = serve(config, credentials, monitor)
        .inspect_err(|error| tracing::error!("the node ended: {error}"));
    logging::output::flush();
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            note!("chiplog: {error}");
            // The service is not restarted after status 2, since no start succeeds before the key tab changes.
            match security::kerberos::has_rejected_keys() {
                true => ExitCode::from(2),
                false => ExitCode::FAILURE,
            }
        }
    }
}

/// Runs a node with its HTTP port until SIGTERM, SIGINT or SIGHUP.
fn serve(
    config: ServerConfig,
    credentials: &BootstrapScramCredentials,
    monitor: &Arc<NodeHealthAndMetricsSource>,
) -> Result<(), Box<dyn Error>> {
    server::prepare_process()?;
    let status: Arc<dyn NodeStatus> = monitor.clone();
    web::serve_node(config, &status, |config| {
        Ok(server::serve(config, credentials, monitor)?)
    })
}
