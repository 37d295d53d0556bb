//! Loads the state of a share partition from the share coordinator, and stores its changes.
//!
//! One write is in flight, and the changes meanwhile share the next. A write that fails is repeated; until it succeeds,
//! acknowledgements get an error and no record is delivered.

use std::cell::{Cell, RefCell};
use std::ops::RangeInclusive;
use std::time::Duration;

use broker::shard_requests::fetch_records::FetchIsolation;
use broker::shard_requests::offset_lookup::{self, OffsetLookup};
use broker::shard_requests::remote_reads::search::Deadline;
use controller::group_config::OffsetReset;
use coordinator::share::state::{ACKNOWLEDGED, ARCHIVED, Key, Operation, Refusal, Request, State};
use coordinator::share::window::Window;
use engine::ListOffsetsQuery;
use logging::text::Quoted;
use node::clock;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};
use ring::event::LocalNotify;

use super::{Confirm, SharePartition};
use crate::coordination::share_state;

/// The wait after a failure.
const BACKOFF: Duration = Duration::from_millis(200);

#[derive(Default)]
pub struct Writes {
    /// The acknowledgements that are not stored, oldest first.
    unconfirmed: RefCell<Vec<Confirm>>,
    /// The calls of [`Writes::verify`], and how many of them are done.
    verifications: Cell<u64>,
    pub verified: Cell<u64>,
    pub is_failing: Cell<bool>,
    /// For the next fetch.
    pub load_error: Cell<Option<Refusal>>,
    pub due: LocalNotify,
}

impl Writes {
    pub fn confirm_when_stored(&self, confirm: Confirm) {
        self.unconfirmed.borrow_mut().push(confirm);
        self.due.notify();
    }

    /// Has the stored state compared with this one before the next write, and returns the number of that verification.
    ///
    /// A member that hangs keeps its session while an operator resets or deletes its group. Then the next member must not get
    /// records of this window, and the end of its locks must not be stored: a new group of that name has the same state epochs again.
    pub fn verify(&self) -> u64 {
        self.verifications.update(|it| it + 1);
        self.due.notify();
        self.verifications.get()
    }

    pub fn fail(&self, refusal: &Refusal) {
        for confirm in self.unconfirmed.take() {
            confirm(Err(refusal.clone()));
        }
    }
}

impl SharePartition {
    /// Returns when the share partition is to end.
    pub(super) async fn persist(&self) {
        while !self.members.borrow().is_empty() {
            let asked = self.writes.verifications.get();
            let refusal = match self.load().await {
                Ok(state) => {
                    self.on_verified(asked);
                    return self.store_changes(state).await;
                }
                Err(refusal) => refusal,
            };
            self.log_refusal(
                "a share group gets no records, since its state cannot be loaded",
                &refusal,
            );
            // Fetches wait for a coordinator, since its errors are fatal to Java's consumer.
            if !self.is_retriable(&refusal) {
                self.writes.load_error.set(Some(for_client(refusal)));
                self.wake_all();
                return ring::timer::sleep(BACKOFF).await;
            }
            ring::timer::sleep(BACKOFF).await;
        }
    }

    /// A new start offset is stored before the first delivery. Otherwise the next leader would choose a later one.
    async fn load(&self) -> Result<State, Refusal> {
        let leader_epoch = self.fencing_epoch();
        let mut state = self.call(Operation::Read(leader_epoch)).await?;
        if state.start < Offset::ZERO {
            state = State {
                start: self.first_offset().await?,
                leader_epoch,
                complete: 0,
                ..state
            };
            self.call(Operation::Write(state.clone())).await?;
        }
        let log_end = self.partition.written_end()?;
        let known_end = state.ranges.last().map_or(state.start, |it| it.last.next());
        if known_end > log_end {
            self.warn(
                "a share group is beyond the end of the log, as after an unclean election, and continues at that end",
                format_args!("offset {known_end}, log end {log_end}"),
            );
            state = self.truncate(state, log_end).await?;
        }
        Ok(state)
    }

    /// Forgets the offsets from `end` on, which other records will get. Only an initialization can undo stored state.
    async fn truncate(&self, mut state: State, end: Offset) -> Result<State, Refusal> {
        let (state_epoch, start) = (state.state_epoch, state.start.min(end));
        self.call(Operation::Initialize { state_epoch, start })
            .await?;
        state.ranges.retain_mut(|it| {
            it.last = it.last.min(end - 1);
            it.first < end
        });
        let finished = state
            .ranges
            .iter()
            .filter(|it| matches!(it.state, ACKNOWLEDGED | ARCHIVED));
        let complete = finished.map(|it| it.last.next() - it.first).sum::<i64>();
        state.complete = i32::try_from(complete).unwrap_or(i32::MAX);
        (state.start, state.leader_epoch) = (start, self.fencing_epoch());
        self.call(Operation::Write(state.clone())).await?;
        Ok(state)
    }

