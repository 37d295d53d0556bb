//! Recovers a ZooKeeper that was lost or restored from a backup, while all brokers are stopped. Each broker reports
//! its logs there. The last one writes what `controller::zookeeper::recover_from_logs` decides, and removes the reports.
//!
//! No broker starts while reports exist. Every step can be repeated after an interruption.

use std::collections::{BTreeMap, BTreeSet};

use controller::zk_broker::WrongOrStaleZooKeeperError;
use controller::zookeeper::recover_from_logs::{
    TopicMetadataBeforeZkRebuild, recover_producer_ids, recover_topic,
};
use controller::zookeeper::{
    ClusterId, ConfigEntity, PartitionState, ProducerIdBlock, TopicAssignment,
    ZkRebuildLogInventory, ZkRebuildReplicaLogSummary, ZkRestoreDetectionCounter, ZnodeContent,
    ZnodePath, read,
};
use node::clock;
use protocol::ids::BrokerId;
use zookeeper::{
    VersionedZnode, ZkRejectionReason, ZkResult, ZkWriteOp, ZooKeeperClient, ZooKeeperError,
    read_all, read_valid,
};

use super::cluster_and_broker_id;
use super::detect_wrong_zookeeper::read_count;

/// The znodes in one write, each with a path of up to 300 bytes, and the concurrent reads.
const ZNODES_AT_ONCE: usize = 500;

/// Each generated id takes a write. An id that is further above the reserved ones was configured.
const GENERATED_IDS_MAX: i32 = 10_000;

/// Why ZooKeeper is not recovered.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ZkMetadataRebuildError {
    /// Their logs would change.
    #[error(
        "brokers are registered in ZooKeeper ({0}): stop all brokers, and wait for their sessions to end \
         (zookeeper.session.timeout.ms). Nothing was changed"
    )]
    BrokersRun(String),
    /// ZooKeeper or another broker belongs to another cluster.
    #[error(
        "{0}. Check zookeeper.connect and log.dirs. If that cluster was created by mistake, remove its znodes. \
         Nothing was changed"
    )]
    OtherCluster(WrongOrStaleZooKeeperError),
    /// ZooKeeper rejected something, or did not respond.
    #[error("{0}. Run the command again")]
    ZooKeeper(#[from] ZooKeeperError),
}

/// The state of a recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZkMetadataRebuildProgress {
    /// These brokers have not reported their logs yet.
    AwaitsBrokers(Vec<BrokerId>),
    /// Brokers can be started.
    Complete {
        /// What the operator has to know about topics.
        notes: Vec<String>,
    },
}

/// Rejects a ZooKeeper that is in use, or that has another cluster.
pub async fn check_unused(
    zookeeper: &dyn ZooKeeperClient,
    cluster_id: &str,
) -> Result<(), ZkMetadataRebuildError> {
    if let Some(found) = cluster_and_broker_id::read_cluster_id(zookeeper).await?
        && found != cluster_id
    {
        let own = cluster_id.to_owned();
        let mismatch = WrongOrStaleZooKeeperError::OtherCluster { own, found };
        return Err(ZkMetadataRebuildError::OtherCluster(mismatch));
    }
    let registered = zookeeper.children(&ZnodePath::Brokers).await?;
    let registered: Vec<_> = registered.iter().map(ZnodePath::to_string).collect();
    match registered.is_empty() {
        true => Ok(()),
        false => Err(ZkMetadataRebuildError::BrokersRun(registered.join(", "))),
    }
}

/// Keeps ZooKeeper from generating the id of one of `brokers` again. Generated ids are above `reserved_max`.
pub async fn skip_broker_ids(
    zookeeper: &dyn ZooKeeperClient,
    brokers: &[BrokerId],
    reserved_max: i32,
) -> ZkResult<()> {
    let generated = brokers.iter().map(|id| id.0.saturating_sub(reserved_max));
    let count = generated.filter(|count| *count <= GENERATED_IDS_MAX).max();
    let sequence = zookeeper.read(&ZnodePath::BrokerSequence).await?;
    for _ in sequence.map_or(0, |it| it.version)..count.unwrap_or(0) {
        cluster_and_broker_id::generate_broker_id(zookeeper, reserved_max).await?;
    }
    Ok(())
}

