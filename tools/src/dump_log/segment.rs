//! Prints logs and snapshots (`.log`, `.checkpoint`): a line for each batch and, with deep
//! iteration, for each record.

use std::io::Write;
use std::path::Path;

use client::terminal;
use engine::verify::{Event, Kind, Reader, Selection, verify};
use protocol::batch::{BatchHeader, MAGIC_AT, sequence_after};

use super::batch_line::{self, DumpLogRecordBatchContext};
use super::decoder::{DumpLogDecoderInput, DumpLogRecordDecoder};
use super::fatal_error::{DumpLogFatalError, DumpResult};
use super::mismatches::DumpLogIndexAndOffsetMismatches;
use super::segment_file::{DumpLogRawBatch, DumpedSegmentFile};
use super::{SegmentDumpOptions, control_records, legacy_messages};

/// The snapshot from which a new KRaft node starts.
const BOOTSTRAP_SNAPSHOT: &str = "bootstrap.checkpoint";
/// The maximum size of a decompressed batch.
const DECOMPRESSED_BYTES_MAX: usize = i32::MAX as usize;

pub fn dump(
    path: &Path,
    options: &SegmentDumpOptions,
    decoders: &DumpLogRecordDecoder,
    out: &mut dyn Write,
    mismatches: &mut DumpLogIndexAndOffsetMismatches,
) -> DumpResult {
    print_head(path, out)?;
    let file = DumpedSegmentFile::open(path)?;
    let end = file.len().min(options.bytes_max);
    let mut valid_bytes = 0;
    let mut records = DumpLogRecordPrinter {
        path,
        options,
        decoders,
        mismatches,
        last_offset: -1,
    };
    for batch in file.batches(0, end) {
        let batch = batch?;
        records.print_batch(&batch, out)?;
        valid_bytes += batch.bytes.len() as u64;
        options.progress.advance(batch.bytes.len() as u64);
    }
    let trailing_bytes = end - valid_bytes;
    if trailing_bytes > 0 && !options.is_limited {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        writeln!(
            out,
            "Found {trailing_bytes} invalid bytes at the end of {name}"
        )?;
    }
    Ok(())
}

/// Prints the intact batches of all segments that `path` names, and the damage between them.
pub fn dump_past_damage(
    path: &Path,
    options: &SegmentDumpOptions,
    decoders: &DumpLogRecordDecoder,
    out: &mut dyn Write,
    mismatches: &mut DumpLogIndexAndOffsetMismatches,
) -> DumpResult {
    for partition in Selection::of(path)?.partitions {
        let partition = partition?;
        // Only the whole log shows which gaps are damage.
        let mut missing = verify(&partition, &mut drop)?.findings;
        missing.retain(|it| it.kind == Kind::Missing);
        options.progress.set_total(partition.bytes());
        options.progress.set_position(0);
        for segment in &partition.segments {
            writeln!(out, "Dumping {}", segment.path.display())?;
            let mut records = DumpLogRecordPrinter {
                path: &segment.path,
                options,
                decoders,
                mismatches,
                last_offset: -1,
            };
            let mut reader = Reader::new(segment)?;
            while let Some(event) = reader.read(&mut |bytes| options.progress.advance(bytes))? {
                let finding = match &event {
                    Event::Batch(batch) => {
                        let bytes = reader.bytes_of(batch)?;
                        records.print_batch(
                            &DumpLogRawBatch {
                                position: batch.position,
                                magic: bytes[MAGIC_AT] as i8,
                                bytes,
                            },
                            out,
                        )?;
                        None
                    }
                    Event::Gap(offsets) => missing.iter().find(|it| it.lost == *offsets),
                    Event::Finding(finding) => Some(&**finding),
                };
                if let Some(finding) = finding {
                    records.mismatches.has_damage |= finding.is_damage();
                    crate::segments::print(finding, out)?;
                }
            }
        }
    }
    Ok(())
}

fn print_head(path: &Path, out: &mut dyn Write) -> DumpResult {
    let name = super::file_name(path);
    if name.ends_with(".log") {
        writeln!(out, "Log starting offset: {}", super::base_offset(path)?)?;
    } else if name == BOOTSTRAP_SNAPSHOT {
        writeln!(out, "KRaft bootstrap snapshot")?;
    } else {
        // The end offset and the epoch, as in 00000000000000000048-0000000001.checkpoint.
        let stem = name.strip_suffix(".checkpoint");
        let id = stem.and_then(|stem| {
            let (offset, epoch) = stem.split_once('-')?;
            Some((offset.parse::<i64>().ok()?, epoch.parse::<i32>().ok()?))
        });
        let none =
            || DumpLogFatalError::new("java.util.NoSuchElementException", "No value present");
        let (offset, epoch) = id.ok_or_else(none)?;
        writeln!(out, "Snapshot end offset: {offset}, epoch: {epoch}")?;
    }
    Ok(())
}

struct DumpLogRecordPrinter<'a> {
    path: &'a Path,
    options: &'a SegmentDumpOptions,
    decoders: &'a DumpLogRecordDecoder,
    mismatches: &'a mut DumpLogIndexAndOffsetMismatches,
    last_offset: i64,
}

