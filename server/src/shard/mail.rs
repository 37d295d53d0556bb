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
pub trait Question: Send + 'static {
    /// What the requesting shard receives.
    type Answer: Send + 'static;

    /// Handles the request on the receiving shard.
    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<Self::Answer>);
}

/// Work for the shard whose mailbox it is in.
pub type Letter = Box<dyn FnOnce(&Rc<Shard>) + Send>;

/// The capacity of a mailbox. If it is full, the sender keeps its messages in order and retries.
pub const MAILBOX_LETTERS_MAX: usize = 4096;

/// Sends the response to a shard request.
pub enum AnswerSender<A> {
    /// The request came from this shard.
    Local(OneshotSender<A>),
    /// The request came from another shard.
    Remote {
        /// The requesting shard.
        home: ShardId,
        /// The number of the request on that shard.
        call: u64,
        answer: PhantomData<fn(A)>,
        /// The outbox of the responding shard.
        from: Rc<PostOffice>,
    },
}

impl<A: Send + 'static> AnswerSender<A> {
    /// Sends the response.
    pub fn put(self, answer: A) {
        match self {
            AnswerSender::Local(sender) => sender.send(answer),
            AnswerSender::Remote {
                home, call, from, ..
            } if home == from.here => from.resolve(call, answer),
            AnswerSender::Remote {
                home, call, from, ..
            } => from.post(
                home,
                Box::new(move |shard: &Rc<Shard>| shard.post_office.resolve(call, answer)),
            ),
        }
    }
}

/// Allows a second response to a request, sent later than the first. It is passed to the other shard with the
/// request.
pub struct Promise<A> {
    home: ShardId,
    call: u64,
    answer: PhantomData<fn(A)>,
}

impl<A> Promise<A> {
    /// Converts the handle into a sender, on the shard that will respond.
    pub fn done(self, shard: &Shard) -> AnswerSender<A> {
        AnswerSender::Remote {
            home: self.home,
            call: self.call,
            answer: PhantomData,
            from: shard.post_office.clone(),
        }
    }
}

/// The response to a shard request, as a future.
pub struct PendingAnswer<A> {
    receiver: OneshotReceiver<A>,
    call: Option<(Rc<PostOffice>, u64)>,
}

impl<A> Future for PendingAnswer<A> {
    type Output = A;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<A> {
        let answer = ready!(Pin::new(&mut self.receiver).poll(context));
        Poll::Ready(answer.expect("every question is answered"))
    }
}

impl<A> Drop for PendingAnswer<A> {
    fn drop(&mut self) {
        if let Some((office, call)) = &self.call {
            office.calls.borrow_mut().remove(call);
        }
    }
}

/// Sends one shard's messages to the mailboxes of the others.
pub struct PostOffice {
    here: ShardId,
    senders: Vec<Sender<Letter>>,
    waiting: Vec<RefCell<VecDeque<Letter>>>,
    retrying: Cell<bool>,
    calls: RefCell<TrustedKeyMap<u64, Box<dyn Any>>>,
    next_call: Cell<u64>,
}

impl PostOffice {
    /// The outbox of shard `here`; `senders[n]` writes to shard n's mailbox.
    pub fn new(here: ShardId, senders: Vec<Sender<Letter>>) -> Rc<PostOffice> {
        let waiting = senders
            .iter()
            .map(|_| RefCell::new(VecDeque::new()))
            .collect();
        Rc::new(PostOffice {
            here,
            senders,
            waiting,
            retrying: Cell::new(false),
            calls: RefCell::default(),
            next_call: Cell::new(0),
        })
    }

    /// Sends a message to another shard, in order after those sent before.
    pub fn post(self: &Rc<Self>, to: ShardId, letter: Letter) {
        let mut waiting = self.waiting[to.0].borrow_mut();
        if waiting.is_empty() {
            match self.senders[to.0].try_send(letter) {
                Ok(()) => return,
                Err(full) => waiting.push_back(full.0),
            }
        } else {
            waiting.push_back(letter);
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
                while let Some(letter) = waiting.pop_front() {
                    if let Err(full) = self.senders[to].try_send(letter) {
                        waiting.push_front(full.0);
                        break;
                    }
                }
            }
        }
        self.retrying.set(false);
    }

    /// Registers a request and returns its number.
    fn await_answer<A: 'static>(&self, sender: OneshotSender<A>) -> u64 {
        let call = self.next_call.get();
        self.next_call.set(call + 1);
        self.calls.borrow_mut().insert(call, Box::new(sender));
        call
    }

    fn resolve<A: 'static>(&self, call: u64, answer: A) {
        let Some(sender) = self.calls.borrow_mut().remove(&call) else {
            return; // The request was cancelled, because its connection was closed.
        };
        let sender = sender
            .downcast::<OneshotSender<A>>()
            .expect("an answer has its question's type");
        sender.send(answer);
    }
}

impl Shard {
    /// Sends a request to shard `to`. It is sent before this returns, so that requests to one shard are
    /// served in the order of the calls.
    pub fn ask<Q: Question>(self: &Rc<Self>, to: ShardId, question: Q) -> PendingAnswer<Q::Answer> {
        let (sender, receiver) = oneshot();
        if to == self.id {
            question.serve(self, AnswerSender::Local(sender));
            return PendingAnswer {
                receiver,
                call: None,
            };
        }
        let office = &self.post_office;
        let call = office.await_answer(sender);
        let home = office.here;
        office.post(
            to,
            Box::new(move |shard: &Rc<Shard>| {
                let from = shard.post_office.clone();
                question.serve(
                    shard,
                    AnswerSender::Remote {
                        home,
                        call,
                        answer: PhantomData,
                        from,
                    },
                );
            }),
        );
        PendingAnswer {
            receiver,
            call: Some((office.clone(), call)),
        }
    }

    /// Creates a handle to pass with a request, and the future of the response that is sent through it.
    pub fn promise<A: Send + 'static>(&self) -> (Promise<A>, PendingAnswer<A>) {
        let (sender, receiver) = oneshot();
        let office = &self.post_office;
        let call = office.await_answer(sender);
        let promise = Promise {
            home: office.here,
            call,
            answer: PhantomData,
        };
        let call = Some((office.clone(), call));
        (promise, PendingAnswer { receiver, call })
    }
}
