//! The inputs of the controller's event loop. Watches, timers, connections and handlers only enqueue.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use controller::zk_control::{
    ActiveZkControllerStateMachine, ControllerAction, ControllerEvent, PendingControllerRequestId,
};
use controller::zookeeper::{TopicAssignment, ZnodePath};
use ring::mailbox::MailboxSender;

use super::single_reader_queue::SingleReaderQueue;

/// The number of requests that may wait to be decided, and of those that may wait for their response. More are
/// rejected with NOT_CONTROLLER, which their senders retry.
pub const REQUESTS_MAX: usize = 1024;
/// The pause before something is tried again that only an operator can mend.
const REJECTED_PAUSE: Duration = Duration::from_secs(5);

/// The inputs of a term. Each watch, write and request to a broker adds one at most.
pub type ControllerInputQueue = Rc<SingleReaderQueue<ControllerEventLoopInput>>;

/// An input from the controller's own thread.
pub enum ControllerEventLoopInput {
    /// A watched znode, or the list of its children, has to be read again.
    Changed(ZnodePath),
    /// Something to decide on.
    Event(ControllerEvent),
    /// Work that is tried again.
    Topic(TopicZnodeOperation),
    /// Work on topics is left.
    Continue,
}

/// Work on the znodes of one topic. Elections do not wait for all of it.
pub enum TopicZnodeOperation {
    /// Replace this version of its assignment.
    Write(Arc<str>, TopicAssignment, i32),
    /// Report what that write has left.
    ReadWritten(Arc<str>),
    /// Remove the deleted topic with this czxid.
    Remove(Arc<str>, i64),
}

/// An input from a shard. Dropping it responds with NOT_CONTROLLER.
pub enum ShardToControllerRequest {
    /// Creates an event, and is sent the action with its response.
    Decide(
        Box<dyn FnOnce(PendingControllerRequestId) -> ControllerEvent + Send>,
        MailboxSender<ControllerAction>,
    ),
    /// Looks at the controller's state.
    Inspect(Box<dyn FnOnce(&ActiveZkControllerStateMachine) + Send>),
    /// The znodes of these topics were written. It completes when the brokers know the resulting changes.
    Publish(Vec<String>, MailboxSender<()>),
}

/// Adds an input after a pause, since ZooKeeper has rejected a write that it will cause again.
pub fn push_later(inbox: &ControllerInputQueue, input: ControllerEventLoopInput) {
    let inbox = inbox.clone();
    ring::spawn(async move {
        ring::timer::sleep(REJECTED_PAUSE).await;
        inbox.push(input);
    });
}
