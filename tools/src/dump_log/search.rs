//! The options of `dump-log` that Kafka's tool lacks: filters, JSON lines and the summary.
//!
//! `local` and `remote` list the logs, and the crate `scan` reads them. `text_lines` and `summary_text` print what
//! it finds, and `registry` gives it schemas. Damage is reported on standard error, and ends nothing.

mod local;
mod options;
mod registry;
mod remote;
mod summary_text;
#[cfg(test)]
mod tests;
mod text_lines;
mod time;

use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;

use client::terminal;
use engine::TopicPartition;
use protocol::topic_name;
use scan::summary::Summary;
use scan::{Bounds, Event, FieldDecoder, JsonLines, Log, Printer, Schemas, Search, Unit};

use super::DumpLogOptions;
use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::tiered::bucket::Bucket;
use crate::tool_error::{ToolError, ToolResult};
pub use options::SearchOptions;
use registry::Registry;
use text_lines::TextLines;

const TIMESTAMPS_HINT: &str =
    "To find records by their own timestamps, use --min-timestamp and --max-timestamp.";

/// A log that is opened when it is its turn.
struct Input<'a> {
    name: Option<TopicPartition>,
    /// Its size when it was listed.
    bytes: u64,
    open: Box<dyn Fn() -> ToolResult<Log<'a>> + 'a>,
}

/// Prints what the search reports.
struct Output<'a> {
    out: &'a mut dyn Write,
    errors: &'a mut dyn Write,
    registry: Option<&'a Registry>,
    progress: ToolProgressBar,
    /// The size of the logs before the current one.
    bytes_before: u64,
    /// Whether each segment's lines have a heading, and the segment of the last one.
    has_headings: bool,
    heading: Option<PathBuf>,
    has_matches: bool,
    has_damage: bool,
    has_stragglers: bool,
}

