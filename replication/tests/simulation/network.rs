//! The messages on their way between brokers and the controller. They may be late, overtake each other, or be
//! lost, also in one direction only.

use std::ops::Range;

use controller::zk_control::ControllerEvent;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};
use replication::CommittedIsr;

use crate::controller_driver::ControlRequest;
use crate::controller_interface::{PartitionState, ProposalHandling};
use crate::follower::FetchRequest;
use crate::leader::{AlterPartitionRequest, FetchResponse};

const MESSAGES_MAX: usize = 40;

/// Responses go to the process that sent the request.
#[derive(Clone, Debug)]
pub enum Message {
    Fetch(BrokerId, FetchRequest),
    /// The process of a leader has decided on a response, and sends it next.
    PlannedFetchResponse(BrokerId, u64, FetchResponse),
    FetchResponse(BrokerId, FetchResponse),
    /// A follower requests the leader's log start and end offsets, for the position of this fetch.
    ListOffsets(BrokerId, FetchRequest),
    ListOffsetsResponse(BrokerId, FetchRequest, Range<Offset>),
    AlterPartition(AlterPartitionRequest, ProposalHandling),
    AlterPartitionResponse(AlterPartitionRequest, Result<CommittedIsr, ErrorCode>),
    /// LeaderAndIsr for the process with this registration.
    LeaderAndIsr(BrokerId, BrokerEpoch, PartitionState),
    /// StopReplica, which deletes the replica.
    StopReplica(BrokerId, BrokerEpoch, LeaderEpoch),
    /// A request of chiplog's controller.
    Control(ControlRequest),
    ControlResponse(ControlRequest, Option<ControllerEvent>),
    /// The process of a broker has decided what to send to a consumer, and sends it next.
    Read(BrokerId, u64, Range<Offset>),
}

/// An end of a link: a broker, or the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetworkEndpoint {
    Broker(BrokerId),
    Controller,
}

#[derive(Default)]
pub struct Network {
    messages: Vec<Message>,
    /// Messages that arrive long after others that were sent later.
    late: Vec<Message>,
    /// Links that lose everything.
    cut: Vec<(NetworkEndpoint, NetworkEndpoint)>,
}

impl Message {
    /// The sender and the receiver.
    fn link(&self) -> (NetworkEndpoint, NetworkEndpoint) {
        use NetworkEndpoint::{Broker, Controller};
        match self {
            Message::Fetch(to, fetch) | Message::ListOffsets(to, fetch) => {
                (Broker(fetch.from), Broker(*to))
            }
            Message::PlannedFetchResponse(from, ..) | Message::Read(from, ..) => {
                (Broker(*from), Broker(*from))
            }
            Message::ListOffsetsResponse(from, fetch, _) => (Broker(*from), Broker(fetch.from)),
            Message::FetchResponse(from, fetched) => (Broker(*from), Broker(fetched.fetch.from)),
            Message::AlterPartition(proposal, _) => (Broker(proposal.from), Controller),
            Message::AlterPartitionResponse(proposal, _) => (Controller, Broker(proposal.from)),
            Message::Control(request) => (Controller, Broker(request.to)),
            Message::ControlResponse(request, _) => (Broker(request.to), Controller),
            Message::LeaderAndIsr(to, ..) | Message::StopReplica(to, ..) => {
                (Controller, Broker(*to))
            }
        }
    }
}

impl Network {
    /// Whether the message's link is cut.
    pub fn loses(&self, message: &Message) -> bool {
        self.cut.contains(&message.link())
    }

    pub fn send(&mut self, message: Message) {
        if !self.loses(&message) {
            self.messages.push(message);
        }
    }

    pub fn send_late(&mut self, message: Message) {
        self.late.push(message);
    }

    pub fn is_full(&self) -> bool {
        self.messages.len() + self.late.len() >= MESSAGES_MAX
    }

    /// Takes the message at `at`, counted round the messages, in any order.
    pub fn take_any(&mut self, at: usize) -> Option<Message> {
        let count = self.messages.len();
        let message = (count > 0).then(|| self.messages.swap_remove(at % count))?;
        (!self.loses(&message)).then_some(message)
    }

    /// Takes the first message.
    pub fn take_first(&mut self) -> Option<Message> {
        (!self.messages.is_empty()).then(|| self.messages.remove(0))
    }

    /// The late messages arrive next.
    pub fn release_late(&mut self) {
        self.messages.append(&mut self.late);
    }

    pub fn cut(&mut self, from: NetworkEndpoint, to: NetworkEndpoint) {
        self.cut.push((from, to));
    }

    pub fn is_cut(&self, from: NetworkEndpoint, to: NetworkEndpoint) -> bool {
        self.cut.contains(&(from, to))
    }

    pub fn heal(&mut self) {
        self.cut.clear();
    }

    /// The controller sends a request only after those before it got their responses.
    pub fn forget_states(&mut self, to: BrokerId) {
        let is_other =
            |message: &Message| !matches!(message, Message::LeaderAndIsr(b, ..) if *b == to);
        self.messages.retain(is_other);
        self.late.retain(is_other);
    }
}
