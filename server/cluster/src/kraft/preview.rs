//! Reads the metadata of a KRaft cluster into memory without changing a file: the local log, and then what the
//! quorum's leader has after it.
//!
//! The image only decides whether the node may start. Records of later releases and damage are skipped: the features
//! explain the former, and the start reports the latter when it opens the log.

use std::ops::ControlFlow;
use std::path::Path;
use std::time::{Duration, Instant};

use config::KraftBrokerSettings;
use controller::image::TransactionalMetadataImageReplayer;
use controller::{MetadataImage, MetadataRecord, record_codec};
use engine::directory::preview;
use engine::metadata_log_files::snapshot;
use node::state::kraft_status::KraftBrokerStatus;
use protocol::batch::{BatchIter, BatchView};
use protocol::ids::{BrokerId, Offset, Uuid};
use protocol::messages::fetch::FetchResponse;
use protocol::messages::fetch_snapshot::FetchSnapshotResponse;
use raft::{
    RaftLogSummary, RaftObserver, RaftObserverAction, RaftObserverRequestBody,
    RaftObserverSettings, RaftOffsetAndEpoch, RaftQuorumState,
};

use super::observer::quorum_connection::{KraftQuorumConnection, KraftQuorumRequestError};
use super::observer::raft_settings;

#[derive(Clone)]
pub struct MetadataPreview {
    loader: TransactionalMetadataImageReplayer,
    end: RaftOffsetAndEpoch,
    /// The last broker has registered without supporting the features of that time. No controller allows that, so
    /// it was a standalone node.
    pub has_ignored_features: bool,
}

/// How long a leader is looked for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LeaderSearch {
    /// Each controller is asked, without pauses: the quorum may need this node to elect a leader.
    OneRound,
    /// For the timeout of a request to each controller.
    UntilTimeout,
}

impl MetadataPreview {
    pub fn empty() -> Self {
        Self {
            loader: TransactionalMetadataImageReplayer::new(MetadataImage::default()),
            end: RaftOffsetAndEpoch::default(),
            has_ignored_features: false,
        }
    }

    /// Reads the metadata log in a log directory, if that has one. Blocking.
    pub fn read(log_directory: &Path) -> Option<Self> {
        let (log, mut found) = (preview::metadata_log(log_directory), Self::empty());
        // The snapshot at offset 0 has no committed state.
        let newest = preview::newest_snapshot(&log).ok()?;
        if let Some(id) = newest.filter(|id| id.offset > Offset::ZERO) {
            let read = snapshot::read(&log, id, &mut |batch| {
                found.apply_batch(batch);
                ControlFlow::Continue(())
            });
            read.ok()?;
            (found.end.offset, found.end.epoch) = (id.offset, id.epoch);
        }
        preview::read_batches(&log, found.end.offset, &mut |it| found.apply_batch(it)).ok()?;
        Some(found)
    }

    pub fn apply(&mut self, record: &MetadataRecord) {
        match record {
            MetadataRecord::FeatureLevel(_) => self.has_ignored_features = false,
            MetadataRecord::RegisterBroker(broker) => {
                self.has_ignored_features = self.loader.image().features().any(|(name, level)| {
                    let claim = broker.features.iter().find(|it| it.name == name);
                    level > claim.map_or(0, |it| it.max_supported_version)
                });
            }
            _ => {}
        }
        // It may depend on a record that was skipped.
        let _ = self.loader.apply(record);
    }

    pub fn image(&self) -> &MetadataImage {
        self.loader.image()
    }

    /// Whether the log has at most what its formatting wrote.
    pub fn is_new(&self) -> bool {
        self.end.offset == Offset::ZERO
    }

    /// The metadata of the quorum's leader; `None` if none was found.
    pub async fn of_leader(
        &self,
        status: &KraftBrokerStatus,
        settings: &KraftBrokerSettings,
        search: LeaderSearch,
    ) -> Option<Self> {
        let controllers = settings.voters.len().max(settings.bootstrap_servers.len()) as u32;
        let (requests_max, timeout) = match search {
            // A controller may name a leader that does not respond.
            LeaderSearch::OneRound => (2 * controllers + 2, settings.request_timeout),
            LeaderSearch::UntilTimeout => (u32::MAX, settings.request_timeout * controllers),
        };
        let settings = RaftObserverSettings {
            // Under its own id, a voter would acknowledge records that it has not stored.
            node_id: BrokerId::NONE,
            ..raft_settings(status, settings, Uuid::ZERO)
        };
        let local = if self.is_new() {
            Self::empty()
        } else {
            self.clone()
        };
        let mut fetcher = PreviewFetcher::after(local, &settings)?;
        let (mut requests, mut progress_at) = (0, Instant::now());
        while !fetcher.has_caught_up() {
            let left = timeout.checked_sub(progress_at.elapsed());
            let left = left.filter(|_| requests < requests_max)?;
            if search == LeaderSearch::UntilTimeout {
                ring::timer::sleep(fetcher.raft.next_request().delay).await;
            }
            requests += 1;
            match ring::timer::timeout(left, fetcher.exchange(status))
                .await
                .ok()?
            {
                Ok(Fetched::Nothing) => continue,
                Ok(Fetched::Bytes) => {}
                Ok(Fetched::OtherHistory) if fetcher.preview.is_new() => return None,
                Ok(Fetched::OtherHistory) => {
                    fetcher = PreviewFetcher::after(Self::empty(), &settings)?
                }
                Err(error) => {
                    tracing::debug!(%error, "could not read the metadata of a controller");
                    fetcher.raft.on_request_failed();
                    continue;
                }
            }
            (requests, progress_at) = (0, Instant::now());
        }
        Some(fetcher.preview)
    }

