//! `chiplog dump-log`: prints the files of a data directory, line for line as kafka-dump-log 3.9
//! does.
//!
//! There is a module for each type of file (`segment`, `offset_index`, `time_index`,
//! `transaction_index`, `producer_snapshot`); `decoder` formats records. Mismatches are printed to
//! standard error after all files. Where Kafka's tool ends with an exception, this one prints the
//! same first line and exits with code 1.
//!
//! `directories` finds the segments of a directory. With any option of `search`, that module does
//! the work instead.

mod batch_line;
mod control_records;
mod decoder;
mod directories;
mod fatal_error;
mod group_decoder;
mod index_file;
mod legacy_messages;
mod metadata_decoder;
mod mismatches;
mod offset_index;
mod producer_snapshot;
mod scala_order;
mod search;
mod segment;
mod segment_file;
mod time_index;
mod transaction_decoder;
mod transaction_index;

use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::tiered::bucket::{Bucket, Selected};
use crate::tiered::completeness;
use crate::tool_error::{ToolError, ToolResult};
use client::terminal;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fmt, fs};

use clap::Args;
pub(crate) use formats::internal::{json, layouts};

use decoder::DumpLogRecordDecoder;
use fatal_error::{DumpLogFatalError, DumpResult};
use mismatches::DumpLogIndexAndOffsetMismatches;

const STRING_DECODER: &str = "org.apache.kafka.tools.api.StringDecoder";

/// kafka-dump-log's options, under its names.
#[derive(Args)]
pub struct DumpLogOptions {
    /// REQUIRED: The comma separated list of data and index log files to be dumped. Unlike in Kafka's tool, a
    /// partition's directory or a log directory stands for its segments.
    #[arg(long, value_name = "file1, file2, ...", value_delimiter = ',')]
    files: Vec<String>,
    /// Print the messages' content when dumping data logs; implied by every decoder option.
    #[arg(long)]
    print_data_log: bool,
    /// Iterate over the records of each batch; implied by --print-data-log.
    #[arg(long)]
    deep_iteration: bool,
    /// Do not print the metadata of each record.
    #[arg(long)]
    skip_record_metadata: bool,
    /// Just verify indexes against their logs, without printing their content.
    #[arg(long)]
    verify_index_only: bool,
    /// Only run the checks by which a starting broker decides whether to rebuild an index.
    #[arg(long)]
    index_sanity_check: bool,
    /// Size of the largest message.
    #[arg(long, value_name = "size", default_value_t = 5 * 1024 * 1024)]
    max_message_size: i32,
    /// The maximum number of bytes to read from a log.
    #[arg(long, value_name = "size", default_value_t = i32::MAX)]
    max_bytes: i32,
    /// The decoder of keys: the String, Integer, Long or Default decoder of
    /// org.apache.kafka.tools.api.
    #[arg(long, num_args = 0..=1, default_missing_value = STRING_DECODER)]
    key_decoder_class: Option<String>,
    /// The decoder of values: the String, Integer, Long or Default decoder of
    /// org.apache.kafka.tools.api.
    #[arg(long, num_args = 0..=1, default_missing_value = STRING_DECODER)]
    value_decoder_class: Option<String>,
    /// Decode records as those of __consumer_offsets.
    #[arg(long)]
    offsets_decoder: bool,
    /// Decode records as those of __transaction_state.
    #[arg(long)]
    transaction_log_decoder: bool,
    /// Decode records as cluster metadata.
    #[arg(long)]
    cluster_metadata_decoder: bool,
    /// Decode records as those of __share_group_state.
    #[arg(long)]
    share_group_state_decoder: bool,
    /// Decode records as those of __remote_log_metadata.
    #[arg(long)]
    remote_log_metadata_decoder: bool,
    /// A broker's properties file. The files are then keys of .log or .indexes objects in its tiered storage, as
    /// `chiplog tiered list` prints them, or names of topics. Not in Kafka's tool.
    #[arg(long, value_name = "FILE")]
    store_config: Option<PathBuf>,
    /// Go on after damage in a segment, print which bytes and offsets are lost, and then exit with 2.
    /// Not in Kafka's tool.
    #[arg(long, conflicts_with = "max_bytes")]
    read_past_damage: bool,
    #[command(flatten)]
    search: search::SearchOptions,
}

