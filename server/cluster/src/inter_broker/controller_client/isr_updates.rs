//! Keeps the in-sync replicas of this shard's leaders up to date: checks the lag of followers, passes
//! proposed changes to the metadata shard, which sends them, and applies the controller's responses.

use std::rc::Rc;
use std::time::Duration;

use broker::shard::{METADATA_SHARD, Shard};
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use replication::{CommittedIsr, IsrProposal};

use super::alter_partition::AlterPartitionManager;

/// The pause before a change is sent again on which the controller could not decide.
const PAUSE: Duration = Duration::from_millis(50);

/// Passes changes on for as long as the shard runs.
pub async fn report_forever(shard: Rc<Shard>) {
    let changes = &shard.isr_changes;
    loop {
        let unsent = changes.take_unsent();
        if unsent.is_empty() {
            changes.added.wait().await;
            continue;
        }
        let owner = shard.id;
        shard.post_to(METADATA_SHARD, move |there| {
            if let Some(changes) = there.service::<Option<AlterPartitionManager>>() {
                changes.add(owner, unsent);
            }
        });
    }
}

/// Checks every half of `replica.lag.time.max.ms` whether followers lag too much.
pub async fn check_lag_forever(shard: Rc<Shard>) {
    let lag_max = shard.config.replication.lag_time_max;
    loop {
        ring::timer::sleep(lag_max / 2).await;
        let now = ring::timer::now();
        for partition in shard.partitions() {
            partition.on_replica_progress(|leader| {
                leader.on_lag_check(now, lag_max);
            });
            shard.isr_changes.collect(&partition);
        }
    }
}

/// Applies the controller's response to a change of one of this shard's partitions.
pub fn on_response(
    shard: &Rc<Shard>,
    key: TopicIdPartition,
    change: IsrProposal,
    result: Result<CommittedIsr, ErrorCode>,
) {
    let changes = &shard.isr_changes;
    changes.on_response(&key, &change);
    let Some(partition) = shard.partition(&key) else {
        return;
    };
    match &result {
        Ok(committed) => tracing::info!(
            partition = %partition.name(),
            isr = ?committed.isr.iter().map(|broker| broker.0).collect::<Vec<_>>(),
            "the in-sync replicas of a partition changed"
        ),
        Err(error) => tracing::info!(
            partition = %partition.name(),
            error = error.name(),
            "the controller did not change the in-sync replicas of a partition"
        ),
    }
    partition.on_replica_progress(|leader| {
        // A change may be sent again, and is counted with the response that ends it.
        let is_accepted = result.is_ok() && leader.isr_change() == Some(&change);
        let in_sync_before = leader.isr().len();
        leader.on_isr_response(&change, result);
        if is_accepted {
            let (events, in_sync) = (&shard.node.events, leader.isr().len());
            events
                .isr_shrinks
                .add(usize::from(in_sync < in_sync_before));
            events
                .isr_expands
                .add(usize::from(in_sync > in_sync_before));
        }
    });
    let is_undecided = partition
        .leader()
        .is_ok_and(|it| it.isr_change() == Some(&change));
    if is_undecided {
        let shard = shard.clone();
        ring::spawn(async move {
            ring::timer::sleep(PAUSE).await;
            shard.isr_changes.collect(&partition);
        });
    }
}
