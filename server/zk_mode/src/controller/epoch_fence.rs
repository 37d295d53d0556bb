//! Fences the controller's writes by its epoch. Each write checks the version that `/controller_epoch` had
//! after the election, so ZooKeeper rejects all writes of a controller that was replaced, even before it knows.

use controller::zookeeper::{ControllerEpoch, ZnodePath};
use protocol::ids::BrokerId;
use zookeeper::{
    RETRY_AFTER, VersionedZnode, WRITE_BYTES_MAX, ZkRejectionReason, ZkResponseFuture, ZkWriteOp,
    ZooKeeperClient, ZooKeeperError, request_all,
};

/// The number of partitions in one write. Each has up to two steps with a name of up to 249 bytes, and
/// ZooKeeper closes the connection on requests of 1 MiB.
pub const PARTITIONS_PER_WRITE_MAX: usize = 500;

/// The controller epoch and the znode version that every write of this controller checks.
#[derive(Clone, Copy)]
pub struct ControllerEpochCheckedZkWriter<'a> {
    /// For reading.
    pub zookeeper: &'a dyn ZooKeeperClient,
    pub epoch: ControllerEpoch,
    /// The version of `/controller_epoch` after the election.
    pub(super) version: i32,
    pub(super) requests_max: usize,
}

pub type ControllerLoopResult<T> = Result<T, ControllerLoopError>;

/// Why a step of the controller failed. Unless the caller handles it, it ends the term.
#[derive(Debug, thiserror::Error)]
pub enum ControllerLoopError {
    /// A later controller exists.
    #[error("there was another election")]
    Replaced,
    /// The requests for a broker would fill the memory. The next term begins with a short queue.
    #[error("broker {0} has not answered for too long")]
    Backlog(BrokerId),
    /// ZooKeeper rejected something, or did not respond.
    #[error(transparent)]
    ZooKeeper(#[from] ZooKeeperError),
}

impl ControllerEpochCheckedZkWriter<'_> {
    /// Carries out all steps or none, like [`ZooKeeperClient::write`].
    pub async fn write(
        &self,
        steps: impl IntoIterator<Item = ZkWriteOp>,
    ) -> ControllerLoopResult<Vec<VersionedZnode>> {
        let check = ZkWriteOp::Check(ZnodePath::ControllerEpoch, self.version);
        let steps: Vec<_> = std::iter::once(check).chain(steps).collect();
        if steps.iter().map(ZkWriteOp::bytes).sum::<usize>() > WRITE_BYTES_MAX {
            let why = ZkRejectionReason::Other("it is larger than 1 MB".to_owned());
            return Err(ZooKeeperError::Rejected { step: 0, why }.into());
        }
        let written = self.zookeeper.write(steps).await;
        written.map_err(|error| match error {
            ZooKeeperError::Rejected {
                step: 0,
                why: ZkRejectionReason::Changed | ZkRejectionReason::Missing,
            } => ControllerLoopError::Replaced,
            ZooKeeperError::Rejected { step, why } => {
                let step = step.saturating_sub(1);
                ZooKeeperError::Rejected { step, why }.into()
            }
            other => other.into(),
        })
    }

    /// Writes to a watched znode. It is no error if that was changed since it was read: it is read again.
    /// Returns false if the write is rejected for another reason, which is logged.
    pub async fn write_watched(&self, steps: &[ZkWriteOp]) -> ControllerLoopResult<bool> {
        let writing = retry_until_response(async || self.write(steps.to_vec()).await);
        Self::outcome(steps, writing.await)
    }

    /// The same for the deletion of this version of a znode. After a lost response a tool may have created the
    /// znode again: that one stays.
    pub async fn delete_watched(
        &self,
        znode: &ZnodePath,
        version: i32,
    ) -> ControllerLoopResult<bool> {
        let steps = [
            ZkWriteOp::Check(znode.clone(), version),
            ZkWriteOp::Delete(znode.clone()),
        ];
        let mut first = None;
        let deleting = retry_until_response(async || {
            let created_by = self.zookeeper.read(znode).await?.map(|it| it.created_by);
            match *first.get_or_insert(created_by) == created_by {
                true => self.write(steps.clone()).await,
                false => Ok(Vec::new()),
            }
        });
        Self::outcome(&steps, deleting.await)
    }

    /// Waits until reads show all earlier writes: the connection may have moved to a server that is behind.
    pub async fn synchronize(&self) -> ControllerLoopResult<()> {
        retry_until_response(async || self.write([]).await.map(drop)).await
    }

    fn outcome(
        steps: &[ZkWriteOp],
        written: ControllerLoopResult<Vec<VersionedZnode>>,
    ) -> ControllerLoopResult<bool> {
        match written {
            Err(ControllerLoopError::ZooKeeper(error)) if error.is_conflict() => Ok(true),
            Err(ControllerLoopError::ZooKeeper(ZooKeeperError::Rejected { step, why })) => {
                tracing::error!(
                    znode = steps[step].path(),
                    error = %why,
                    "the controller cannot write to ZooKeeper"
                );
                Ok(false)
            }
            result => result.map(|_| true),
        }
    }

    /// Reads a znode, however long ZooKeeper is away.
    pub async fn read(&self, znode: &ZnodePath) -> ControllerLoopResult<Option<VersionedZnode>> {
        retry_until_response(async || self.zookeeper.read(znode).await).await
    }

    pub async fn read_all(
        &self,
        znodes: &[ZnodePath],
    ) -> ControllerLoopResult<Vec<Option<VersionedZnode>>> {
        self.request_all(znodes, |znode| self.zookeeper.read(znode))
            .await
    }

    /// Returns those of the znodes that exist.
    pub async fn existing(&self, znodes: Vec<ZnodePath>) -> ControllerLoopResult<Vec<ZnodePath>> {
        let found = self.read_all(&znodes).await?.into_iter().zip(znodes);
        let existing = found.filter_map(|(found, znode)| found.map(|_| znode));
        Ok(existing.collect())
    }

    /// Returns the response to a request for each znode, in their order.
    pub async fn request_all<T>(
        &self,
        znodes: &[ZnodePath],
        send_request: impl Fn(&ZnodePath) -> ZkResponseFuture<T>,
    ) -> ControllerLoopResult<Vec<T>> {
        let mut responses = Vec::with_capacity(znodes.len());
        retry_until_response(async || {
            let left = znodes[responses.len()..].to_vec();
            let take = |_, response| responses.push(response);
            request_all(self.requests_max, left, &send_request, take).await
        })
        .await?;
        Ok(responses)
    }
}

/// Repeats `attempt` for as long as ZooKeeper does not respond to it.
pub async fn retry_until_response<T, E: Into<ControllerLoopError>>(
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
) -> ControllerLoopResult<T> {
    loop {
        match attempt().await.map_err(Into::into) {
            Err(ControllerLoopError::ZooKeeper(ZooKeeperError::Unknown(_))) => {
                ring::timer::sleep(RETRY_AFTER).await
            }
            result => return result,
        }
    }
}