    fn apply_batches(&mut self, batches: &[u8]) {
        for batch in BatchIter::new(batches).map_while(Result::ok) {
            self.apply_batch(&batch);
        }
    }

    fn apply_batch(&mut self, batch: &BatchView<'_>) {
        (self.end.offset, self.end.epoch) = (batch.header.next_offset(), batch.header.leader_epoch);
        if batch.header.attributes.is_control() {
            return;
        }
        for record in batch.records().into_iter().flatten().map_while(Result::ok) {
            if let Ok(record) = record_codec::decode(record.value.unwrap_or_default()) {
                self.apply(&record);
            }
        }
    }
}

/// An observer whose log is a preview.
struct PreviewFetcher {
    raft: RaftObserver,
    connection: KraftQuorumConnection,
    preview: MetadataPreview,
    download: Vec<u8>,
}

enum Fetched {
    Nothing,
    Bytes,
    /// The leader lacks records of the preview, which cannot take them back.
    OtherHistory,
}

impl PreviewFetcher {
    fn after(preview: MetadataPreview, settings: &RaftObserverSettings) -> Option<Self> {
        let log = RaftLogSummary::after_snapshot(preview.end);
        Some(Self {
            raft: RaftObserver::new(settings.clone(), RaftQuorumState::default(), log)?,
            connection: KraftQuorumConnection::default(),
            preview,
            download: Vec::new(),
        })
    }

    async fn exchange(
        &mut self,
        status: &KraftBrokerStatus,
    ) -> Result<Fetched, KraftQuorumRequestError> {
        let mut request = self.raft.next_request();
        if let RaftObserverRequestBody::Fetch { wait_max, .. } = &mut request.body {
            *wait_max = Duration::ZERO;
        }
        let to = (&request.destination, request.timeout);
        let api = (request.api(), request.versions());
        let encode = |out: &mut _, version| request.encode(out, version);
        let response = self.connection.send(status, to, api, encode).await?;
        Ok(match request.body {
            RaftObserverRequestBody::Fetch { .. } => {
                let response = response.decode(FetchResponse::decode)?;
                let actions = self.raft.on_fetch_response(&response);
                self.carry_out(actions)
            }
            RaftObserverRequestBody::FetchSnapshot { .. } => {
                let response = response.decode(FetchSnapshotResponse::decode)?;
                let actions = self.raft.on_fetch_snapshot_response(&response);
                self.carry_out(actions)
            }
        })
    }

    fn carry_out(&mut self, actions: Vec<RaftObserverAction<'_>>) -> Fetched {
        let mut fetched = Fetched::Nothing;
        for action in actions {
            match action {
                RaftObserverAction::Append(batches) => self.preview.apply_batches(batches),
                RaftObserverAction::WriteSnapshotChunk {
                    position, bytes, ..
                } => {
                    self.download.truncate(position as usize);
                    self.download.extend_from_slice(bytes);
                }
                RaftObserverAction::InstallSnapshot(end, state) => {
                    self.preview = MetadataPreview::empty();
                    self.preview.apply_batches(&self.download);
                    self.preview.end = end;
                    self.raft
                        .on_snapshot_installed(RaftLogSummary::after_snapshot(end), state);
                }
                RaftObserverAction::Truncate(_) | RaftObserverAction::RefuseLeader(..) => {
                    return Fetched::OtherHistory;
                }
                RaftObserverAction::StoreQuorumState(_)
                | RaftObserverAction::Commit(_)
                | RaftObserverAction::DiscardSnapshot(_)
                | RaftObserverAction::Report(_) => continue,
            }
            fetched = Fetched::Bytes;
        }
        fetched
    }

    fn has_caught_up(&self) -> bool {
        let committed = self.raft.leader_high_watermark();
        committed.is_some_and(|it| it <= self.preview.end.offset)
    }
}
