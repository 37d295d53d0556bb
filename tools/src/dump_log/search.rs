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
use protocol::topic_name;
use scan::summary::Summary;
use scan::{Bounds, Event, FieldDecoder, JsonLines, Log, Printer, Schemas, Search, Skipping, Unit};

use super::DumpLogOptions;
use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::tiered::bucket::Bucket;
use crate::tool_error::{ToolError, ToolResult};
pub use options::SearchOptions;
use registry::Registry;
use text_lines::TextLines;

/// An input of up to this size is read to its end, whatever its timestamps suggest.
const ALWAYS_READ_BYTES_MAX: u64 = 32 << 20;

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
    let logs = partitions.iter().map(|it| remote::log(&bucket, it));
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
    mut logs: Vec<Log<'_>>,
    options: &DumpLogOptions,
    mut bounds: Bounds,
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
    let total = logs.iter().map(Log::bytes).sum();
    if total <= ALWAYS_READ_BYTES_MAX && bounds.skipping == Skipping::ExcludedAndLate {
        bounds.skipping = Skipping::Excluded;
    }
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
    };
    for logs in logs.chunk_by(|a, b| topic_of(a) == topic_of(b)) {
        search_topic(logs, options, &bounds, &mut output)?;
    }
    output.check_registry()?;
    output.progress = ToolProgressBar::hidden();
    if bounds.is_late(i64::MAX) {
        writeln!(
            output.errors,
            "NOTE Parts of the log with later times were not read. Add --read-all if records can be much older than \
             those around them."
        )?;
    }
    if !output.has_matches {
        writeln!(output.errors, "No record matches.")?;
    }
    Ok(output.has_damage)
}

fn search_topic(
    logs: &[Log<'_>],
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
    for log in logs {
        let report = &mut |event: Event<'_>| output.report(event);
        match given.summary {
            true => search.summarize(log, &mut summary, report)?,
            false => search.print(log, printer, unit, report)?,
        }
        output.bytes_before += log.bytes();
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

fn topic_of<'a>(log: &'a Log<'_>) -> Option<&'a str> {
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
    fn report(&mut self, event: Event<'_>) -> io::Result<()> {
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
