//! The servers of a cluster: three brokers of one kind, and ZooKeeper or a KRaft controller unless they are the voters.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use generator::admin_client::{BenchAdminClient, BenchTopicSpec};
use generator::clock::Nanos;
use generator::{BenchError, IoErrorContextExt, Result};
use rustix::process::Signal;

use crate::broker::{
    BenchBroker, BenchBrokerBinaryAndSettings, BenchBrokerExtraConfig, BenchClusterMemberConfig,
    BenchMetadataAddress, free_address,
};
use crate::cluster_requests::{ClusterRequests, PartitionLeaderStatus};
use crate::kafka_process::{BenchKRaftController, KafkaMajorVersion};
use crate::options::{BrokerComparisonBenchOptions, BrokerComparisonBenchParticipant};
use crate::topic_requests::TopicRequests;
use crate::zookeeper::BenchZooKeeper;

/// The ids of the brokers. The first one starts first, and so is the first controller with ZooKeeper.
pub const BROKERS: [i32; 3] = [1, 2, 3];
/// The timeout for a state of the cluster.
const REACHED_WITHIN: Nanos = Nanos(300_000_000_000);
const POLL_INTERVAL: Nanos = Nanos(200_000_000);
/// Shorter, since the time of a start includes this wait.
const MEMBERSHIP_POLL_INTERVAL: Nanos = Nanos(10_000_000);

/// Which broker leads the partitions of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BenchPartitionLeaderPlacement {
    InTurn,
    Only(i32),
}

/// The process that stores the metadata of a cluster.
pub enum BenchClusterMetadataServer {
    ZooKeeper(BenchZooKeeper),
    KRaft {
        _controller: BenchKRaftController,
    },
    /// The brokers are the controllers too.
    Brokers,
}

/// A running cluster.
pub struct ThreeBrokerBenchCluster {
    /// In the order of their ids.
    pub brokers: Vec<BenchBroker>,
    pub metadata_server: BenchClusterMetadataServer,
    dir: PathBuf,
}

impl ThreeBrokerBenchCluster {
    /// Starts the cluster of a side, with its data in `dir` and more lines of `settings`.
    pub fn start(
        side: BrokerComparisonBenchParticipant,
        options: &BrokerComparisonBenchOptions,
        dir: &Path,
        settings: &str,
    ) -> Result<Self> {
        let dir = dir.join(format!("{}-cluster", side.name()));
        let make = options.make(side)?.expect("a side with brokers");
        let (metadata, metadata_server) = match &make {
            BenchBrokerBinaryAndSettings::Kafka {
                jars,
                settings: overrides,
            } if jars.major == KafkaMajorVersion::Four => {
                // The controller decides on sessions, elections and the defaults of topics.
                let settings = format!("{settings}{}\n", overrides.join("\n"));
                let controller =
                    BenchKRaftController::start(jars, &dir.join("controller"), &settings)?;
                let address = BenchMetadataAddress::KRaftController(controller.address);
                (
                    address,
                    BenchClusterMetadataServer::KRaft {
                        _controller: controller,
                    },
                )
            }
            _ if side.has_kraft_controller() => {
                let jars = options.kafka_jars(KafkaMajorVersion::Three)?;
                let controller =
                    BenchKRaftController::start(&jars, &dir.join("controller"), settings)?;
                let address = BenchMetadataAddress::KRaftController(controller.address);
                (
                    address,
                    BenchClusterMetadataServer::KRaft {
                        _controller: controller,
                    },
                )
            }
            _ => {
                let jars = options.kafka_jars(KafkaMajorVersion::Three)?;
                let zookeeper = BenchZooKeeper::start(&jars, &dir.join("zookeeper"))?;
                let address = BenchMetadataAddress::ZooKeeper(zookeeper.address);
                (address, BenchClusterMetadataServer::ZooKeeper(zookeeper))
            }
        };
        let mut cluster = Self {
            brokers: Vec::new(),
            metadata_server,
            dir,
        };
        for id in BROKERS {
            let additions = member(id, metadata, settings);
            let dir = cluster.dir.join(id.to_string());
            let placement = options.server_placement();
            let broker = BenchBroker::start_with(&make, &additions, &dir, placement)?;
            cluster.brokers.push(broker);
            cluster.controller()?;
        }
        Ok(cluster)
    }

    /// Like [`ThreeBrokerBenchCluster::start`], with brokers that are the voters of a static quorum. Also returns when
    /// their processes were started. `route` gives the address at which a controller listener is reached.
    pub fn start_combined(
        side: BrokerComparisonBenchParticipant,
        options: &BrokerComparisonBenchOptions,
        dir: &Path,
        settings: &str,
        route: impl Fn(SocketAddr) -> Result<SocketAddr>,
    ) -> Result<(Self, Nanos)> {
        let make = options.make(side)?.expect("a side with brokers");
        let mut cluster = Self {
            brokers: Vec::new(),
            metadata_server: BenchClusterMetadataServer::Brokers,
            dir: dir.join(format!("{}-quorum", side.name())),
        };
        let listeners = [free_address()?, free_address()?, free_address()?];
        let voters = [
            route(listeners[0])?,
            route(listeners[1])?,
            route(listeners[2])?,
        ];
        let prepared = BROKERS.map(|id| {
            let metadata = BenchMetadataAddress::Voters(voters, listeners[id as usize - 1]);
            let member = member(id, metadata, settings);
            make.prepare(&member, &cluster.dir.join(id.to_string()))
        });
        let begun = Nanos::now();
        for broker in prepared {
            cluster
                .brokers
                .push(broker?.spawn(options.server_placement())?);
        }
        for broker in &mut cluster.brokers {
            broker.wait_for_response()?;
        }
        cluster.controller()?;
        Ok((cluster, begun))
    }