impl DumpLogOptions {
    fn prints_content(&self) -> bool {
        self.print_data_log || self.has_decoder()
    }

    fn has_decoder(&self) -> bool {
        self.offsets_decoder
            || self.transaction_log_decoder
            || self.cluster_metadata_decoder
            || self.share_group_state_decoder
            || self.remote_log_metadata_decoder
            || self.key_decoder_class.is_some()
            || self.value_decoder_class.is_some()
    }

    /// `--key K` abbreviates `--key-decoder-class`, where the user may have meant a filter.
    fn note_abbreviated_key(&self, errors: &mut dyn Write) -> io::Result<()> {
        match &self.key_decoder_class {
            Some(class) if !class.ends_with("Decoder") => {
                writeln!(errors, "To search for a key, use --with-key.")
            }
            _ => Ok(()),
        }
    }

    fn decoders(&self, out: &mut dyn Write) -> DumpResult<DumpLogRecordDecoder> {
        Ok(if self.offsets_decoder {
            DumpLogRecordDecoder::Offsets
        } else if self.transaction_log_decoder {
            DumpLogRecordDecoder::Transactions
        } else if self.cluster_metadata_decoder {
            DumpLogRecordDecoder::Metadata
        } else if self.share_group_state_decoder {
            DumpLogRecordDecoder::ShareState
        } else if self.remote_log_metadata_decoder {
            DumpLogRecordDecoder::RemoteLog
        } else {
            let value = self.value_decoder_class.as_deref();
            let value = decoder::by_class(value.unwrap_or(STRING_DECODER), out)?;
            let key = self.key_decoder_class.as_deref().unwrap_or(STRING_DECODER);
            let key = decoder::by_class(key, out)?;
            DumpLogRecordDecoder::Plain { key, value }
        })
    }
}

/// The options for printing logs.
pub(crate) struct SegmentDumpOptions {
    prints_content: bool,
    deep: bool,
    skips_record_metadata: bool,
    bytes_max: u64,
    /// Whether `--max-bytes` is set. The unread end of a log is not reported as invalid then.
    is_limited: bool,
    /// Counts the bytes of all files.
    progress: ToolProgressBar,
}

/// Standard error, which is locked only for one write, since the threads of a search print notes too.
struct UnlockedStderr;

