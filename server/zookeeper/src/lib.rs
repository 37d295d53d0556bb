//! ZooKeeper as the node uses it: [`ZooKeeperClient`] has the operations, [`session`] carries them out,
//! `security` has what encryption and access need, and tests have a server in memory.
//!
//! A session has one `connection` at a time, which `address_selection` finds among the addresses of the
//! servers in the `connect_string`. `current_connection` shares it with `requests`, and `watches` outlive it.
//!
//! An operation whose response was lost may have been carried out. A caller that gets
//! [`ZooKeeperError::Unknown`] must read the znodes before deciding what to do next.

mod address_resolver;
mod address_selection;
mod connect_string;
mod connection;
mod current_connection;
#[cfg(any(test, feature = "in-memory"))]
pub mod in_memory;
mod notifications;
mod requests;
mod security;
pub mod session;
pub mod statistics;
mod watches;

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use controller::ApiError;
use controller::zookeeper::{InvalidZnodeError, ZkNotificationKind, ZnodeContent, ZnodePath};
use protocol::error::ErrorCode;
use protocol::ids::TimestampMs;

pub use notifications::{NotificationCursor, NotificationList};

/// The largest size of a write. ZooKeeper closes the connection on requests of 1 MiB.
pub const WRITE_BYTES_MAX: usize = 1_000_000;
/// The pause before an operation without a response is repeated.
pub const RETRY_AFTER: Duration = Duration::from_millis(200);

/// The result of an operation.
pub type ZkResult<T> = Result<T, ZooKeeperError>;

/// A pending response from ZooKeeper. The request is sent when the future is created.
pub type ZkResponseFuture<T> = Pin<Box<dyn Future<Output = ZkResult<T>> + Send>>;

/// Ends when a znode has changed after it was read, or when this can no longer be observed.
pub type ZnodeChangeFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Why an operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ZooKeeperError {
    /// ZooKeeper rejected the operation. Nothing was changed.
    #[error("{why}")]
    Rejected {
        /// The index of the rejected step of a write.
        step: usize,
        /// ZooKeeper's error.
        why: ZkRejectionReason,
    },
    /// No response arrived: ZooKeeper is unavailable, or the session has expired.
    #[error("no answer from ZooKeeper: {0}")]
    Unknown(String),
    /// The content of a znode cannot be understood.
    #[error(transparent)]
    Invalid(#[from] InvalidZnodeError),
}

/// Why ZooKeeper rejected an operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ZkRejectionReason {
    /// The znode or its parent does not exist.
    #[error("the znode does not exist")]
    Missing,
    /// The znode cannot be created again.
    #[error("the znode exists")]
    Exists,
    /// The znode has another version.
    #[error("the znode was changed")]
    Changed,
    /// The user of the session may not do that with the znode or in its parent.
    #[error(
        "ZooKeeper's access control lists do not let this broker use {0}: it needs the login of the other \
         brokers"
    )]
    Forbidden(String),
    /// See the server's `zk_mode/migration/write_fence`.
    #[error("a KRaft controller has taken over the cluster")]
    Migrated,
    /// Any other error of ZooKeeper, with its text.
    #[error("{0}")]
    Other(String),
}

/// The id of a session. A session that expired is followed by one with another id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ZkSessionId(pub i64);

/// A znode that exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionedZnode {
    /// Its content.
    pub data: Vec<u8>,
    /// The number of changes of the content.
    pub version: i32,
    /// The transaction that created it. Of a broker's registration it is the epoch.
    pub created_by: i64,
    /// The transaction that wrote its content.
    pub written_by: i64,
    /// By ZooKeeper's clock.
    pub created_at: TimestampMs,
    /// The session with which it ends, if it is ephemeral.
    pub owner: Option<ZkSessionId>,
}

