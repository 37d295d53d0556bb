//! `chiplog console-producer`: each line of standard input becomes a record, with
//! kafka-console-producer's flags. The producer is idempotent if `acks` allows it. After a signal it
//! sends the lines that it has read, and names those that it could not.

mod accumulator;
mod batch_errors;
mod parse_line;
mod sender;
mod split_lines;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use protocol::batch::Compression;
use protocol::config_values::ValidatedConfigValues;
use security::properties_file::ConfigKeySourceLocations;

use crate::connection_options::{key_values, required, settings};
use crate::input_file;
use crate::progress_bar::ToolProgressBar;
use crate::tool_error::{ToolError, ToolResult};
use client::interrupt::{self, CHECK_INTERVAL};
use client::note;
use client::{ToolClusterClient, known_properties};

use parse_line::LineMessageReader;
use sender::SingleTopicProducer;
use split_lines::ConsoleProducerLineSplitter;

/// The maximum number of lines read ahead.
const LINES_WAITING_MAX: usize = 1024;

/// The maximum size of a record if `max.request.size` is not set. The topic may have a lower limit.
const RECORD_BYTES_MAX: usize = 1 << 30;

/// The names of Kafka's default reader since 4.0, and before.
const LINE_READERS: [&str; 2] = [
    "org.apache.kafka.tools.LineMessageReader",
    "kafka.tools.ConsoleProducer$LineMessageReader",
];

/// kafka-console-producer's options, under its names.
#[derive(Args)]
pub struct ConsoleProducerOptions {
    /// REQUIRED: The topic to produce messages to.
    #[arg(long, value_name = "topic")]
    topic: Option<String>,
    /// The server(s) to connect to in the form HOST1:PORT1,HOST2:PORT2. By default $CHIPLOG_BOOTSTRAP_SERVER, or
    /// bootstrap.servers of the client's file.
    #[arg(long, value_name = "server to connect to")]
    bootstrap_server: Option<String>,
    /// Deprecated name of --bootstrap-server.
    #[arg(long, value_name = "broker-list")]
    broker_list: Option<String>,
    /// Send one message at a time, and wait for each.
    #[arg(long)]
    sync: bool,
    /// The compression codec: 'none', 'gzip', 'snappy', 'lz4' or 'zstd'; without value 'gzip'.
    #[arg(long, num_args = 0..=1, default_missing_value = "gzip")]
    compression_codec: Option<String>,
    /// Bytes of messages to a partition that are sent together.
    #[arg(long, value_name = "size")]
    batch_size: Option<u32>,
    /// The same as --batch-size, and wins over it.
    #[arg(long, value_name = "memory in bytes per partition")]
    max_partition_memory_bytes: Option<u32>,
    /// The number of retries after temporary errors; 3 unless the properties set it.
    #[arg(long)]
    message_send_max_retries: Option<u32>,
    /// How long to wait before sending again, in milliseconds.
    #[arg(long)]
    retry_backoff_ms: Option<u64>,
    /// How long a message waits for others to be sent with it, in milliseconds.
    #[arg(long, value_name = "timeout_ms")]
    timeout: Option<u64>,
    /// The acknowledgements required: 0, 1, -1 or all.
    #[arg(long, value_name = "request required acks", allow_hyphen_values = true)]
    request_required_acks: Option<String>,
    /// How long an acknowledgement may take, in milliseconds.
    #[arg(long, value_name = "request timeout ms")]
    request_timeout_ms: Option<u64>,
    /// How long to wait for the metadata of the topic, in milliseconds.
    #[arg(long, value_name = "max block on send")]
    max_block_ms: Option<u64>,
    /// Accepted without effect: metadata are fetched when needed.
    #[arg(long, value_name = "metadata expiration interval")]
    metadata_expiry_ms: Option<u64>,
    /// Bytes of messages that may wait to be sent.
    #[arg(long, value_name = "total memory in bytes")]
    max_memory_bytes: Option<u64>,
    /// Accepted without effect: the operating system chooses the size.
    #[arg(long, value_name = "size")]
    socket_buffer_size: Option<u32>,
    /// The reader of lines. Other Java classes cannot be loaded.
    #[arg(long, value_name = "reader_class", value_parser = LINE_READERS)]
    line_reader: Option<String>,
    /// How lines are read, as key=value: parse.key, key.separator, parse.headers,
    /// headers.delimiter, headers.separator, headers.key.separator, null.marker, ignore.error.
    #[arg(long, value_name = "prop", visible_alias = "reader-property")]
    property: Vec<String>,
    /// A properties file with the same; --property wins.
    #[arg(long, value_name = "config file")]
    reader_config: Option<PathBuf>,
    /// A property of the producer, as key=value.
    #[arg(long, value_name = "producer_prop", visible_alias = "command-property")]
    producer_property: Vec<String>,
    /// A properties file of the producer; --producer-property wins.
    #[arg(
        long = "producer.config",
        visible_alias = "command-config",
        value_name = "config file"
    )]
    producer_config: Option<PathBuf>,
}

