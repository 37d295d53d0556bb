//! `chiplog reassign-partitions`: moves replicas between brokers and log directories, with
//! kafka-reassign-partitions' flags, files and lines. Kafka's tool has no `--drain`, `--balance` and `--wait`.
//!
//! `generate` proposes a plan, for `--drain` and `--balance` with `planning`. `execute` starts and cancels it, `verify`
//! reports its state, and `wait` follows it to its end. `complete` joins these steps for other commands: for
//! `add_replicas` of `metadata-quorum grow`, and for `drain` of `cluster retire`.

mod add_replicas;
mod complete;
mod drain;
mod execute;
mod generate;
mod json_files;
mod log_dir_moves;
mod planning;
mod requests;
mod throttles;
mod verify;
mod wait;

use std::fmt::Display;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use crate::connection_options::{
    BrokerOrControllerConnectionOptions, ToolOutputFormatOptions, given_names, required,
};
use crate::input_file;
use crate::tool_error::{ToolError, ToolResult, exit_code};
pub use add_replicas::{ReplicationFactorIncrease, suggest_replication_factor};
use client::{note, terminal};
pub use drain::Drain;
use json_files::ReassignmentJsonFile;

/// kafka-reassign-partitions' options, under its names.
#[derive(Args)]
pub struct ReassignPartitionsCommandOptions {
    #[command(flatten)]
    connect: BrokerOrControllerConnectionOptions,
    /// Propose a reassignment: with --drain or --balance one that copies few bytes, otherwise new
    /// replicas for all partitions of --topics-to-move-json-file on --broker-list.
    #[arg(long)]
    generate: bool,
    /// Start the reassignment of --reassignment-json-file.
    #[arg(long)]
    execute: bool,
    /// Print the state of the reassignment of --reassignment-json-file, and remove the throttles once all
    /// reassignments have ended.
    #[arg(long)]
    verify: bool,
    /// Cancel the reassignment of --reassignment-json-file, and remove the throttles.
    #[arg(long)]
    cancel: bool,
    /// List the reassignments in progress.
    #[arg(long)]
    list: bool,
    /// The JSON file with the new replicas:
    /// {"partitions": [{"topic": "foo", "partition": 1, "replicas": [1,2], "log_dirs": ["any","/disk2"]}],
    /// "version": 1}. log_dirs is optional.
    #[arg(long, value_name = "manual assignment json file path")]
    reassignment_json_file: Option<PathBuf>,
    /// The JSON file with the topics to generate a reassignment for:
    /// {"topics": [{"topic": "foo"}], "version": 1}. With --drain and --balance the default is all topics.
    #[arg(long, value_name = "topics to reassign json file path")]
    topics_to_move_json_file: Option<PathBuf>,
    /// The brokers that have the replicas afterwards, in the form "0,1,2". With --balance the default is all.
    #[arg(long, value_name = "brokerlist")]
    broker_list: Option<String>,
    /// With --generate: move all replicas of these brokers to the others, and no other replica.
    #[arg(long, value_name = "brokerlist")]
    drain: Option<String>,
    /// With --generate: balance the bytes, the traffic, the replicas and the leaders of the brokers.
    #[arg(long)]
    balance: bool,
    /// Ignore the racks of the brokers.
    #[arg(long)]
    disable_rack_aware: bool,
    /// The limit of the copying between brokers, in bytes a second for each broker. To change it, execute the
    /// reassignment again with --additional.
    #[arg(long, value_name = "throttle", allow_negative_numbers = true)]
    throttle: Option<i64>,
    /// The same for the copying between the log directories of a broker.
    #[arg(long, value_name = "throttle", allow_negative_numbers = true)]
    replica_alter_log_dirs_throttle: Option<i64>,
    /// How long to wait until moves between log directories can begin, in milliseconds. The default is 10000.
    #[arg(long, value_name = "timeout")]
    timeout: Option<u64>,
    /// Execute this reassignment although others are in progress.
    #[arg(long)]
    additional: bool,
    /// With --execute: change nothing if a partition would get another number of replicas.
    #[arg(long)]
    disallow_replication_factor_change: bool,
    /// With --execute or --verify: show the progress until the reassignment has ended. Then elect the preferred
    /// leaders of its partitions, and remove the throttles.
    #[arg(long)]
    wait: bool,
    /// Do not remove the throttles of brokers and topics.
    #[arg(long)]
    preserve_throttles: bool,
    /// With --wait: do not elect the preferred leaders.
    #[arg(long)]
    preserve_leaders: bool,
    #[command(flatten)]
    output: ToolOutputFormatOptions,
}

/// Standard output, which gets either the lines of Kafka's tool or one line of JSON.
struct ReassignmentToolOutputWriter<'a> {
    out: &'a mut dyn Write,
    is_json: bool,
}