/// Adds the report of broker `me`, and completes the recovery if all `brokers` have reported.
pub async fn report(
    zookeeper: &dyn ZooKeeperClient,
    me: BrokerId,
    own: &ZkRebuildLogInventory,
    brokers: &[BrokerId],
) -> Result<ZkMetadataRebuildProgress, ZkMetadataRebuildError> {
    write_report(zookeeper, me, own).await?;
    let parts = zookeeper.children(&ZnodePath::Recovery).await?;
    let mut awaited = brokers.to_vec();
    awaited.retain(|id| !parts.contains(&ZnodePath::LogReport(*id, 0)));
    if !awaited.is_empty() {
        return Ok(ZkMetadataRebuildProgress::AwaitsBrokers(awaited));
    }
    let mut counts = BTreeMap::new();
    let mut topics: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for znode in &parts {
        let (ZnodePath::LogReport(broker, _), Some(stored)) = (znode, zookeeper.read(znode).await?)
        else {
            continue;
        };
        let part: ZkRebuildLogInventory =
            read(znode, &stored.data).map_err(ZooKeeperError::from)?;
        if brokers.contains(broker) {
            counts.insert(*broker, part.change_count);
            for log in part.logs {
                let logs = topics.entry(log.topic.clone()).or_default();
                logs.push((*broker, log));
            }
        }
    }
    let mut notes = Vec::new();
    for (name, logs) in &topics {
        write_topic(zookeeper, name, logs, &mut notes).await?;
    }
    write_counters(zookeeper, &counts).await?;
    // One write, or an interruption could leave a part of the reports.
    let znodes = parts.into_iter().chain([ZnodePath::Recovery]);
    let removal = znodes.map(ZkWriteOp::Delete);
    zookeeper.write(removal.collect()).await?;
    Ok(ZkMetadataRebuildProgress::Complete { notes })
}

/// The first report gives an empty ZooKeeper the id of the cluster, so that no broker of another cluster reports.
async fn write_report(
    zookeeper: &dyn ZooKeeperClient,
    me: BrokerId,
    own: &ZkRebuildLogInventory,
) -> ZkResult<()> {
    zookeeper
        .create_parents(&ZnodePath::LogReport(me, 0))
        .await?;
    zookeeper.create_parents(&ZnodePath::ClusterId).await?;
    let cluster_id = ClusterId(own.cluster_id.clone());
    put_all(
        zookeeper,
        vec![(ZnodePath::ClusterId, cluster_id.to_bytes())],
    )
    .await?;
    cluster_and_broker_id::create_znodes(zookeeper).await?;
    let mut earlier = zookeeper.children(&ZnodePath::Recovery).await?;
    earlier.retain(|znode| matches!(znode, ZnodePath::LogReport(id, _) if *id == me));
    if !earlier.is_empty() {
        let removal = earlier.into_iter().map(ZkWriteOp::Delete);
        zookeeper.write(removal.collect()).await?;
    }
    let parts = (1..).zip(own.logs.chunks(ZkRebuildLogInventory::LOGS_MAX));
    for (number, logs) in parts.chain([(0, &[][..])]) {
        let part = ZkRebuildLogInventory {
            cluster_id: own.cluster_id.clone(),
            change_count: own.change_count,
            logs: logs.to_vec(),
        };
        let create = ZkWriteOp::put(ZnodePath::LogReport(me, number), part.to_bytes(), None);
        zookeeper.write(vec![create]).await?;
    }
    Ok(())
}

