//! The partitions that one shard follows through one fetcher. It tells the fetcher what each of them needs next.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use node::TopicIdPartition;
use node::state::integer_hash_map::TrustedKeyMap;
use protocol::error::ErrorCode;
use ring::event::LocalNotify;

use super::fetch_state::{Activity, FollowedPartition};
use super::messages::{Change, Changes, Wanted};
use super::{ReplicaFetcherManager, Source};
use crate::partition::Partition;
use crate::shard::{Shard, ShardId};

/// How often it is checked whether producers still wait, since their requests also end by timeouts.
const PRODUCERS_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Owned by the shard of its partitions.
pub(super) struct Replicas {
    shard: Weak<Shard>,
    pub(super) source: Source,
    /// The shard on which the fetcher runs.
    pub(super) fetcher: ShardId,
    /// `replica.fetch.backoff.ms`.
    pub(super) backoff: Duration,
    all: RefCell<TrustedKeyMap<TopicIdPartition, Rc<FollowedPartition>>>,
    unsent: RefCell<Changes>,
    changed: LocalNotify,
    pub(super) out_of_range: RefCell<Vec<Rc<FollowedPartition>>>,
    pub(super) tiered: RefCell<Vec<Rc<FollowedPartition>>>,
    /// Notified when one of those two lists grows.
    needs_offsets: LocalNotify,
    /// The partitions that this node has led, and whose producers wait for the leader's high watermark.
    with_producers: RefCell<Vec<Rc<Partition>>>,
    /// Their number in the last message.
    sent_with_producers: Cell<usize>,
}

impl Replicas {
    pub(super) fn start(shard: &Rc<Shard>, source: Source, fetcher: ShardId) -> Rc<Replicas> {
        let replicas = Rc::new(Replicas {
            shard: Rc::downgrade(shard),
            source,
            fetcher,
            backoff: shard.config.replication.fetch_backoff,
            all: RefCell::default(),
            unsent: RefCell::default(),
            changed: LocalNotify::new(),
            out_of_range: RefCell::default(),
            tiered: RefCell::default(),
            needs_offsets: LocalNotify::new(),
            with_producers: RefCell::default(),
            sent_with_producers: Cell::new(0),
        });
        ring::spawn(replicas.clone().send_forever(shard.clone()));
        ring::spawn(replicas.clone().ask_forever(shard.clone()));
        replicas
    }

    /// Those of a fetcher that has heard of them, by its source and its shard.
    pub(super) fn of(shard: &Shard, fetcher: (Source, ShardId)) -> Rc<Replicas> {
        shard.service::<ReplicaFetcherManager>().by_fetcher.borrow()[&fetcher].clone()
    }

    /// Fetches a partition from now on, in its present leader epoch.
    pub(super) fn add(self: &Rc<Self>, partition: Rc<Partition>) {
        let key = partition.key;
        if partition.is_waiting_for_new_leader() {
            self.with_producers.borrow_mut().push(partition.clone());
        }
        self.tell(key, Change::Add(partition.topic.clone()));
        let replica = FollowedPartition::new(partition, Rc::downgrade(self));
        self.all.borrow_mut().insert(key, replica.clone());
        let delay_end = replica.partition.fetch_delay_end();
        self.begin(
            &replica,
            delay_end.map_or(Activity::Fetching, Activity::Paused),
        );
    }

    pub(super) fn remove(&self, key: &TopicIdPartition) {
        self.all.borrow_mut().remove(key);
        self.with_producers.borrow_mut().retain(|it| it.key != *key);
        self.tell(*key, Change::Remove);
    }

    pub(super) fn find(&self, key: &TopicIdPartition) -> Option<Rc<FollowedPartition>> {
        self.all.borrow().get(key).cloned()
    }

    /// The log of a replica was written or truncated.
    pub(super) fn end_work(&self, replica: &Rc<FollowedPartition>, result: Result<(), ErrorCode>) {
        let next = match result {
            Ok(()) => Activity::Fetching,
            // It follows another leader, or none.
            Err(ErrorCode::NotLeaderOrFollower) => Activity::Stopped,
            Err(error) => {
                let (next, consequence) = match replica.partition.is_offline() {
                    true => (
                        Activity::Stopped,
                        "the partition is not copied any more, because its log directory failed",
                    ),
                    false => (Activity::paused_for(self.backoff), "retrying"),
                };
                tracing::error!(
                    partition = %replica.partition.name(),
                    leader = self.source.leader.0,
                    error = error.name(),
                    "could not append records from the leader; {consequence}"
                );
                next
            }
        };
        self.begin(replica, next);
    }

