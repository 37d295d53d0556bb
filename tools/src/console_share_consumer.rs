//! `chiplog console-share-consumer`: prints the records that it acquires in a share group, with
//! kafka-console-share-consumer's flags.
//!
//! Invariant: a record is acknowledged only after it has reached the output.

mod fetcher;
mod membership;
mod settings;

use std::io::{BufWriter, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Args;

use crate::console_consumer::formatter::{FormatterOptions, MessageFormatter};
use crate::console_consumer::{CLOSE_TIMEOUT_MIN, JOIN_TIMEOUT_MIN, exit_code, note_timeout};
use crate::tool_error::{ToolError, ToolResult};
use client::share::{AcknowledgeType, FetchLimits, ShareMember};
use client::{ClientResult, ToolClientError, ToolClusterClient, interrupt, note, terminal};

use fetcher::{Delivery, Fetcher};
use membership::Membership;
use settings::Settings;

/// kafka-console-share-consumer's options, under its names.
#[derive(Args)]
pub struct ShareConsumerOptions {
    /// The server(s) to connect to in the form HOST1:PORT1,HOST2:PORT2. By default $CHIPLOG_BOOTSTRAP_SERVER, or
    /// bootstrap.servers of the client's file.
    #[arg(long, value_name = "server to connect to")]
    bootstrap_server: Option<String>,
    /// REQUIRED: The topic to consume.
    #[arg(long, value_name = "topic")]
    topic: Option<String>,
    /// The share group to join; console-share-consumer by default. A new group begins at the end of the topic, unless
    /// its share.auto.offset.reset or `share-groups --reset-offsets` says otherwise.
    #[arg(long, value_name = "share group id")]
    group: Option<String>,
    /// End after this number of records.
    #[arg(long, value_name = "num_messages", allow_negative_numbers = true)]
    max_messages: Option<i64>,
    /// End if no record arrives within this time, in milliseconds. Joining the group may take 10 s.
    #[arg(long, value_name = "timeout_ms", allow_negative_numbers = true)]
    timeout_ms: Option<i64>,
    /// Reject printed records instead of accepting them.
    #[arg(long)]
    reject: bool,
    /// Release printed records, which are then delivered again up to the group's limit.
    #[arg(long)]
    release: bool,
    /// Reject a record that cannot be printed, and go on.
    #[arg(long)]
    reject_message_on_error: bool,
    #[command(flatten)]
    format: FormatterOptions,
    /// A property of the consumer, as key=value.
    #[arg(
        long,
        value_name = "consumer_prop",
        visible_alias = "consumer-property"
    )]
    command_property: Vec<String>,
    /// A properties file of the consumer; --command-property wins.
    #[arg(long, value_name = "config file", visible_alias = "consumer-config")]
    command_config: Option<PathBuf>,
    /// Print events of the consumer too.
    #[arg(long)]
    enable_systest_events: bool,
}

/// Prints records until a limit, a timeout or a signal ends the command.
pub fn run(options: &ShareConsumerOptions) -> ExitCode {
    let mut consumer = match ShareConsumer::new(options) {
        Ok(consumer) => consumer,
        Err(failure) => {
            note!("{failure}");
            return ExitCode::FAILURE;
        }
    };
    let mut out = BufWriter::new(terminal::stdout());
    let mut result = consumer.consume(&mut out).and(consumer.close());
    note!("Processed a total of {} messages", consumer.count);
    if options.enable_systest_events {
        let written = writeln!(out, "shutdown_complete").and(out.flush());
        result = result.and(written.map_err(ToolError::from));
    }
    exit_code(result)
}

struct ShareConsumer {
    settings: Settings,
    client: ToolClusterClient,
    membership: Membership,
    fetcher: Fetcher,
    formatter: MessageFormatter,
    /// When the last record or the first assignment arrived.
    last_progress: Instant,
    last_acknowledgement: ClientResult,
    count: u64,
}

