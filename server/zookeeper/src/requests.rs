//! The operations of [`ZooKeeperClient`] as requests on one connection. They fail once that is lost.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use controller::zookeeper::ZnodePath;
use protocol::ids::TimestampMs;
use zookeeper_client::{
    Client, CreateMode, Error, MultiWriteError, MultiWriteResult, MultiWriter, OneshotWatcher,
    SessionState, Stat,
};

use super::security::ZkClientSecurity;
use super::watches::{SharedZkWatchTable, WatchedZnodeZxids, ZkConnectionNumber};
use super::{
    VersionedZnode, ZkRejectionReason, ZkResponseFuture, ZkSessionId, ZkWriteOp, ZnodeChangeFuture,
    ZnodeCreateMode, ZooKeeperClient, ZooKeeperError,
};
use crate::notifications::{NotificationCursor, NotificationList};

/// Sends requests on one connection, from any thread.
pub struct ZkRequestSender {
    pub client: Client,
    pub number: ZkConnectionNumber,
    /// What new znodes are protected with.
    pub security: Arc<ZkClientSecurity>,
    pub watches: SharedZkWatchTable,
}

impl ZkRequestSender {
    /// Whether the connection is lost. The crate notes that before it fails the requests.
    pub fn is_lost(&self) -> bool {
        self.client.state() != SessionState::SyncConnected
    }

    /// Creates the path of `zookeeper.connect` below which all znodes of the cluster are.
    pub fn create_root(&self) -> ZkResponseFuture<()> {
        let (path, security) = (self.client.path().to_owned(), self.security.clone());
        let at_root = self.client.clone().chroot("/");
        let client = at_root.expect("the root is a valid path");
        Box::pin(async move {
            let created = create_path(&client, &path, &security).await;
            created.map_err(|error| failed(0, &path, error))
        })
    }

    fn send_request<T, F>(
        &self,
        znode: &ZnodePath,
        request: impl FnOnce(Client, String) -> F,
    ) -> ZkResponseFuture<T>
    where
        T: 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let path = znode.to_string();
        let response = request(self.client.clone(), path.clone());
        Box::pin(async move { response.await.map_err(|error| failed(0, &path, error)) })
    }

    /// Returns the function that makes a watcher of this znode a watch of the session.
    fn changed(
        &self,
        znode: &ZnodePath,
    ) -> impl FnOnce(WatchedZnodeZxids, OneshotWatcher) -> ZnodeChangeFuture + use<> {
        let (watches, number, znode) = (self.watches.clone(), self.number, znode.clone());
        move |seen, watcher| watches.add(number, znode, seen, watcher)
    }
}

impl ZooKeeperClient for ZkRequestSender {
    fn session(&self) -> ZkSessionId {
        ZkSessionId(self.client.session_id().0)
    }

    fn away_for(&self) -> Duration {
        Duration::ZERO
    }

    fn sync(&self, znode: &ZnodePath) -> ZkResponseFuture<()> {
        sent(self.send_request(
            znode,
            |client, path| async move { client.sync(&path).await },
        ))
    }

    fn read(&self, znode: &ZnodePath) -> ZkResponseFuture<Option<VersionedZnode>> {
        self.send_request(znode, |client, path| {
            let response = client.get_data(&path);
            async {
                match response.await {
                    Ok((data, stat)) => Ok(Some(stored(data, &stat))),
                    Err(Error::NoNode) => Ok(None),
                    Err(error) => Err(error),
                }
            }
        })
    }

    fn watch(
        &self,
        znode: &ZnodePath,
    ) -> ZkResponseFuture<(Option<VersionedZnode>, ZnodeChangeFuture)> {
        let changed = self.changed(znode);
        sent(self.send_request(znode, |client, path| async move {
            loop {
                match client.get_and_watch_data(&path).await {
                    Ok((data, stat, watcher)) => {
                        let changed = changed(WatchedZnodeZxids::content(Some(&stat)), watcher);
                        return Ok((Some(stored(data, &stat)), changed));
                    }
                    Err(Error::NoNode) => {}
                    Err(error) => return Err(error),
                }
                if let (None, watcher) = client.check_and_watch_stat(&path).await? {
                    return Ok((None, changed(WatchedZnodeZxids::content(None), watcher)));
                }
            }
        }))
    }