impl DumpLogRecordPrinter<'_> {
    fn print_batch(&mut self, batch: &DumpLogRawBatch, out: &mut dyn Write) -> DumpResult {
        let kind = batch_line::print(batch, out)?;
        if self.options.deep {
            self.print(batch, &kind, out)?;
        }
        Ok(())
    }

    fn print(
        &mut self,
        batch: &DumpLogRawBatch,
        kind: &DumpLogRecordBatchContext,
        out: &mut dyn Write,
    ) -> DumpResult {
        match kind {
            DumpLogRecordBatchContext::Legacy { timestamp_type } => {
                let message = legacy_messages::DumpedLegacyMessage::parse(&batch.bytes)?;
                message.for_each(&batch.bytes, &mut |message| {
                    self.print_legacy(message, timestamp_type, out)
                })
            }
            DumpLogRecordBatchContext::Batch {
                timestamp_type,
                header,
            } => {
                let mut scratch = Vec::new();
                let view = batch_line::view(batch)?;
                let records = view.records_in(&mut scratch, DECOMPRESSED_BYTES_MAX);
                for record in records.map_err(DumpLogFatalError::invalid_record)? {
                    let record = record.map_err(DumpLogFatalError::invalid_record)?;
                    let names: Vec<&str> = record.headers.map(|(name, _)| name).collect();
                    let record = DumpLogDecoderInput {
                        offset: record.offset.0,
                        timestamp: record.timestamp.0,
                        key: record.key,
                        value: record.value,
                    };
                    self.print_one(&record, header, timestamp_type, &names, out)?;
                }
                Ok(())
            }
        }
    }

    fn print_legacy(
        &mut self,
        message: &legacy_messages::DumpedLegacyMessage<'_>,
        timestamp_type: &str,
        out: &mut dyn Write,
    ) -> DumpResult {
        let record = DumpLogDecoderInput {
            offset: message.offset,
            timestamp: message.timestamp,
            key: message.key,
            value: message.value,
        };
        self.check_gap(record.offset);
        if !self.options.skips_record_metadata {
            print_metadata(&record, timestamp_type, out)?;
            // Kafka's tool prints the unmatched brace too.
            write!(out, " isValid: {} crc: {}}}", message.is_valid, message.crc)?;
        }
        self.print_content(&record, out)?;
        writeln!(out)?;
        Ok(())
    }

    fn print_one(
        &mut self,
        record: &DumpLogDecoderInput<'_>,
        header: &BatchHeader,
        timestamp_type: &str,
        header_names: &[&str],
        out: &mut dyn Write,
    ) -> DumpResult {
        self.check_gap(record.offset);
        if !self.options.skips_record_metadata {
            print_record_metadata(record, header, timestamp_type, header_names, out)?;
        }
        if !header.attributes.is_control() {
            self.print_content(record, out)?;
        }
        writeln!(out)?;
        Ok(())
    }

    /// Reports a gap if the offset does not follow the last one.
    fn check_gap(&mut self, offset: i64) {
        if self.last_offset != -1 && offset != self.last_offset + 1 {
            self.mismatches.gap(self.path, self.last_offset, offset);
        }
        self.last_offset = offset;
    }

    fn print_content(&self, record: &DumpLogDecoderInput<'_>, out: &mut dyn Write) -> DumpResult {
        if !self.options.prints_content {
            return Ok(());
        }
        let text = self.decoders.decode(record)?;
        // Without metadata, the line starts with the key.
        let prefix = match self.options.skips_record_metadata {
            true => "| ",
            false => " ",
        };
        if let Some(key) = text.key {
            write!(out, "{prefix}key: {}", terminal::cell(&key))?;
        }
        if let Some(payload) = text.payload {
            write!(out, " payload: {}", terminal::cell(&payload))?;
        }
        Ok(())
    }
}

/// Prints the line of a record of format 2 up to its content.
pub fn print_record_metadata(
    record: &DumpLogDecoderInput<'_>,
    header: &BatchHeader,
    timestamp_type: &str,
    header_names: &[&str],
    out: &mut dyn Write,
) -> DumpResult {
    print_metadata(record, timestamp_type, out)?;
    let distance = record.offset.wrapping_sub(header.base_offset.0) as i32;
    let sequence = match header.base_sequence {
        base if base >= 0 && distance >= 0 => sequence_after(base, distance),
        _ => -1,
    };
    let names = header_names.join(",");
    write!(
        out,
        " sequence: {sequence} headerKeys: [{}]",
        terminal::cell(&names)
    )?;
    if header.attributes.is_control() {
        control_records::print(record, out)?;
    }
    Ok(())
}

fn print_metadata(
    record: &DumpLogDecoderInput<'_>,
    timestamp_type: &str,
    out: &mut dyn Write,
) -> DumpResult {
    let size = |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| bytes.len() as i64);
    write!(
        out,
        "| offset: {} {timestamp_type}: {} keySize: {} valueSize: {}",
        record.offset,
        record.timestamp,
        size(record.key),
        size(record.value),
    )?;
    Ok(())
}
