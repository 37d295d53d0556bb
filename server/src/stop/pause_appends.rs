//! Pauses the appends of a broker's partitions before it asks for its controlled shutdown.
//!
//! The broker learns of the new leaders only after their election. What it appends until then is lost with acks=1.
//! With acks=all it is rejected although the new leader may have it, and the producer's retry can store it twice.
//! A retry after the restart can even end the producer, since a snapshot has only the last batch of each producer.
//! So new appends wait, and the controller is asked once the earlier ones are committed and the followers know that.
//! A partition rejects the waiting appends when it gets another leader; none of them is stored.
//!
//! Leaderships that were not handed over end after a second pause, while the followers are still connected.

use std::rc::Rc;
use std::time::Duration;

use broker::partition::Partition;
use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};

/// How long the controlled shutdown waits for the followers to fetch the last appends, and then the high watermark.
const FETCHED_WITHIN: Duration = Duration::from_millis(500);
/// How long it waits before that for the sync of a leader without followers.
const SYNCED_WITHIN: Duration = Duration::from_secs(3);
/// How long appends wait for another leader after that. The controller may be unavailable.
const PAUSE_MAX: Duration = Duration::from_secs(2);
const LOOK_INTERVAL: Duration = Duration::from_millis(2);

/// Requests a shard to pause the partitions whose leadership is about to end. It responds when their appends are
/// committed and their followers know that, or have not fetched for [`FETCHED_WITHIN`].
#[derive(Clone, Copy)]
pub(super) enum PauseAppendsShardRequest {
    UntilElection,
    ThenStepDown,
}

impl ShardRequest for PauseAppendsShardRequest {
    type Response = ();

    fn serve(self, shard: &Rc<Shard>, done: Responder<()>) {
        let (shard, mut paused) = (shard.clone(), shard.partitions());
        // A KRaft controller also ends the leadership of the last in-sync replica.
        let ends_all = matches!(self, Self::UntilElection) && shard.node.kraft_control().is_some();
        paused.retain(|it| it.leader().is_ok_and(|it| ends_all || it.isr().len() > 1));
        paused.iter().for_each(|it| it.pause_appends());
        ring::spawn(async move {
            wait_until_committed(&paused).await;
            send_high_watermarks(&paused).await;
            match self {
                Self::UntilElection => {
                    done.put(());
                    resume_later(&paused).await;
                }
                Self::ThenStepDown => {
                    paused.retain(|it| it.leader().is_ok());
                    paused.iter().for_each(|it| shard.step_down(it));
                    done.put(());
                }
            }
        });
    }
}

async fn wait_until_committed(paused: &[Rc<Partition>]) {
    wait_while(paused, Partition::awaits_sync, SYNCED_WITHIN).await;
    if let partitions @ 1.. = wait_while(paused, Partition::has_uncommitted, FETCHED_WITHIN).await {
        tracing::warn!(
            partitions,
            "ending leaderships with uncommitted records: an in-sync replica has not fetched them in {} ms, or the disk has not synced them",
            FETCHED_WITHIN.as_millis()
        );
    }
}

async fn send_high_watermarks(paused: &[Rc<Partition>]) {
    let unsent = paused.iter().filter(|it| it.has_unsent_high_watermark());
    unsent.for_each(|it| it.wake_fetches());
    if let partitions @ 1.. =
        wait_while(paused, Partition::has_unsent_high_watermark, FETCHED_WITHIN).await
    {
        tracing::warn!(
            partitions,
            "an in-sync replica has not fetched the high watermark in {} ms: if it is elected, it hides the last \
             records until min.insync.replicas replicas are in sync",
            FETCHED_WITHIN.as_millis()
        );
    }
}

/// Returns the number of partitions that are still pending after `limit`.
async fn wait_while(
    paused: &[Rc<Partition>],
    is_pending: fn(&Partition) -> bool,
    limit: Duration,
) -> usize {
    let deadline = ring::timer::now() + limit;
    loop {
        let pending = paused.iter().filter(|it| is_pending(it)).count();
        if pending == 0 || ring::timer::now() >= deadline {
            return pending;
        }
        ring::timer::sleep(LOOK_INTERVAL).await;
    }
}

async fn resume_later(paused: &[Rc<Partition>]) {
    ring::timer::sleep(PAUSE_MAX).await;
    if let partitions @ 1.. = paused.iter().filter(|it| it.leader().is_ok()).count() {
        tracing::warn!(
            partitions,
            "accepting appends again: the controller has not elected other leaders in {} ms",
            PAUSE_MAX.as_millis()
        );
    }
    paused.iter().for_each(|it| it.resume_appends());
}