    /// Begins an activity, unless the partition was removed or follows the leader of another epoch.
    pub(super) fn begin(&self, replica: &Rc<FollowedPartition>, activity: Activity) {
        let key = replica.partition.key;
        if !self
            .find(&key)
            .is_some_and(|known| Rc::ptr_eq(&known, replica))
        {
            return;
        }
        replica.activity.set(activity);
        let ask = |list: &RefCell<Vec<_>>| {
            list.borrow_mut().push(replica.clone());
            self.needs_offsets.notify();
        };
        match activity {
            Activity::Fetching if self.must_hand_on(replica) => {
                if let Some(shard) = self.shard.upgrade() {
                    (shard.service::<ReplicaFetcherManager>()).start(&shard, &replica.partition);
                }
            }
            // A log without leader epochs is not fetched before it is truncated, which follows from the leader's range.
            Activity::Fetching if let Some(position) = replica.partition.unconfirmed_position() => {
                replica.requested.set(Some(position));
                self.begin(replica, Activity::OutOfRange);
            }
            Activity::Fetching => match wanted(replica) {
                Some(wanted) => {
                    replica.requested.set(Some(wanted.position));
                    self.tell(key, Change::Fetch(wanted));
                }
                None => self.begin(replica, Activity::Stopped),
            },
            Activity::Busy => {}
            Activity::Paused(end) => self.tell(key, Change::Pause(end)),
            Activity::Downloading | Activity::Stopped => self.tell(key, Change::Stop),
            Activity::Tiered => ask(&self.tiered),
            Activity::OutOfRange => ask(&self.out_of_range),
        }
    }

    /// Goes on after a response without records. If the log start has changed, the leader must know: it waits for that.
    pub(super) fn continue_fetching(&self, replica: &Rc<FollowedPartition>) {
        match wanted(replica).filter(|it| Some(it.position) == replica.requested.get()) {
            Some(same) if !self.must_hand_on(replica) => {
                self.tell(replica.partition.key, Change::Continue(same))
            }
            _ => self.begin(replica, Activity::Fetching),
        }
    }

    /// Whether an added replica has caught up, and so belongs to the fetcher of the others. It does not come back.
    fn must_hand_on(&self, replica: &FollowedPartition) -> bool {
        self.source.is_for_added && !replica.partition.is_added_and_catching_up()
    }

    fn tell(&self, key: TopicIdPartition, change: Change) {
        self.unsent.borrow_mut().push((key, change));
        self.changed.notify();
    }

    /// The task runs after the one that has completed a turn's writes, so their partitions share a message.
    async fn send_forever(self: Rc<Self>, shard: Rc<Shard>) {
        loop {
            match self.sent_with_producers.get() {
                0 => self.changed.wait().await,
                _ => _ = ring::timer::timeout(PRODUCERS_CHECK_INTERVAL, self.changed.wait()).await,
            }
            self.send(&shard);
        }
    }

    fn send(&self, shard: &Rc<Shard>) {
        (self.with_producers.borrow_mut()).retain(|it| it.is_waiting_for_new_leader());
        let (changes, with_producers) = (self.unsent.take(), self.with_producers.borrow().len());
        if self.sent_with_producers.replace(with_producers) == with_producers && changes.is_empty()
        {
            return;
        }
        let (source, owner) = (self.source, shard.id);
        shard.post_to(self.fetcher, move |there| {
            ReplicaFetcherManager::fetcher(there, source).on_changes(owner, changes, with_producers)
        });
    }

    /// Asks the leader where the partitions continue that cannot be fetched from their position.
    async fn ask_forever(self: Rc<Self>, shard: Rc<Shard>) {
        loop {
            self.needs_offsets.wait().await;
            // A fetcher that has not heard of any partition does not connect.
            self.send(&shard);
            self.find_ranges(&shard).await;
            if !self.tiered.borrow().is_empty() {
                Box::pin(self.skip_tiered(&shard)).await;
            }
        }
    }
}

/// `None` if the log cannot be used.
fn wanted(replica: &FollowedPartition) -> Option<Wanted> {
    Some(Wanted {
        position: replica.partition.fetch_position().ok()?,
        is_throttled: replica.partition.may_pause_fetching(),
        is_catching_up: replica.partition.is_catching_up(),
    })
}
