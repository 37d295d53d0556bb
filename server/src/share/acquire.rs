//! Acquires records for a ShareFetch on the shard that owns its marked partitions. Those without records lose their marks.

use std::rc::Rc;
use std::sync::Arc;

use coordinator::share::state::Refusal;
use coordinator::share::window::Demand;

pub use super::partition::Delivery;
use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};
use broker::shard_requests::fetch_records::FirstBatch;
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

/// One fetch's marked partitions on one shard.
pub struct Acquire {
    pub session: Arc<Session>,
    pub settings: Settings,
    pub partitions: Vec<TopicIdPartition>,
    pub budget: Budget,
    /// With fewer bytes than these nothing is acquired.
    pub min_bytes: u64,
}

/// The response to [`Acquire`].
pub struct Acquired {
    pub fetched: Vec<Fetched>,
    /// The bytes that the partitions have, if those are too few.
    pub available_bytes: u64,
    pub budget: Budget,
}

impl ShardRequest for Acquire {
    type Response = Acquired;

    fn serve(mut self, shard: &Rc<Shard>, done: Responder<Acquired>) {
        let shard = shard.clone();
        ring::spawn(async move {
            let (fetched, available_bytes) = self.run(&shard).await;
            done.put(Acquired {
                fetched,
                available_bytes,
                budget: self.budget,
            });
        });
    }
}

impl Acquire {
    async fn run(&mut self, shard: &Rc<Shard>) -> (Vec<Fetched>, u64) {
        let (mut fetched, mut shares) = (Vec::new(), Vec::new());
        for (step, key) in self.partitions.iter().enumerate() {
            match self.open(shard, key) {
                Ok(share) => shares.push(share),
                Err(refusal) => fetched.push((*key, Err(refusal))),
            }
            yield_after(step).await;
        }
        if self.min_bytes > 1
            && fetched.is_empty()
            && let Some(bytes) = self.too_few_bytes(&shares).await
        {
            return (fetched, bytes);
        }
        for (step, share) in shares.iter().enumerate() {
            let budget = &mut self.budget;
            if budget.is_spent() {
                break;
            }
            let acquired = share
                .acquire(&budget.demand, budget.bytes, budget.first_batch)
                .await;
            match acquired.transpose() {
                Some(result) => fetched.push((
                    share.partition.key,
                    result.inspect(|it| budget.spend(it)).map_err(Refusal::from),
                )),
                None => share.wait_for_records(&self.session),
            }
            yield_after(step).await;
        }
        (fetched, 0)
    }

    fn open(
        &self,
        shard: &Rc<Shard>,
        key: &TopicIdPartition,
    ) -> Result<Rc<SharePartition>, Refusal> {
        let share = SharePartitions::open(shard, key, &self.session.group, self.settings)?;
        share.configure(self.settings);
        share.join(&self.session)?;
        Ok(share)
    }

    /// The bytes of the partitions, if they are fewer than `min_bytes`. Further ones are then reported to the session.
    async fn too_few_bytes(&self, shares: &[Rc<SharePartition>]) -> Option<u64> {
        let mut found = 0u64;
        for share in shares {
            // The read that follows returns the error.
            let bytes = share.available_bytes().await.unwrap_or(u64::MAX);
            found = found.saturating_add(bytes);
            match bytes {
                _ if found >= self.min_bytes => return None,
                0 => share.wait_for_records(&self.session),
                _ => share.wait_for_bytes(&self.session),
            }
        }
        Some(found)
    }
}

async fn yield_after(step: usize) {
    if (step + 1).is_multiple_of(PARTITIONS_PER_TURN) {
        ring::yield_now().await;
    }
}
