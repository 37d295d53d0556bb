//! Sends requests and responses between shards. Each shard has a mailbox. A request runs on the shard that
//! owns the data, and the response is sent to the mailbox of the requesting shard.
//!
//! A request to the same shard runs at once. Messages are handled without waiting, so two shards that send to
//! each other cannot block each other.
//!
//! Invariants: messages from one shard to another keep their order. A request gets exactly one response; if
//! its sender is dropped without one, the requesting shard panics. A task of [`Shard::run_on`] gives none once it is cancelled.
//!
//! Requests are closures. Produce and Fetch send `lists` instead.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::{HashMap, VecDeque};
use std::marker::PhantomData;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use node::metrics::scalars::ShardCounterKind;
use node::state::integer_hash_map::TrustedKeyMap;
use ring::event::{First, OneshotReceiver, OneshotSender, first_of, oneshot};
use ring::mailbox::MailboxSender;

use crate::shard::{Shard, ShardId};

/// A request to another shard. `serve` runs on that shard. It may respond at once or later, but must not
/// block.
pub trait ShardRequest: Send + 'static {
    type Response: Send + 'static;

    /// Handles the request on the receiving shard.
    fn serve(self, shard: &Rc<Shard>, done: Responder<Self::Response>);
}

/// A request that runs as a task of the receiving shard.
pub struct Task<F>(pub F);

impl<A: Send + 'static, F: AsyncFnOnce(Rc<Shard>) -> A + Send + 'static> ShardRequest for Task<F> {
    type Response = A;

    fn serve(self, shard: &Rc<Shard>, done: Responder<A>) {
        let shard = shard.clone();
        ring::spawn(async move { done.put(self.0(shard).await) });
    }
}

/// Work for the shard whose mailbox it is in.
pub type ShardMessage = Box<dyn FnOnce(&Rc<Shard>) + Send>;

/// A way to other shards on which messages keep their order. Their time counts for the quota of the client whose request
/// sends them.
pub trait Channel {
    fn post(&self, to: ShardId, message: ShardMessage);
}

/// The capacity of a mailbox. If it is full, the sender keeps its messages in order and retries.
pub const MAILBOX_MESSAGES_MAX: usize = 4096;

/// Sends the response to a shard request.
pub enum Responder<A> {
    /// The request came from this shard.
    Local(OneshotSender<A>),
    /// The request came from another shard. The outbox is that of the responding shard.
    Remote(ShardResponseAddress<A>, Rc<ShardOutbox>),
}

impl<A: Send + 'static> Responder<A> {
    pub fn put(self, response: A) {
        let (to, from) = match self {
            Responder::Local(sender) => return sender.send(response),
            Responder::Remote(handle, from) => (handle, from),
        };
        let (requester, call) = (to.requester, to.call);
        if requester == from.own_id {
            return from.resolve(call, response);
        }
        let resolve = move |shard: &Rc<Shard>| shard.outbox.resolve(call, response);
        from.post(requester, Box::new(resolve));
    }
}

/// Where a response is sent: it is passed to the other shard with the request. One more handle allows a
/// second, later response.
pub struct ShardResponseAddress<A> {
    requester: ShardId,
    /// The number of the request on that shard.
    call: u64,
    response: PhantomData<fn(A)>,
}

impl<A> ShardResponseAddress<A> {
    /// Converts the handle into a sender, on the shard that will respond.
    pub fn done(self, shard: &Shard) -> Responder<A> {
        Responder::Remote(self, shard.outbox.clone())
    }
}

/// The response to a shard request, as a future.
pub struct PendingShardResponse<A> {
    receiver: OneshotReceiver<A>,
    call: Option<(Rc<ShardOutbox>, u64)>,
}

impl<A> Future for PendingShardResponse<A> {
    type Output = A;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<A> {
        let response = ready!(Pin::new(&mut self.receiver).poll(context));
        Poll::Ready(response.expect("every request gets a response"))
    }
}

