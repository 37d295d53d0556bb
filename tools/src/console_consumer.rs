//! `chiplog console-consumer`: prints records, with kafka-console-consumer's flags. With `--group`
//! it joins that group and commits the offsets of printed records; otherwise it reads all
//! partitions.

pub mod fetcher;
pub mod formatter;
mod internal_records;
mod membership;
pub mod records;
pub mod settings;
pub mod unavailable_partitions;

use std::collections::BTreeMap;
use std::io::{BufWriter, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Args;

use crate::connection_options::{self, required};
use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::tool_error::{ToolError, ToolResult};
use crate::topic_filter::TopicFilter;
use client::interrupt;
use client::{ClientTopicPartition, OffsetSpec, ToolClientError, ToolClusterClient};
use client::{note, terminal};

use fetcher::ConsoleConsumerFetcher;
use formatter::{FormatterOptions, MessageFormatter};
use membership::{ConsoleConsumerGroupMember, ConsoleConsumerHeartbeatResult};
use settings::ConsoleConsumerSettings;

/// The minimum timeout for joining a group: coordinators wait some seconds for more members.
pub const JOIN_TIMEOUT_MIN: Duration = Duration::from_secs(10);
/// The minimum timeout for committing the offsets of printed records at the end.
pub const CLOSE_TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// kafka-console-consumer's options, under its names.
#[derive(Args)]
pub struct ConsoleConsumerOptions {
    /// The server(s) to connect to in the form HOST1:PORT1,HOST2:PORT2. By default $CHIPLOG_BOOTSTRAP_SERVER, or
    /// bootstrap.servers of the client's file.
    #[arg(long, value_name = "server to connect to")]
    bootstrap_server: Option<String>,
    /// The topic to consume.
    #[arg(long, value_name = "topic")]
    topic: Option<String>,
    /// A regular expression for the topics to consume.
    #[arg(long, value_name = "regular expression")]
    include: Option<String>,
    /// Deprecated name of --include.
    #[arg(long, value_name = "regular expression")]
    whitelist: Option<String>,
    /// The partition to consume, from its end unless --offset says otherwise.
    #[arg(long, value_name = "partition")]
    partition: Option<i32>,
    /// The start offset in the partition: an offset, 'earliest' or 'latest'.
    #[arg(long, value_name = "consume offset", allow_hyphen_values = true)]
    offset: Option<String>,
    /// The consumer group to join.
    #[arg(long, value_name = "consumer group id")]
    group: Option<String>,
    /// Begin with the first record of partitions without a committed offset.
    #[arg(long)]
    from_beginning: bool,
    /// End after this number of records.
    #[arg(long, value_name = "num_messages", allow_negative_numbers = true)]
    max_messages: Option<i64>,
    /// End if no record arrives within this time, in milliseconds. It also limits all other waits,
    /// except that joining a group may take 10 s.
    #[arg(long, value_name = "timeout_ms", allow_negative_numbers = true)]
    timeout_ms: Option<i64>,
    /// read_committed, to omit records of open and aborted transactions, or read_uncommitted.
    #[arg(long)]
    isolation_level: Option<String>,
    #[command(flatten)]
    format: FormatterOptions,
    /// Go on after a record that cannot be printed.
    #[arg(long)]
    skip_message_on_error: bool,
    /// A property of the consumer, as key=value.
    #[arg(long, value_name = "consumer_prop", visible_alias = "command-property")]
    consumer_property: Vec<String>,
    /// A properties file of the consumer; --consumer-property wins.
    #[arg(
        long = "consumer.config",
        visible_alias = "command-config",
        value_name = "config file"
    )]
    consumer_config: Option<PathBuf>,
    /// Print events of the consumer too.
    #[arg(long)]
    enable_systest_events: bool,
}