    async fn first_offset(&self) -> Result<Offset, ErrorCode> {
        let first = match self.settings.get().reset {
            OffsetReset::Earliest => ListOffsetsQuery::Earliest,
            OffsetReset::Latest => ListOffsetsQuery::Latest,
            OffsetReset::ByDuration(ms) => {
                ListOffsetsQuery::At((clock::now_ms() - ms).max(0.into()))
            }
        };
        let end = self.partition.high_watermark();
        let query = OffsetLookup {
            key: self.partition.key,
            current_leader_epoch: LeaderEpoch::NONE,
            query: first,
        };
        let deadline = Deadline::new(&self.shard, 0);
        let found = offset_lookup::find(
            &self.shard,
            &query,
            FetchIsolation::ReadUncommitted,
            deadline,
        );
        Ok(found.await?.map_or(end, |it| it.offset))
    }

    async fn store_changes(&self, state: State) {
        let (writes, state_epoch) = (&self.writes, state.state_epoch);
        // After a failed write any of these may be stored.
        let mut starts = state.start..=state.start;
        self.window
            .replace(Some(Window::new(state, self.settings.get().rules)));
        if self.has_dead_letters() {
            self.copies_due.notify();
        }
        while self.follow_leader_epoch() {
            if let Err(refusal) = self.store_next(state_epoch, &mut starts).await {
                let event = match refusal.code {
                    ErrorCode::FencedStateEpoch => {
                        "a share partition drops its locks, and loads its state again"
                    }
                    _ => "the acknowledgements of a share group cannot be stored",
                };
                self.log_refusal(event, &refusal);
                if !self.is_retriable(&refusal) {
                    return writes.fail(&for_client(refusal));
                }
                writes.fail(&ErrorCode::CoordinatorNotAvailable.into());
                writes.is_failing.set(true);
                ring::timer::sleep(BACKOFF).await;
                continue;
            }
            if writes.is_failing.take() {
                self.waiting.changed.notify();
            }
            let is_stored = self.change(|window| window.needs_write()) != Some(true)
                && writes.unconfirmed.borrow().is_empty();
            if is_stored && self.members.borrow().is_empty() && !self.has_dead_letters() {
                return;
            }
            writes.due.wait().await;
        }
    }

    /// Does the verification and the write that are due.
    async fn store_next(
        &self,
        state_epoch: i32,
        starts: &mut RangeInclusive<Offset>,
    ) -> Result<(), Refusal> {
        let (writes, asked) = (&self.writes, self.writes.verifications.get());
        if writes.verified.get() < asked {
            let stored = self.call(Operation::Summary).await?;
            if stored.state_epoch != state_epoch || !starts.contains(&stored.start) {
                return Err(Refusal::new(
                    ErrorCode::FencedStateEpoch,
                    "The offsets of the group were reset or deleted.",
                ));
            }
            self.on_verified(asked);
        }
        let count = writes.unconfirmed.borrow().len();
        if let Some(Some(write)) = self.change(|window| window.next_write(self.fencing_epoch())) {
            *starts = *starts.start()..=write.start;
            if let Err(refusal) = self.call(Operation::Write(write.clone())).await {
                self.change(|window| window.write_failed(write));
                return Err(refusal);
            }
            *starts = write.start..=write.start;
            if self.change(|window| window.write_succeeded(&write)) == Some(true) {
                self.copies_due.notify();
            }
        }
        let stored = Vec::from_iter(writes.unconfirmed.borrow_mut().drain(..count));
        stored.into_iter().for_each(|confirm| confirm(Ok(())));
        Ok(())
    }

    fn on_verified(&self, number: u64) {
        self.writes.verified.set(number);
        self.wake_unverified();
    }

    /// A standalone node has no leader to fence, and its epochs may be lower than those of the cluster that it has left.
    fn fencing_epoch(&self) -> LeaderEpoch {
        match self.shard.node.metadata_mode.has_other_brokers() {
            true => self.leader_epoch.get(),
            false => LeaderEpoch::NONE,
        }
    }

    async fn call(&self, operation: Operation) -> Result<State, Refusal> {
        let request = Request {
            key: self.key(),
            operation,
        };
        share_state::call(&self.shard, vec![request])
            .await
            .remove(0)
    }

    fn is_retriable(&self, refusal: &Refusal) -> bool {
        matches!(
            refusal.code,
            ErrorCode::OffsetNotAvailable | ErrorCode::RequestTimedOut
        ) || share_state::is_retriable(&self.shard, &self.key(), refusal)
    }

    fn key(&self) -> Key {
        Key {
            group: self.group.clone(),
            topic: self.partition.key.topic_id,
            partition: self.partition.key.partition,
        }
    }

    fn log_refusal(&self, event: &'static str, refusal: &Refusal) {
        let message = Quoted(refusal.message.as_deref().unwrap_or_default());
        let remedy = match refusal.code {
            ErrorCode::InvalidRequest => {
                "; if __share_group_state has lost its records, stop the members and reset the group's offsets"
            }
            _ => "",
        };
        self.warn(
            event,
            format_args!("{} {message}{remedy}", refusal.code.name()),
        );
    }
}

/// An error after which consumers fetch again.
fn for_client(refusal: Refusal) -> Refusal {
    let code = match refusal.code {
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => {
            ErrorCode::NotLeaderOrFollower
        }
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotLeaderOrFollower
        | ErrorCode::KafkaStorageError => refusal.code,
        _ => ErrorCode::UnknownServerError,
    };
    Refusal { code, ..refusal }
}
