//! The result of every decision: records to commit, and the response once they are committed.

use protocol::error::ErrorCode;
use protocol::ids::Uuid;

use crate::record::MetadataRecord;
use crate::topics::CommitOrValidate;

/// Records to commit as one atomic batch, and the response that is valid once they are committed.
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct MetadataRecordsAndResponse<T> {
    /// In the order in which they are applied; empty if nothing changes.
    pub records: Vec<MetadataRecord>,
    /// The response for the client, sent after the records are committed and applied.
    pub outcome: T,
}

impl<T> MetadataRecordsAndResponse<T> {
    /// Without the records if the request is only validated.
    pub(crate) fn in_mode(
        mode: CommitOrValidate,
        mut records: Vec<MetadataRecord>,
        outcome: T,
    ) -> Self {
        if mode == CommitOrValidate::ValidateOnly {
            records.clear();
        }
        Self { records, outcome }
    }
}

/// The error of a request or of one of its items, in Kafka's words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    /// Sent in the response's `error_code` field.
    pub code: ErrorCode,
    /// The message, if there is one.
    pub message: Option<String>,
}

impl ApiError {
    /// An error with this message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        let message = Some(message.into());
        Self { code, message }
    }

    /// An error with the code's standard message.
    pub fn standard(code: ErrorCode) -> Self {
        Self::new(code, code.message())
    }

    /// An error without a message: clients show their own text for the code.
    pub fn silent(code: ErrorCode) -> Self {
        Self {
            code,
            message: None,
        }
    }
}

/// Limits the size of a response's error messages to 1 MiB. A message may be many times as long as
/// the item it is about, so messages beyond the limit are omitted.
#[derive(Default)]
pub struct ErrorMessageBudget {
    used_bytes: usize,
}

impl ErrorMessageBudget {
    const BYTES_MAX: usize = 1024 * 1024;

    /// Returns `result`, without its message if the limit is reached.
    pub fn admit<T>(&mut self, result: Result<T, ApiError>) -> Result<T, ApiError> {
        result.map_err(|mut rejection| {
            let bytes = rejection.message.as_ref().map_or(0, String::len);
            match self.used_bytes + bytes {
                used @ ..=Self::BYTES_MAX => self.used_bytes = used,
                _ => rejection.message = None,
            }
            rejection
        })
    }
}

/// Up to 1,000 items for an error message, separated by commas. A request may have millions.
pub(crate) fn listed(items: impl IntoIterator<Item = impl ToString>) -> String {
    let items = items.into_iter().take(1_000).map(|item| item.to_string());
    items.collect::<Vec<_>>().join(", ")
}

/// A source of randomness: the operating system's in the server, a seeded one in simulations.
pub trait RandomSource {
    /// 64 uniformly distributed bits.
    fn draw(&mut self) -> u64;
}

impl<F: FnMut() -> u64> RandomSource for F {
    fn draw(&mut self) -> u64 {
        self()
    }
}

/// A random (version 4) id for a topic or a log directory. As in Kafka, its text never begins with
/// a dash, so that tools accept it as an argument.
pub fn draw_uuid(draw: &mut dyn RandomSource) -> Uuid {
    loop {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&draw.draw().to_be_bytes());
        bytes[8..].copy_from_slice(&draw.draw().to_be_bytes());
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        // The first six bits give the first letter; 62 is the dash.
        if bytes[0] >> 2 != 62 {
            return Uuid(bytes);
        }
    }
}
