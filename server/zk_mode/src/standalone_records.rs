//! Decides whether to keep records that a broker wrote as a standalone node, before it registers again.
//!
//! They have offsets and leader epochs that the other replicas may have used for other records, so replication
//! would not notice the difference. An in-sync replica has all committed records: the first one that returns
//! becomes the only one in sync and keeps its log. All others set their ends aside. The version of the
//! partition's state decides between brokers that return at the same time.

use std::collections::HashSet;

use controller::zookeeper::{PartitionState, ZnodeContent, ZnodePath, read};
use engine::TopicPartition;
use protocol::ids::{BrokerId, LeaderEpoch};
use zookeeper::{ZkRejectionReason, ZkResult, ZkWriteOp, ZooKeeperClient};

use super::join_cluster::{JoinClusterError, StartupZkSession};

/// Whether a log keeps the records that it received on a standalone node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeepOrDiscardStandaloneRecords {
    /// It is the partition's now, and this epoch is newer than those of all records anywhere.
    Keep(LeaderEpoch),
    /// Other replicas have the partition's records.
    Discard,
    /// The partition has never had a leader in the cluster.
    Unknown,
}

impl StartupZkSession {
    /// Decides on logs, each with its latest epoch, and records the result in the partitions' states.
    pub fn decide_on_return(
        &self,
        me: BrokerId,
        logs: Vec<(TopicPartition, LeaderEpoch)>,
    ) -> Result<Vec<KeepOrDiscardStandaloneRecords>, JoinClusterError> {
        self.with_zookeeper(async move |zookeeper| {
            let brokers = zookeeper.children(&ZnodePath::Brokers).await?;
            let brokers = brokers.into_iter().collect();
            let mut verdicts = Vec::new();
            for (partition, latest) in &logs {
                verdicts.push(decide(zookeeper, &brokers, me, partition, *latest).await?);
            }
            Ok(verdicts)
        })
    }
}

async fn decide(
    zookeeper: &dyn ZooKeeperClient,
    brokers: &HashSet<ZnodePath>,
    me: BrokerId,
    partition: &TopicPartition,
    latest: LeaderEpoch,
) -> ZkResult<KeepOrDiscardStandaloneRecords> {
    let znode = ZnodePath::PartitionState(partition.topic.to_string(), partition.partition);
    loop {
        let Some(stored) = zookeeper.read(&znode).await? else {
            return Ok(KeepOrDiscardStandaloneRecords::Unknown);
        };
        let state = read::<PartitionState>(&znode, &stored.data)?;
        let is_registered = |id| brokers.contains(&ZnodePath::Broker(id));
        let Some((verdict, next)) = next_state(&state, me, latest, is_registered) else {
            return Ok(KeepOrDiscardStandaloneRecords::Discard);
        };
        let step = ZkWriteOp::put(znode.clone(), next.to_bytes(), Some(stored.version));
        match zookeeper.write(vec![step]).await {
            Ok(_) => return Ok(verdict),
            Err(error) if error.rejected() == Some(&ZkRejectionReason::Changed) => {}
            Err(error) => return Err(error),
        }
    }
}

/// The verdict for an in-sync replica, and the state that records it; `None` for any other replica.
fn next_state(
    now: &PartitionState,
    me: BrokerId,
    latest: LeaderEpoch,
    is_registered: impl Fn(BrokerId) -> bool,
) -> Option<(KeepOrDiscardStandaloneRecords, PartitionState)> {
    if !now.isr.contains(&me) {
        return None;
    }
    let mut next = now.clone();
    next.isr.retain(|id| *id != me);
    next.unclean.retain(|id| *id != me);
    if next.isr.iter().any(|id| is_registered(*id)) {
        next.leader = now.leader.filter(|leader| *leader != me);
        next.leader_epoch = now.leader_epoch.next();
        return Some((KeepOrDiscardStandaloneRecords::Discard, next));
    }
    let next = PartitionState {
        leader: None,
        leader_epoch: now.leader_epoch.max(latest).next(),
        isr: vec![me],
        eligible: Vec::new(),
        unclean: Vec::new(),
        ..next
    };
    Some((
        KeepOrDiscardStandaloneRecords::Keep(next.leader_epoch),
        next,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_in_sync_replica_keeps_its_log() {
        let state = |leader: i32, epoch: i32, isr: &str| {
            let json = format!(
                r#"{{"controller_epoch":1,"leader":{leader},"leader_epoch":{epoch},"isr":{isr}}}"#
            );
            PartitionState::parse(json.as_bytes()).unwrap()
        };
        let give_up = KeepOrDiscardStandaloneRecords::Discard;
        let keep = |epoch| {
            Some((
                KeepOrDiscardStandaloneRecords::Keep(LeaderEpoch(epoch)),
                state(-1, epoch, "[1]"),
            ))
        };
        // Broker 1 returns with this epoch in its log, and broker 2 is registered.
        for (now, latest, expected) in [
            (state(2, 5, "[2]"), 4, None),
            (state(-1, 5, "[3]"), 4, None),
            (state(-1, 5, "[1]"), 4, keep(6)),
            (state(3, 5, "[3,1]"), 8, keep(9)),
            (
                state(1, 5, "[1,2]"),
                8,
                Some((give_up, state(-1, 6, "[2]"))),
            ),
            (state(2, 5, "[1,2]"), 5, Some((give_up, state(2, 6, "[2]")))),
        ] {
            let next = next_state(&now, BrokerId(1), LeaderEpoch(latest), |id| id.0 == 2);
            assert_eq!(next, expected, "{now:?}");
        }
    }
}
