//! The store of the active controller: a change is stored once a majority of the voters has synced its records.
//!
//! Changes are made one at a time, each on the committed image. One that fails with NOT_CONTROLLER may still be
//! committed by the next leader. Invariant: no record is appended that does not apply to the image, since it would end
//! every controller at each start.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use controller::image::{METADATA_VERSION, TransactionalMetadataImageReplayer};
use controller::kraft_control::{activation, leadership};
use controller::zookeeper::ConfigEntity;
use controller::{ApiError, MetadataImage, MetadataRecord};
use engine::log::Log;
use logging::rate_limit::LineLimit;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};
use raft::RaftAppendError;

use super::registration::unsupported_features;
use super::voter::KraftVoterHandle;
use crate::metadata::kraft::batches;
use crate::metadata::store::{MetadataStore, MetadataStoreFuture, MetadataWriteOutcome};

/// The states before and during a migration from ZooKeeper, whose controller must write there too.
const MIGRATION_STATES: [i8; 2] = [1, 2];
/// A commit that takes this long is logged.
const SLOW_COMMIT_MIN: Duration = Duration::from_secs(2);

/// What the formatting of this node has left for a new cluster: see `metadata/kraft/bootstrap`.
pub struct KraftBootstrapRecords {
    pub records: Vec<MetadataRecord>,
    /// The log has begun without them, and only the images of the first voters have them.
    pub are_missing_in_log: Cell<bool>,
}

pub struct KraftQuorumStore {
    voter: Rc<KraftVoterHandle>,
    bootstrap: KraftBootstrapRecords,
    /// The last epoch whose first records are written.
    activated: Cell<LeaderEpoch>,
}

impl KraftQuorumStore {
    pub fn new(voter: Rc<KraftVoterHandle>, bootstrap: KraftBootstrapRecords) -> Self {
        Self {
            voter,
            bootstrap,
            activated: Cell::new(LeaderEpoch::NONE),
        }
    }

    /// Ends what the former leader has left unfinished, or begins the log.
    async fn activate(&self, epoch: LeaderEpoch) -> Result<(), ApiError> {
        let status = &self.voter.status;
        if self.voter.is_in_transaction() {
            self.append_at_start(epoch, &[activation::abort_transaction()])
                .await?;
        }
        let bootstrap = &self.bootstrap;
        let mut first = activation::first_records(&self.image(), &bootstrap.records);
        if first.is_empty() && bootstrap.are_missing_in_log.get() {
            tracing::info!(
                "the metadata log lacks the levels and users of the snapshot at offset 0: writing them now"
            );
            first = activation::late_first_records(&self.image(), &bootstrap.records);
        }
        if let Some(why) = why_not_supported(&apply(&self.image(), &first)?) {
            status
                .node
                .fail(format!("this node cannot be the active controller: {why}"));
            return Err(ApiError::silent(ErrorCode::NotController));
        }
        self.append_at_start(epoch, &first).await?;
        bootstrap.are_missing_in_log.set(false);
        let elections = leadership::elect_missing_leaders(&status.decision_context(&self.image()));
        self.append_at_start(epoch, &elections).await?;
        self.activated.set(epoch);
        tracing::info!(epoch = epoch.0, "this node is the active controller");
        Ok(())
    }

    /// These records do not depend on their offsets.
    async fn append_at_start(
        &self,
        epoch: LeaderEpoch,
        records: &[MetadataRecord],
    ) -> Result<(), ApiError> {
        while !records.is_empty()
            && self.append(epoch, records).await? == MetadataWriteOutcome::Outdated
        {}
        Ok(())
    }

