//! Sends requests and responses between shards. Each shard has a mailbox. A request runs on the shard that
//! owns the data, and the response is sent to the mailbox of the requesting shard.
//!
//! A request to the same shard runs at once. Messages are handled without waiting, so two shards that send to
//! each other cannot block each other.
//!
//! Invariants: messages from one shard to another keep their order. A request gets exactly one response; if
//! its sender is dropped without one, the requesting shard panics.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use ring::event::{OneshotReceiver, OneshotSender, oneshot};
use ring::mailbox::Sender;

use crate::shard::trusted_keys::TrustedKeyMap;
use crate::shard::{Shard, ShardId};

/// A request to another shard. `serve` runs on that shard. It may respond at once or later, but must not
/// block.
pub trait ShardRequest: Send + 'static {
    /// What the requesting shard receives.
    type Response: Send + 'static;

    /// Handles the request on the receiving shard.
    fn serve(self, shard: &Rc<Shard>, done: ShardResponseSender<Self::Response>);
}

/// Work for the shard whose mailbox it is in.
pub type ShardMessage = Box<dyn FnOnce(&Rc<Shard>) + Send>;

/// The capacity of a mailbox. If it is full, the sender keeps its messages in order and retries.
pub const MAILBOX_MESSAGES_MAX: usize = 4096;

/// Sends the response to a shard request.
pub enum ShardResponseSender<A> {
    /// The request came from this shard.
    Local(OneshotSender<A>),
    /// The request came from another shard.
    Remote {
        /// The requesting shard.
        requester: ShardId,
        /// The number of the request on that shard.
        call: u64,
        response: PhantomData<fn(A)>,
        /// The outbox of the responding shard.
        from: Rc<Outbox>,
    },
}

impl<A: Send + 'static> ShardResponseSender<A> {
    /// Sends the response.
    pub fn put(self, response: A) {
        match self {
            ShardResponseSender::Local(sender) => sender.send(response),
            ShardResponseSender::Remote {
                requester,
                call,
                from,
                ..
            } if requester == from.own_id => from.resolve(call, response),
            ShardResponseSender::Remote {
                requester,
                call,
                from,
                ..
            } => from.post(
                requester,
                Box::new(move |shard: &Rc<Shard>| shard.outbox.resolve(call, response)),
            ),
        }
    }
}

/// Allows a second response to a request, sent later than the first. It is passed to the other shard with the
/// request.
pub struct DeferredResponseHandle<A> {
    requester: ShardId,
    call: u64,
    response: PhantomData<fn(A)>,
}

impl<A> DeferredResponseHandle<A> {
    /// Converts the handle into a sender, on the shard that will respond.
    pub fn done(self, shard: &Shard) -> ShardResponseSender<A> {
        ShardResponseSender::Remote {
            requester: self.requester,
            call: self.call,
            response: PhantomData,
            from: shard.outbox.clone(),
        }
    }
}

/// The response to a shard request, as a future.
pub struct PendingShardResponse<A> {
    receiver: OneshotReceiver<A>,
    call: Option<(Rc<Outbox>, u64)>,
}

impl<A> Future for PendingShardResponse<A> {
    type Output = A;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<A> {
        let response = ready!(Pin::new(&mut self.receiver).poll(context));
        Poll::Ready(response.expect("every question is answered"))
    }
}

impl<A> Drop for PendingShardResponse<A> {
    fn drop(&mut self) {
        if let Some((outbox, call)) = &self.call {
            outbox.calls.borrow_mut().remove(call);
        }
    }
}

/// Sends one shard's messages to the mailboxes of the others.
pub struct Outbox {
    own_id: ShardId,
    senders: Vec<Sender<ShardMessage>>,
    waiting: Vec<RefCell<VecDeque<ShardMessage>>>,
    retrying: Cell<bool>,
    calls: RefCell<TrustedKeyMap<u64, Box<dyn Any>>>,
    next_call: Cell<u64>,
}

