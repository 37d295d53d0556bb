//! One group's use of a partition, on the shard that leads it: its window, its members' sessions, and their waiting requests.
//!
//! Its task loads and stores the state (`persist`), expires locks, marks sessions and wakes their fetches (`wake`). `read` acquires
//! the records of a fetch, from the batches that `slice` finds. The task also writes to the dead-letter topic (`copy`).
//!
//! Invariant: an acknowledgement is confirmed only when all changes up to it are stored.

mod copy;
mod persist;
mod read;
mod slice;
mod wake;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use broker::partition::Partition;
use broker::partition::changes::Changes;
use broker::shard::Shard;
use broker::shard::task_lock::TaskLock;
use coordinator::share::state::Refusal;
use coordinator::share::window::{Ack, AckType, Report, Window};
use coordinator::time::CoordinatorMonotonicMs;
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use node::metrics::scalars::{ShardCounterKind, ShardGaugeGuard, ShardGaugeKind};
use node::state::share_sessions::Session;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};
pub use read::Delivery;
use ring::event::{LocalNotify, first_of};

use super::{Settings, SharePartitions};

/// Gets the result of an acknowledgement.
type Confirm = Box<dyn FnOnce(Result<(), Refusal>)>;

pub struct SharePartition {
    shard: Rc<Shard>,
    pub partition: Rc<Partition>,
    group: Arc<str>,
    settings: Cell<Settings>,
    leader_epoch: Cell<LeaderEpoch>,
    /// The start of the window's clock.
    began: Instant,
    /// `None` until it is loaded, and after the end.
    window: RefCell<Option<Window>>,
    members: RefCell<HashMap<Arc<str>, Member>>,
    writes: persist::Writes,
    waiting: Rc<wake::Waiting>,
    /// Held during a read, since two fetches would find the same records.
    reading: TaskLock,
    /// The offsets of the last read that found no batch.
    empty: Cell<(Offset, Offset)>,
    /// The offset of the last read that had to wait for the store, and what is notified when the next may follow.
    download: RefCell<Option<(Offset, Rc<Changes>)>>,
    in_flight: RefCell<ShardGaugeGuard>,
    /// Notified when the window has new dead letters.
    copies_due: LocalNotify,
    has_ended: Cell<bool>,
    ended: LocalNotify,
}

struct Member {
    session: Arc<Session>,
    generation: u64,
    /// The result of [`persist::Writes::verify`] when that generation first fetched.
    verification: u64,
    /// Reports new bytes to the session, after a visit that has found less than `MinBytes`.
    more_bytes: Option<Rc<Changes>>,
}

impl SharePartition {
    pub fn begin(
        shard: Rc<Shard>,
        partition: Rc<Partition>,
        group: Arc<str>,
        settings: Settings,
    ) -> Rc<Self> {
        let new = Rc::new(SharePartition {
            shard,
            leader_epoch: Cell::new(partition.leader_epoch()),
            partition,
            group,
            settings: Cell::new(settings),
            began: ring::timer::now(),
            window: RefCell::default(),
            members: RefCell::default(),
            writes: persist::Writes::default(),
            waiting: Rc::default(),
            reading: TaskLock::default(),
            empty: Cell::default(),
            download: RefCell::default(),
            in_flight: RefCell::new(ShardGaugeGuard::empty(ShardGaugeKind::ShareRecordsInFlight)),
            copies_due: LocalNotify::new(),
            has_ended: Cell::new(false),
            ended: LocalNotify::new(),
        });
        let it = new.clone();
        ring::spawn(async move {
            let endless = first_of(it.wake_fetches(), it.copy_dead_letters());
            first_of(it.ended.wait(), first_of(it.persist(), endless)).await;
            it.end();
        });
        new
    }

    /// Returns false, and ends, if another broker may have led since the last call.
    pub fn follow_leader_epoch(&self) -> bool {
        let epoch = self.partition.leader_epoch();
        if epoch > self.leader_epoch.replace(epoch).next() {
            self.end();
        }
        !self.has_ended.get()
    }

    /// Drops all that is not stored. The next fetch loads the state again.
    pub fn end(&self) {
        if self.has_ended.replace(true) {
            return;
        }
        self.shard
            .service::<SharePartitions>()
            .remove(&self.partition.key, &self.group);
        self.window.take();
        self.writes.fail(&ErrorCode::NotLeaderOrFollower.into());
        self.wake_all();
        self.ended.notify();
    }

    /// Applies the settings of a request. They may be older than those of another member, whose next fetch restores its own.
    pub fn configure(&self, settings: Settings) {
        if self.settings.replace(settings) != settings {
            self.waiting.mark_all(self.partition.key);
            self.waiting.changed.notify();
        }
    }

