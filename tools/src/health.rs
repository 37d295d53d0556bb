//! `chiplog health`: asks one question about a broker, and returns the answer as its exit code. Kafka has no such
//! tool.
//!
//! `http_probe` asks a node's HTTP port. `from_metadata` asks the controller, so it judges Kafka's brokers too.

mod from_metadata;
mod http_probe;

use std::io::{self, Write};
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use logging::text::one_line;

use crate::connection_options::ToolConnectionOptions;
use crate::tool_error::{ToolError, ToolResult};
use client::note;
use from_metadata::MetadataBasedBrokerHealthChecker;
use http_probe::HttpHealthProbeClient;

/// The port of a node that is started without any setting, and that of the packages.
const DEFAULT_URL: &str = "http://127.0.0.1:9404";
/// The time for one attempt, also at the end of `--wait`.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(250);
/// How often `--wait` says what it is waiting for, if that has changed.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
const EXIT_UNKNOWN: u8 = 2;

/// The options.
#[derive(Args)]
#[command(
    mut_arg("bootstrap_server", |it| it.requires("broker").help(
        "Judge --broker, which may be Kafka's, by the metadata of this cluster: HOST1:PORT1,HOST2:PORT2"
    )),
    after_help = "Exit code: 0 for yes, 1 for no, 2 if the answer could not be determined."
)]
pub struct HealthCommandOptions {
    /// The question.
    #[arg(value_enum)]
    check: HealthCommandCheckKind,
    /// The node's chiplog.http.listener. With https, --command-config has the settings ssl.*
    /// [default: http://127.0.0.1:9404].
    #[arg(long, value_name = "URL", conflicts_with = "bootstrap_server")]
    url: Option<String>,
    #[command(flatten)]
    connect: ToolConnectionOptions,
    /// The id of the broker to judge, with --bootstrap-server.
    #[arg(long, value_name = "ID", requires = "bootstrap_server")]
    broker: Option<i32>,
    /// Ask again until the answer is yes, for up to this time.
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum HealthCommandCheckKind {
    /// No shard of the node is stalled.
    Live,
    /// The node has loaded its logs and serves clients.
    Ready,
    /// All replicas of the broker are in sync.
    InSync,
    /// Stopping the broker takes no partition offline, or below min.insync.replicas.
    SafeToStop,
    /// The node copies, reads and deletes the segments of tiered topics without errors.
    Tiering,
}

/// An answer with its reasons. The first line is a summary.
enum HealthCommandCheckResult {
    Yes(String),
    No(String),
}

/// Prints the answer.
pub fn run(options: &HealthCommandOptions) -> ExitCode {
    let (text, code) = match ask(options) {
        Ok(HealthCommandCheckResult::Yes(text)) => (text, ExitCode::SUCCESS),
        Ok(HealthCommandCheckResult::No(text)) => (text, ExitCode::FAILURE),
        Err(error) => {
            note!("{}", one_line(&error.to_string()));
            return ExitCode::from(EXIT_UNKNOWN);
        }
    };
    for line in text.lines() {
        // The exit code is the answer, also if no one reads the reasons.
        let _ = writeln!(io::stdout(), "{}", one_line(line));
    }
    code
}

fn ask(options: &HealthCommandOptions) -> ToolResult<HealthCommandCheckResult> {
    let wait = Duration::from_secs(options.wait.into());
    let Some(broker) = options.broker else {
        let url = options.url.as_deref().unwrap_or(DEFAULT_URL);
        let probe = HttpHealthProbeClient::new(url, options.connect.command_config())?;
        return ask_until_yes(wait, || probe.ask(options.check));
    };
    let check = match options.check {
        HealthCommandCheckKind::InSync => MetadataBasedBrokerHealthChecker::in_sync,
        HealthCommandCheckKind::SafeToStop => MetadataBasedBrokerHealthChecker::safe_to_stop,
        HealthCommandCheckKind::Tiering => {
            return Err(ToolError::usage(
                "Only a node's HTTP port knows whether it is tiering: use --url instead of --bootstrap-server.",
            ));
        }
        HealthCommandCheckKind::Live | HealthCommandCheckKind::Ready => {
            return Err(ToolError::usage(
                "Only a node's HTTP port knows whether it is live and ready: use --url instead of \
                 --bootstrap-server.",
            ));
        }
    };
    let client = options.connect.client("chiplog-health")?;
    let mut cluster = MetadataBasedBrokerHealthChecker::new(client, broker);
    ask_until_yes(wait, || check(&mut cluster))
}

/// Returns the last result. Errors that waiting cannot cure end it at once.
fn ask_until_yes(
    wait: Duration,
    mut attempt: impl FnMut() -> ToolResult<HealthCommandCheckResult>,
) -> ToolResult<HealthCommandCheckResult> {
    let begin = Instant::now();
    let (mut reported, mut reported_at) = (String::new(), begin);
    loop {
        let result = attempt();
        let reason = match &result {
            Ok(HealthCommandCheckResult::No(text)) => text.lines().next().unwrap_or("").to_owned(),
            Err(ToolError::Client(error)) if error.is_temporary() => error.to_string(),
            Ok(HealthCommandCheckResult::Yes(_)) | Err(_) => return result,
        };
        let Some(left) = wait.checked_sub(begin.elapsed()) else {
            return result;
        };
        if reason != reported && reported_at.elapsed() >= PROGRESS_INTERVAL {
            let seconds = left.as_secs();
            note!("Waiting for up to {seconds} s: {}", one_line(&reason));
            (reported, reported_at) = (reason, Instant::now());
        }
        thread::park_timeout(left.min(ATTEMPT_INTERVAL));
    }
}