impl Outbox {
    /// The outbox of shard `own_id`; `senders[n]` writes to shard n's mailbox.
    pub fn new(own_id: ShardId, senders: Vec<Sender<ShardMessage>>) -> Rc<Outbox> {
        let waiting = senders
            .iter()
            .map(|_| RefCell::new(VecDeque::new()))
            .collect();
        Rc::new(Outbox {
            own_id,
            senders,
            waiting,
            retrying: Cell::new(false),
            calls: RefCell::default(),
            next_call: Cell::new(0),
        })
    }

    /// Sends a message to another shard, in order after those sent before.
    pub fn post(self: &Rc<Self>, to: ShardId, message: ShardMessage) {
        let mut waiting = self.waiting[to.0].borrow_mut();
        if waiting.is_empty() {
            match self.senders[to.0].try_send(message) {
                Ok(()) => return,
                Err(full) => waiting.push_back(full.0),
            }
        } else {
            waiting.push_back(message);
        }
        drop(waiting);
        if !self.retrying.replace(true) {
            ring::spawn(self.clone().retry());
        }
    }

    /// The number of messages that wait for a full mailbox. Connections are not read in the meantime.
    pub fn backlog(&self) -> usize {
        self.waiting
            .iter()
            .map(|waiting| waiting.borrow().len())
            .sum()
    }

    async fn retry(self: Rc<Self>) {
        while self.backlog() > 0 {
            ring::timer::sleep(std::time::Duration::from_micros(200)).await;
            for (to, waiting) in self.waiting.iter().enumerate() {
                let mut waiting = waiting.borrow_mut();
                while let Some(message) = waiting.pop_front() {
                    if let Err(full) = self.senders[to].try_send(message) {
                        waiting.push_front(full.0);
                        break;
                    }
                }
            }
        }
        self.retrying.set(false);
    }

    /// Registers a request and returns its number.
    fn register_request<A: 'static>(&self, sender: OneshotSender<A>) -> u64 {
        let call = self.next_call.get();
        self.next_call.set(call + 1);
        self.calls.borrow_mut().insert(call, Box::new(sender));
        call
    }

    fn resolve<A: 'static>(&self, call: u64, response: A) {
        let Some(sender) = self.calls.borrow_mut().remove(&call) else {
            return; // The request was cancelled, because its connection was closed.
        };
        let sender = sender
            .downcast::<OneshotSender<A>>()
            .expect("an answer has its question's type");
        sender.send(response);
    }
}

impl Shard {
    /// Sends a request to shard `to`. It is sent before this returns, so that requests to one shard are
    /// served in the order of the calls.
    pub fn send_request<Q: ShardRequest>(
        self: &Rc<Self>,
        to: ShardId,
        request: Q,
    ) -> PendingShardResponse<Q::Response> {
        let (sender, receiver) = oneshot();
        if to == self.id {
            request.serve(self, ShardResponseSender::Local(sender));
            return PendingShardResponse {
                receiver,
                call: None,
            };
        }
        let outbox = &self.outbox;
        let call = outbox.register_request(sender);
        let requester = outbox.own_id;
        outbox.post(
            to,
            Box::new(move |shard: &Rc<Shard>| {
                let from = shard.outbox.clone();
                request.serve(
                    shard,
                    ShardResponseSender::Remote {
                        requester,
                        call,
                        response: PhantomData,
                        from,
                    },
                );
            }),
        );
        PendingShardResponse {
            receiver,
            call: Some((outbox.clone(), call)),
        }
    }

    /// Creates a handle to pass with a request, and the future of the response that is sent through it.
    pub fn promise<A: Send + 'static>(
        &self,
    ) -> (DeferredResponseHandle<A>, PendingShardResponse<A>) {
        let (sender, receiver) = oneshot();
        let outbox = &self.outbox;
        let call = outbox.register_request(sender);
        let promise = DeferredResponseHandle {
            requester: outbox.own_id,
            call,
            response: PhantomData,
        };
        let call = Some((outbox.clone(), call));
        (promise, PendingShardResponse { receiver, call })
    }
}