struct ConsoleProducerSettings {
    topic: String,
    acks: i16,
    compression: Compression,
    batch_bytes: usize,
    /// The maximum size of the queued records, which the last one may exceed.
    buffer_bytes: usize,
    /// The maximum size of a record.
    record_bytes_max: usize,
    /// The maximum size of a request with several batches.
    request_bytes_max: usize,
    linger: Duration,
    retries: u32,
    request_timeout: Duration,
    /// The maximum time between reading a line and its acknowledgement.
    delivery_timeout: Duration,
    is_idempotent: bool,
}

pub fn run(options: &ConsoleProducerOptions) -> ExitCode {
    match produce(options) {
        Ok(()) if interrupt::is_requested() => interrupt::exit_code(),
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            note!("{failure}");
            ExitCode::FAILURE
        }
    }
}

fn produce(options: &ConsoleProducerOptions) -> ToolResult {
    let topic = required(options.topic.as_deref(), "topic")?;
    let bootstrap = options.bootstrap_server.as_ref();
    let bootstrap = bootstrap.or(options.broker_list.as_ref());
    let bootstrap = required(bootstrap, "bootstrap-server")?;
    let (properties, origins) = producer_properties(options)?;
    let values =
        ValidatedConfigValues::new(input_file::resolved(properties), known_properties::producer)?;
    let sending = sending(topic, options, &values)?;
    let mut reader = input_file::separators(options.reader_config.as_deref())?;
    reader.extend(key_values(&options.property));
    let reader = LineMessageReader::new(&ValidatedConfigValues::new(
        reader,
        known_properties::console,
    )?)?;
    let mut settings = settings(&values, &origins, "console-producer")?;
    if values.is_given("max.block.ms") {
        settings.api_timeout = values.millis("max.block.ms");
    }
    let mut client = ToolClusterClient::new(bootstrap, settings)?;
    client.set_grace(interrupt::GRACE);
    interrupt::catch()?;
    let is_sync = options.sync;
    let mut sender = SingleTopicProducer::new(client, sending);
    let (lines, received) = sync_channel(LINES_WAITING_MAX);
    // The thread ends with its input or the process.
    thread::spawn(move || read_lines(&lines));
    send_all(&received, reader, &mut sender, is_sync)
}

/// Returns the properties of the producer. Options override properties, which override the defaults
/// of the options.
fn producer_properties(
    options: &ConsoleProducerOptions,
) -> ToolResult<(BTreeMap<String, String>, ConfigKeySourceLocations)> {
    let (mut properties, mut origins) =
        input_file::properties_with_origins(options.producer_config.as_deref())?;
    let given = key_values(&options.producer_property);
    origins.set_by_option("--producer-property", given.keys());
    properties.extend(given);
    let number = |given: Option<u64>| given.map(|number| number.to_string());
    let batch_size = options.max_partition_memory_bytes.or(options.batch_size);
    let retries = options.message_send_max_retries;
    let request_timeout = options.request_timeout_ms;
    let merged = [
        ("acks", options.request_required_acks.clone(), "-1"),
        ("batch.size", number(batch_size.map(u64::from)), "16384"),
        ("linger.ms", number(options.timeout), "1000"),
        ("retries", number(retries.map(u64::from)), "3"),
        ("request.timeout.ms", number(request_timeout), "1500"),
        ("retry.backoff.ms", number(options.retry_backoff_ms), "100"),
    ];
    for (key, option, default) in merged {
        let value = option.or_else(|| properties.remove(key));
        properties.insert(key.to_owned(), value.unwrap_or(default.to_owned()));
    }
    if let Some(bytes) = number(options.max_memory_bytes) {
        properties.insert("buffer.memory".to_owned(), bytes);
    }
    if let Some(millis) = number(options.max_block_ms) {
        properties.insert("max.block.ms".to_owned(), millis);
    }
    Ok((properties, origins))
}