impl<A> Drop for PendingShardResponse<A> {
    fn drop(&mut self) {
        if let Some((outbox, call)) = &self.call {
            outbox.calls.borrow_mut().remove(call);
        }
    }
}

/// The result of [`Shard::run_on`]. Dropping it cancels the task.
#[must_use]
pub struct PendingTask<A> {
    result: PendingShardResponse<A>,
    on: ShardId,
}

impl<A> Future for PendingTask<A> {
    type Output = A;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<A> {
        let result = ready!(Pin::new(&mut self.result).poll(context));
        self.result.call = None;
        Poll::Ready(result)
    }
}

impl<A> Drop for PendingTask<A> {
    fn drop(&mut self) {
        if let Some((outbox, call)) = &self.result.call {
            let key = (outbox.own_id, *call);
            let end = move |there: &Rc<Shard>| drop(there.outbox.tasks.borrow_mut().remove(&key));
            if outbox.backlog() > 0 {
                // The task's start may still wait there.
                outbox.post(self.on, Box::new(end));
            } else {
                // With a full mailbox the task runs to its end. Retrying needs a new task, and the runtime may be ending.
                let _ = outbox.senders[self.on.0].try_send(Box::new(end));
            }
        }
    }
}

/// Sends one shard's messages to the mailboxes of the others.
pub struct ShardOutbox {
    own_id: ShardId,
    senders: Vec<MailboxSender<ShardMessage>>,
    waiting: Vec<RefCell<VecDeque<ShardMessage>>>,
    /// The number of messages in `waiting`. It is read before every receive. One task retries until it is 0.
    backlog: Cell<usize>,
    calls: RefCell<TrustedKeyMap<u64, Box<dyn Any>>>,
    next_call: Cell<u64>,
    /// The tasks of [`Shard::run_on`] that run on this shard, by their requester and its call. Removing one ends it.
    tasks: RefCell<HashMap<(ShardId, u64), OneshotSender<()>>>,
}

impl ShardOutbox {
    /// The outbox of shard `own_id`; `senders[n]` writes to shard n's mailbox.
    pub fn new(own_id: ShardId, senders: Vec<MailboxSender<ShardMessage>>) -> Rc<ShardOutbox> {
        let waiting = senders.iter().map(|_| RefCell::default()).collect();
        Rc::new(ShardOutbox {
            own_id,
            senders,
            waiting,
            backlog: Cell::new(0),
            calls: RefCell::default(),
            next_call: Cell::new(0),
            tasks: RefCell::default(),
        })
    }

    /// Sends a message to another shard, in order after those sent before.
    pub fn post(self: &Rc<Self>, to: ShardId, message: ShardMessage) {
        ShardCounterKind::MessagesSent.add(1);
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
        self.backlog.update(|messages| messages + 1);
        ShardCounterKind::MessagesDelayedByMailbox.add(1);
        if self.backlog() == 1 {
            ring::spawn(self.clone().retry());
        }
    }

    /// The same without waking that shard, see [`MailboxSender::try_send_quietly`]. An idle one wakes twice a minute.
    pub fn post_quietly(self: &Rc<Self>, to: ShardId, message: ShardMessage) {
        if self.backlog() > 0 {
            self.post(to, message);
        } else if let Err(full) = self.senders[to.0].try_send_quietly(message) {
            self.post(to, full.0);
        } else {
            ShardCounterKind::MessagesSent.add(1);
        }
    }

    /// The number of messages that wait for a full mailbox. Connections are not read in the meantime.
    pub fn backlog(&self) -> usize {
        self.backlog.get()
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
                    self.backlog.update(|messages| messages - 1);
                }
            }
        }
    }

    fn resolve<A: 'static>(&self, call: u64, response: A) {
        let Some(sender) = self.calls.borrow_mut().remove(&call) else {
            return; // The request was cancelled, because its connection was closed.
        };
        let sender = sender
            .downcast::<OneshotSender<A>>()
            .expect("a response has its request's type");
        sender.send(response);
    }
}

