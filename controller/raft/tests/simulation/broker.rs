//! A broker that carries out the observer's actions on a simulated disk, and checks each against the quorum.

use std::time::Duration;

use protocol::batch::BatchIter;
use protocol::ids::{BrokerId, Offset, Uuid};
use raft::{
    RaftLogConflict, RaftLogSummary, RaftObserver, RaftObserverAction, RaftObserverReport,
    RaftObserverSettings, RaftOffsetAndEpoch, RaftQuorumState,
};

use crate::batches::{LISTENER, SimulatedMetadataBatch, SimulatedMetadataSnapshot, voters};
use crate::quorum::{ModelQuorum, ModelQuorumKind};
use crate::responses::ModelVoterResponse;

pub const CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";
pub const BROKER_ID: BrokerId = BrokerId(9);
const CONFIGURED_HOST: &str = "configured";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RaftCoverageEvent {
    Truncation,
    SnapshotInstalled,
    SnapshotDiscarded,
    Refusal,
    ControllerIsBehind,
    InvalidResponse,
    Restart,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SimulatedMetadataDirectory {
    pub quorum_state: RaftQuorumState,
    pub snapshot: Option<SimulatedMetadataSnapshot>,
    /// May begin before the snapshot's end.
    pub log: Vec<SimulatedMetadataBatch>,
    /// The log is synced and committed up to here.
    pub checkpoint: Offset,
}

impl SimulatedMetadataDirectory {
    fn snapshot_id(&self) -> RaftOffsetAndEpoch {
        self.snapshot.as_ref().map(|it| it.id).unwrap_or_default()
    }

    pub fn end(&self) -> RaftOffsetAndEpoch {
        self.log.last().map_or(self.snapshot_id(), |it| it.end)
    }

    fn summary(&self) -> RaftLogSummary {
        let mut summary = RaftLogSummary::after_snapshot(self.snapshot_id());
        for batch in self
            .snapshot
            .iter()
            .flat_map(|it| BatchIter::new(&it.bytes))
        {
            summary.read_snapshot_batch(&batch.unwrap()).unwrap();
        }
        for batch in &self.log {
            summary.append(&batch.view()).unwrap();
        }
        summary.commit_to(self.checkpoint);
        summary
    }

    fn voters_host(&self) -> Option<String> {
        let in_log = self.log.iter().rev().find_map(|batch| batch.voters_host());
        in_log.or_else(|| {
            let first = BatchIter::new(&self.snapshot.as_ref()?.bytes).next()?;
            SimulatedMetadataBatch::of(&first.unwrap()).voters_host()
        })
    }
}

pub struct SimulatedObserverBroker {
    pub observer: RaftObserver,
    pub disk: SimulatedMetadataDirectory,
    /// The end of what this process has applied.
    pub applied: Option<Offset>,
    pub writes_snapshots: bool,
    pub events: Vec<RaftCoverageEvent>,
    pub last_conflict: Option<RaftLogConflict>,
    pub last_warning: Option<RaftObserverReport>,
    settings: RaftObserverSettings,
    partial_snapshot: Option<SimulatedMetadataSnapshot>,
    /// The highest offset that any process has applied.
    applied_ever: Offset,
}

impl SimulatedObserverBroker {
    pub fn new(kind: ModelQuorumKind) -> SimulatedObserverBroker {
        let configured = voters(CONFIGURED_HOST);
        let addresses = configured.iter().map(|it| it.endpoint.clone()).collect();
        let (static_voters, bootstrap_servers) = match kind {
            ModelQuorumKind::Static => (configured, Vec::new()),
            ModelQuorumKind::Dynamic => (Vec::new(), addresses),
        };
        let settings = RaftObserverSettings {
            cluster_id: CLUSTER_ID.to_owned(),
            node_id: BROKER_ID,
            directory_id: Uuid([7; 16]),
            listener_name: LISTENER.to_owned(),
            static_voters,
            bootstrap_servers,
            request_timeout: Duration::from_secs(2),
            retry_backoff: Duration::from_millis(20),
        };
        let disk = SimulatedMetadataDirectory::default();
        SimulatedObserverBroker {
            observer: start(&settings, &disk),
            disk,
            applied: None,
            writes_snapshots: true,
            events: Vec::new(),
            last_conflict: None,
            last_warning: None,
            settings,
            partial_snapshot: None,
            applied_ever: Offset::ZERO,
        }
    }

    /// Starts again after a crash that has lost up to `lost_batches` that were not synced.
    pub fn restart(&mut self, lost_batches: usize) {
        let disk = &mut self.disk;
        let synced = disk
            .log
            .partition_point(|it| it.end.offset <= disk.checkpoint);
        disk.log
            .truncate(synced.max(disk.log.len().saturating_sub(lost_batches)));
        if disk.end().offset < disk.snapshot_id().offset {
            disk.log.clear();
        }
        self.observer = start(&self.settings, &self.disk);
        (self.applied, self.partial_snapshot) = (None, None);
        self.events.push(RaftCoverageEvent::Restart);
    }

    pub fn checkpoint_high_watermark(&mut self) {
        self.disk.checkpoint = self.disk.checkpoint.max(self.applied.unwrap_or_default());
    }

    pub fn write_snapshot(&mut self, quorum: &ModelQuorum) {
        if let Some(applied) = self.applied
            && applied > self.disk.snapshot_id().offset
            && self.writes_snapshots
        {
            let count = quorum
                .committed
                .partition_point(|it| it.end.offset <= applied);
            self.disk.snapshot = Some(SimulatedMetadataSnapshot::of(&quorum.committed[..count], 0));
        }
    }

    /// Carries out the actions of a response. After `actions_max` of them, the broker crashes.
    pub fn receive(
        &mut self,
        response: &ModelVoterResponse,
        quorum: &ModelQuorum,
        actions_max: usize,
    ) {
        let actions = match response {
            ModelVoterResponse::Fetch(response) => self.observer.on_fetch_response(response),
            ModelVoterResponse::FetchSnapshot(response) => {
                self.observer.on_fetch_snapshot_response(response)
            }
        };
        for (done, action) in actions.into_iter().enumerate() {
            if done == actions_max {
                return self.restart(0);
            }
            self.carry_out(action, quorum);
        }
        assert_eq!(self.observer.log_end(), self.disk.end());
        let expected = self.disk.voters_host().map(|host| voters(&host));
        assert_eq!(
            self.observer.voters(),
            expected.unwrap_or_else(|| self.settings.static_voters.clone())
        );
    }

    pub fn has_seen(&self, event: RaftCoverageEvent) -> bool {
        self.events.contains(&event)
    }

    fn carry_out(&mut self, action: RaftObserverAction<'_>, quorum: &ModelQuorum) {
        match action {
            RaftObserverAction::StoreQuorumState(state) => {
                assert!(state.epoch >= self.disk.quorum_state.epoch);
                self.disk.quorum_state = state;
            }
            RaftObserverAction::Truncate(offset) => {
                let first = self.disk.log.iter().find(|it| it.base_offset == offset);
                let first = first.expect("the offset is the start of a batch");
                assert!(offset >= self.applied_ever || !quorum.committed.contains(first));
                self.disk.log.retain(|batch| batch.base_offset < offset);
                self.events.push(RaftCoverageEvent::Truncation);
            }
            RaftObserverAction::Append(bytes) => self.append(bytes),
            RaftObserverAction::Commit(offset) => self.apply(offset, quorum),
            RaftObserverAction::WriteSnapshotChunk {
                snapshot,
                position,
                bytes,
            } => {
                let file = self
                    .partial_snapshot
                    .get_or_insert(SimulatedMetadataSnapshot {
                        id: snapshot,
                        bytes: Vec::new(),
                    });
                assert_eq!((file.id, file.bytes.len() as u64), (snapshot, position));
                file.bytes.extend_from_slice(bytes);
            }
            RaftObserverAction::DiscardSnapshot(id) => {
                assert_eq!(self.partial_snapshot.take().map(|file| file.id), Some(id));
                self.events.push(RaftCoverageEvent::SnapshotDiscarded);
            }
            RaftObserverAction::InstallSnapshot(id, state) => {
                self.carry_out(RaftObserverAction::StoreQuorumState(state), quorum);
                self.install_snapshot(id, quorum);
            }
            RaftObserverAction::RefuseLeader(_, conflict) => {
                self.last_conflict = Some(conflict);
                self.events.push(RaftCoverageEvent::Refusal);
            }
            RaftObserverAction::Report(report) => self.note(report),
        }
    }

    fn append(&mut self, bytes: &[u8]) {
        for batch in BatchIter::new(bytes) {
            let batch = batch.unwrap();
            batch.validate_relaxed().unwrap();
            assert_eq!(batch.header.base_offset, self.disk.end().offset);
            assert!(batch.header.leader_epoch <= self.disk.quorum_state.epoch);
            self.disk.log.push(SimulatedMetadataBatch::of(&batch));
        }
    }

    fn apply(&mut self, offset: Offset, quorum: &ModelQuorum) {
        assert!(self.applied <= Some(offset) && offset <= self.disk.end().offset);
        let count = self.disk.log.partition_point(|it| it.end.offset <= offset);
        let own = &self.disk.log[..count];
        let quorums = quorum
            .committed
            .partition_point(|it| it.end.offset <= offset);
        assert!(quorum.committed[..quorums].ends_with(own), "not committed");
        assert_eq!(
            own.last()
                .map_or(self.disk.snapshot_id(), |it| it.end)
                .offset,
            offset
        );
        self.applied = Some(offset);
        self.applied_ever = self.applied_ever.max(offset);
    }

    fn install_snapshot(&mut self, id: RaftOffsetAndEpoch, quorum: &ModelQuorum) {
        let file = self.partial_snapshot.take().unwrap();
        assert!(file.id == id && Some(id.offset) > self.applied);
        assert!(quorum.committed.iter().any(|batch| batch.end == id));
        // Chunks from two nodes would fail here.
        let batches: Vec<_> = BatchIter::new(&file.bytes).map(Result::unwrap).collect();
        for batch in &batches {
            batch.validate_relaxed().unwrap();
            assert_eq!(batch.header.max_timestamp, batches[0].header.max_timestamp);
        }
        self.disk.snapshot = Some(file);
        self.disk.log.clear();
        let stored = self.disk.quorum_state.clone();
        self.observer
            .on_snapshot_installed(self.disk.summary(), stored);
        self.applied = Some(id.offset);
        self.applied_ever = self.applied_ever.max(id.offset);
        self.events.push(RaftCoverageEvent::SnapshotInstalled);
    }

    fn note(&mut self, report: RaftObserverReport) {
        if let RaftObserverReport::ControllerIsBehind { .. } = report {
            self.events.push(RaftCoverageEvent::ControllerIsBehind);
        }
        if let RaftObserverReport::InvalidResponse { .. }
        | RaftObserverReport::InvalidBatch { .. } = report
        {
            self.events.push(RaftCoverageEvent::InvalidResponse);
        }
        if report.is_warning() {
            self.last_warning = Some(report);
        }
    }
}

fn start(settings: &RaftObserverSettings, disk: &SimulatedMetadataDirectory) -> RaftObserver {
    RaftObserver::new(settings.clone(), disk.quorum_state.clone(), disk.summary()).unwrap()
}