/// Prints records until a limit, a timeout or a signal ends the command.
pub fn run(options: &ConsoleConsumerOptions) -> ExitCode {
    let mut consumer = match ConsoleConsumer::new(options) {
        Ok(consumer) => consumer,
        Err(failure) => {
            note!("{failure}");
            return ExitCode::FAILURE;
        }
    };
    let mut out = BufWriter::new(terminal::stdout());
    let consumed = consumer.consume(&mut out);
    let mut closed = consumer.flush(&mut out).and(consumer.close());
    note!("Processed a total of {} messages", consumer.count);
    if options.enable_systest_events {
        let written = writeln!(out, "shutdown_complete").and(out.flush());
        closed = closed.and(written.map_err(ToolError::from));
    }
    exit_code(consumed.and(closed))
}

/// Reports the end of `--timeout-ms`.
pub fn note_timeout(reason: &str) {
    note!(
        "ERROR Error processing message, terminating consumer process: no message within the \
         given time: {reason}"
    );
}

/// Prints a consumer's failure. A reader that closes the output is none.
pub fn exit_code(result: ToolResult) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) if failure.is_broken_pipe() => {
            note!("Unable to write to standard out, closing consumer.");
            ExitCode::SUCCESS
        }
        Err(failure @ ToolError::Incomplete) => {
            note!("{failure}");
            ExitCode::FAILURE
        }
        Err(failure) => {
            note!("ERROR {failure}");
            ExitCode::FAILURE
        }
    }
}

struct ConsoleConsumer<'o> {
    options: &'o ConsoleConsumerOptions,
    settings: ConsoleConsumerSettings,
    client: ToolClusterClient,
    fetcher: ConsoleConsumerFetcher,
    formatter: MessageFormatter,
    membership: Option<ConsoleConsumerGroupMember>,
    topics: Option<TopicFilter>,
    /// The positions after the records that have reached the output. Only those are committed.
    printed: BTreeMap<ClientTopicPartition, i64>,
    /// The positions of the last commit.
    committed: BTreeMap<ClientTopicPartition, i64>,
    /// A write to the output has failed, and its record is missing there.
    is_output_broken: bool,
    next_commit: Instant,
    /// `--timeout-ms`.
    idle_timeout: Option<Duration>,
    /// When the last record arrived, or the last other wait ended.
    last_progress: Instant,
    count: i64,
}