/// A step of a write. Either all steps of a write are carried out or none.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are a path and its content")]
pub enum ZkWriteOp {
    /// Creates a znode. Its parent must exist.
    Create {
        znode: ZnodePath,
        data: Vec<u8>,
        lifetime: ZnodeCreateMode,
    },
    /// Replaces the content of a znode.
    Replace {
        znode: ZnodePath,
        data: Vec<u8>,
        /// The version that is replaced; `None` is any.
        version: Option<i32>,
    },
    /// Deletes a znode without children.
    Delete(ZnodePath),
    /// Changes nothing, and is rejected unless the znode has this version.
    Check(ZnodePath, i32),
    /// Creates a notification, whose number ZooKeeper chooses.
    Notify(ZkNotificationKind, Vec<u8>),
}

impl ZkWriteOp {
    /// Replaces this version of a znode, or creates it.
    pub fn put(znode: ZnodePath, data: Vec<u8>, version: Option<i32>) -> ZkWriteOp {
        match version {
            Some(_) => ZkWriteOp::Replace {
                znode,
                data,
                version,
            },
            None => ZkWriteOp::Create {
                znode,
                data,
                lifetime: ZnodeCreateMode::Persistent,
            },
        }
    }

    /// Replaces any version of a znode.
    pub fn overwrite(znode: ZnodePath, data: Vec<u8>) -> ZkWriteOp {
        ZkWriteOp::Replace {
            znode,
            data,
            version: None,
        }
    }

    /// About the size of the step in a request.
    pub fn bytes(&self) -> usize {
        const FIXED: usize = 64;
        let data = match self {
            Self::Create { data, .. } | Self::Replace { data, .. } | Self::Notify(_, data) => {
                data.len()
            }
            Self::Delete(_) | Self::Check(..) => 0,
        };
        FIXED + self.path().len() + data
    }

    /// The path of its znode; of a notification without the number.
    pub fn path(&self) -> String {
        match self {
            Self::Create { znode, .. }
            | Self::Replace { znode, .. }
            | Self::Delete(znode)
            | Self::Check(znode, _) => znode.to_string(),
            Self::Notify(kind, _) => kind.path_prefix().to_owned(),
        }
    }
}

/// When a znode ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ZnodeCreateMode {
    /// When it is deleted.
    Persistent,
    /// With the session that creates it.
    Ephemeral,
}

/// The operations of ZooKeeper that the node needs. While ZooKeeper is unavailable they wait until the
/// connection is back or has been lost for the session's time-out: callers with a waiting client set a time
/// limit. Reads are repeated on the next connection of the same session, writes are not.
pub trait ZooKeeperClient: Send + Sync {
    /// The current session.
    fn session(&self) -> ZkSessionId;

    /// How long there has been no connection; zero if there is one.
    fn away_for(&self) -> Duration;

    /// Whether a KRaft controller may take over the cluster (`zookeeper.metadata.migration.enable`).
    fn is_migrating(&self) -> bool {
        false
    }

    /// Waits until reads show what others have written so far: the connected server may be behind its leader.
    fn sync(&self, znode: &ZnodePath) -> ZkResponseFuture<()>;

    /// Reads a znode; `None` if it does not exist.
    fn read(&self, znode: &ZnodePath) -> ZkResponseFuture<Option<VersionedZnode>>;

    /// Reads a znode, and watches whether it is created, replaced or deleted.
    fn watch(
        &self,
        znode: &ZnodePath,
    ) -> ZkResponseFuture<(Option<VersionedZnode>, ZnodeChangeFuture)>;

    /// Returns the children of a znode; none if it does not exist.
    fn children(&self, znode: &ZnodePath) -> ZkResponseFuture<Vec<ZnodePath>>;

    /// Returns the children of a znode that exists, and watches which it has.
    fn watch_children(
        &self,
        znode: &ZnodePath,
    ) -> ZkResponseFuture<(Vec<ZnodePath>, ZnodeChangeFuture)>;

    /// Lists the notifications of a parent; none if it does not exist.
    fn notifications(&self, parent: &ZnodePath) -> ZkResponseFuture<NotificationList>;

    /// Lists the notifications of a parent that exists, and watches whether one is created or deleted.
    fn watch_notifications(
        &self,
        parent: &ZnodePath,
    ) -> ZkResponseFuture<(NotificationList, ZnodeChangeFuture)>;

