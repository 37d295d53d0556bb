//! What a term waits for. Watches, timers, connections and handlers only enqueue.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use controller::cluster_control::{Action, Event, RequestId, Term};
use controller::zookeeper::Znode;
use ring::mailbox::Sender;

use super::queue::Queue;

/// The number of requests that may wait to be decided, and of those that may wait for their answer. More are
/// answered with NOT_CONTROLLER, which their senders retry.
pub const REQUESTS_MAX: usize = 1024;
/// The pause before something is tried again that only an operator can mend.
const REFUSED_PAUSE: Duration = Duration::from_secs(5);

/// The inputs of a term. Each watch, write and request to a broker adds one at most.
pub type Inbox = Rc<Queue<Input>>;

/// An input from the controller's own thread.
pub enum Input {
    /// A watched znode, or the list of its children, has to be read again.
    Changed(Znode),
    /// Something to decide on.
    Event(Event),
    /// A write of this topic's znode has failed.
    Unwritten(Arc<str>),
    /// The znodes of a deleted topic, with its czxid, could not be removed so far.
    Remove(Arc<str>, i64),
}

/// An input from a shard. Dropping it answers NOT_CONTROLLER.
pub enum ControllerRequest {
    /// Creates an event, and is sent the action that answers it.
    Decide(Box<dyn FnOnce(RequestId) -> Event + Send>, Sender<Action>),
    /// Looks at the controller's state.
    Inspect(Box<dyn FnOnce(&Term) + Send>),
    /// The znodes of these topics were written. It is answered when the brokers know what follows.
    Publish(Vec<String>, Sender<()>),
}

/// Adds an input after a pause, since ZooKeeper has refused a write that it will cause again.
pub fn push_later(inbox: &Inbox, input: Input) {
    let inbox = inbox.clone();
    ring::spawn(async move {
        ring::timer::sleep(REFUSED_PAUSE).await;
        inbox.push(input);
    });
}