/// Runs the command. Errors are printed to standard output, as by Kafka's tool, unless that is JSON.
pub fn run(options: &ReassignPartitionsCommandOptions) -> ExitCode {
    let out = &mut ReassignmentToolOutputWriter {
        out: &mut terminal::stdout(),
        is_json: options.output.is_json(),
    };
    exit_code(act(options, out), |failure| {
        let text = match &failure {
            ToolError::Usage(_)
            | ToolError::Incomplete
            | ToolError::Output(_)
            | ToolError::Store(_) => {
                return note!("{failure}");
            }
            ToolError::Terse(text) => text.clone(),
            ToolError::Client(error) => format!("Error: {}: {error}", error.java_class()),
            ToolError::Message(_) | ToolError::Setting(_) => format!("Error: {failure}"),
        };
        if out.is_json || out.line(&text).is_err() {
            note!("{text}");
        }
    })
}

fn act(
    options: &ReassignPartitionsCommandOptions,
    out: &mut ReassignmentToolOutputWriter,
) -> ToolResult {
    check(options)?;
    let client = &mut options.connect.client("reassign-partitions-tool")?;
    if options.generate {
        generate::generate(client, options, out)?;
    } else if options.list {
        verify::list(client, out)?;
    } else {
        let path = options.reassignment_json_file.as_deref();
        let text = input_file::text(required(path, "reassignment-json-file")?)?;
        let plan = ReassignmentJsonFile::parse(&text)?;
        for name in &plan.ignored_fields {
            note!("WARN The field {name:?} of the plan is not known, and is ignored.");
        }
        // --generate proposes such a plan for a cluster that is balanced or drained already.
        if options.execute && options.wait && plan.replicas.is_empty() {
            out.json(plan.format())?;
            return Ok(out.line("The plan has no partitions: there is nothing to move.")?);
        }
        if options.execute {
            execute::execute(client, &plan, options, out)?;
        }
        if options.cancel {
            execute::cancel(client, &plan, options, out)?;
        } else if options.wait {
            wait::wait_and_finish(client, &plan, options, out)?;
        } else if options.verify {
            verify::verify(client, &plan, options, out)?;
        }
    }
    ToolError::if_incomplete(client)
}

impl ReassignmentToolOutputWriter<'_> {
    fn text(&mut self, text: impl Display) -> io::Result<()> {
        match self.is_json {
            true => Ok(()),
            false => write!(self.out, "{text}"),
        }
    }

    fn line(&mut self, line: impl Display) -> io::Result<()> {
        self.text(format_args!("{line}\n"))
    }

    fn json(&mut self, json: impl Display) -> io::Result<()> {
        match self.is_json {
            true => writeln!(self.out, "{json}"),
            false => Ok(()),
        }
    }
}

/// The ending of a noun for this number of things.
fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

fn check(options: &ReassignPartitionsCommandOptions) -> ToolResult {
    let mut actions = given_names([
        ("generate", options.generate),
        ("execute", options.execute),
        ("verify", options.verify),
        ("cancel", options.cancel),
        ("list", options.list),
    ]);
    let (Some(action), None) = (actions.next(), actions.next()) else {
        return Err(ToolError::usage(
            "Command must include exactly one action: --generate, --execute, --verify, --cancel, --list",
        ));
    };
    if !options.connect.has_bootstrap_server() && !options.connect.has_bootstrap_controller() {
        return Err(ToolError::usage("Please specify --bootstrap-server"));
    }
    if let Some(option) = inapplicable_option(options) {
        return Err(ToolError::usage(format!(
            "Option \"[{option}]\" can't be used with action \"[{action}]\""
        )));
    }
    match options.drain.is_some() && options.broker_list.is_some() {
        true => Err(ToolError::conflict("drain", "broker-list")),
        false => Ok(()),
    }
}

fn inapplicable_option(it: &ReassignPartitionsCommandOptions) -> Option<&'static str> {
    let has_plan = it.reassignment_json_file.is_some();
    let has_topics = it.topics_to_move_json_file.is_some();
    let limits_log_dirs = it.replica_alter_log_dirs_throttle.is_some();
    let removes_throttles = it.verify || it.cancel || it.wait;
    let inapplicable = [
        (
            "reassignment-json-file",
            has_plan && (it.generate || it.list),
        ),
        ("topics-to-move-json-file", has_topics && !it.generate),
        ("broker-list", it.broker_list.is_some() && !it.generate),
        ("drain", it.drain.is_some() && !it.generate),
        ("balance", it.balance && !it.generate),
        ("disable-rack-aware", it.disable_rack_aware && !it.generate),
        ("throttle", it.throttle.is_some() && !it.execute),
        (
            "replica-alter-log-dirs-throttle",
            limits_log_dirs && !it.execute,
        ),
        ("timeout", it.timeout.is_some() && !it.execute && !it.cancel),
        (
            "bootstrap-controller",
            it.connect.has_bootstrap_controller() && !it.list,
        ),
        (
            "disallow-replication-factor-change",
            it.disallow_replication_factor_change && !it.execute,
        ),
        ("additional", it.additional && !it.execute),
        ("wait", it.wait && !it.execute && !it.verify),
        (
            "preserve-throttles",
            it.preserve_throttles && !removes_throttles,
        ),
        ("preserve-leaders", it.preserve_leaders && !it.wait),
    ];
    given_names(inapplicable).next()
}