    /// Carries out all steps or none. Returns the replaced znodes, without their content.
    fn write(&self, steps: Vec<ZkWriteOp>) -> ZkResponseFuture<Vec<VersionedZnode>>;

    /// Creates the parents of a znode, unless they exist.
    fn create_parents(&self, znode: &ZnodePath) -> ZkResponseFuture<()>;
}

/// Decides whether a session may go on with the ZooKeeper that a new connection leads to.
pub trait ZkReconnectValidator: Send + Sync {
    /// Runs on the thread of the session, before any other request. `zookeeper` uses that connection alone.
    /// Unless this returns true it is called again, and the former session is kept for another connection.
    fn admits<'a>(
        &'a self,
        zookeeper: &'a dyn ZooKeeperClient,
    ) -> Pin<Box<dyn Future<Output = ZkResult<bool>> + 'a>>;
}

impl ZooKeeperError {
    /// Why ZooKeeper rejected the operation, if it did.
    pub fn rejected(&self) -> Option<&ZkRejectionReason> {
        match self {
            Self::Rejected { why, .. } => Some(why),
            Self::Unknown(_) | Self::Invalid(_) => None,
        }
    }

    /// Whether the write was rejected because the znode was created, replaced or deleted since it was read.
    pub fn is_conflict(&self) -> bool {
        use ZkRejectionReason::{Changed, Exists, Missing};
        matches!(self.rejected(), Some(Exists | Changed | Missing))
    }
}

impl From<ZooKeeperError> for ApiError {
    fn from(error: ZooKeeperError) -> ApiError {
        if let ZooKeeperError::Unknown(_) = error {
            return ApiError::standard(ErrorCode::RequestTimedOut);
        }
        if error.rejected() == Some(&ZkRejectionReason::Migrated) {
            return ApiError::standard(ErrorCode::NotController);
        }
        tracing::error!(
            target: "server::zk::metadata_store",
            %error,
            "could not write to ZooKeeper; the change is refused"
        );
        ApiError::standard(ErrorCode::UnknownServerError)
    }
}

/// Repeats `operation` for as long as ZooKeeper does not respond to it. It may be carried out more than once.
pub async fn retry_until_response<T>(
    mut operation: impl AsyncFnMut() -> ZkResult<T>,
) -> ZkResult<T> {
    loop {
        match operation().await {
            Err(ZooKeeperError::Unknown(_)) => ring::timer::sleep(RETRY_AFTER).await,
            result => return result,
        }
    }
}

/// Reads the content of a znode; `None` if it does not exist or cannot be parsed.
pub async fn read_valid<C: ZnodeContent>(
    zookeeper: &dyn ZooKeeperClient,
    znode: &ZnodePath,
) -> ZkResult<Option<C>> {
    let stored = zookeeper.read(znode).await?;
    Ok(stored.and_then(|stored| C::parse(&stored.data).ok()))
}

/// Reads znodes, `at_once` of them at the same time, and passes those that exist to `take`.
pub async fn read_all(
    zookeeper: &dyn ZooKeeperClient,
    at_once: usize,
    znodes: Vec<ZnodePath>,
    mut take: impl FnMut(&ZnodePath, VersionedZnode),
) -> ZkResult<()> {
    let existing = |znode: ZnodePath, found| {
        if let Some(stored) = found {
            take(&znode, stored);
        }
    };
    request_all(at_once, znodes, |znode| zookeeper.read(znode), existing).await
}

/// Sends a request for each znode, `at_once` of them at the same time, and passes the responses to `take`.
pub async fn request_all<T>(
    at_once: usize,
    znodes: Vec<ZnodePath>,
    send_request: impl Fn(&ZnodePath) -> ZkResponseFuture<T>,
    mut take: impl FnMut(ZnodePath, T),
) -> ZkResult<()> {
    let mut pending = VecDeque::new();
    let mut left = znodes.into_iter();
    loop {
        while pending.len() < at_once.max(1)
            && let Some(znode) = left.next()
        {
            let response = send_request(&znode);
            pending.push_back((znode, response));
        }
        let Some((znode, response)) = pending.pop_front() else {
            return Ok(());
        };
        take(znode, response.await?);
    }
}