impl<'o> ConsoleConsumer<'o> {
    fn new(options: &'o ConsoleConsumerOptions) -> ToolResult<ConsoleConsumer<'o>> {
        let topics = check(options)?;
        let (settings, values, origins) = ConsoleConsumerSettings::new(options)?;
        let bootstrap = required(options.bootstrap_server.as_deref(), "bootstrap-server")?;
        let of_client = connection_options::settings(&values, &origins, "console-consumer")?;
        let membership = match &settings.group {
            None => None,
            Some(group) => {
                let client = ToolClusterClient::new(bootstrap, of_client.clone())?;
                Some(ConsoleConsumerGroupMember::new(
                    client,
                    group,
                    settings.clone(),
                ))
            }
        };
        interrupt::catch()?;
        let idle_timeout = options.timeout_ms.filter(|millis| *millis >= 0);
        Ok(ConsoleConsumer {
            options,
            client: ToolClusterClient::new(bootstrap, of_client)?,
            fetcher: ConsoleConsumerFetcher::new(settings.isolation, settings.reset),
            formatter: MessageFormatter::new(&options.format)?,
            membership,
            topics,
            printed: BTreeMap::new(),
            committed: BTreeMap::new(),
            is_output_broken: false,
            next_commit: Instant::now() + settings.commit_interval,
            settings,
            idle_timeout: idle_timeout.map(|millis| Duration::from_millis(millis.unsigned_abs())),
            last_progress: Instant::now(),
            count: 0,
        })
    }

    /// Prints records until the limit is reached or `--timeout-ms` has passed without a record.
    fn consume(&mut self, out: &mut dyn Write) -> ToolResult {
        let reason = match self.print_records(out) {
            Ok(ConsoleConsumerExitReason::TimedOut) => "no record arrived".to_owned(),
            // A call fails early if its next attempt would exceed the deadline.
            Err(ToolError::Client(error))
                if error.is_temporary()
                    && self.is_idle_after(self.client.settings().retry_backoff_longest) =>
            {
                self.client.note_lacking(&error);
                error.to_string()
            }
            Ok(ConsoleConsumerExitReason::Complete)
            | Err(ToolError::Client(ToolClientError::Interrupted)) => {
                return Ok(());
            }
            Err(failure) => {
                self.is_output_broken = matches!(failure, ToolError::Output(_));
                return Err(failure);
            }
        };
        self.fetcher.report_missing(&mut self.client);
        note_timeout(&reason);
        ToolError::if_incomplete(&self.client)
    }

    fn print_records(&mut self, out: &mut dyn Write) -> ToolResult<ConsoleConsumerExitReason> {
        let limit = self.options.max_messages.filter(|limit| *limit >= 0);
        let bar = limit.map_or_else(ToolProgressBar::hidden, |limit| {
            ToolProgressBar::beside_output(
                "Consuming",
                ProgressBarUnit::Items,
                limit.unsigned_abs(),
            )
        });
        self.assign()?;
        while limit != Some(self.count) && !interrupt::is_requested() {
            if let Some(record) = self.fetcher.next() {
                self.count += 1;
                self.last_progress = Instant::now();
                let is_printed = self.formatter.write(&record, out)?;
                if !is_printed && !self.options.skip_message_on_error {
                    return Err(record.unprintable());
                }
                continue;
            }
            // The reader of the output would have to wait for the next fetch otherwise.
            self.flush(out)?;
            bar.set_position(self.count.unsigned_abs());
            if self.is_idle_after(Duration::ZERO) {
                return Ok(ConsoleConsumerExitReason::TimedOut);
            }
            self.limit_calls(Duration::ZERO);
            self.keep_membership()?;
            if self.fetcher.fetch(&mut self.client)? > 0 {
                self.last_progress = Instant::now();
            }
        }
        Ok(ConsoleConsumerExitReason::Complete)
    }

    fn flush(&mut self, out: &mut dyn Write) -> ToolResult {
        out.flush()?;
        if self.membership.is_some() && !self.is_output_broken {
            self.printed = self.fetcher.positions();
        }
        Ok(())
    }

    /// Returns whether `--timeout-ms` will have passed without progress after `time`.
    fn is_idle_after(&self, time: Duration) -> bool {
        let idle = self.last_progress.elapsed() + time;
        self.idle_timeout
            .is_some_and(|idle_timeout| idle > idle_timeout)
    }

    /// Restarts `--timeout-ms`, but gives the next calls at least the time `min`.
    fn restart_timeout(&mut self, min: Duration) {
        self.last_progress = Instant::now();
        self.limit_calls(min);
    }

    fn limit_calls(&mut self, min: Duration) {
        let end = self.idle_timeout.map(|idle_timeout| {
            let end = self.last_progress + idle_timeout;
            end.max(Instant::now() + min)
        });
        self.client.set_deadline(end);
        if let Some(membership) = &mut self.membership {
            membership.client.set_deadline(end);
        }
    }

    /// Commits the offsets of printed records, and leaves the group.
    fn close(&mut self) -> ToolResult {
        self.restart_timeout(CLOSE_TIMEOUT_MIN);
        let Some(membership) = &mut self.membership else {
            return Ok(());
        };
        membership.client.set_grace(interrupt::GRACE);
        let committed = match self.settings.commits && self.printed != self.committed {
            true => membership.commit(&self.printed),
            false => Ok(()),
        };
        membership.leave();
        committed.map_err(|error| {
            ToolError::message(format!(
                "The offsets are not committed, and the group will read records again: {error}"
            ))
        })
    }

    fn keep_membership(&mut self) -> ToolResult {
        let Some(membership) = &mut self.membership else {
            return Ok(());
        };
        if membership.heartbeat()? == ConsoleConsumerHeartbeatResult::MustJoin {
            self.commit()?;
            return self.assign();
        }
        if Instant::now() >= self.next_commit {
            self.next_commit = Instant::now() + self.settings.commit_interval;
            self.commit()?;
        }
        Ok(())
    }

    fn commit(&mut self) -> ToolResult {
        if let Some(membership) = self.membership.as_mut().filter(|_| self.settings.commits) {
            membership.commit(&self.printed)?;
            self.committed.clone_from(&self.printed);
        }
        Ok(())
    }

    /// Determines the partitions to read and their start offsets.
    fn assign(&mut self) -> ToolResult {
        self.restart_timeout(Duration::ZERO);
        // Other members may get the former partitions.
        self.fetcher.assign(BTreeMap::new(), BTreeMap::new());
        let mut kept = std::mem::take(&mut self.printed);
        self.committed.clear();
        let mut positions = BTreeMap::new();
        let partitions = match self.options.partition {
            Some(partition) => {
                let topic = self.options.topic.as_deref().unwrap_or("");
                let at = ClientTopicPartition::new(topic, partition);
                if let ConsoleConsumerStartOffset::At(offset) = self.settings.begin {
                    positions.insert(at.clone(), offset);
                }
                vec![at]
            }
            None => {
                let topics = subscribed(&mut self.client, self.options, self.topics.as_ref())?;
                self.restart_timeout(JOIN_TIMEOUT_MIN);
                match &mut self.membership {
                    None => topics.into_values().flatten().collect(),
                    Some(membership) => {
                        let names: Vec<String> = topics.into_keys().collect();
                        let keeps_positions = membership.keeps_positions();
                        let assigned = membership.join(&names)?;
                        positions = membership.committed(&assigned)?;
                        self.committed.clone_from(&positions);
                        if keeps_positions {
                            positions
                                .extend(assigned.iter().filter_map(|at| kept.remove_entry(at)));
                        }
                        assigned
                    }
                }
            }
        };
        let begin = match (self.options.partition, self.settings.begin) {
            (Some(_), ConsoleConsumerStartOffset::Earliest) => OffsetSpec::Earliest,
            (Some(_), _) => OffsetSpec::Latest,
            (None, _) => self.settings.reset.unwrap_or(OffsetSpec::Latest),
        };
        let without = partitions.into_iter();
        let without = without.filter(|at| !positions.contains_key(at));
        let unplaced = without.map(|at| (at, begin)).collect();
        self.fetcher.assign(positions, unplaced);
        self.restart_timeout(Duration::ZERO);
        Ok(())
    }
}

/// Why the command ends.
enum ConsoleConsumerExitReason {
    /// `--max-messages` is reached, or the user has interrupted the command.
    Complete,
    /// No record arrived within `--timeout-ms`.
    TimedOut,
}

/// The start offset in the partition given by `--partition`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConsoleConsumerStartOffset {
    Earliest,
    Latest,
    At(i64),
}

