//! Which leaders and replicas clients of a listener can reach, for responses that describe partitions.

use std::borrow::Cow;
use std::time::Duration;

use broker::shard::Shard;
use controller::image::{MetadataImage, PartitionImage};
use node::TopicIdPartition;
use node::entropy::random_u64;
use node::state::AdvertisedBrokerAddress;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, Uuid};

/// For this long after its registration in ZooKeeper, a broker expects to learn of a controller.
const FIRST_CONTROLLER_WITHIN: Duration = Duration::from_secs(10);
const PENDING_IMAGE_WAIT_MAX: Duration = Duration::from_millis(200);
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// Waits until a broker that has just joined a ZooKeeper cluster can name the controller and its address. After a
/// response with brokers and without a controller, librdkafka does not ask again before its admin calls time out.
///
/// The listeners cannot stay closed instead, since the controller announces itself through one of them.
pub async fn await_first_controller(shard: &Shard) {
    let Some(member) = shard.node.zk_broker() else {
        return;
    };
    let is_known = || {
        member.kraft_control().is_some()
            || member
                .controller()
                .is_some_and(|id| shard.image().broker(id).is_some())
    };
    while !is_known()
        && member.joined_at.elapsed() < FIRST_CONTROLLER_WITHIN
        && !shard.is_stopping()
    {
        ring::timer::sleep(CHECK_INTERVAL).await;
    }
}

/// Partitions take their roles before their image is current. A client that has noticed a change must not get the former
/// leaders, since it may not ask again for a second. The wait is limited, because that image may also wait for a disk.
pub async fn await_pending_image(shard: &Shard) {
    let deadline = ring::timer::now() + PENDING_IMAGE_WAIT_MAX;
    while shard.is_image_pending.get() && ring::timer::now() < deadline {
        ring::timer::sleep(CHECK_INTERVAL).await;
    }
}

/// The controller in Metadata and DescribeCluster. Clients cannot reach a KRaft controller, so as in Kafka they get
/// a random one of `brokers`, which forwards their requests.
pub fn controller_for_clients(shard: &Shard, brokers: &[AdvertisedBrokerAddress]) -> BrokerId {
    let controller = match shard.node.kraft_control() {
        Some(_) => (random_u64() as usize)
            .checked_rem(brokers.len())
            .map(|at| brokers[at].id),
        None => shard.node.controller(),
    };
    controller.unwrap_or(BrokerId::NONE)
}

/// The brokers that clients can reach.
pub struct BrokersReachableByClients<'a> {
    shard: &'a Shard,
    image: &'a MetadataImage,
    /// Sorted by id.
    brokers: &'a [AdvertisedBrokerAddress],
}

impl<'a> BrokersReachableByClients<'a> {
    /// `brokers` are those of `image` that have an endpoint for the listener.
    pub fn new(
        shard: &'a Shard,
        image: &'a MetadataImage,
        brokers: &'a [AdvertisedBrokerAddress],
    ) -> Self {
        BrokersReachableByClients {
            shard,
            image,
            brokers,
        }
    }

    /// The leader of a partition: LEADER_NOT_AVAILABLE if there is none, LISTENER_NOT_FOUND if it
    /// has no such listener.
    pub fn leader(
        &self,
        key: &TopicIdPartition,
        partition: &PartitionImage,
    ) -> Result<BrokerId, ErrorCode> {
        let leader = partition.leader.ok_or(ErrorCode::LeaderNotAvailable)?;
        let is_own = leader == self.shard.node.broker_id;
        if is_own && (self.shard.node.offline.contains(key) || self.shard.node.is_cut_off()) {
            return Err(ErrorCode::LeaderNotAvailable);
        }
        if self.has(leader) {
            return Ok(leader);
        }
        let broker = self.image.broker(leader);
        Err(match broker.is_some_and(|broker| !broker.fenced) {
            true => ErrorCode::ListenerNotFound,
            false => ErrorCode::LeaderNotAvailable,
        })
    }

    /// Those of the brokers that clients can reach.
    pub fn only<'b>(&self, brokers: &'b [BrokerId]) -> Cow<'b, [BrokerId]> {
        match brokers.iter().all(|broker| self.has(*broker)) {
            true => Cow::Borrowed(brokers),
            false => brokers.iter().copied().filter(|it| self.has(*it)).collect(),
        }
    }

    /// The replicas of a partition that are offline.
    pub fn offline_replicas(&self, key: &TopicIdPartition, partition: &PartitionImage) -> Vec<i32> {
        let me = self.shard.node.broker_id;
        let is_broken = self.shard.node.offline.contains(key);
        if self.is_kraft_cluster() {
            let replicas = partition.replicas.iter().enumerate();
            let offline = replicas.filter(|(at, id)| {
                (is_broken && **id == me) || !self.is_online(**id, partition.directories.get(*at))
            });
            return offline.map(|(_, id)| id.0).collect();
        }
        let others = partition
            .offline_replicas()
            .filter(|id| !is_broken || *id != me);
        let own = is_broken.then_some(me);
        others.chain(own).map(|id| id.0).collect()
    }

    /// Whether the brokers are registered with KRaft controllers.
    pub fn is_kraft_cluster(&self) -> bool {
        self.shard.node.kraft_broker().is_some()
    }

    /// Whether the cluster keeps eligible replicas in Kafka's own fields.
    pub fn has_elr(&self) -> bool {
        self.image.has_elr()
    }

    /// Whether a replica in a KRaft cluster is on a reachable broker, and not in a directory that it has lost.
    fn is_online(&self, broker: BrokerId, directory: Option<&Uuid>) -> bool {
        let registered = self.image.broker(broker).filter(|_| self.has(broker));
        registered.is_some_and(|it| directory.is_none_or(|id| it.has_online_directory(*id)))
    }

    fn has(&self, broker: BrokerId) -> bool {
        let found = self.brokers.binary_search_by_key(&broker, |it| it.id);
        found.is_ok()
    }
}