    /// Notes the session of a fetch. Fails once if the state could not be loaded.
    pub fn join(&self, session: &Arc<Session>) -> Result<(), Refusal> {
        if let Some(refusal) = self.writes.load_error.take() {
            self.end();
            return Err(refusal);
        }
        if self
            .members
            .borrow()
            .get(&session.member)
            .is_some_and(|it| it.session.is_closed())
        {
            self.remove_closed();
        }
        let (mut members, generation) = (self.members.borrow_mut(), session.generation());
        if !session.is_closed()
            && members
                .get(&session.member)
                .is_none_or(|it| it.generation != generation)
        {
            let (session, verification) = (session.clone(), self.writes.verify());
            members.insert(
                session.member.clone(),
                Member {
                    session,
                    generation,
                    verification,
                    more_bytes: None,
                },
            );
        }
        Ok(())
    }

    /// Releases the records of the members whose sessions have ended.
    pub fn remove_closed(&self) {
        self.waiting.remove_closed();
        for (member, _) in self
            .members
            .borrow_mut()
            .extract_if(|_, it| it.session.is_closed())
        {
            self.change(|window| window.release_member(&member));
            self.writes.verify();
            self.waiting.changed.notify();
        }
    }

    /// Whether a member may acquire records.
    fn admits(&self, member: &str) -> bool {
        self.members
            .borrow()
            .get(member)
            .is_some_and(|it| it.verification <= self.writes.verified.get())
    }

    /// Applies all of the acknowledgements or none, and calls `confirm` when they are stored.
    pub fn acknowledge(&self, member: &Arc<str>, acks: &[Ack], confirm: Confirm) {
        let applied = self.change(|window| window.acknowledge(self.now(), member, acks));
        if let Err(refusal) =
            applied.unwrap_or_else(|| Err(ErrorCode::UnknownTopicOrPartition.into()))
        {
            return confirm(Err(refusal));
        }
        for ack in acks {
            let counter = match ack.kind {
                AckType::Gap => continue,
                AckType::Accept => ShardCounterKind::ShareAccepted,
                AckType::Release => ShardCounterKind::ShareReleased,
                AckType::Reject => ShardCounterKind::ShareRejected,
                AckType::Renew => ShardCounterKind::ShareRenewed,
            };
            counter.add((ack.offsets.end - ack.offsets.start) as u64);
        }
        self.waiting.changed.notify();
        match acks.iter().all(|it| it.kind == AckType::Renew) {
            true => confirm(Ok(())),
            false => self.writes.confirm_when_stored(confirm),
        }
    }

    /// Calls `change` with the window, if it is loaded, and has the changes stored and reported.
    fn change<T>(&self, change: impl FnOnce(&mut Window) -> T) -> Option<T> {
        let mut window = self.window.borrow_mut();
        let window = window.as_mut()?;
        window.rules = self.settings.get().rules;
        let result = change(window);
        if window.needs_write() {
            self.writes.due.notify();
        }
        let offsets = window.offsets();
        self.in_flight
            .borrow_mut()
            .set((offsets.end - offsets.start) as usize);
        self.report(std::mem::take(&mut window.report));
        Some(result)
    }

    fn report(&self, report: Report) {
        let Report {
            expired,
            exhausted,
            last_exhausted,
            deleted,
        } = report;
        if expired > 0 {
            self.writes.verify();
            ShardCounterKind::ShareLocksExpired.add(expired);
            self.warn(
                "records were not acknowledged within share.record.lock.duration.ms",
                format_args!("{expired}"),
            );
        }
        if exhausted > 0 {
            ShardCounterKind::ShareExhausted.add(exhausted);
            self.warn(
                "records have reached share.delivery.count.limit, and are not delivered again",
                format_args!("{exhausted}, the last at offset {last_exhausted}"),
            );
        }
        if deleted > 0 {
            self.warn(
                "records were deleted from the log before a share group had processed them",
                format_args!("{deleted}"),
            );
        }
    }

    fn warn(&self, event: &'static str, detail: std::fmt::Arguments<'_>) {
        static LINES: LineLimit = LineLimit::few();
        if let Some(more) = LINES.due((&self.group, event)) {
            tracing::warn!(group = %Quoted(&self.group), partition = %self.partition.name(), "{event}: {detail}{more}");
        }
    }

    fn now(&self) -> CoordinatorMonotonicMs {
        CoordinatorMonotonicMs(ring::timer::now().duration_since(self.began).as_millis() as i64)
    }
}
