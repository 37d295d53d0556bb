//! Pauses the receiving of a connection while the node lacks memory, or while messages wait for other shards.
//!
//! A connection that holds no memory may always receive the first bytes of a request, and a request whose buffer has room
//! for all of it may always be completed.

use bytes::Bytes;
use ring::event::first_of;

use super::ClientConnection;
use crate::request::frame::FrameReader;
use crate::shard::Shard;
use crate::shard::memory_admission::{
    ExceedPermit, Kind, MEMORY_CHECK_INTERVAL, MemoryWait, Stage,
};

/// Connections are not read while this number of messages waits for a full mailbox.
const MESSAGE_BACKLOG_MAX: usize = 256;

/// What the request that a connection is receiving was granted.
#[derive(Default)]
pub(super) struct Grant {
    /// That of the last request, while too little of this one has arrived.
    kind: Kind,
    is_admitted: bool,
    pub(super) exceeding: Option<ExceedPermit>,
}

impl Grant {
    /// The request is complete, and its frame takes the permit along.
    pub(super) fn end(&mut self, frame: Bytes) -> Bytes {
        self.kind = Kind::of_frame(&frame).unwrap_or_default();
        self.is_admitted = false;
        match self.exceeding.take() {
            Some(permit) => permit.keep_with(frame),
            None => frame,
        }
    }
}

impl ClientConnection {
    /// Waits until the connection may receive once more.
    pub(super) async fn wait_for_room(
        &self,
        shard: &Shard,
        reader: &mut FrameReader,
        grant: &mut Grant,
    ) {
        while shard.outbox.backlog() >= MESSAGE_BACKLOG_MAX {
            ring::timer::sleep(MEMORY_CHECK_INTERVAL).await;
        }
        if !self.transport.has_partial_frame(reader) {
            return self.wait_between_requests(shard, grant.kind).await;
        }
        if grant.exceeding.is_some() || grant.is_admitted && reader.has_whole_buffer() {
            return;
        }
        let kind = Kind::of_frame(reader.partial_frame()).unwrap_or(grant.kind);
        let admitted = shard.wait_for_memory(kind, Stage::Receive, reader.growth_bytes());
        (grant.exceeding, grant.is_admitted) = (admitted.await, true);
        reader.make_room();
    }

    async fn wait_between_requests(&self, shard: &Shard, last: Kind) {
        let mut wait = MemoryWait::begin();
        while !shard.has_room(last, 0) && (!self.is_idle() || self.is_sending()) {
            wait.log_if_long();
            let pause = ring::timer::sleep(MEMORY_CHECK_INTERVAL);
            match self.is_idle() {
                true => pause.await,
                false => _ = first_of(pause, self.responses.wait_below(1)).await,
            }
        }
    }
}