impl ShareConsumer {
    fn new(options: &ShareConsumerOptions) -> ToolResult<Self> {
        let (settings, client) = Settings::with_client(options)?;
        let member = ShareMember::new(settings.group.clone(), vec![settings.topic.clone()]);
        interrupt::catch()?;
        Ok(Self {
            client,
            membership: Membership::new(member),
            fetcher: Fetcher::new(settings.topic.clone()),
            formatter: MessageFormatter::new(&options.format)?,
            settings,
            last_progress: Instant::now(),
            last_acknowledgement: Ok(()),
            count: 0,
        })
    }

    fn consume(&mut self, out: &mut dyn Write) -> ToolResult {
        let reason = match self.print_records(out) {
            Ok(()) if self.is_done() => return Ok(()),
            Ok(()) if self.membership.member.assigned().is_empty() => "no partition was assigned",
            Ok(()) => "no record arrived",
            Err(ToolError::Client(ToolClientError::Interrupted)) => return Ok(()),
            Err(failure) => return Err(failure),
        };
        self.fetcher.report_missing(&mut self.client);
        note_timeout(reason);
        ToolError::if_incomplete(&self.client)
    }

    /// Returns when the command is done or `--timeout-ms` has passed.
    fn print_records(&mut self, out: &mut dyn Write) -> ToolResult {
        self.limit_calls(Duration::ZERO);
        self.client
            .retry(|client| client.topic_or_create(&self.settings.topic))?;
        self.limit_calls(JOIN_TIMEOUT_MIN);
        self.membership.join(&mut self.client)?;
        self.last_progress = Instant::now();
        while !self.is_done() {
            self.limit_calls(CLOSE_TIMEOUT_MIN);
            self.membership.heartbeat_if_due(&mut self.client)?;
            let records_left =
                i32::try_from(self.settings.records_max - self.count).unwrap_or(i32::MAX);
            let limits = FetchLimits {
                records_max: records_left.min(self.settings.limits.records_max),
                ..self.settings.limits
            };
            match self
                .fetcher
                .fetch(&mut self.client, &self.membership.member, limits)?
            {
                Some(delivery) => self.process(&delivery, out)?,
                None if self.idle_end().is_some_and(|end| end <= Instant::now()) => break,
                None => {}
            }
        }
        Ok(())
    }

    /// Prints and acknowledges records. Those that are left are released when the command ends.
    fn process(&mut self, delivery: &Delivery, out: &mut dyn Write) -> ToolResult {
        let (mut kinds, mut result) = (Vec::new(), Ok(()));
        for record in &delivery.records {
            if self.is_done() {
                break;
            }
            self.count += 1;
            if self.formatter.write(record, out)? {
                kinds.push(self.settings.acknowledge);
            } else if self.settings.rejects_on_error {
                note!("ERROR {}; it is rejected", record.unprintable());
                kinds.push(AcknowledgeType::Reject);
            } else {
                result = Err(record.unprintable());
                break;
            }
        }
        out.flush()?;
        self.last_progress = Instant::now();
        self.limit_calls(CLOSE_TIMEOUT_MIN);
        self.client.set_grace(interrupt::GRACE);
        self.last_acknowledgement = self.fetcher.acknowledge(&mut self.client, delivery, &kinds);
        self.client.set_grace(Duration::ZERO);
        if let Err(error) = &self.last_acknowledgement {
            note!(
                "WARN Up to {} printed records may be delivered again: {error}",
                kinds.len()
            );
        }
        result
    }

    /// Releases the records that were not printed, and leaves the group.
    fn close(&mut self) -> ToolResult {
        self.client
            .set_deadline(Some(Instant::now() + CLOSE_TIMEOUT_MIN));
        self.client.set_grace(interrupt::GRACE);
        self.fetcher.close(&mut self.client);
        self.membership.leave(&mut self.client);
        self.last_acknowledgement.clone().map_err(|error| {
            ToolError::message(format!("The last records are not acknowledged: {error}"))
        })
    }

    /// The next calls end with `--timeout-ms`, but get at least the time `min`.
    fn limit_calls(&mut self, min: Duration) {
        let end = self.idle_end().map(|end| end.max(Instant::now() + min));
        self.client.set_deadline(end);
    }

    fn idle_end(&self) -> Option<Instant> {
        self.last_progress.checked_add(self.settings.idle_timeout?)
    }

    fn is_done(&self) -> bool {
        self.count >= self.settings.records_max || interrupt::is_requested()
    }
}
