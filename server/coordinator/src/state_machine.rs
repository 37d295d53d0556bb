//! The interface between a coordinator and the server that runs it.
//!
//! One machine decides for one partition of an internal topic, on the shard that owns the
//! partition. It does not know the network, the log or the clock: the time is an argument, and
//! actions are added to `out`.
//!
//! Invariants of the machine: every [`CoordinatorRequestId`] gets exactly one response, at the latest by
//! `on_unload`; after `on_time`, the next deadline is later than the given time. Invariants of the
//! caller: every [`CoordinatorAppend`] is followed by exactly one `on_appended`, and appends reach the log in
//! the order in which they were returned.

use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use protocol::ids::{Offset, ProducerEpoch, ProducerId, TimestampMs};
use protocol::wire::{DecodeError, EncodeError, WireEncoder};

use crate::time::{CoordinatorMonotonicMs, CoordinatorTime};

/// Identifies a waiting request. Chosen by the caller and never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CoordinatorRequestId(pub u64);

/// Identifies an append in flight. Chosen by the machine and never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CoordinatorWriteId(pub u64);

/// One record for the internal topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CoordinatorRecord {
    /// Key for the compaction of the topic.
    pub key: Vec<u8>,
    /// The new value; `None` deletes the key.
    pub value: Option<Vec<u8>>,
}

/// A key or value of a record: its version, then the body that `encode` writes in that version.
pub(crate) fn encoded(
    version: i16,
    encode: impl FnOnce(&mut WireEncoder, i16) -> Result<(), EncodeError>,
) -> Vec<u8> {
    let mut encoder = WireEncoder::new();
    encoder.i16(version);
    encode(&mut encoder, version).expect("values from requests fit into a record");
    encoder.finish().bytes
}

/// The producer of a transactional batch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ProducerIdAndEpoch {
    /// Id of the producer.
    pub id: ProducerId,
    /// Epoch of the producer.
    pub epoch: ProducerEpoch,
}

/// One batch for the internal topic: appended atomically with acks=all.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CoordinatorAppend {
    /// Passed to `on_appended`.
    pub write: CoordinatorWriteId,
    /// At least one record, in the order of the log.
    pub records: Vec<CoordinatorRecord>,
    /// The producer if the batch is transactional.
    pub producer: Option<ProducerIdAndEpoch>,
}

/// Properties of a replayed batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CoordinatorReplayBatchMetadata {
    /// The producer if the batch is transactional.
    pub producer: Option<ProducerIdAndEpoch>,
    /// The batch's largest timestamp.
    pub timestamp: TimestampMs,
}

/// Why a record of an internal topic is skipped.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CoordinatorReplayError {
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
pub enum CoordinatorAction<M: CoordinatorStateMachine + ?Sized> {
    /// Responds to a request.
    Response(CoordinatorRequestId, M::Response),
    /// Appends a batch; the result is passed to `on_appended`.
    Append(CoordinatorAppend),
    /// An action specific to this machine.
    Effect(M::Effect),
}

/// The decisions of one partition of an internal topic. Order of calls: `replay` and
/// `replay_marker` for the whole log, `on_loaded` once, then any events, and finally `on_unload`.
pub trait CoordinatorStateMachine {
    /// A request that this coordinator handles, independent of the wire version.
    type Request;
    /// The result of a request, which the server encodes for the client.
    type Response;
    /// Its specific actions.
    type Effect;

    /// Applies one record of the log, in order. Does not change the machine on error.
    fn replay(
        &mut self,
        origin: &CoordinatorReplayBatchMetadata,
        offset: Offset,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), CoordinatorReplayError>;

    /// Applies a marker that ends a transaction, from the log or, once loaded, after it was
    /// appended.
    fn replay_marker(
        &mut self,
        producer: ProducerIdAndEpoch,
        result: TransactionResult,
        offset: Offset,
    );

    /// The whole log has been replayed: requests follow.
    fn on_loaded(&mut self, now: CoordinatorTime, out: &mut Vec<CoordinatorAction<Self>>);

    /// Handles a request.
    fn on_request(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        request: Self::Request,
        out: &mut Vec<CoordinatorAction<Self>>,
    );

    /// Handles the result of an append: the offset of its first record, or an error.
    fn on_appended(
        &mut self,
        now: CoordinatorTime,
        write: CoordinatorWriteId,
        result: Result<Offset, ErrorCode>,
        out: &mut Vec<CoordinatorAction<Self>>,
    );

    /// Handles expired deadlines; called at `next_deadline` or later.
    fn on_time(&mut self, now: CoordinatorTime, out: &mut Vec<CoordinatorAction<Self>>);

    /// When `on_time` must be called next.
    fn next_deadline(&self) -> Option<CoordinatorMonotonicMs>;

    /// Unloads the partition: completes every waiting request with NOT_COORDINATOR.
    fn on_unload(&mut self, out: &mut Vec<CoordinatorAction<Self>>);
}
