//! Passes events to the voter's task, and shows its committed image. Owned by the controller's thread.
//!
//! The events are limited by their senders: connections wait for their requests, and changes are made one at a time.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use broker::outbound::connection::ResponseFrame;
use broker::shard::Shard;
use broker::shard::services::OptionalService;
use controller::MetadataImage;
use engine::metadata_log_files::snapshot::MetadataSnapshotId;
use node::state::kraft_controller_status::KraftControllerStatus;
use protocol::ids::Offset;
use raft::{
    RaftAppendError, RaftReplica, RaftRequest, RaftRequestFailure, RaftResponse,
    RaftResponseContent, RaftVoterChange, RaftVoterChangeError, RaftVoterEntry,
};
use ring::event::{LocalNotify, OneshotSender, oneshot};

use crate::kraft::observer::log_copy::KraftMetadataProgress;
use crate::metadata::committed_image_feed::{CommittedMetadataImage, CommittedMetadataImageFeed};

pub(super) enum KraftVoterEvent {
    Request(
        RaftRequest,
        OneshotSender<(RaftResponse, RaftResponseContent)>,
    ),
    Response(u64, Result<ResponseFrame, RaftRequestFailure>),
    Append(Vec<u8>, OneshotSender<Result<(), RaftAppendError>>),
    ChangeVoters(
        RaftVoterChange,
        OneshotSender<Result<(), RaftVoterChangeError>>,
    ),
    Inspect(Box<dyn FnOnce(&RaftReplica)>),
    /// With the offset below which the log is deleted next.
    SnapshotWritten(MetadataSnapshotId, Option<Offset>),
}

/// The voter's task, as the rest of the controller sees it. Its methods return `None` once the task has ended.
pub struct KraftVoterHandle {
    pub status: Arc<KraftControllerStatus>,
    /// For the controller's own shard.
    pub feed: CommittedMetadataImageFeed,
    /// `None` once the task has ended.
    events: RefCell<Option<Vec<KraftVoterEvent>>>,
    arrived: LocalNotify,
    committed: RefCell<CommittedMetadataImage>,
    is_in_transaction: Cell<bool>,
    /// The offset of `committed` when it was first as new as a leader's.
    caught_up_at: Cell<Option<Offset>>,
}

impl OptionalService for KraftVoterHandle {}

impl KraftVoterHandle {
    pub(super) fn new(status: Arc<KraftControllerStatus>, image: Arc<MetadataImage>) -> Self {
        Self {
            status,
            feed: CommittedMetadataImageFeed::default(),
            events: RefCell::new(Some(Vec::new())),
            arrived: LocalNotify::new(),
            committed: RefCell::new(CommittedMetadataImage {
                image,
                offset: Offset(-1),
            }),
            is_in_transaction: Cell::new(false),
            caught_up_at: Cell::new(None),
        }
    }

    /// That of the controller's shard. Panics on any other.
    pub fn of(shard: &Shard) -> &Rc<KraftVoterHandle> {
        shard.metadata_service::<Rc<KraftVoterHandle>>()
    }

    /// Whether the shard is that of a controller whose image may lack changes from before its start. A broker accepts
    /// no connection in that state.
    pub fn is_stale(shard: &Shard) -> bool {
        if !shard.node.is_kraft_controller() {
            return false;
        }
        let voter = Self::of(shard);
        voter.caught_up_at.get().is_none_or(|offset| {
            shard.metadata_offset.get() < offset
                && !Arc::ptr_eq(&shard.image(), &voter.committed().image)
        })
    }

    /// Serves a request of another node.
    pub async fn serve(&self, request: RaftRequest) -> Option<(RaftResponse, RaftResponseContent)> {
        self.call(|done| KraftVoterEvent::Request(request, done))
            .await
    }

    /// Appends batches as the leader, and returns when the image has them.
    pub async fn append(&self, batches: Vec<u8>) -> Result<(), RaftAppendError> {
        let appended = self.call(|done| KraftVoterEvent::Append(batches, done));
        appended.await.unwrap_or(Err(RaftAppendError::NotLeader))
    }

    /// Returns when the change is committed, or has failed.
    pub async fn change_voters(
        &self,
        change: RaftVoterChange,
    ) -> Option<Result<(), RaftVoterChangeError>> {
        self.call(|done| KraftVoterEvent::ChangeVoters(change, done))
            .await
    }

    /// Returns when the record with the new voter is appended, or the change has failed.
    pub async fn begin_adding(
        &self,
        entry: RaftVoterEntry,
    ) -> Option<Result<(), RaftVoterChangeError>> {
        let (key, (done, result)) = (entry.key, oneshot());
        self.push(KraftVoterEvent::ChangeVoters(
            RaftVoterChange::Add(entry),
            done,
        ));
        let is_added = self.inspect(move |raft| raft.voters().iter().any(|it| it.key == key));
        match is_added.await? {
            true => Some(Ok(())),
            false => result.await,
        }
    }

    /// Reads the state of the node between two events.
    pub async fn inspect<T: 'static>(
        &self,
        read: impl FnOnce(&RaftReplica) -> T + 'static,
    ) -> Option<T> {
        self.call(|done| KraftVoterEvent::Inspect(Box::new(move |raft| done.send(read(raft)))))
            .await
    }

    pub fn committed(&self) -> CommittedMetadataImage {
        self.committed.borrow().clone()
    }

    /// Whether the committed records end inside a metadata transaction.
    pub fn is_in_transaction(&self) -> bool {
        self.is_in_transaction.get()
    }

    pub(super) fn on_caught_up(&self) {
        let offset = self.committed.borrow().offset;
        self.caught_up_at
            .set(self.caught_up_at.get().or(Some(offset)));
    }

    pub(super) fn on_progress(&self, progress: &KraftMetadataProgress) {
        self.is_in_transaction.set(progress.snapshot_id.is_none());
        if let Some(committed) = &progress.committed {
            self.committed.replace(committed.clone());
            self.feed.put(committed.clone());
        }
    }

    pub(super) fn push(&self, event: KraftVoterEvent) {
        if let Some(events) = &mut *self.events.borrow_mut() {
            events.push(event);
        }
        self.arrived.notify();
    }

    pub(super) fn take_events(&self) -> Vec<KraftVoterEvent> {
        self.events
            .borrow_mut()
            .as_mut()
            .map(std::mem::take)
            .unwrap_or_default()
    }

    pub(super) async fn next_event(&self) {
        while self.events.borrow().as_ref().is_none_or(Vec::is_empty) {
            self.arrived.wait().await;
        }
    }

    pub(super) fn close(&self) {
        drop(self.events.take());
    }

    async fn call<T>(&self, event: impl FnOnce(OneshotSender<T>) -> KraftVoterEvent) -> Option<T> {
        let (done, result) = oneshot();
        self.push(event(done));
        result.await
    }
}
