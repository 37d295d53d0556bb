//! The formatters of records: Kafka's default formatter with its properties, those for internal
//! topics, and one that prints nothing.

use std::io::{self, Write};
use std::path::PathBuf;

use clap::Args;
use protocol::batch::TimestampType;
use protocol::config_values::ValidatedConfigValues;
use serde_json::{Value, json};

use super::internal_records::InternalTopicFormatterKind;
use super::records::ConsumerRecord;
use crate::connection_options::{ToolOutputFormatOptions, key_values};
use crate::input_file;
use crate::tool_error::{ToolError, ToolResult};
use client::{known_properties, note};

const DEFAULT_FORMATTER: &str = "org.apache.kafka.tools.consumer.DefaultMessageFormatter";

/// How the consumers print a record.
#[derive(Args)]
pub struct FormatterOptions {
    /// The formatter of records: org.apache.kafka.tools.consumer.DefaultMessageFormatter,
    /// NoOpMessageFormatter, OffsetsMessageFormatter, GroupMetadataMessageFormatter,
    /// TransactionLogMessageFormatter, ShareGroupMessageFormatter or ShareGroupStateMessageFormatter.
    #[arg(long, value_name = "class", default_value = DEFAULT_FORMATTER)]
    formatter: String,
    /// What to print, as key=value: print.timestamp, print.key, print.offset, print.partition,
    /// print.delivery, print.epoch, print.headers, print.value,
    /// key.separator, line.separator, headers.separator, null.literal,
    /// key.deserializer, value.deserializer, headers.deserializer.
    #[arg(long, value_name = "prop", visible_alias = "formatter-property")]
    property: Vec<String>,
    /// A properties file with the same; --property wins.
    #[arg(long, value_name = "config file")]
    formatter_config: Option<PathBuf>,
    /// The deserializer of keys.
    #[arg(long, value_name = "deserializer for key")]
    key_deserializer: Option<String>,
    /// The deserializer of values.
    #[arg(long, value_name = "deserializer for values")]
    value_deserializer: Option<String>,
    #[command(flatten)]
    output: ToolOutputFormatOptions,
}

pub enum MessageFormatter {
    /// Prints the columns that the properties select.
    Default(Box<MessageFormatterSettings>),
    /// Prints all fields as one JSON object per line.
    Json(Box<MessageFormatterSettings>),
    /// Prints records of an internal topic, each followed by this separator.
    Internal(InternalTopicFormatterKind, &'static str),
    /// Prints nothing.
    NoOp,
}

/// The columns to print, and their separators.
pub struct MessageFormatterSettings {
    timestamp: bool,
    key: bool,
    value: bool,
    partition: bool,
    offset: bool,
    delivery: bool,
    epoch: bool,
    headers: bool,
    key_separator: String,
    line_separator: String,
    headers_separator: String,
    null_literal: String,
    key_deserializer: FormatterDeserializer,
    value_deserializer: FormatterDeserializer,
    headers_deserializer: FormatterDeserializer,
}

/// The type of a key, value or header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FormatterDeserializer {
    Bytes,
    Short,
    Integer,
    Long,
    Float,
    Double,
    Boolean,
}

impl MessageFormatter {
    /// Creates the formatter for a Java class, or its JSON variant.
    pub fn new(options: &FormatterOptions) -> ToolResult<MessageFormatter> {
        let (class, output) = (&options.formatter, &options.output);
        let values = &formatter_values(options)?;
        if let Some(internal) = InternalTopicFormatterKind::of_class(class) {
            let end = if output.is_json() { "\n" } else { "" };
            let internal = match internal {
                InternalTopicFormatterKind::RemoteLog if output.is_json() => {
                    InternalTopicFormatterKind::RemoteLogJson
                }
                other => other,
            };
            return Ok(MessageFormatter::Internal(internal, end));
        }
        let columns = || Box::new(MessageFormatterSettings::new(values));
        match class.rsplit('.').next().unwrap_or_default() {
            "DefaultMessageFormatter" if output.is_json() => Ok(MessageFormatter::Json(columns())),
            "DefaultMessageFormatter" => Ok(MessageFormatter::Default(columns())),
            "NoOpMessageFormatter" => Ok(MessageFormatter::NoOp),
            _ => Err(ToolError::usage(format!(
                "This tool has no formatter {class}: it has the Default-, NoOp-, Offsets-, \
                 GroupMetadata-, TransactionLog-, ShareGroup- and ShareGroupStateMessageFormatter"
            ))),
        }
    }