    fn children(&self, znode: &ZnodePath) -> ZkResponseFuture<Vec<ZnodePath>> {
        let parent = znode.clone();
        self.send_request(znode, |client, path| {
            let response = client.get_children(&path);
            async move {
                match response.await {
                    Ok((names, _)) => Ok(known_children(&parent, &names)),
                    Err(Error::NoNode) => Ok(Vec::new()),
                    Err(error) => Err(error),
                }
            }
        })
    }

    fn watch_children(
        &self,
        znode: &ZnodePath,
    ) -> ZkResponseFuture<(Vec<ZnodePath>, ZnodeChangeFuture)> {
        let (parent, changed) = (znode.clone(), self.changed(znode));
        self.send_request(znode, |client, path| async move {
            let (names, stat, watcher) = client.get_and_watch_children(&path).await?;
            let changed = changed(WatchedZnodeZxids::children(&stat), watcher);
            Ok((known_children(&parent, &names), changed))
        })
    }

    fn notifications(&self, znode: &ZnodePath) -> ZkResponseFuture<NotificationList> {
        let (parent, session) = (znode.clone(), self.session());
        self.send_request(znode, |client, path| async move {
            match client.get_children(&path).await {
                Ok((names, stat)) => Ok(notification_list(session, parent, &names, Some(&stat))),
                Err(Error::NoNode) => Ok(notification_list(session, parent, &[], None)),
                Err(error) => Err(error),
            }
        })
    }

    fn watch_notifications(
        &self,
        znode: &ZnodePath,
    ) -> ZkResponseFuture<(NotificationList, ZnodeChangeFuture)> {
        let (parent, session, changed) = (znode.clone(), self.session(), self.changed(znode));
        self.send_request(znode, |client, path| async move {
            let (names, stat, watcher) = client.get_and_watch_children(&path).await?;
            let changed = changed(WatchedZnodeZxids::children(&stat), watcher);
            Ok((
                notification_list(session, parent, &names, Some(&stat)),
                changed,
            ))
        })
    }

    fn write(&self, steps: Vec<ZkWriteOp>) -> ZkResponseFuture<Vec<VersionedZnode>> {
        let (client, security) = (self.client.clone(), self.security.clone());
        Box::pin(async move {
            let mut writer = client.new_multi_writer();
            for (index, step) in steps.iter().enumerate() {
                let added = add(&mut writer, step, &security);
                added.map_err(|error| failed(index, &step.path(), error))?;
            }
            let results = writer.commit().await.map_err(|error| {
                let (index, source) = match error {
                    MultiWriteError::OperationFailed { index, source } => (index, source),
                    MultiWriteError::RequestFailed { source } => (0, source),
                };
                let path = steps.get(index).map(ZkWriteOp::path).unwrap_or_default();
                failed(index, &path, source)
            })?;
            let replaced = results.into_iter().filter_map(|result| match result {
                MultiWriteResult::SetData { stat } => Some(stored(Vec::new(), &stat)),
                _ => None,
            });
            Ok(replaced.collect())
        })
    }

    fn create_parents(&self, znode: &ZnodePath) -> ZkResponseFuture<()> {
        let security = self.security.clone();
        self.send_request(znode, |client, path| async move {
            match path.rsplit_once('/') {
                Some((parent, _)) if !parent.is_empty() => {
                    create_path(&client, parent, &security).await
                }
                _ => Ok(()),
            }
        })
    }
}

/// Polls a future once, which sends its request, so that several can be under way.
pub fn sent<T: Send + 'static>(
    response: impl Future<Output = T> + Send + 'static,
) -> Pin<Box<dyn Future<Output = T> + Send>> {
    let mut response = Box::pin(response);
    let mut context = Context::from_waker(Waker::noop());
    match response.as_mut().poll(&mut context) {
        Poll::Ready(result) => Box::pin(std::future::ready(result)),
        Poll::Pending => response,
    }
}

