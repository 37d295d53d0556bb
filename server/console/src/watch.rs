//! What the console remembers of the cluster for all its users: whether the node's metadata is current, and which
//! brokers it has had. Neither needs a right, since every client can learn them from Metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use controller::MetadataImage;
use protocol::ids::BrokerId;
use protocol::messages::describe_quorum::ReplicaState;
use status::MetadataSourceState::{self, Responding, Silent};
use status::{NodeStatus, QuorumReplicas, ShardUnresponsiveError};

use crate::cluster::probe::PROBE_SILENCE_MAX;

/// However many pages are open, the source of the metadata is asked at most this often.
const ASK_INTERVAL: Duration = Duration::from_millis(500);
/// Two failures with more time between them may belong to different outages.
const SAME_OUTAGE_WITHIN: Duration = Duration::from_secs(10);
/// An idle member of the quorum fetches every 500 ms.
const FETCH_SILENCE_MAX: Duration = Duration::from_secs(2);
/// ZooKeeper forgets a broker with its session, whether that has crashed or was removed on purpose.
const GONE_BROKER_KEPT_FOR: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Default)]
pub struct ClusterWatch {
    /// When the source was last asked, and its state at that time.
    source: Mutex<Option<(Instant, MetadataSourceState)>>,
    /// With ZooKeeper: when each broker was last registered.
    seen_brokers: Mutex<BTreeMap<i32, Instant>>,
}

impl ClusterWatch {
    /// A leader from which no majority fetches counts as silent. Blocks.
    pub fn metadata_source(
        &self,
        monitor: &dyn NodeStatus,
    ) -> Result<MetadataSourceState, ShardUnresponsiveError> {
        let called_at = Instant::now();
        let mut last = self.source.lock().expect("lock poisoned");
        if let Some((asked_at, state)) = &*last
            && called_at < *asked_at + ASK_INTERVAL
        {
            return Ok(state.clone());
        }
        let asked_at = Instant::now();
        let known_silence = match &*last {
            Some((at, Silent(time))) if at.elapsed() < SAME_OUTAGE_WITHIN => *time + at.elapsed(),
            _ => Duration::ZERO,
        };
        let state = match monitor.ask_metadata_source(PROBE_SILENCE_MAX)? {
            Responding(quorum) if has_majority(&quorum) => Responding(quorum),
            Responding(_) => Silent(known_silence.max(FETCH_SILENCE_MAX)),
            Silent(time) => Silent(known_silence.max(time)),
        };
        Ok(last.insert((asked_at, state)).1.clone())
    }

    /// The brokers that the node knows, and that are not alive.
    pub fn brokers_down(&self, monitor: &dyn NodeStatus) -> BTreeSet<i32> {
        let Some(image) = monitor.image() else {
            return BTreeSet::new();
        };
        let mut seen = self.seen_brokers.lock().expect("lock poisoned");
        if monitor.config().zookeeper.is_some() {
            seen.extend(image.brokers().map(|it| (it.id.0, Instant::now())));
            seen.retain(|_, at| at.elapsed() < GONE_BROKER_KEPT_FOR);
        }
        let known = image
            .brokers()
            .map(|it| it.id.0)
            .chain(seen.keys().copied());
        let is_down = |id: &i32| image.broker(BrokerId(*id)).is_none_or(|it| it.fenced);
        known.filter(is_down).collect()
    }
}

/// The nodes among `replicas` that have not fetched lately. One whose disk was replaced is listed twice.
pub fn not_fetching(quorum: &QuorumReplicas, replicas: &[ReplicaState]) -> BTreeSet<i32> {
    let now_ms = quorum.voters.iter().map(|it| it.last_fetch_timestamp).max();
    let since_ms = now_ms
        .unwrap_or(0)
        .saturating_sub(FETCH_SILENCE_MAX.as_millis() as i64);
    let mut silent: BTreeSet<i32> = replicas.iter().map(|it| it.replica_id).collect();
    for replica in replicas
        .iter()
        .filter(|it| it.last_fetch_timestamp >= since_ms)
    {
        silent.remove(&replica.replica_id);
    }
    silent
}

/// The live brokers that have not fetched lately. A new leader does not list one that has never reached it.
pub fn brokers_not_fetching(quorum: &QuorumReplicas, image: &MetadataImage) -> BTreeSet<i32> {
    // A combined node follows the metadata as a voter.
    let members = [&quorum.voters[..], &quorum.observers].concat();
    let silent = not_fetching(quorum, &members);
    let is_fetching =
        |id: &i32| !silent.contains(id) && members.iter().any(|it| it.replica_id == *id);
    let brokers = image.brokers();
    let brokers = brokers.filter(|it| !it.fenced && !it.is_migrating_zk_broker);
    let ids = brokers.map(|it| it.id.0);
    ids.filter(|id| !quorum.voters.is_empty() && !is_fetching(id))
        .collect()
}

fn has_majority(quorum: &QuorumReplicas) -> bool {
    quorum.voters.is_empty() || 2 * not_fetching(quorum, &quorum.voters).len() < quorum.voters.len()
}
