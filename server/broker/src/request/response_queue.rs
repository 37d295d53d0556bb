//! Sends the responses of a connection in the order of its requests.
//!
//! Invariant: a response is sent after all earlier requests have completed.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use node::metrics::requests::{CompletedRequestTimes, HandlerNotes, RunningRequestTimes};
use node::traffic::ClientCounters;
use ring::event::LocalNotify;
use status::traffic::Traffic;

use crate::request::{CloseReason, RequestOutcome};

/// The outcome of a request, until it is sent.
pub struct QueuedResponse {
    pub outcome: RequestOutcome,
    /// `None` if no handler has completed, as for the frames of a login.
    pub times: Option<CompletedRequestTimes>,
}

/// The responses of one connection, with a slot for each request in flight.
#[derive(Default)]
pub struct ResponseQueue {
    slots: RefCell<VecDeque<Option<QueuedResponse>>>,
    /// The number of the request at the front.
    front: Cell<u64>,
    is_closing: Cell<bool>,
    changed: LocalNotify,
    drained: LocalNotify,
}

/// The slot for one response. If it is dropped without one, the connection is closed.
pub struct ResponseSlot {
    queue: Rc<ResponseQueue>,
    number: u64,
    filled: bool,
}

/// Where the outcome of a request that is being served goes.
pub struct PendingResponse {
    pub slot: ResponseSlot,
    pub times: RunningRequestTimes,
    /// `None` if only brokers send such a request.
    pub client: Option<Rc<ClientCounters>>,
}

impl ResponseQueue {
    /// Reserves the slot for the next response.
    pub fn reserve(self: &Rc<Self>) -> ResponseSlot {
        let mut slots = self.slots.borrow_mut();
        slots.push_back(None);
        let number = self.front.get() + slots.len() as u64 - 1;
        ResponseSlot {
            queue: self.clone(),
            number,
            filled: false,
        }
    }

    /// Whether no request is in flight.
    pub fn is_empty(&self) -> bool {
        self.slots.borrow().is_empty()
    }

    /// Whether a request has an outcome that closes the connection.
    pub fn is_closing(&self) -> bool {
        self.is_closing.get()
    }

    /// Waits until fewer than `requests` are in flight.
    pub async fn wait_below(&self, requests: usize) {
        while self.slots.borrow().len() >= requests {
            self.drained.wait().await;
        }
    }

    /// The number of requests so far.
    pub fn begun(&self) -> u64 {
        self.front.get() + self.slots.borrow().len() as u64
    }

    /// Waits until the first `requests` of the connection have completed.
    pub async fn wait_for_responses(&self, requests: u64) {
        while self.front.get() < requests {
            self.drained.wait().await;
        }
    }

    /// Waits for outcomes that can be sent, and adds them to `ready` in order.
    pub async fn ready(&self, ready: &mut Vec<QueuedResponse>) {
        while !matches!(self.slots.borrow().front(), Some(Some(_))) {
            self.changed.wait().await;
        }
        while let Some(response) = self.slots.borrow_mut().pop_front_if(|it| it.is_some()) {
            ready.extend(response);
            self.front.update(|number| number + 1);
        }
        self.drained.notify();
    }
}

impl PendingResponse {
    /// Queues the outcome. The request is counted once that is sent.
    pub fn complete(self, outcome: RequestOutcome) {
        let (mut slot, closed) = (self.slot, HandlerNotes::default());
        let notes = outcome.as_ref().map_or(&closed, |it| &it.metrics);
        if let Some(client) = self.client.filter(|_| !notes.is_of_follower()) {
            client.on_request(match outcome {
                Ok(_) => notes.traffic(),
                Err(_) => Traffic {
                    errors: 1.0,
                    ..Traffic::default()
                },
            });
        }
        let times = self.times.complete(notes);
        slot.put(outcome, Some(times));
    }

    pub fn is_in(&self, queue: &Rc<ResponseQueue>) -> bool {
        Rc::ptr_eq(&self.slot.queue, queue)
    }
}

impl ResponseSlot {
    /// Queues the outcome of a frame that no handler got.
    pub fn fill(mut self, outcome: RequestOutcome) {
        self.put(outcome, None);
    }

    pub fn close(self, reason: String) {
        self.fill(Err(CloseReason(reason)));
    }

    fn put(&mut self, outcome: RequestOutcome, times: Option<CompletedRequestTimes>) {
        self.filled = true;
        self.queue.is_closing.update(|it| it || outcome.is_err());
        let index = (self.number - self.queue.front.get()) as usize;
        self.queue.slots.borrow_mut()[index] = Some(QueuedResponse { outcome, times });
        if index == 0 {
            self.queue.changed.notify();
        }
    }
}

impl Drop for ResponseSlot {
    fn drop(&mut self) {
        if !self.filled {
            let reason = CloseReason("its request was dropped unanswered".to_owned());
            self.put(Err(reason), None);
        }
    }
}

#[cfg(test)]
mod tests {
    use ring::net::Piece;

    use super::*;
    use crate::request::EncodedResponse;

    fn respond(text: &'static str) -> RequestOutcome {
        Ok(EncodedResponse::new(vec![Piece::Bytes(
            bytes::Bytes::from_static(text.as_bytes()),
        )]))
    }

    async fn texts(queue: &ResponseQueue) -> Vec<String> {
        let mut outcomes = Vec::new();
        queue.ready(&mut outcomes).await;
        let text = |queued: &QueuedResponse| match &queued.outcome {
            Ok(response) => match response.pieces.first() {
                Some(Piece::Bytes(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
                Some(Piece::File { .. }) => "file".to_owned(),
                None => "none".to_owned(),
            },
            Err(CloseReason(reason)) => reason.clone(),
        };
        outcomes.iter().map(text).collect()
    }

    #[test]
    fn responses_are_sent_in_request_order() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).expect("a ring");
        runtime.block_on(async {
            let queue = Rc::<ResponseQueue>::default();
            let (first, second, third) = (queue.reserve(), queue.reserve(), queue.reserve());
            third.fill(respond("3"));
            first.fill(respond("1"));
            assert_eq!(texts(&queue).await, ["1"]);
            second.fill(Ok(EncodedResponse::new(Vec::new())));
            assert_eq!(texts(&queue).await, ["none", "3"]);
            assert!(queue.is_empty());
            drop(queue.reserve());
            assert_eq!(texts(&queue).await, ["its request was dropped unanswered"]);
        });
    }
}
