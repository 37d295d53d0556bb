//! Passes requests of handlers on any shard to the controller. The error is NOT_CONTROLLER if this broker is
//! not the controller or stops being it, and REQUEST_TIMED_OUT if ZooKeeper keeps the controller waiting.
//!
//! The controller responds once all brokers know the result, or are 2 s late: the next requests go to those brokers,
//! and a controller that stops would take its queues with it.

use std::rc::Rc;
use std::time::Duration;

use broker::shard::{METADATA_SHARD, Shard};
use controller::zk_control::{
    ActiveZkControllerStateMachine, ControllerAction, ControllerEvent, PendingControllerRequestId,
};
use protocol::error::ErrorCode;
use ring::mailbox::{MailboxSender, channel};

use super::input::ShardToControllerRequest;
use crate::ZkModeBrokerComponents;

/// Less than the 30 s that brokers and clients wait by default.
const CONTROLLER_RESPONSE_TIMEOUT: Duration = Duration::from_secs(25);

/// Has the controller decide on a request. Returns the action with its response.
pub async fn decide(
    shard: &Rc<Shard>,
    event: impl FnOnce(PendingControllerRequestId) -> ControllerEvent + Send + 'static,
) -> Result<ControllerAction, ErrorCode> {
    let request = |sender| ShardToControllerRequest::Decide(Box::new(event), sender);
    send_request(shard, request).await
}

/// Returns what `look` finds in the controller's state.
pub async fn inspect<T: Send + 'static>(
    shard: &Rc<Shard>,
    look: impl FnOnce(&ActiveZkControllerStateMachine) -> T + Send + 'static,
) -> Result<T, ErrorCode> {
    let request = |sender: MailboxSender<T>| {
        ShardToControllerRequest::Inspect(Box::new(move |term| drop(sender.try_send(look(term)))))
    };
    send_request(shard, request).await
}

/// Waits until the brokers of a cluster know what was just written to the znodes of these topics. It does not
/// fail: the change is stored, and the next controller would carry it out. The image shows whether it is done.
pub async fn publish(shard: &Rc<Shard>, topics: impl Iterator<Item = &str>) {
    let topics: Vec<_> = topics.map(str::to_owned).collect();
    if !topics.is_empty() {
        let _ = send_request(shard, |sender| {
            ShardToControllerRequest::Publish(topics, sender)
        })
        .await;
    }
}

async fn send_request<T: Send>(
    shard: &Rc<Shard>,
    request: impl FnOnce(MailboxSender<T>) -> ShardToControllerRequest,
) -> Result<T, ErrorCode> {
    if !shard.node.zk_broker().is_some_and(|it| it.is_elected()) {
        return Err(ErrorCode::NotController);
    }
    let (response_sender, mut response_receiver) = channel(1);
    let request = request(response_sender);
    shard.post_to(METADATA_SHARD, |there| {
        if let Some(thread) =
            ZkModeBrokerComponents::of(there).and_then(|it| it.controller.as_ref())
        {
            drop(thread.requests.try_send(request));
        }
    });
    let mut responses = Vec::new();
    let receiving = response_receiver.recv_batch(&mut responses);
    let received = ring::timer::timeout(CONTROLLER_RESPONSE_TIMEOUT, receiving).await;
    received.map_err(|_| ErrorCode::RequestTimedOut)?;
    responses.pop().ok_or(ErrorCode::NotController)
}
