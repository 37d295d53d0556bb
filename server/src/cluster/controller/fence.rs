//! Fences the controller's writes by its epoch. Each write checks the version that `/controller_epoch` had
//! after the election, so ZooKeeper rejects all writes of a controller that was replaced, even before it knows.

use std::time::Duration;

use controller::zookeeper::{ControllerEpoch, Znode};
use protocol::ids::BrokerId;

use crate::cluster::zookeeper::{
    Answer, Refused, Step, Stored, WRITE_BYTES_MAX, ZooKeeper, ZooKeeperError, ask_all,
};

/// The pause before a request without a response is repeated.
pub const RETRY_AFTER: Duration = Duration::from_millis(200);
/// The number of partitions in one write. Each has up to two steps with a name of up to 249 bytes, and
/// ZooKeeper closes the connection on requests of 1 MiB.
pub const PARTITIONS_PER_WRITE_MAX: usize = 500;

/// The controller epoch and the znode version that every write of this controller checks.
#[derive(Clone, Copy)]
pub struct Fence<'a> {
    /// For reading.
    pub zookeeper: &'a dyn ZooKeeper,
    /// The epoch of the term.
    pub epoch: ControllerEpoch,
    version: i32,
    requests_max: usize,
}

/// Why a step of the controller failed. Unless the caller handles it, it ends the term.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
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

impl<'a> Fence<'a> {
    /// The fence of the term with this epoch, which is this version of its znode.
    pub fn new(
        zookeeper: &'a dyn ZooKeeper,
        requests_max: usize,
        epoch: ControllerEpoch,
        version: i32,
    ) -> Self {
        Fence {
            zookeeper,
            epoch,
            version,
            requests_max,
        }
    }

    /// Carries out all steps or none, like [`ZooKeeper::write`].
    pub async fn write(
        &self,
        steps: impl IntoIterator<Item = Step>,
    ) -> Result<Vec<Stored>, ControlError> {
        let check = Step::Check(Znode::ControllerEpoch, self.version);
        let steps: Vec<_> = std::iter::once(check).chain(steps).collect();
        if steps.iter().map(Step::bytes).sum::<usize>() > WRITE_BYTES_MAX {
            let why = Refused::Other("it is larger than 1 MB".to_owned());
            return Err(ZooKeeperError::Refused { step: 0, why }.into());
        }
        self.zookeeper
            .write(steps)
            .await
            .map_err(|error| match error {
                ZooKeeperError::Refused {
                    step: 0,
                    why: Refused::Changed | Refused::Missing,
                } => ControlError::Replaced,
                ZooKeeperError::Refused { step, why } => {
                    let step = step.saturating_sub(1);
                    ZooKeeperError::Refused { step, why }.into()
                }
                other => other.into(),
            })
    }

    /// Writes to a watched znode. It is no error if that was changed since it was read: it is read again.
    /// Returns false if the write is rejected for another reason, which is logged.
    pub async fn write_watched(&self, steps: &[Step]) -> Result<bool, ControlError> {
        Self::outcome(
            steps,
            until_answered(async || self.write(steps.to_vec()).await).await,
        )
    }

    /// The same for the deletion of this version of a znode. After a lost response a tool may have created the
    /// znode again: that one stays.
    pub async fn delete_watched(&self, znode: &Znode, version: i32) -> Result<bool, ControlError> {
        let steps = [
            Step::Check(znode.clone(), version),
            Step::Delete(znode.clone()),
        ];
        let mut first = None;
        let deleting = until_answered(async || {
            let created_by = self.zookeeper.read(znode).await?.map(|it| it.created_by);
            match *first.get_or_insert(created_by) == created_by {
                true => self.write(steps.clone()).await,
                false => Ok(Vec::new()),
            }
        });
        Self::outcome(&steps, deleting.await)
    }

    /// Waits until reads show all earlier writes: the connection may have moved to a server that is behind.
    pub async fn synchronize(&self) -> Result<(), ControlError> {
        until_answered(async || self.write([]).await)
            .await
            .map(drop)
    }

    fn outcome(
        steps: &[Step],
        written: Result<Vec<Stored>, ControlError>,
    ) -> Result<bool, ControlError> {
        match written {
            Err(ControlError::ZooKeeper(ZooKeeperError::Refused { step, why })) => match why {
                Refused::Changed | Refused::Missing | Refused::Exists => Ok(true),
                Refused::Forbidden(_) | Refused::Other(_) => {
                    tracing::error!(znode = steps[step].path(), error = %why, "the controller cannot write to ZooKeeper");
                    Ok(false)
                }
            },
            result => result.map(|_| true),
        }
    }

    /// Reads a znode, however long ZooKeeper is away.
    pub async fn read(&self, znode: &Znode) -> Result<Option<Stored>, ControlError> {
        until_answered(async || self.zookeeper.read(znode).await).await
    }

    /// Reads many znodes.
    pub async fn read_all(&self, znodes: &[Znode]) -> Result<Vec<Option<Stored>>, ControlError> {
        self.ask_all(znodes, |znode| self.zookeeper.read(znode))
            .await
    }

    /// Returns those of the znodes that exist.
    pub async fn existing(&self, znodes: Vec<Znode>) -> Result<Vec<Znode>, ControlError> {
        let found = self.read_all(&znodes).await?.into_iter().zip(znodes);
        Ok(found
            .filter_map(|(found, znode)| found.map(|_| znode))
            .collect())
    }

    /// Returns the response to a request for each znode, in their order.
    pub async fn ask_all<T>(
        &self,
        znodes: &[Znode],
        ask: impl Fn(&Znode) -> Answer<T>,
    ) -> Result<Vec<T>, ControlError> {
        let mut answers = Vec::with_capacity(znodes.len());
        until_answered(async || {
            let left = znodes[answers.len()..].to_vec();
            ask_all(self.requests_max, left, &ask, |_, answer| {
                answers.push(answer)
            })
            .await
        })
        .await?;
        Ok(answers)
    }
}

/// Repeats `attempt` for as long as ZooKeeper does not respond to it.
pub async fn until_answered<T, E: Into<ControlError>>(
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T, ControlError> {
    loop {
        match attempt().await.map_err(Into::into) {
            Err(ControlError::ZooKeeper(ZooKeeperError::Unknown(_))) => {
                ring::timer::sleep(RETRY_AFTER).await
            }
            result => return result,
        }
    }
}