    /// Prints a record. Returns false if it cannot be deserialized.
    pub fn write(&self, record: &ConsumerRecord, out: &mut dyn Write) -> io::Result<bool> {
        match self {
            MessageFormatter::NoOp => Ok(true),
            MessageFormatter::Internal(internal, end) => match internal.text(record) {
                Ok(Some(text)) => write!(out, "{text}{end}").map(|()| true),
                Ok(None) => Ok(true),
                Err(_) => Ok(false),
            },
            MessageFormatter::Json(columns) => match columns.json(record) {
                Some(json) => writeln!(out, "{json}").map(|()| true),
                None => Ok(false),
            },
            MessageFormatter::Default(columns) => match columns.line(record) {
                Some(line) => out.write_all(&line).map(|()| true),
                None => Ok(false),
            },
        }
    }
}

/// Returns the properties of the formatter.
fn formatter_values(options: &FormatterOptions) -> ToolResult<ValidatedConfigValues> {
    let mut properties = input_file::separators(options.formatter_config.as_deref())?;
    for (key, value) in [
        ("key.deserializer", &options.key_deserializer),
        ("value.deserializer", &options.value_deserializer),
    ] {
        if let Some(class) = value {
            properties.insert(key.to_owned(), class.clone());
        }
    }
    properties.extend(key_values(&options.property));
    Ok(ValidatedConfigValues::new(
        properties,
        known_properties::console,
    )?)
}

impl MessageFormatterSettings {
    fn new(values: &ValidatedConfigValues) -> MessageFormatterSettings {
        let text = |key: &str, default: &str| {
            let given = values.given().get(key);
            given.map_or(default, String::as_str).to_owned()
        };
        let deserializer = |key: &str| match values.given().get(key) {
            Some(class) => FormatterDeserializer::of_class(class.trim()),
            None => FormatterDeserializer::Bytes,
        };
        MessageFormatterSettings {
            timestamp: values.flag("print.timestamp"),
            key: values.flag("print.key"),
            value: values.flag("print.value"),
            partition: values.flag("print.partition"),
            offset: values.flag("print.offset"),
            delivery: values.flag("print.delivery"),
            epoch: values.flag("print.epoch"),
            headers: values.flag("print.headers"),
            key_separator: text("key.separator", "\t"),
            line_separator: text("line.separator", "\n"),
            headers_separator: text("headers.separator", ","),
            null_literal: text("null.literal", "null"),
            key_deserializer: deserializer("key.deserializer"),
            value_deserializer: deserializer("value.deserializer"),
            headers_deserializer: deserializer("headers.deserializer"),
        }
    }

    /// Formats the selected columns, followed by the line separator.
    fn line(&self, record: &ConsumerRecord) -> Option<Vec<u8>> {
        let mut columns: Vec<Vec<u8>> = Vec::new();
        if self.timestamp {
            let text = match record.timestamp {
                Some((kind, time)) => format!("{}:{time}", name_of(kind)),
                None => "NO_TIMESTAMP".to_owned(),
            };
            columns.push(text.into_bytes());
        }
        if self.partition {
            columns.push(format!("Partition:{}", record.at.partition).into_bytes());
        }
        if self.offset {
            columns.push(format!("Offset:{}", record.offset).into_bytes());
        }
        if self.delivery {
            let count = record
                .delivery_count
                .map_or("NOT_PRESENT".to_owned(), |it| it.to_string());
            columns.push(format!("Delivery:{count}").into_bytes());
        }
        if self.epoch {
            let epoch = record
                .leader_epoch
                .map_or("NOT_PRESENT".to_owned(), |it| it.to_string());
            columns.push(format!("Epoch:{epoch}").into_bytes());
        }
        if self.headers {
            columns.push(self.headers(record)?);
        }
        if self.key {
            columns.push(self.text(self.key_deserializer, record.key.as_deref())?);
        }
        if self.value {
            columns.push(self.text(self.value_deserializer, record.value.as_deref())?);
        }
        let mut line = columns.join(self.key_separator.as_bytes());
        if !columns.is_empty() {
            line.extend_from_slice(self.line_separator.as_bytes());
        }
        Some(line)
    }

