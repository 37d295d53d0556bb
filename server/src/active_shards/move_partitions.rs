//! Moves partitions to the active shards, so that no request fails and no task sees a move in progress.
//!
//! 1. Each shard lists its partitions that belong to another one.
//! 2. New Produce requests wait, and the appends to those partitions get their responses.
//! 3. All other requests and the fetchers wait too, and the last writes end.
//! 4. The shards meet at a barrier, until none has a message or a task that is ready.
//! 5. Before any task runs again, they exchange the partitions and take the new table of owners (`shard_moves`).
//!
//! Steps 2 to 4 have deadlines. Safety does not depend on steps 2 and 3: a partition that is still in use stays where it is,
//! and is tried again later.

use std::rc::Rc;
use std::sync::{Arc, Barrier, Mutex};
use std::time::{Duration, Instant};

use broker::partition::Partition;
use broker::shard::pause::Scope;
use broker::shard::{Shard, ShardId};
use broker::shard_moves::{self, Moved};
use logging::rate_limit::LineLimit;
use node::TopicIdPartition;
use protocol::topic_name;
use ring::event::first_of;
use ring::timer;

use super::INTERVAL;
use super::barrier::VotingBarrier;

/// The partitions that leave one shard at a time.
const PARTITIONS_MAX: usize = 2048;
/// The limit of each of the steps 2 to 4 in the first attempts.
const STEP_TIME_MIN: Duration = Duration::from_millis(25);
/// An overloaded node needs longer, so a step may take this part of the time between two attempts.
const RETRY_DELAY_PER_STEP: u32 = 32;
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);
const LOOK_INTERVAL: Duration = Duration::from_micros(250);

/// A shard's result of step 1.
struct List {
    /// The number of its partitions that belong to other shards.
    misplaced: usize,
    /// Those that are worth a pause now, with their new owners.
    leaving: Vec<(TopicIdPartition, ShardId)>,
    is_free: bool,
}

/// By shard.
type Plan = Arc<[List]>;

/// Decides when to look for partitions that have to move.
#[derive(Default)]
pub struct Mover {
    /// The active shards, the number of partitions and the version of the routes, when none had to.
    settled: Option<(usize, usize, u64)>,
    /// The delay and its end, after attempts that have left partitions behind.
    retry: Option<(Duration, Instant)>,
}

/// What the shards share in steps 4 and 5.
struct Exchange {
    plan: Plan,
    idle: VotingBarrier,
    taken: Barrier,
    /// By their new owner.
    moved: Vec<Mutex<Vec<Moved>>>,
}

impl Mover {
    /// Makes one attempt, if that is due.
    pub async fn run(&mut self, shard: &Rc<Shard>, active: usize, partitions: usize) {
        let state = Some((active, partitions, shard.routes_version()));
        if active != shard.node.active_shards() {
            *self = Mover::default();
        }
        if self.settled == state || self.retry.is_some_and(|(_, end)| timer::now() < end) {
            return;
        }
        let delay = self.retry.take().map_or(INTERVAL / 2, |(delay, _)| delay);
        let step_time = STEP_TIME_MIN.max(delay / RETRY_DELAY_PER_STEP);
        let lists = shard
            .on_all(async move |there| List::of(&there, active, step_time))
            .await;
        let misplaced: usize = lists.iter().map(|it| it.misplaced).sum();
        let is_possible =
            lists.iter().all(|it| it.is_free) && lists.iter().any(|it| !it.leaving.is_empty());
        let moved = match is_possible {
            true => attempt(shard, lists.into(), step_time).await,
            false => 0,
        };
        self.settled = state.filter(|_| misplaced == 0);
        if moved < misplaced.min(PARTITIONS_MAX / 2) {
            self.retry = Some((RETRY_DELAY_MAX.min(2 * delay), timer::now() + delay));
            if delay == RETRY_DELAY_MAX {
                report_remaining(misplaced - moved);
            }
        }
    }
}

impl List {
    fn of(shard: &Shard, active: usize, step_time: Duration) -> List {
        let all = shard.partitions().into_iter();
        let keys = all.filter_map(|it| (!topic_name::is_internal(&it.topic)).then_some(it.key));
        let owners = keys.map(|key| (key, ShardId(shard.home(&key).0 % active)));
        let mut leaving = Vec::from_iter(owners.filter(|(_, to)| *to != shard.id));
        let misplaced = leaving.len();
        // Other partitions must not pause for a stalled disk or a dead follower.
        let is_quick = |it: Rc<Partition>| it.waiting_for(timer::now()) < step_time;
        leaving.retain(|(key, _)| shard_moves::movable(shard, key).is_some_and(is_quick));
        leaving.truncate(PARTITIONS_MAX);
        List {
            misplaced,
            leaving,
            is_free: is_free(shard),
        }
    }
}