impl Write for UnlockedStderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        terminal::stderr().write(bytes)
    }

    fn write_fmt(&mut self, text: fmt::Arguments<'_>) -> io::Result<()> {
        terminal::stderr().write_fmt(text)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Prints all files. The exit code is 1 where Kafka's tool ends with an exception.
pub fn run(options: &DumpLogOptions) -> ExitCode {
    let mut out = BufWriter::new(terminal::stdout());
    let code = dump(options, &mut out, &mut UnlockedStderr);
    match out.flush() {
        Ok(()) => code.into(),
        Err(_) => ExitCode::FAILURE,
    }
}

/// Prints all files and returns the exit code.
fn dump(options: &DumpLogOptions, out: &mut dyn Write, errors: &mut dyn Write) -> u8 {
    let mut mismatches = DumpLogIndexAndOffsetMismatches::default();
    let dumped = match options.files.is_empty() {
        true => writeln!(errors, "Missing required argument \"[files]\"").map(|()| 1),
        false if options.search.is_given() => match search::run(options, out, errors) {
            Ok(code) => Ok(code),
            Err(error) if error.is_broken_pipe() => Ok(1),
            Err(error) => {
                let error = error.to_string();
                writeln!(errors, "ERROR {}", terminal::single_line(&error)).map(|()| 1)
            }
        },
        false => match dump_all(options, out, errors, &mut mismatches) {
            Ok(()) => mismatches
                .flush(errors)
                .map(|()| if mismatches.has_damage { 2 } else { 0 }),
            Err(fatal) if fatal.is_broken_pipe => Ok(1),
            Err(fatal) => writeln!(errors, "{fatal}")
                .and_then(|()| options.note_abbreviated_key(errors))
                .map(|()| 1),
        },
    };
    // If standard error is closed, the error cannot be reported.
    dumped.unwrap_or(1)
}

fn dump_all(
    options: &DumpLogOptions,
    out: &mut dyn Write,
    errors: &mut dyn Write,
    mismatches: &mut DumpLogIndexAndOffsetMismatches,
) -> DumpResult {
    let Some(config) = &options.store_config else {
        let files = files_of(options)?;
        return dump_files(&files, options, out, errors, mismatches);
    };
    let bucket = Bucket::open(config).map_err(of_store)?;
    let mut is_complete = true;
    for key in &options.files {
        for partition in bucket.select(key).map_err(of_store)? {
            for segment in partition.uploaded() {
                writeln!(out, "Downloading {}", segment.stem)?;
                let Some(copy) = completeness::download(&bucket, segment).map_err(of_store)? else {
                    continue;
                };
                let files = match key.ends_with(".indexes") {
                    true => &copy.indexes[..],
                    false => std::slice::from_ref(&copy.log),
                };
                let files = Vec::from_iter(files.iter().map(|it| it.display().to_string()));
                dump_files(&files, options, out, errors, mismatches)?;
                mismatches.flush(errors)?;
            }
            let lacks = report_missing(&bucket, &partition, errors).map_err(of_store)?;
            mismatches.has_damage |= lacks.has_damage && options.read_past_damage;
            is_complete &= !lacks.has_doubts && (!lacks.has_damage || options.read_past_damage);
        }
    }
    match is_complete {
        true => Ok(()),
        false => Err(of_store(ToolError::message(
            "Not all segments were dumped.",
        ))),
    }
}

/// What a remote partition lacks.
struct Lacks {
    has_damage: bool,
    /// Segments could not be read that the log may not need.
    has_doubts: bool,
}

fn report_missing(
    bucket: &Bucket,
    partition: &Selected,
    errors: &mut dyn Write,
) -> ToolResult<Lacks> {
    let found = completeness::check(bucket, partition)?;
    for finding in &found.findings {
        crate::segments::print(finding, errors)?;
    }
    for doubt in &found.doubts {
        writeln!(errors, "ERROR {doubt}")?;
    }
    Ok(Lacks {
        has_damage: found.findings.iter().any(|it| it.is_damage()),
        has_doubts: !found.doubts.is_empty(),
    })
}

/// Replaces each directory by its segments, or by their indexes if only those are to be checked.
fn files_of(options: &DumpLogOptions) -> DumpResult<Vec<String>> {
    let extensions: &[_] = match options.verify_index_only || options.index_sanity_check {
        true => &["index", "timeindex"],
        false => &["log"],
    };
    let mut files = Vec::new();
    for name in &options.files {
        let path = Path::new(name);
        let failed = |error| DumpLogFatalError::file(path, &error);
        // To find the damage between the segments of a log, the engine lists them itself.
        if !path.is_dir()
            || (options.read_past_damage
                && engine::set_aside::list(path).map_err(failed)?.is_empty())
        {
            files.push(name.clone());
            continue;
        }
        let logs = directories::logs_in(path, &|_| true).map_err(failed)?;
        for segment in logs.iter().flat_map(|it| &it.segments) {
            files.extend(
                extensions
                    .iter()
                    .map(|it| segment.with_extension(it).display().to_string()),
            );
        }
    }
    Ok(files)
}

/// Prints a note, and returns true, if a segment may lack its last records.
fn note_journal(path: &Path, errors: &mut dyn Write) -> io::Result<bool> {
    let may_lack = engine::journal::may_lack_batches(path);
    if may_lack {
        writeln!(
            errors,
            "NOTE The last records of {} may be only in a journal. A running node adds them within a second; \
             for a stopped one, run `chiplog segments replay`.",
            path.display()
        )?;
    }
    Ok(may_lack)
}

fn of_store(error: ToolError) -> DumpLogFatalError {
    DumpLogFatalError::new("java.io.IOException", error)
}

fn dump_files(
    files: &[String],
    options: &DumpLogOptions,
    out: &mut dyn Write,
    errors: &mut dyn Write,
    mismatches: &mut DumpLogIndexAndOffsetMismatches,
) -> DumpResult {
    // A file that cannot be read is reported when it is its turn.
    let size = |name: &String| fs::metadata(name).map_or(0, |file| file.len());
    let sizes: Vec<u64> = files.iter().map(size).collect();
    let total = sizes.iter().fold(0, |sum, size| size.saturating_add(sum));
    let mut done = 0u64;
    let log_options = SegmentDumpOptions {
        progress: ToolProgressBar::beside_output("Dumping", ProgressBarUnit::Bytes, total),
        prints_content: options.prints_content(),
        deep: options.deep_iteration || options.prints_content(),
        skips_record_metadata: options.skip_record_metadata,
        bytes_max: options.max_bytes.max(0) as u64,
        is_limited: options.max_bytes != i32::MAX,
    };
    for (name, size) in files.iter().zip(sizes) {
        log_options.progress.set_position(done);
        done = done.saturating_add(size);
        let path = as_java_prints(name);
        let extension = path.extension().and_then(|suffix| suffix.to_str());
        if extension == Some("log") {
            note_journal(&path, errors)?;
        }
        // Kafka's tool holds them to its end. For a directory that would take memory without a limit.
        if !options.files.contains(name) {
            mismatches.flush(errors)?;
        }
        if options.read_past_damage
            && !matches!(
                extension,
                Some("index" | "timeindex" | "snapshot" | "txnindex")
            )
        {
            segment::dump_past_damage(
                &path,
                &log_options,
                &options.decoders(out)?,
                out,
                mismatches,
            )?;
            continue;
        }
        writeln!(out, "Dumping {}", path.display())?;
        match extension.unwrap_or_default() {
            "log" | "checkpoint" => {
                let decoders = options.decoders(out)?;
                segment::dump(&path, &log_options, &decoders, out, mismatches)?;
            }
            "index" => offset_index::dump(&path, options, out, mismatches)?,
            "timeindex" => time_index::dump(&path, options, out, mismatches)?,
            "snapshot" => producer_snapshot::dump(&path, out, errors)?,
            "txnindex" => transaction_index::dump(&path, out)?,
            _ => writeln!(errors, "Ignoring unknown file {}", path.display())?,
        }
    }
    Ok(())
}

/// Removes repeated and trailing slashes from a path, as Java does.
fn as_java_prints(name: &str) -> PathBuf {
    let mut text = String::with_capacity(name.len());
    for letter in name.chars() {
        if letter != '/' || !text.ends_with('/') {
            text.push(letter);
        }
    }
    if text.len() > 1 && text.ends_with('/') {
        text.pop();
    }
    PathBuf::from(text)
}

/// Returns the base offset in the name of a segment's file.
fn base_offset(path: &Path) -> DumpResult<i64> {
    let stem = stem(path);
    let text = || format!("For input string: \"{stem}\"");
    stem.parse()
        .map_err(|_| DumpLogFatalError::new("java.lang.NumberFormatException", text()))
}

/// Returns the path of another file of the same segment.
fn sibling(path: &Path, suffix: &str) -> PathBuf {
    absolute(path).with_file_name(format!("{}.{suffix}", stem(path)))
}

/// Returns the name of a file up to its first dot.
fn stem(path: &Path) -> &str {
    file_name(path).split('.').next().unwrap_or_default()
}

fn file_name(path: &Path) -> &str {
    let name = path.file_name().and_then(|name| name.to_str());
    name.unwrap_or_default()
}

/// Returns the absolute path, which is printed with mismatches.
fn absolute(path: &Path) -> PathBuf {
    std::env::current_dir().unwrap_or_default().join(path)
}

#[cfg(test)]
mod tests;
