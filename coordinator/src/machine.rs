//! The interface between a coordinator and the server that runs it.
//!
//! One machine decides for one partition of an internal topic, on the shard that owns the
//! partition. It does not know the network, the log or the clock: the time is an argument, and
//! actions are added to `out`.
//!
//! Invariants of the machine: every [`Token`] gets exactly one response, at the latest by
//! `on_unload`; after `on_time`, the next deadline is later than the given time. Invariants of the
//! caller: every [`Append`] is followed by exactly one `on_appended`, and appends reach the log in
//! the order in which they were returned.

use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use protocol::ids::{Offset, ProducerEpoch, ProducerId, TimestampMs};
use protocol::wire::DecodeError;

use crate::time::{ElapsedMs, Now};

/// Identifies a waiting request. Chosen by the caller and never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Token(pub u64);

/// Identifies an append in flight. Chosen by the machine and never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct WriteId(pub u64);

/// One record for the internal topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// Key for the compaction of the topic.
    pub key: Vec<u8>,
    /// The new value; `None` deletes the key.
    pub value: Option<Vec<u8>>,
}

/// The producer of a transactional batch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Producer {
    /// Id of the producer.
    pub id: ProducerId,
    /// Epoch of the producer.
    pub epoch: ProducerEpoch,
}

/// One batch for the internal topic: appended atomically with acks=all.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Append {
    /// Passed to `on_appended`.
    pub write: WriteId,
    /// At least one record, in the order of the log.
    pub records: Vec<Record>,
    /// The producer if the batch is transactional.
    pub producer: Option<Producer>,
}

/// Properties of a replayed batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchOrigin {
    /// The producer if the batch is transactional.
    pub producer: Option<Producer>,
    /// The batch's largest timestamp.
    pub timestamp: TimestampMs,
}

/// Why a record of an internal topic is skipped.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReplayError {
    /// The key or value is truncated or invalid.
    #[error("cannot decode the record: {0}")]
    Malformed(#[from] DecodeError),
    /// A key or value of an unknown version, such as one of a newer Kafka.
    #[error("unknown version {0}")]
    UnknownVersion(i16),
    /// A decodable value with impossible content.
    #[error("impossible value: {0}")]
    Impossible(&'static str),
}

/// An action requested by a machine.
pub enum Action<M: Machine + ?Sized> {
    /// Responds to a request.
    Reply(Token, M::Reply),
    /// Appends a batch; the result is passed to `on_appended`.
    Append(Append),
    /// An action specific to this machine.
    Effect(M::Effect),
}

/// The decisions of one partition of an internal topic. Order of calls: `replay` and
/// `replay_marker` for the whole log, `on_loaded` once, then any events, and finally `on_unload`.
pub trait Machine {
    /// Its requests.
    type Request;
    /// Its responses.
    type Reply;
    /// Its specific actions.
    type Effect;

    /// Applies one record of the log, in order. Does not change the machine on error.
    fn replay(
        &mut self,
        origin: &BatchOrigin,
        offset: Offset,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), ReplayError>;

    /// Applies a marker that ends a transaction, from the log or, once loaded, after it was
    /// appended.
    fn replay_marker(&mut self, producer: Producer, result: TransactionResult, offset: Offset);

    /// The whole log has been replayed: requests follow.
    fn on_loaded(&mut self, now: Now, out: &mut Vec<Action<Self>>);

    /// Handles a request.
    fn on_request(
        &mut self,
        now: Now,
        token: Token,
        request: Self::Request,
        out: &mut Vec<Action<Self>>,
    );

    /// Handles the result of an append: the offset of its first record, or an error.
    fn on_appended(
        &mut self,
        now: Now,
        write: WriteId,
        result: Result<Offset, ErrorCode>,
        out: &mut Vec<Action<Self>>,
    );

    /// Handles expired deadlines; called at `next_deadline` or later.
    fn on_time(&mut self, now: Now, out: &mut Vec<Action<Self>>);

    /// When `on_time` must be called next.
    fn next_deadline(&self) -> Option<ElapsedMs>;

    /// Unloads the partition: completes every waiting request with NOT_COORDINATOR.
    fn on_unload(&mut self, out: &mut Vec<Action<Self>>);
}