/// The mailboxes, without delay.
impl Channel for Shard {
    fn post(&self, to: ShardId, message: ShardMessage) {
        let measured: ShardMessage = match self.quotas.measured_time() {
            None => message,
            Some(time) => Box::new(move |shard: &Rc<Shard>| time.measure(|| message(shard))),
        };
        self.outbox.post(to, measured);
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
        self.send_request_by(&**self, to, request)
    }

    /// The same in order with what else takes this channel.
    pub fn send_request_by<Q: ShardRequest>(
        self: &Rc<Self>,
        channel: &impl Channel,
        to: ShardId,
        request: Q,
    ) -> PendingShardResponse<Q::Response> {
        if to == self.id {
            let (sender, receiver) = oneshot();
            request.serve(self, Responder::Local(sender));
            return PendingShardResponse {
                receiver,
                call: None,
            };
        }
        let (handle, pending) = self.promise();
        let serve = move |shard: &Rc<Shard>| request.serve(shard, handle.done(shard));
        channel.post(to, Box::new(serve));
        pending
    }

    /// Starts a task on shard `on`. Unlike a [`Task`], it ends when its result is no longer awaited, as it would on this shard.
    pub fn run_on<A: Send + 'static>(
        self: &Rc<Self>,
        on: ShardId,
        task: impl AsyncFnOnce(Rc<Shard>) -> A + Send + 'static,
    ) -> PendingTask<A> {
        let (address, result) = self.promise();
        self.post_to(on, move |there| {
            let (there, key) = (there.clone(), (address.requester, address.call));
            let (running, ended) = oneshot();
            there.outbox.tasks.borrow_mut().insert(key, running);
            ring::spawn(async move {
                if let First::B(result) = first_of(ended, task(there.clone())).await {
                    there.outbox.tasks.borrow_mut().remove(&key);
                    address.done(&there).put(result);
                }
            });
        });
        PendingTask { result, on }
    }

    /// Sends a request to every shard, and then waits for all responses, which are in the order of the shards.
    pub async fn broadcast<Q: ShardRequest>(
        self: &Rc<Self>,
        request: impl Fn() -> Q,
    ) -> Vec<Q::Response> {
        let send = |to| self.send_request(to, request());
        let pending: Vec<_> = self.ids().map(send).collect();
        let mut responses = Vec::with_capacity(pending.len());
        for response in pending {
            responses.push(response.await);
        }
        responses
    }

    /// Runs a task on every shard, and returns their results.
    pub async fn on_all<A: Send + 'static>(
        self: &Rc<Self>,
        task: impl AsyncFnOnce(Rc<Shard>) -> A + Clone + Send + 'static,
    ) -> Vec<A> {
        self.broadcast(|| Task(task.clone())).await
    }

    /// Creates a handle to pass with a request, and the future of the response that is sent through it.
    pub fn promise<A: Send + 'static>(&self) -> (ShardResponseAddress<A>, PendingShardResponse<A>) {
        let (sender, receiver) = oneshot();
        let outbox = &self.outbox;
        let call = outbox.next_call.replace(outbox.next_call.get() + 1);
        outbox.calls.borrow_mut().insert(call, Box::new(sender));
        let promise = ShardResponseAddress {
            requester: outbox.own_id,
            call,
            response: PhantomData,
        };
        let call = Some((outbox.clone(), call));
        (promise, PendingShardResponse { receiver, call })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_that_wait_for_a_full_mailbox_are_counted() {
        let runtime = ring::Runtime::new(ring::RuntimeOptions::default());
        runtime.unwrap().block_on(async {
            let (sender, mut mailbox) = ring::mailbox::channel(4);
            let outbox = ShardOutbox::new(ShardId(1), vec![sender]);
            for _ in 0..7 {
                outbox.post(ShardId(0), Box::new(|_| {}));
            }
            assert_eq!(ShardCounterKind::MessagesDelayedByMailbox.get(), 3);
            assert_eq!(outbox.backlog(), 3);
            let mut received = Vec::new();
            while received.len() < 7 {
                mailbox.recv_batch(&mut received).await;
            }
            assert_eq!(outbox.backlog(), 0);
        });
    }
}
