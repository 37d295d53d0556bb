//! The messages to a thread of the load, which wake it from its wait for sockets.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use rustix::event::{EventfdFlags, eventfd};

use super::record_source::BenchProduceOrder;
use super::thread_sample::BenchThreadSample;
use crate::connection::BenchConnection;

pub enum BenchLoadThreadMessage {
    Produce(BenchProduceOrder),
    BeginCatchUp,
    /// The consumers of a strict run read the topic from its start.
    Read,
    /// The thread sends its counters here, and begins new ones.
    TakeSample(Sender<BenchThreadSample>),
    LeadersChanged,
    /// For the thread's producer or consumer with this index.
    ToClient(usize, BenchClientMessage),
    Stop,
}

/// The result of blocking work that another thread did for a client.
pub enum BenchClientMessage {
    /// For the client's connection with this index.
    Opened(usize, io::Result<Box<BenchConnection>>),
    Transaction(BenchTransactionResponse),
    Group(BenchGroupMemberEvent),
    /// The epoch of a share consumer after a heartbeat, or -1.
    ShareEpoch(i32),
}

pub enum BenchTransactionResponse {
    /// The producer's id and epoch.
    Initialized(i64, i16),
    PartitionsAdded(Vec<usize>),
    Ended,
}

pub enum BenchGroupMemberEvent {
    Assigned {
        generation: i32,
        /// Partitions with the offsets at which the member begins.
        positions: Vec<(usize, i64)>,
    },
    /// The consumer stops, and then drops the sender, so that the commit has its last positions.
    Revoked(Sender<()>),
    /// The start and end offset of each partition; empty if they could not be read.
    LogBounds(Vec<(i64, i64)>),
}

/// The sending end. A thread has at most a few messages for each connection and client.
#[derive(Clone)]
pub struct BenchLoadThreadMailbox {
    sender: Sender<BenchLoadThreadMessage>,
    wake_up: Arc<OwnedFd>,
}

impl BenchLoadThreadMailbox {
    pub fn new() -> io::Result<(Self, Receiver<BenchLoadThreadMessage>)> {
        let wake_up = Arc::new(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?);
        let (sender, receiver) = channel();
        Ok((Self { sender, wake_up }, receiver))
    }

    /// Drops the message if the thread has ended.
    pub fn send(&self, message: BenchLoadThreadMessage) {
        if self.sender.send(message).is_ok() {
            // It fails only if the counter is full, and then the thread wakes anyway.
            let _ = rustix::io::write(&*self.wake_up, &1u64.to_ne_bytes());
        }
    }

    pub fn send_to_client(&self, client: usize, message: BenchClientMessage) {
        self.send(BenchLoadThreadMessage::ToClient(client, message));
    }

    /// The thread calls this before it takes its messages.
    pub fn reset_wake_up(&self) {
        // It fails only if it is reset already.
        let _ = rustix::io::read(&*self.wake_up, &mut [0u8; 8]);
    }
}

impl AsFd for BenchLoadThreadMailbox {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.wake_up.as_fd()
    }
}