    /// The process ids of the brokers.
    pub fn pids(&self) -> Vec<u32> {
        self.brokers.iter().map(BenchBroker::pid).collect()
    }

    pub fn broker_mut(&mut self, id: i32) -> &mut BenchBroker {
        &mut self.brokers[id as usize - 1]
    }

    /// Connects to the broker with this id.
    pub fn connect(&self, id: i32) -> Result<BenchAdminClient> {
        BenchAdminClient::connect_to(self.brokers[id as usize - 1].address)
    }

    /// The id of the controller, once it knows all brokers. With KRaft it is the first broker, which forwards requests.
    pub fn controller(&self) -> Result<i32> {
        let is_kraft = !matches!(
            self.metadata_server,
            BenchClusterMetadataServer::ZooKeeper(_)
        );
        let controls = |id: i32, named: i32| id == if is_kraft { BROKERS[0] } else { named };
        let knows_all = |id: &i32| {
            let known = self.connect(*id).and_then(|mut it| it.membership());
            known.is_ok_and(|it| {
                controls(*id, it.controller) && it.brokers.len() == self.brokers.len()
            })
        };
        reach(
            "a controller knows all brokers",
            MEMBERSHIP_POLL_INTERVAL,
            || BROKERS.into_iter().take(self.brokers.len()).find(knows_all),
        )
    }

    /// Creates a topic with a replica on each broker, and waits until all know its leaders.
    pub fn create(
        &self,
        name: &str,
        partitions: u32,
        leaders: BenchPartitionLeaderPlacement,
    ) -> Result<()> {
        let replicas = |partition: u32| {
            let mut brokers = BROKERS.to_vec();
            brokers.rotate_left(match leaders {
                BenchPartitionLeaderPlacement::InTurn => partition as usize % BROKERS.len(),
                BenchPartitionLeaderPlacement::Only(id) => id as usize - 1,
            });
            // Both followers take over partitions of a leader that fails.
            brokers[1..].rotate_left(partition as usize % 2);
            brokers
        };
        self.connect(self.controller()?)?
            .create_topic(&BenchTopicSpec {
                name: name.to_owned(),
                partitions,
                replication_factor: BROKERS.len() as i16,
                replicas: (0..partitions).map(replicas).collect(),
                settings: Vec::new(),
            })?;
        BROKERS
            .into_iter()
            .try_for_each(|id| self.connect(id)?.topic(name).map(drop))
    }

    /// Deletes a topic, and waits until its files are removed.
    pub fn delete(&self, topic: &str) -> Result<()> {
        self.connect(self.controller()?)?.delete_topic(topic)?;
        let mut brokers = self.brokers.iter();
        brokers.try_for_each(|broker| broker.wait_for_removal(topic))
    }

    /// Waits until all brokers say that all replicas are in sync.
    pub fn wait_until_in_sync(&self) -> Result<()> {
        reach("all replicas are in sync", POLL_INTERVAL, || {
            self.all_say(|it| it.is_in_sync).then_some(())
        })
    }

    /// Waits until all replicas are in sync, and has the preferred ones elected.
    pub fn restore_leaders(&self) -> Result<()> {
        self.wait_until_in_sync()?;
        let controller = self.controller()?;
        reach("the preferred replicas lead", POLL_INTERVAL, || {
            let mut controller = self.connect(controller).ok()?;
            controller.elect_preferred_leaders().ok()?;
            self.all_say(|it| it.is_in_sync && it.is_preferred)
                .then_some(())
        })
    }

    /// Ends the servers and deletes their data.
    pub fn remove(self) -> Result<()> {
        let dir = self.dir.clone();
        drop(self);
        std::fs::remove_dir_all(&dir).context(format!("removing {}", dir.display()))
    }

    fn all_say(&self, is_met: fn(&PartitionLeaderStatus) -> bool) -> bool {
        BROKERS.into_iter().all(|id| {
            let partitions = self.connect(id).and_then(|mut it| it.leaderships());
            partitions.is_ok_and(|all| !all.is_empty() && all.iter().all(is_met))
        })
    }
}

impl Drop for ThreeBrokerBenchCluster {
    fn drop(&mut self) {
        // A controlled shutdown would only take time.
        for broker in &mut self.brokers {
            broker.process.signal(Signal::KILL);
        }
    }
}

fn member(id: i32, metadata: BenchMetadataAddress, settings: &str) -> BenchBrokerExtraConfig {
    BenchBrokerExtraConfig {
        cluster: Some(BenchClusterMemberConfig { id, metadata }),
        listeners: Vec::new(),
        settings: settings.to_owned(),
    }
}

/// Calls `probe` with pauses until it returns a value. Errors of brokers are expected while a cluster changes.
pub fn reach<T>(what: &str, pause: Nanos, mut probe: impl FnMut() -> Option<T>) -> Result<T> {
    let begun = Nanos::now();
    while begun.elapsed() < REACHED_WITHIN {
        if let Some(value) = probe() {
            return Ok(value);
        }
        pause.pause();
    }
    let doing = format!("waiting until {what}");
    Err(BenchError::timed_out(doing, REACHED_WITHIN))
}