    async fn append(
        &self,
        epoch: LeaderEpoch,
        records: &[MetadataRecord],
    ) -> Result<MetadataWriteOutcome, ApiError> {
        let mut image = self.image();
        if !matches!(records, [MetadataRecord::AbortTransaction(_)]) {
            image = Arc::new(apply(&image, records)?);
        }
        let level = image.feature(METADATA_VERSION).unwrap_or(0);
        let Some(batches) = batches::of_leader(records, level, epoch, self.voter.status.log_end())
        else {
            return Err(ApiError::new(
                ErrorCode::PolicyViolation,
                "Unable to perform excessively large batch operation.",
            ));
        };
        match self.commit(batches).await {
            Ok(()) => Ok(MetadataWriteOutcome::Stored),
            // A change of the voters has come first.
            Err(RaftAppendError::Batch(_)) => Ok(MetadataWriteOutcome::Outdated),
            Err(RaftAppendError::NotLeader) => Err(not_controller()),
        }
    }

    async fn commit(&self, batches: Vec<u8>) -> Result<(), RaftAppendError> {
        static WAITS: LineLimit = LineLimit::few();
        let (began, offset) = (ring::timer::now(), self.voter.status.log_end().0);
        let mut committed = pin!(self.voter.append(batches));
        loop {
            if let Ok(result) = ring::timer::timeout(SLOW_COMMIT_MIN, &mut committed).await {
                return result;
            }
            if let Some(more) = WAITS.due(()) {
                tracing::warn!(
                    offset,
                    waited_ms = began.elapsed().as_millis(),
                    "a change of the metadata is not committed yet, and all later changes and heartbeats wait for \
                     it. Check the disks of the voters, and `chiplog metadata-quorum describe --replication`{more}"
                );
            }
        }
    }
}

impl MetadataStore for KraftQuorumStore {
    fn image(&self) -> Arc<MetadataImage> {
        self.voter.committed().image
    }

    fn write<'a>(
        &'a self,
        records: &'a [MetadataRecord],
    ) -> MetadataStoreFuture<'a, Result<MetadataWriteOutcome, ApiError>> {
        Box::pin(self.append(self.activated.get(), records))
    }

    /// Only the active controller has the newest image.
    fn refresh<'a>(
        &'a self,
        _: &'a [ConfigEntity],
    ) -> MetadataStoreFuture<'a, Result<(), ApiError>> {
        Box::pin(async {
            match self.voter.status.led_epoch().ok_or_else(not_controller)? {
                epoch if epoch == self.activated.get() => Ok(()),
                epoch => self.activate(epoch).await,
            }
        })
    }

    /// The voter writes snapshots.
    fn maintain(&self) -> MetadataStoreFuture<'_, ()> {
        Box::pin(async {})
    }

    fn quorum_end(&self) -> Option<(LeaderEpoch, Offset)> {
        Some((self.activated.get(), self.voter.committed().offset + 1))
    }

    /// The voter has the log.
    fn close(&self) -> Option<Log> {
        None
    }
}

/// Why chiplog cannot control the cluster of an image, if it cannot.
fn why_not_supported(image: &MetadataImage) -> Option<String> {
    if MIGRATION_STATES.contains(&image.migration_state()) {
        return Some(
            "the cluster is being migrated from ZooKeeper, which needs Kafka's controllers".into(),
        );
    }
    let features: Vec<_> = image
        .features()
        .map(|(name, level)| (name.to_owned(), level))
        .collect();
    let unsupported = unsupported_features(None, &features);
    (!unsupported.is_empty()).then(|| unsupported.join("; "))
}

fn apply(image: &MetadataImage, records: &[MetadataRecord]) -> Result<MetadataImage, ApiError> {
    let mut loader = TransactionalMetadataImageReplayer::new(image.clone());
    if let Err(error) = records.iter().try_for_each(|record| loader.apply(record)) {
        tracing::error!(%error, "refusing a change of the metadata whose records do not apply");
        return Err(ApiError::new(
            ErrorCode::UnknownServerError,
            error.to_string(),
        ));
    }
    Ok(loader.image().clone())
}

fn not_controller() -> ApiError {
    ApiError::standard(ErrorCode::NotController)
}