/// Returns the topics to read, with their partitions. Waits for the topic given by `--topic`, which
/// the broker may create.
fn subscribed(
    client: &mut ToolClusterClient,
    options: &ConsoleConsumerOptions,
    filter: Option<&TopicFilter>,
) -> ToolResult<BTreeMap<String, Vec<ClientTopicPartition>>> {
    let topics = match (&options.topic, filter) {
        (Some(name), _) => vec![client.retry(|client| client.topic_or_create(name))?],
        (None, Some(filter)) => filter.choose(client.all_topics()?)?,
        (None, None) => Vec::new(),
    };
    let topics = topics.iter();
    let topics = topics.map(|topic| (topic.name.clone(), topic.all_partitions().collect()));
    Ok(topics.collect())
}

/// Checks the combination of options, and returns the filter given by `--include`.
fn check(options: &ConsoleConsumerOptions) -> ToolResult<Option<TopicFilter>> {
    let include = options.include.as_ref().or(options.whitelist.as_ref());
    if options.topic.is_some() == include.is_some() {
        return Err(ToolError::usage(
            "Exactly one of --include/--topic is required. ",
        ));
    }
    if options.partition.is_some() && options.topic.is_none() {
        return Err(ToolError::usage(
            "The topic is required when partition is specified.",
        ));
    }
    if options.partition.is_some() && options.from_beginning && options.offset.is_some() {
        return Err(ToolError::usage(
            "Options from-beginning and offset cannot be specified together.",
        ));
    }
    if options.partition.is_none() && options.offset.is_some() {
        return Err(ToolError::usage(
            "The partition is required when offset is specified.",
        ));
    }
    required(options.bootstrap_server.as_deref(), "bootstrap-server")?;
    include.map(|pattern| TopicFilter::new(pattern)).transpose()
}