/// The topic's own znode is written after its settings, so that a repetition still knows that they are needed.
async fn write_topic(
    zookeeper: &dyn ZooKeeperClient,
    name: &str,
    logs: &[(BrokerId, ZkRebuildReplicaLogSummary)],
    notes: &mut Vec<String>,
) -> ZkResult<()> {
    let stored = read_topic(zookeeper, name).await?;
    let topic = recover_topic(name, stored.as_ref(), logs);
    let mut znodes = Vec::new();
    if let Some(settings) = &topic.settings {
        let entity = ConfigEntity::Topic(name.to_owned());
        znodes.push((ZnodePath::Config(entity), settings.to_bytes()));
        let listed = settings.0.iter();
        let listed = listed.map(|(key, value)| format!("{key}={value}"));
        notes.push(format!(
            "{name} was not in ZooKeeper, and its settings are not known. It has {}",
            listed.collect::<Vec<_>>().join(", ")
        ));
    }
    znodes.push((
        ZnodePath::Topic(name.to_owned()),
        topic.assignment.to_bytes(),
    ));
    znodes.push((ZnodePath::Partitions(name.to_owned()), Vec::new()));
    for (index, state) in &topic.states {
        znodes.push((ZnodePath::Partition(name.to_owned(), *index), Vec::new()));
        let znode = ZnodePath::PartitionState(name.to_owned(), *index);
        znodes.push((znode, state.to_bytes()));
    }
    put_all(zookeeper, znodes).await?;
    let deletion = ZkWriteOp::Delete(ZnodePath::DeletedTopic(name.to_owned()));
    match zookeeper.write(vec![deletion]).await {
        Ok(_) => notes.push(format!("{name} was marked for deletion, and is kept")),
        Err(error) if error.rejected() == Some(&ZkRejectionReason::Missing) => {}
        Err(error) => return Err(error),
    }
    notes.extend(topic.with_other_id.iter().map(|broker| {
        format!("{name}: broker {broker} has logs of another topic with this name, and will rename them to -stray")
    }));
    Ok(())
}

/// A znode that cannot be understood counts as missing.
async fn read_topic(
    zookeeper: &dyn ZooKeeperClient,
    name: &str,
) -> ZkResult<Option<TopicMetadataBeforeZkRebuild>> {
    let znode = ZnodePath::Topic(name.to_owned());
    let Some(assignment) = read_valid::<TopicAssignment>(zookeeper, &znode).await? else {
        return Ok(None);
    };
    let states = assignment.partitions.iter();
    let states = states.map(|(index, _)| ZnodePath::PartitionState(name.to_owned(), *index));
    let mut leader_epochs = BTreeMap::new();
    let take = |znode: &ZnodePath, stored: VersionedZnode| {
        if let (ZnodePath::PartitionState(_, index), Ok(state)) =
            (znode, PartitionState::parse(&stored.data))
        {
            leader_epochs.insert(*index, state.leader_epoch);
        }
    };
    read_all(zookeeper, ZNODES_AT_ONCE, states.collect(), take).await?;
    Ok(Some(TopicMetadataBeforeZkRebuild {
        assignment,
        leader_epochs,
    }))
}

/// Raises the producer ids, and the change counts with which the brokers accept this ZooKeeper.
async fn write_counters(
    zookeeper: &dyn ZooKeeperClient,
    counts: &BTreeMap<BrokerId, ZkRestoreDetectionCounter>,
) -> ZkResult<()> {
    let stored = read_valid::<ProducerIdBlock>(zookeeper, &ZnodePath::ProducerIds).await?;
    let block = recover_producer_ids(stored.as_ref(), clock::now_ms());
    let mut znodes = vec![
        (ZnodePath::ProducerIds, block.to_bytes()),
        (ZnodePath::ChangeCounts, Vec::new()),
    ];
    for (broker, count) in counts {
        let count = read_count(zookeeper, *broker).await?.max(*count);
        znodes.push((ZnodePath::ChangeCount(*broker), count.to_bytes()));
    }
    put_all(zookeeper, znodes).await
}

/// Creates or replaces znodes, in their order.
async fn put_all(
    zookeeper: &dyn ZooKeeperClient,
    znodes: Vec<(ZnodePath, Vec<u8>)>,
) -> ZkResult<()> {
    for together in znodes.chunks(ZNODES_AT_ONCE) {
        let reads = together.iter().map(|(znode, _)| zookeeper.read(znode));
        let mut steps = Vec::new();
        for ((znode, data), found) in together.iter().zip(reads.collect::<Vec<_>>()) {
            let version = found.await?.map(|it| it.version);
            steps.push(ZkWriteOp::put(znode.clone(), data.clone(), version));
        }
        zookeeper.write(steps).await?;
    }
    Ok(())
}

/// The brokers that have reported their logs, if a recovery has begun.
pub async fn reported(zookeeper: &dyn ZooKeeperClient) -> ZkResult<Option<BTreeSet<BrokerId>>> {
    if zookeeper.read(&ZnodePath::Recovery).await?.is_none() {
        return Ok(None);
    }
    let parts = zookeeper.children(&ZnodePath::Recovery).await?;
    let brokers = parts.into_iter().filter_map(|znode| match znode {
        ZnodePath::LogReport(broker, 0) => Some(broker),
        _ => None,
    });
    Ok(Some(brokers.collect()))
}
