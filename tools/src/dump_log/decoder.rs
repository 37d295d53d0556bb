//! Formats the content of records, which is printed after `key:` and `payload:`.

use std::io::Write;

use formats::internal::{InternalTopic, remote_log};

use super::fatal_error::{DumpLogFatalError, DumpResult};
use super::{group_decoder, metadata_decoder, transaction_decoder};

/// The fields of a record that decoders need.
pub struct DumpLogDecoderInput<'a> {
    pub offset: i64,
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
}

/// The formatted content of a record.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DumpLogDecodedKeyAndPayload {
    /// Printed after `key:`.
    pub key: Option<String>,
    /// Printed after `payload:`.
    pub payload: Option<String>,
}

/// The decoder of the records of a log.
pub enum DumpLogRecordDecoder {
    /// Separate decoders for keys and values.
    Plain {
        key: DumpLogPrimitiveDecoder,
        value: DumpLogPrimitiveDecoder,
    },
    /// The records of `__consumer_offsets`.
    Offsets,
    /// The records of `__transaction_state`.
    Transactions,
    /// The records of `__cluster_metadata`.
    Metadata,
    /// The records of `__share_group_state`.
    ShareState,
    /// The records of `__remote_log_metadata`.
    RemoteLog,
}

/// A decoder that is part of Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DumpLogPrimitiveDecoder {
    /// UTF-8.
    Text,
    /// Four bytes.
    Integer,
    /// Eight bytes.
    Long,
    /// The bytes, formatted like an array in Java.
    Bytes,
}

/// Returns the decoder for a Java class, by its current or deprecated name.
pub fn by_class(class: &str, out: &mut dyn Write) -> DumpResult<DumpLogPrimitiveDecoder> {
    let known = [
        ("StringDecoder", DumpLogPrimitiveDecoder::Text),
        ("IntegerDecoder", DumpLogPrimitiveDecoder::Integer),
        ("LongDecoder", DumpLogPrimitiveDecoder::Long),
        ("DefaultDecoder", DumpLogPrimitiveDecoder::Bytes),
    ];
    for (name, plain) in known {
        if class == format!("kafka.serializer.{name}") {
            writeln!(
                out,
                "{class} is deprecated. Please use org.apache.kafka.tools.api.{name} instead"
            )?;
            return Ok(plain);
        }
        if class == format!("org.apache.kafka.tools.api.{name}") {
            return Ok(plain);
        }
    }
    let exception = "java.lang.ClassNotFoundException";
    Err(DumpLogFatalError::new(exception, class))
}

impl DumpLogPrimitiveDecoder {
    fn decode(self, bytes: &[u8]) -> DumpResult<String> {
        let underflow = DumpLogFatalError::buffer_underflow;
        match self {
            Self::Text => Ok(String::from_utf8_lossy(bytes).into_owned()),
            Self::Integer => {
                let front = bytes.first_chunk().ok_or_else(underflow)?;
                Ok(i32::from_be_bytes(*front).to_string())
            }
            Self::Long => {
                let front = bytes.first_chunk().ok_or_else(underflow)?;
                Ok(i64::from_be_bytes(*front).to_string())
            }
            Self::Bytes => Ok(format!("[B@{:x}", bytes.len())),
        }
    }
}

impl DumpLogRecordDecoder {
    pub fn decode(
        &self,
        record: &DumpLogDecoderInput<'_>,
    ) -> DumpResult<DumpLogDecodedKeyAndPayload> {
        match self {
            Self::Plain { key, value } => Ok(DumpLogDecodedKeyAndPayload {
                key: record.key.map(|bytes| key.decode(bytes)).transpose()?,
                payload: record.value.map(|bytes| value.decode(bytes)).transpose()?,
            }),
            Self::Offsets => group_decoder::decode(InternalTopic::Groups, record),
            Self::ShareState => group_decoder::decode(InternalTopic::ShareState, record),
            Self::Transactions => transaction_decoder::decode(record),
            Self::RemoteLog => {
                let text = remote_log::text(record.value.unwrap_or_default());
                let skipped =
                    |reason| format!("Error at offset {}, skipping. {reason}", record.offset);
                Ok(DumpLogDecodedKeyAndPayload {
                    key: None,
                    payload: Some(text.unwrap_or_else(skipped)),
                })
            }
            Self::Metadata => Ok(metadata_decoder::decode(record)),
        }
    }
}
