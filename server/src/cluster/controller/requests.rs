//! Passes requests of handlers on any shard to the controller. The error is NOT_CONTROLLER if this broker is
//! not the controller or stops being it, and REQUEST_TIMED_OUT if ZooKeeper keeps the controller waiting.

use std::rc::Rc;
use std::time::Duration;

use controller::cluster_control::{Action, Event, RequestId, Term};
use protocol::error::ErrorCode;
use ring::mailbox::{Sender, channel};

use super::input::ControllerRequest;
use crate::cluster::ZkBrokerState;
use crate::shard::{METADATA_SHARD, Shard};

/// Less than the 30 s that brokers and clients wait by default.
const ANSWER_WITHIN: Duration = Duration::from_secs(25);

/// Has the controller decide on a request. Returns the action with its response.
pub async fn decide(
    shard: &Rc<Shard>,
    event: impl FnOnce(RequestId) -> Event + Send + 'static,
) -> Result<Action, ErrorCode> {
    ask(shard, |answer| {
        ControllerRequest::Decide(Box::new(event), answer)
    })
    .await
}

/// Returns what `look` finds in the controller's state.
pub async fn inspect<T: Send + 'static>(
    shard: &Rc<Shard>,
    look: impl FnOnce(&Term) -> T + Send + 'static,
) -> Result<T, ErrorCode> {
    let request = |answer: Sender<T>| {
        ControllerRequest::Inspect(Box::new(move |term| drop(answer.try_send(look(term)))))
    };
    ask(shard, request).await
}

/// Waits until the brokers of a cluster know what was just written to the znodes of these topics. It does not
/// fail: the change is stored, and the next controller would carry it out. The image shows whether it is done.
pub async fn publish(shard: &Rc<Shard>, topics: impl Iterator<Item = &str>) {
    let topics: Vec<_> = topics.map(str::to_owned).collect();
    if !topics.is_empty() {
        let _ = ask(shard, |answer| ControllerRequest::Publish(topics, answer)).await;
    }
}

async fn ask<T: Send>(
    shard: &Rc<Shard>,
    request: impl FnOnce(Sender<T>) -> ControllerRequest,
) -> Result<T, ErrorCode> {
    if !shard
        .node
        .member()
        .is_some_and(|member| member.is_elected())
    {
        return Err(ErrorCode::NotController);
    }
    let (answer, mut answered) = channel(1);
    let request = request(answer);
    shard.post_to(METADATA_SHARD, |there| {
        if let Some(thread) = ZkBrokerState::of(there).and_then(|it| it.controller.as_ref()) {
            drop(thread.requests.try_send(request));
        }
    });
    let mut answers = Vec::new();
    let received = ring::timer::timeout(ANSWER_WITHIN, answered.recv_batch(&mut answers)).await;
    received.map_err(|_| ErrorCode::RequestTimedOut)?;
    answers.pop().ok_or(ErrorCode::NotController)
}