    /// Formats the record as JSON. Invalid UTF-8 is replaced by replacement characters.
    fn json(&self, record: &ConsumerRecord) -> Option<Value> {
        let text = |deserializer: FormatterDeserializer, bytes: &Option<Vec<u8>>| {
            let Some(bytes) = bytes else {
                return Some(Value::Null);
            };
            let text = deserializer.text(bytes)?;
            Some(Value::from(String::from_utf8_lossy(&text)))
        };
        let header = |(name, value): &(String, Option<Vec<u8>>)| {
            Some(json!({"key": name, "value": text(self.headers_deserializer, value)?}))
        };
        let headers: Option<Vec<Value>> = record.headers.iter().map(header).collect();
        let mut json = json!({
            "topic": record.at.topic,
            "partition": record.at.partition,
            "offset": record.offset,
            "timestampType": record.timestamp.map(|(kind, _)| name_of(kind)),
            "timestamp": record.timestamp.map(|(_, time)| time),
            "headers": headers?,
            "key": text(self.key_deserializer, &record.key)?,
            "value": text(self.value_deserializer, &record.value)?,
        });
        if let Some(count) = record.delivery_count {
            json["deliveryCount"] = count.into();
        }
        Some(json)
    }

    fn headers(&self, record: &ConsumerRecord) -> Option<Vec<u8>> {
        if record.headers.is_empty() {
            return Some(b"NO_HEADERS".to_vec());
        }
        let header = |(name, value): &(String, Option<Vec<u8>>)| {
            let mut text = format!("{name}:").into_bytes();
            text.extend(self.text(self.headers_deserializer, value.as_deref())?);
            Some(text)
        };
        let headers: Option<Vec<Vec<u8>>> = record.headers.iter().map(header).collect();
        Some(headers?.join(self.headers_separator.as_bytes()))
    }

    fn text(&self, deserializer: FormatterDeserializer, bytes: Option<&[u8]>) -> Option<Vec<u8>> {
        match bytes {
            None => Some(self.null_literal.as_bytes().to_vec()),
            Some(bytes) => deserializer.text(bytes),
        }
    }
}

fn name_of(kind: TimestampType) -> &'static str {
    match kind {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    }
}

impl FormatterDeserializer {
    fn of_class(class: &str) -> FormatterDeserializer {
        let name = class.strip_prefix("org.apache.kafka.common.serialization.");
        match name.unwrap_or(class) {
            "StringDeserializer" => FormatterDeserializer::Bytes,
            "ShortDeserializer" => FormatterDeserializer::Short,
            "IntegerDeserializer" => FormatterDeserializer::Integer,
            "LongDeserializer" => FormatterDeserializer::Long,
            "FloatDeserializer" => FormatterDeserializer::Float,
            "DoubleDeserializer" => FormatterDeserializer::Double,
            "BooleanDeserializer" => FormatterDeserializer::Boolean,
            _ => {
                note!("ERROR Unable to instantiate a deserializer from {class}");
                FormatterDeserializer::Bytes
            }
        }
    }

    /// Formats the bytes; `None` if their length does not match the type.
    fn text(self, bytes: &[u8]) -> Option<Vec<u8>> {
        let text = match self {
            FormatterDeserializer::Bytes => return Some(bytes.to_vec()),
            FormatterDeserializer::Short => i16::from_be_bytes(bytes.try_into().ok()?).to_string(),
            FormatterDeserializer::Integer => {
                i32::from_be_bytes(bytes.try_into().ok()?).to_string()
            }
            FormatterDeserializer::Long => i64::from_be_bytes(bytes.try_into().ok()?).to_string(),
            FormatterDeserializer::Float => {
                format!("{:?}", f32::from_be_bytes(bytes.try_into().ok()?))
            }
            FormatterDeserializer::Double => {
                let value = f64::from_be_bytes(bytes.try_into().ok()?);
                protocol::config_key::java_double(value)
            }
            FormatterDeserializer::Boolean => match bytes {
                [0] => "false".to_owned(),
                [1] => "true".to_owned(),
                _ => return None,
            },
        };
        Some(text.into_bytes())
    }
}