/// The tasks that create and close logs rely on the owners of all partitions.
fn is_free(shard: &Shard) -> bool {
    shard.log_creation.task_count() == 0 && !shard.is_stopping()
}

/// Takes steps 2 to 5, and returns the number of partitions that have moved.
async fn attempt(shard: &Rc<Shard>, plan: Plan, step_time: Duration) -> usize {
    static LINES: LineLimit = LineLimit::few();
    let began = Instant::now();
    let end = began + 3 * step_time;
    shard
        .on_all(async move |there| begin_pause(there, end))
        .await;
    for (step, scope) in [(1, Scope::Produce), (2, Scope::All)] {
        let (plan, deadline) = (plan.clone(), began + step * step_time);
        shard
            .on_all(async move |there| drain(&there, &plan, scope, deadline).await)
            .await;
    }
    let exchange = Arc::new(Exchange {
        plan,
        idle: VotingBarrier::new(shard.count(), Instant::now() + step_time),
        taken: Barrier::new(shard.count()),
        moved: shard.ids().map(|_| Mutex::default()).collect(),
    });
    let moved = shard.on_all(async move |there| {
        let moved = exchange.run(&there).await;
        there.pause.set(Scope::Nothing);
        moved
    });
    let moved: usize = moved.await.into_iter().flatten().sum();
    if let Some(more) = LINES.due(moved > 0) {
        let paused_ms = began.elapsed().as_millis();
        match moved {
            0 => tracing::info!(
                paused_ms,
                "partitions are in use, and move to other shards later{more}"
            ),
            partitions => tracing::info!(
                partitions,
                paused_ms,
                "moved partitions to other shards{more}"
            ),
        }
    }
    moved
}

/// The pause ends by itself, since another shard may not respond.
fn begin_pause(shard: Rc<Shard>, end: Instant) {
    shard.pause.set(Scope::Produce);
    ring::spawn(async move {
        first_of(shard.pause.wait(Scope::Produce), timer::sleep_until(end)).await;
        shard.pause.set(Scope::Nothing);
    });
}

/// Waits until the leaving partitions have no work that ends during a pause of this scope.
async fn drain(shard: &Shard, plan: &Plan, scope: Scope, deadline: Instant) {
    if timer::now() < deadline {
        shard.pause.set(scope);
    }
    let is_busy = |it: Rc<Partition>| match scope {
        Scope::Produce => it.has_appends() && it.leader().is_ok(),
        _ => it.is_writing(),
    };
    for (key, _) in &plan[shard.id.0].leaving {
        while timer::now() < deadline && shard.partition(key).is_some_and(is_busy) {
            timer::sleep(LOOK_INTERVAL).await;
        }
    }
}

impl Exchange {
    /// One shard's part. Returns the number of partitions that have left it, unless the attempt was given up.
    async fn run(&self, shard: &Rc<Shard>) -> Option<usize> {
        loop {
            // Only when all have stopped does a shard know that no further message arrives.
            self.idle.vote(true)?;
            if self
                .idle
                .vote(ring::is_idle() && shard.outbox.backlog() == 0)?
            {
                break;
            }
            ring::yield_to_end_of_turn().await;
        }
        self.idle.vote(is_free(shard)).filter(|are_all| *are_all)?;
        let mut owners = Vec::new();
        for (key, to) in &self.plan[shard.id.0].leaving {
            if let Some(moved) = shard_moves::take(shard, key) {
                self.moved[to.0].lock().expect("lock poisoned").push(moved);
                owners.push((*key, to.0));
            }
        }
        (shard.node)
            .change_placement(|it| owners.iter().for_each(|(key, to)| it.set_owner(*key, *to)));
        shard.node.events.shard_moves.add(owners.len());
        self.taken.wait();
        let arrived = std::mem::take(&mut *self.moved[shard.id.0].lock().expect("lock poisoned"));
        shard_moves::finish(shard, arrived);
        Some(owners.len())
    }
}

fn report_remaining(partitions: usize) {
    if let Some(more) = logging::repeated::due("partitions stay on their shards".to_owned()) {
        tracing::info!(
            partitions,
            "partitions stay on their shards while they are compacted, flushed, copied, offline or read by a share group, or while a disk or a replica does not respond{more}"
        );
    }
}
