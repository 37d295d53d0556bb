//! A list of the notifications below a znode, which ZooKeeper numbers consecutively.

use controller::zookeeper::ZnodePath;

use crate::ZkSessionId;

/// The position of a parent's notifications when they were listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotificationCursor {
    /// The session that listed them.
    pub session: ZkSessionId,
    /// The transaction that created the parent; 0 if it does not exist.
    pub parent_created_by: i64,
    /// The number of the next notification, which is also the count of all that were created.
    pub next: i32,
}

/// The notifications of one parent at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotificationList {
    /// The znode whose children they are.
    pub parent: ZnodePath,
    /// Those that exist, in any order.
    pub existing: Vec<ZnodePath>,
    /// Where the next list continues.
    pub position: NotificationCursor,
}

impl NotificationCursor {
    /// The position after `listed` was read too. A list may be older than one that was read before it.
    pub fn advanced_to(self, listed: NotificationCursor) -> NotificationCursor {
        match self.is_comparable(listed) && self.next > listed.next {
            true => self,
            false => listed,
        }
    }

    /// Whether both count the notifications of the same parent in the same session.
    pub fn is_comparable(self, other: NotificationCursor) -> bool {
        (self.session, self.parent_created_by) == (other.session, other.parent_created_by)
    }
}
