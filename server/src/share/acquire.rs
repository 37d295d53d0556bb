//! Acquires records for a ShareFetch on the shard that owns their partitions, or leaves a watcher there.

use std::rc::Rc;
use std::sync::Arc;

use coordinator::share::state::Refusal;
use coordinator::share::window::Demand;

pub use super::partition::Delivery;
use broker::partition::fetch_watcher::FetchWatcher;
use broker::shard::Shard;
use broker::shard::messaging::{ShardRequest, ShardResponseSender};
use broker::shard_requests::fetch_records::FirstBatch;
use broker::shard_requests::fetch_watchers::{FetchWatchers, WakeAfter, watch_for};
use node::TopicIdPartition;
use node::state::share_sessions::Session;

use super::partition::SharePartition;
use super::{Settings, SharePartitions};

/// The partitions that are opened or read before other tasks get a turn.
const PARTITIONS_PER_TURN: usize = 256;

/// A partition with records or an error.
pub type Fetched = (TopicIdPartition, Result<Delivery, Refusal>);

/// What is left of a response. Acquired records cannot be cut off afterwards, so it goes from shard to shard.
#[derive(Clone)]
pub struct Budget {
    pub demand: Demand,
    pub bytes: u32,
    pub first_batch: FirstBatch,
}

impl Budget {
    pub fn is_spent(&self) -> bool {
        self.demand.records_max <= 0 || self.bytes == 0 && self.first_batch == FirstBatch::Limited
    }

    fn spend(&mut self, delivery: &Delivery) {
        let records = delivery
            .acquired
            .iter()
            .map(|it| it.offsets.end - it.offsets.start);
        self.demand.records_max -= records.sum::<i64>();
        self.bytes = self.bytes.saturating_sub(delivery.slice.len());
        self.first_batch = FirstBatch::Limited;
    }
}

/// One fetch's partitions on one shard.
pub struct Acquire {
    pub session: Arc<Session>,
    pub settings: Settings,
    pub partitions: Vec<TopicIdPartition>,
    pub budget: Budget,
    /// With fewer bytes than these nothing is acquired. The watcher stays only if nothing is returned.
    pub watch: Option<WakeAfter>,
}

impl ShardRequest for Acquire {
    type Response = (Vec<Fetched>, Budget);

    fn serve(mut self, shard: &Rc<Shard>, done: ShardResponseSender<Self::Response>) {
        let watcher = self.watch.map(|wake| {
            let watcher = watch_for(shard, wake);
            shard
                .service::<FetchWatchers>()
                .add(wake.fetch, watcher.clone());
            watcher
        });
        let shard = shard.clone();
        ring::spawn(async move {
            let fetched = self.run(&shard, watcher).await;
            if let Some(wake) = self.watch.filter(|_| !fetched.is_empty()) {
                shard.service::<FetchWatchers>().cancel(wake.fetch);
            }
            done.put((fetched, self.budget));
        });
    }
}

impl Acquire {
    async fn run(&mut self, shard: &Rc<Shard>, watcher: Option<Rc<FetchWatcher>>) -> Vec<Fetched> {
        let (mut fetched, mut shares) = (Vec::new(), Vec::new());
        for (step, key) in self.partitions.iter().enumerate() {
            match self.open(shard, key) {
                Ok(share) => shares.push(share),
                Err(refusal) => fetched.push((*key, Err(refusal))),
            }
            yield_after(step).await;
        }
        if let Some((watcher, wake)) = watcher.as_ref().zip(self.watch)
            && wake.bytes > 1
            && fetched.is_empty()
            && waits_for_bytes(&shares, &self.session.member, watcher, wake.bytes).await
        {
            return fetched;
        }
        for (step, share) in shares.iter().enumerate() {
            let budget = &mut self.budget;
            if budget.is_spent() {
                break;
            }
            let acquired = share
                .acquire(&budget.demand, budget.bytes, budget.first_batch)
                .await;
            if let Some(result) = acquired.transpose() {
                fetched.push((
                    share.partition.key,
                    result.inspect(|it| budget.spend(it)).map_err(Refusal::from),
                ));
            }
            yield_after(step).await;
        }
        if let Some(watcher) = watcher.filter(|_| fetched.is_empty()) {
            shares
                .iter()
                .for_each(|it| it.watch(&self.session.member, watcher.clone()));
        }
        fetched
    }

    fn open(
        &self,
        shard: &Rc<Shard>,
        key: &TopicIdPartition,
    ) -> Result<Rc<SharePartition>, Refusal> {
        let share = SharePartitions::open(shard, key, &self.session.group, self.settings)?;
        share.settings.set(self.settings);
        share.join(&self.session)?;
        Ok(share)
    }
}

/// Lets the watcher wait for more bytes, and returns whether there are fewer than `needed`.
async fn waits_for_bytes(
    shares: &[Rc<SharePartition>],
    member: &str,
    watcher: &Rc<FetchWatcher>,
    needed: u64,
) -> bool {
    let mut found = 0u64;
    for share in shares {
        // The read that follows returns the error.
        let bytes = share.available_bytes().await.unwrap_or(u64::MAX);
        found = found.saturating_add(bytes);
        match bytes {
            _ if found >= needed => return false,
            0 => share.watch(member, watcher.clone()),
            _ => share.partition.watch(watcher.clone()),
        }
    }
    watcher.found(found);
    true
}

async fn yield_after(step: usize) {
    if (step + 1).is_multiple_of(PARTITIONS_PER_TURN) {
        ring::yield_now().await;
    }
}