fn sending(
    topic: &str,
    options: &ConsoleProducerOptions,
    values: &ValidatedConfigValues,
) -> ToolResult<ConsoleProducerSettings> {
    let acks = match values.text("acks").as_deref() {
        Some("0") => 0,
        Some("1") => 1,
        _ => -1,
    };
    let codec = options.compression_codec.as_deref().unwrap_or("none");
    let unknown = || ToolError::message(format!("Unknown compression name: {codec}"));
    let compression = Compression::ALL.into_iter().find(|it| it.name() == codec);
    let compression = compression.ok_or_else(unknown)?;
    let is_idempotent = values.flag("enable.idempotence");
    if values.is_given("enable.idempotence") && is_idempotent && acks != -1 {
        return Err(ToolError::message(
            "Must set acks to all in order to use the idempotent producer. Otherwise we cannot \
             guarantee idempotence.",
        ));
    }
    let request_bytes_max = values.count("max.request.size");
    let record_bytes_max = match values.is_given("max.request.size") {
        true => request_bytes_max.min(RECORD_BYTES_MAX),
        false => RECORD_BYTES_MAX,
    };
    Ok(ConsoleProducerSettings {
        topic: topic.to_owned(),
        acks,
        compression,
        batch_bytes: values.count("batch.size"),
        buffer_bytes: values.count("buffer.memory"),
        record_bytes_max,
        request_bytes_max,
        linger: values.millis("linger.ms"),
        retries: values.count("retries") as u32,
        request_timeout: values.millis("request.timeout.ms"),
        delivery_timeout: values.millis("delivery.timeout.ms"),
        is_idempotent: is_idempotent && acks == -1,
    })
}

/// Sends the lines of standard input to the channel.
fn read_lines(lines: &SyncSender<io::Result<Vec<u8>>>) {
    let mut input = ConsoleProducerLineSplitter::new(io::stdin().lock());
    let prompts = io::stdin().is_terminal() && io::stdout().is_terminal();
    while !interrupt::is_requested() {
        if prompts {
            // The prompt is optional.
            let _ = write!(io::stdout(), ">").and_then(|()| io::stdout().flush());
        }
        let Some(line) = input.next().transpose() else {
            return;
        };
        let is_last = line.is_err();
        // The channel is closed if the producer has failed.
        if lines.send(line).is_err() || is_last {
            return;
        }
    }
}

fn send_all(
    lines: &Receiver<io::Result<Vec<u8>>>,
    mut reader: LineMessageReader,
    sender: &mut SingleTopicProducer,
    is_sync: bool,
) -> ToolResult {
    let bar = ToolProgressBar::of_input_file("Producing");
    loop {
        let left = sender
            .next_deadline()
            .map(|at| at.saturating_duration_since(Instant::now()));
        let line = match left {
            // The reading thread may wait for input for ever.
            _ if interrupt::is_requested() => {
                let line = lines.recv_timeout(CHECK_INTERVAL);
                line.map_err(|_| RecvTimeoutError::Disconnected)
            }
            None => lines.recv_timeout(CHECK_INTERVAL),
            Some(Duration::ZERO) => Err(RecvTimeoutError::Timeout),
            Some(left) => lines.recv_timeout(left.min(CHECK_INTERVAL)),
        };
        match line {
            Ok(line) => {
                bar.advance(line.as_ref().map_or(0, |line| line.len() as u64 + 1));
                let record = line.map_err(ToolError::from);
                let record = record.and_then(|line| reader.record(&line));
                // After an error, earlier lines are sent nevertheless, as by Kafka's tool.
                let record = record.inspect_err(|_| sender.flush())?;
                sender.add(reader.line_number(), record)?;
                if is_sync {
                    sender.flush();
                    sender.take_failure()?;
                }
            }
            Err(RecvTimeoutError::Timeout) => sender.send_due(),
            Err(RecvTimeoutError::Disconnected) => {
                sender.flush();
                return match sender.failed_count() {
                    0 => Ok(()),
                    failed => Err(ToolError::message(format!(
                        "{failed} of {} lines were not stored",
                        reader.line_number()
                    ))),
                };
            }
        }
    }
}
