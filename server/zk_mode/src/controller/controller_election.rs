//! The election of the controller. The winner creates the ephemeral znode `/controller` and raises
//! `/controller_epoch` in one write. The version of the latter fences everything that it writes afterwards.
//!
//! Responses to these writes may be lost, so only what is read afterwards decides who has won.

use controller::zookeeper::{
    ControllerEpoch, ControllerZnodeContent, ZnodeContent, ZnodePath, read,
};
use node::clock;
use protocol::ids::BrokerId;
use zookeeper::{
    RETRY_AFTER, VersionedZnode, ZkResult, ZkWriteOp, ZnodeCreateMode, ZooKeeperClient,
    ZooKeeperError,
};

use super::epoch_fence::ControllerEpochCheckedZkWriter;

/// A broker that takes part in elections.
pub struct ControllerCandidate<'a> {
    zookeeper: &'a dyn ZooKeeperClient,
    me: BrokerId,
    requests_max: usize,
    /// The transaction of the last election that it won.
    won_by: Option<i64>,
}

impl<'a> ControllerCandidate<'a> {
    /// The broker `me`, which is registered in this session or will be. As the controller it has up to
    /// `requests_max` reads under way.
    pub fn new(zookeeper: &'a dyn ZooKeeperClient, me: BrokerId, requests_max: usize) -> Self {
        ControllerCandidate {
            zookeeper,
            me,
            requests_max,
            won_by: None,
        }
    }

    /// Resigns if this broker is the controller, and waits until it wins an election.
    pub async fn win(&mut self) -> ControllerEpochCheckedZkWriter<'a> {
        loop {
            match self.participate().await {
                Ok(Some(fence)) => return fence,
                Ok(None) => continue,
                // Another broker was faster.
                Err(error) if error.is_conflict() => continue,
                Err(ZooKeeperError::Unknown(_)) => ring::timer::sleep(RETRY_AFTER).await,
                Err(error) => {
                    tracing::error!(%error, "cannot take part in the controller's election; retrying");
                    ring::timer::sleep(25 * RETRY_AFTER).await;
                }
            }
        }
    }

    /// Waits until the znode of the last election that this broker won is gone.
    pub async fn deposed(&self) {
        loop {
            match self.zookeeper.watch(&ZnodePath::Controller).await {
                Ok((Some(found), changed)) if Some(found.created_by) == self.won_by => {
                    changed.await
                }
                Ok(_) => return,
                Err(_) => ring::timer::sleep(RETRY_AFTER).await,
            }
        }
    }

    /// Takes the next step of the election.
    async fn participate(&mut self) -> ZkResult<Option<ControllerEpochCheckedZkWriter<'a>>> {
        let zookeeper = self.zookeeper;
        let Some(counter) = zookeeper.read(&ZnodePath::ControllerEpoch).await? else {
            let first = ZkWriteOp::put(
                ZnodePath::ControllerEpoch,
                ControllerEpoch(0).to_bytes(),
                None,
            );
            zookeeper.write(vec![first]).await?;
            return Ok(None);
        };
        let epoch: ControllerEpoch = read(&ZnodePath::ControllerEpoch, &counter.data)?;
        match zookeeper.watch(&ZnodePath::Controller).await? {
            (None, _changed) => self.stand(epoch, counter.version).await?,
            (Some(found), changed) if !self.owns(&found) => changed.await,
            (Some(own), _)
                if own.created_by == counter.written_by && self.won_by != Some(own.created_by) =>
            {
                self.won_by = Some(own.created_by);
                return Ok(Some(ControllerEpochCheckedZkWriter {
                    zookeeper,
                    epoch,
                    version: counter.version,
                    requests_max: self.requests_max,
                }));
            }
            (Some(_), _) => {
                // The check fails if the znode is another broker's by now.
                let same_term = ZkWriteOp::Check(ZnodePath::ControllerEpoch, counter.version);
                let resign = ZkWriteOp::Delete(ZnodePath::Controller);
                zookeeper.write(vec![same_term, resign]).await?;
                // Other brokers come first, since what ended this term may end the next one too.
                ring::timer::sleep(5 * RETRY_AFTER).await;
            }
        }
        Ok(None)
    }

    /// Tries to follow the controller with this epoch.
    async fn stand(&self, last: ControllerEpoch, version: i32) -> ZkResult<()> {
        let (registration, changed) = self.zookeeper.watch(&ZnodePath::Broker(self.me)).await?;
        if !registration.is_some_and(|found| self.owns(&found)) {
            // Brokers would not know the controller's address.
            changed.await;
            return Ok(());
        }
        let elected = ControllerZnodeContent {
            broker: self.me,
            elected_at: clock::now_ms(),
            kraft_epoch: None,
        };
        let next = ControllerEpoch(last.0.saturating_add(1));
        let steps = vec![
            ZkWriteOp::Create {
                znode: ZnodePath::Controller,
                data: elected.to_bytes(),
                lifetime: ZnodeCreateMode::Ephemeral,
            },
            ZkWriteOp::put(ZnodePath::ControllerEpoch, next.to_bytes(), Some(version)),
        ];
        self.zookeeper.write(steps).await.map(drop)
    }

    fn owns(&self, znode: &VersionedZnode) -> bool {
        znode.owner == Some(self.zookeeper.session())
    }
}