/// Returns the exit code: 2 if there is damage, and otherwise 0.
pub fn run(
    options: &DumpLogOptions,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> ToolResult<u8> {
    let given = &options.search;
    let has_conflict =
        options.verify_index_only || options.index_sanity_check || options.max_bytes != i32::MAX;
    ToolError::usage_if(
        has_conflict,
        "--max-bytes, --verify-index-only and --index-sanity-check cannot be used in a search.",
    )?;
    ToolError::usage_if(
        given.output.is_json()
            && (options.key_decoder_class.is_some() || options.value_decoder_class.is_some()),
        "JSON takes --key-format and --value-format in place of decoder classes.",
    )?;
    let (bounds, registry) = (given.bounds()?, Registry::of(given)?);
    let Some(config) = &options.store_config else {
        let logs = local::logs(&options.files, given, errors)?;
        return Ok(exit_code(search(
            logs,
            options,
            bounds,
            registry.as_ref(),
            out,
            errors,
        )?));
    };
    let bucket = Bucket::open(config)?;
    let partitions = remote::select(&bucket, &options.files, given)?;
    let logs = partitions.iter().map(|it| remote::input(&bucket, it));
    let logs = logs.collect::<ToolResult<_>>()?;
    let mut has_damage = search(logs, options, bounds, registry.as_ref(), out, errors)?;
    let mut has_doubts = false;
    for partition in &partitions {
        let lacks = super::report_missing(&bucket, partition, errors)?;
        (has_damage, has_doubts) = (has_damage | lacks.has_damage, has_doubts | lacks.has_doubts);
    }
    match has_doubts {
        true => Err(ToolError::message("Not all segments were searched.")),
        false => Ok(exit_code(has_damage)),
    }
}

fn exit_code(has_damage: bool) -> u8 {
    if has_damage { 2 } else { 0 }
}

/// Returns whether there is damage.
fn search(
    mut logs: Vec<Input<'_>>,
    options: &DumpLogOptions,
    bounds: Bounds,
    registry: Option<&Registry>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> ToolResult<bool> {
    let given = &options.search;
    if logs.is_empty() {
        return Err(ToolError::message(format!(
            "Found no {} in the input.",
            given.selection()
        )));
    }
    logs.sort_by_cached_key(|it| it.name.as_ref().map(|it| (it.topic.clone(), it.partition)));
    let total = logs.iter().map(|it| it.bytes).sum();
    // The bar is erased before each output. That does not help if another program prints it.
    let new_bar = match given.summary || io::stdout().is_terminal() {
        true => ToolProgressBar::new,
        false => ToolProgressBar::beside_output,
    };
    let mut output = Output {
        out,
        errors,
        registry,
        progress: new_bar("Searching", ProgressBarUnit::Bytes, total),
        bytes_before: 0,
        has_headings: !given.output.is_json(),
        heading: None,
        has_matches: false,
        has_damage: false,
        has_stragglers: false,
    };
    for logs in logs.chunk_by(|a, b| topic_of(a) == topic_of(b)) {
        search_topic(logs, options, &bounds, &mut output)?;
    }
    output.check_registry()?;
    output.progress = ToolProgressBar::hidden();
    if !output.has_matches {
        writeln!(output.errors, "No record matches.")?;
    }
    if output.has_stragglers || (given.has_period() && !output.has_matches) {
        writeln!(output.errors, "{TIMESTAMPS_HINT}")?;
    }
    Ok(output.has_damage)
}

fn search_topic(
    logs: &[Input<'_>],
    options: &DumpLogOptions,
    bounds: &Bounds,
    output: &mut Output<'_>,
) -> ToolResult {
    let (given, topic) = (&options.search, topic_of(&logs[0]));
    let schemas = output.registry.map(|it| it as &dyn Schemas);
    let decoded_as = internal_topic(options).or(topic).unwrap_or_default();
    let decoder = &FieldDecoder::new(decoded_as, given.formats(), schemas);
    let search = Search {
        bounds,
        period: &given.period(),
        filter: &given.filter(),
        decoder,
        threads: given.threads(),
    };
    let unit = if given.batches {
        Unit::Batches
    } else {
        Unit::Records
    };
    let skips_values = given.skip_values;
    let printer: &dyn Printer = match given.output.is_json() {
        true => &JsonLines {
            decoder,
            unit,
            skips_values,
        },
        false => &TextLines::new(options, decoder)?,
    };
    let mut summary = Summary::default();
    for input in logs {
        let log = &(input.open)()?;
        let report = &mut |event: Event<'_>| output.report(log, event);
        match given.summary {
            true => search.summarize(log, &mut summary, report)?,
            false => search.print(log, printer, unit, report)?,
        }
        output.bytes_before += input.bytes;
    }
    if !given.summary {
        return Ok(());
    }
    let (report, mut text) = (summary.report(topic, decoder), Vec::new());
    if given.output.is_json() {
        serde_json::to_writer(&mut text, &report).map_err(io::Error::from)?;
    } else {
        summary_text::print(&report, &mut text)?;
    }
    text.push(b'\n');
    Ok(output.print(&text)?)
}

fn topic_of<'a>(log: &'a Input<'_>) -> Option<&'a str> {
    log.name.as_ref().map(|it| &*it.topic)
}

/// The topic that one of Kafka's options says the records are of.
fn internal_topic(options: &DumpLogOptions) -> Option<&'static str> {
    let all = [
        (options.offsets_decoder, topic_name::CONSUMER_OFFSETS),
        (
            options.transaction_log_decoder,
            topic_name::TRANSACTION_STATE,
        ),
        (
            options.cluster_metadata_decoder,
            topic_name::CLUSTER_METADATA,
        ),
        (
            options.share_group_state_decoder,
            topic_name::SHARE_GROUP_STATE,
        ),
        (
            options.remote_log_metadata_decoder,
            topic_name::REMOTE_LOG_METADATA,
        ),
    ];
    all.into_iter().find(|it| it.0).map(|it| it.1)
}

impl Output<'_> {
    fn report(&mut self, log: &Log<'_>, event: Event<'_>) -> io::Result<()> {
        self.check_registry()?;
        match event {
            Event::Lines(segment, lines) => {
                if self.has_headings && self.heading.as_ref() != Some(&segment.path) {
                    let path = segment.path.to_string_lossy();
                    self.print(format!("Dumping {}\n", terminal::cell(&path)).as_bytes())?;
                    self.heading = Some(segment.path.clone());
                }
                self.print(lines)
            }
            Event::Finding(finding) => {
                self.has_damage |= finding.is_damage();
                crate::segments::print(finding, self.errors)
            }
            // One example is enough for a topic with many partitions.
            Event::Straggler { .. } if self.has_stragglers => Ok(()),
            Event::Straggler { end, offset } => {
                self.has_stragglers = true;
                let name = log
                    .name
                    .as_ref()
                    .map_or("the log".into(), |it| it.to_string());
                writeln!(
                    self.errors,
                    "NOTE In {}, offset {end} is the first after --to-time, but offset {offset} is older.",
                    terminal::single_line(&name)
                )
            }
            Event::Progress(bytes) => {
                self.progress.set_position(self.bytes_before + bytes);
                Ok(())
            }
        }
    }

    /// It flushes, so that a rare match is seen while the search goes on.
    fn print(&mut self, lines: &[u8]) -> io::Result<()> {
        self.has_matches = true;
        (self.progress).suspend(|| self.out.write_all(lines).and_then(|()| self.out.flush()))
    }

    /// Without the registry, sound records would be printed as undecodable.
    fn check_registry(&self) -> io::Result<()> {
        let failure = self.registry.and_then(Registry::failure);
        failure.map_or(Ok(()), |cause| Err(io::Error::other(cause)))
    }
}
