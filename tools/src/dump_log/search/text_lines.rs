//! Prints what a search has found in the lines of Kafka's tool.
//!
//! Unless one of Kafka's decoders is chosen, keys and values are decoded as in the console. A record is always one
//! line, also in a pipe.

use std::io::{self, Write};

use client::terminal::single_line;
use formats::decoder::RecordPart;
use protocol::batch::RecordView;
use scan::{FieldDecoder, FoundBatch, Printer};

use crate::dump_log::decoder::{DumpLogDecoderInput, DumpLogRecordDecoder};
use crate::dump_log::fatal_error::DumpLogFatalError;
use crate::dump_log::segment::print_record_metadata;
use crate::dump_log::segment_file::DumpLogRawBatch;
use crate::dump_log::{DumpLogOptions, batch_line};
use crate::tool_error::{ToolError, ToolResult};

pub struct TextLines<'a> {
    decoder: &'a FieldDecoder<'a>,
    kafkas_decoder: Option<DumpLogRecordDecoder>,
    skips_metadata: bool,
    prints_keys: bool,
    prints_values: bool,
}

impl<'a> TextLines<'a> {
    pub fn new(options: &DumpLogOptions, decoder: &'a FieldDecoder<'a>) -> ToolResult<Self> {
        let kafkas_decoder = (options.has_decoder()).then(|| options.decoders(&mut io::sink()));
        let prints_keys = options.prints_content() || !options.deep_iteration;
        Ok(Self {
            decoder,
            kafkas_decoder: kafkas_decoder.transpose().map_err(|it| {
                ToolError::usage(format!(
                    "{}. To search for a key, use --with-key.",
                    it.cause()
                ))
            })?,
            skips_metadata: options.skip_record_metadata,
            prints_keys,
            prints_values: prints_keys && !options.search.skip_values,
        })
    }

    fn write_content(
        &self,
        input: &DumpLogDecoderInput<'_>,
        record: &RecordView<'_>,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let mut write = |name: &str, text: Option<String>| {
            text.map_or(Ok(()), |text| {
                write!(out, " {name}: {}", single_line(&text))
            })
        };
        match self.kafkas_decoder.as_ref().map(|it| it.decode(input)) {
            Some(Ok(text)) => {
                write("key", text.key)?;
                write("payload", text.payload.filter(|_| self.prints_values))
            }
            Some(Err(error)) => write("error", Some(error.cause())),
            None => {
                let key = self.decoder.field(RecordPart::Key, record);
                let value =
                    (self.prints_values).then(|| self.decoder.field(RecordPart::Value, record));
                for (name, error_name, field) in [
                    ("key", "keyError", key),
                    ("payload", "payloadError", value.flatten()),
                ] {
                    write(name, field.as_ref().map(ToString::to_string))?;
                    write(error_name, field.and_then(|it| it.error))?;
                }
                Ok(())
            }
        }
    }
}

impl Printer for TextLines<'_> {
    fn batch(&self, batch: &FoundBatch<'_>, out: &mut Vec<u8>) -> io::Result<()> {
        let raw = DumpLogRawBatch {
            position: batch.position,
            bytes: batch.bytes.to_vec(),
            magic: batch.magic(),
        };
        batch_line::print(&raw, out).map_err(as_io_error)?;
        if let Some(outcome) = batch.outcome {
            out.pop();
            writeln!(out, " outcome: {}", outcome.name())?;
        }
        Ok(())
    }

    fn record(
        &self,
        batch: &FoundBatch<'_>,
        record: &RecordView<'_>,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let input = DumpLogDecoderInput {
            offset: record.offset.0,
            timestamp: record.timestamp.0,
            key: record.key,
            value: record.value,
        };
        let mut printed = Ok(());
        if self.skips_metadata {
            out.push(b'|');
        } else {
            let names = Vec::from_iter(record.headers.map(|it| single_line(it.0)));
            let names = Vec::from_iter(names.iter().map(|it| &**it));
            printed =
                print_record_metadata(&input, batch.header, batch.timestamp_type(), &names, out);
        }
        if self.prints_keys && !batch.header.attributes.is_control() {
            self.write_content(&input, record, out)?;
        }
        out.push(b'\n');
        printed.map_err(as_io_error)
    }
}

fn as_io_error(error: DumpLogFatalError) -> io::Error {
    io::Error::other(error.cause())
}
