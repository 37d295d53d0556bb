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
    ExceedPermit, Kind, MEMORY_CHECK_INTERVAL, MemoryWait, PermitWatch, Stage, guarded,
};

/// Connections are not read while this number of messages waits for a full mailbox.
const MESSAGE_BACKLOG_MAX: usize = 256;

/// A complete request of up to this size keeps no permit, unless it is a Produce. Fetches and joins wait for seconds, and
/// its connection receives nothing more while memory is lacking.
const SMALL_FRAME_BYTES_MAX: usize = 64 << 10;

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
        let keeps_permit = self.kind == Kind::Produce || frame.len() > SMALL_FRAME_BYTES_MAX;
        match self.exceeding.take().filter(|_| keeps_permit) {
            Some(permit) => guarded(frame, permit),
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
            // A TLS record may have had no part of a request.
            (grant.exceeding, grant.is_admitted) = (None, false);
            return self.wait_between_requests(shard, grant.kind).await;
        }
        if grant.exceeding.is_some() || grant.is_admitted && reader.has_whole_buffer() {
            return;
        }
        let kind = Kind::of_frame(reader.partial_frame()).unwrap_or(grant.kind);
        let admitted = shard.wait_for_memory(kind, Stage::Receive, reader.growth_bytes());
        (grant.exceeding, grant.is_admitted) = (admitted.await, true);
        self.watch_permit(grant.exceeding.as_ref(), kind);
        reader.make_room();
    }

    /// See [`super::stalls`].
    pub(super) fn watch_permit(&self, permit: Option<&ExceedPermit>, kind: Kind) {
        if let Some(permit) = permit {
            let mut permits = self.permits.borrow_mut();
            permits.retain(PermitWatch::is_held);
            permits.push(permit.watch(kind));
        }
    }

    pub(super) fn has_permit(&self) -> bool {
        self.permits.borrow().iter().any(PermitWatch::is_held)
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