/// Creates a znode without content and its parents, unless they exist. An existing one is not created
/// again: whether this broker may create others beside it does not matter then.
async fn create_path(
    client: &Client,
    path: &str,
    security: &ZkClientSecurity,
) -> Result<(), Error> {
    if client.check_stat(path).await?.is_some() {
        return Ok(());
    }
    let ends = path.match_indices('/').skip(1).map(|(end, _)| end);
    for end in ends.chain([path.len()]) {
        let path = &path[..end];
        if client.check_stat(path).await?.is_some() {
            continue;
        }
        let options = CreateMode::Persistent.with_acls(security.acls(path));
        match client.create(path, &[], &options).await {
            Ok(_) | Err(Error::NodeExists) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn add(
    writer: &mut MultiWriter<'_>,
    step: &ZkWriteOp,
    security: &ZkClientSecurity,
) -> Result<(), Error> {
    let path = &step.path();
    let acls = security.acls(path);
    match step {
        ZkWriteOp::Create { data, lifetime, .. } => {
            let mode = match lifetime {
                ZnodeCreateMode::Persistent => CreateMode::Persistent,
                ZnodeCreateMode::Ephemeral => CreateMode::Ephemeral,
            };
            writer.add_create(path, data, &mode.with_acls(acls))
        }
        ZkWriteOp::Replace { data, version, .. } => writer.add_set_data(path, data, *version),
        ZkWriteOp::Delete(_) => writer.add_delete(path, None),
        ZkWriteOp::Check(_, version) => writer.add_check_version(path, *version),
        ZkWriteOp::Notify(_, data) => {
            let mode = CreateMode::PersistentSequential.with_acls(acls);
            writer.add_create(path, data, &mode)
        }
    }
}

fn stored(data: Vec<u8>, stat: &Stat) -> VersionedZnode {
    VersionedZnode {
        data,
        version: stat.version,
        created_by: stat.czxid,
        written_by: stat.mzxid,
        created_at: TimestampMs(stat.ctime),
        owner: (stat.ephemeral_owner != 0).then_some(ZkSessionId(stat.ephemeral_owner)),
    }
}

/// The children that Kafka has; others are ignored.
fn known_children(parent: &ZnodePath, names: &[String]) -> Vec<ZnodePath> {
    names.iter().filter_map(|name| parent.child(name)).collect()
}

/// `stat` is that of the parent, if it exists.
fn notification_list(
    session: ZkSessionId,
    parent: ZnodePath,
    names: &[String],
    stat: Option<&Stat>,
) -> NotificationList {
    // `cversion` counts creations and deletions, so each child that is gone twice. The sum may use the sign's bit.
    let created = |stat: &Stat| (stat.cversion.wrapping_add(stat.num_children) >> 1) & i32::MAX;
    NotificationList {
        existing: known_children(&parent, names),
        parent,
        position: NotificationCursor {
            session,
            parent_created_by: stat.map_or(0, |stat| stat.czxid),
            next: stat.map_or(0, created),
        },
    }
}

fn failed(step: usize, path: &str, error: Error) -> ZooKeeperError {
    let why = match error {
        Error::NoNode => ZkRejectionReason::Missing,
        Error::NodeExists => ZkRejectionReason::Exists,
        Error::BadVersion => ZkRejectionReason::Changed,
        Error::NoAuth => ZkRejectionReason::Forbidden(path.to_owned()),
        Error::InvalidAcl => ZkRejectionReason::Other(format!(
            "{path} cannot be protected as zookeeper.set.acl=true demands: ZooKeeper has not \
             authenticated this broker"
        )),
        Error::NotEmpty
        | Error::NoChildrenForEphemerals
        | Error::QuotaExceeded
        | Error::NotReadOnly
        | Error::Unimplemented
        | Error::MarshallingError
        | Error::BadArguments(_) => ZkRejectionReason::Other(error.to_string()),
        // The operation may have been carried out, or can be once the session is resumed.
        _ => return ZooKeeperError::Unknown(error.to_string()),
    };
    ZooKeeperError::Rejected { step, why }
}
