//! A producer that finds out when partitions accept writes. It looks for new leaders after milliseconds, so that
//! the brokers are measured and not a client's back-off.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::thread;

use generator::Result;
use generator::admin_client::BenchAdminClient;
use generator::clock::Nanos;

use crate::cluster::{BROKERS, ThreeBrokerBenchCluster, reach};
use crate::cluster_requests::{ClusterRequests, PartitionName};

/// The pause between two attempts is 5 ms and 5 µs for each partition of the cluster, because describing them
/// takes processor time from the brokers. It limits the precision: 10 ms with 1,000 partitions.
const PAUSE: Nanos = Nanos(5_000_000);
const PAUSE_PER_PARTITION: Nanos = Nanos(5_000);
/// The partitions that are written to continuously. All of 1,000 would saturate a small machine.
const SAMPLE_MAX: usize = 20;
/// Kafka checks all partitions of a waiting request whenever one of them is replicated. A request for 10,000 outlasts its
/// timeout that way, and would measure those checks.
const REQUEST_PARTITIONS_MAX: usize = 1_000;

/// A producer for all partitions of a cluster.
pub struct PartitionWriteAvailabilityProbe {
    /// For each broker enough connections to write to all partitions at once. A connection has one request at a time.
    links: BTreeMap<i32, Vec<AvailabilityProbeBrokerConnection>>,
    /// The id of the broker whose metadata is used to find the leaders.
    informant: i32,
    leaders: BTreeMap<PartitionName, i32>,
    is_outdated: bool,
}

/// A connection that is opened again after an error.
struct AvailabilityProbeBrokerConnection {
    address: SocketAddr,
    connection: Option<BenchAdminClient>,
}

impl PartitionWriteAvailabilityProbe {
    /// Writes to all partitions once. The broker `informant` must run whenever the probe is used.
    pub fn start(cluster: &ThreeBrokerBenchCluster, informant: i32) -> Result<Self> {
        let partitions = cluster.connect(informant)?.leaderships()?.into_iter();
        let requests = partitions.len().div_ceil(REQUEST_PARTITIONS_MAX).max(1);
        let links = cluster.brokers.iter().map(|broker| {
            let link = |_| AvailabilityProbeBrokerConnection {
                address: broker.address,
                connection: None,
            };
            (0..requests).map(link).collect()
        });
        let mut probe = Self {
            links: BROKERS.into_iter().zip(links).collect(),
            informant,
            leaders: partitions.map(|it| (it.partition, it.leader)).collect(),
            is_outdated: false,
        };
        probe.write_to_all()?;
        Ok(probe)
    }

    /// Writes until each partition has acknowledged a record, and returns that time.
    pub fn write_to_all(&mut self) -> Result<Nanos> {
        let mut missing: BTreeSet<_> = self.leaders.keys().cloned().collect();
        reach("all partitions acknowledge a record", self.pause(), || {
            for (partition, _) in self.write(&missing) {
                missing.remove(&partition);
            }
            missing.is_empty().then(Nanos::now)
        })
    }

    /// Writes to evenly spaced partitions until each has acknowledged a record after `is_over` returned true.
    /// Returns the longest time that one of them was without an acknowledgement.
    pub fn longest_gap(&mut self, mut is_over: impl FnMut() -> bool) -> Result<Nanos> {
        // An odd step, because successors alternate between the followers.
        let step = self.leaders.len().div_ceil(SAMPLE_MAX) | 1;
        let sample: BTreeSet<_> = self.leaders.keys().step_by(step).cloned().collect();
        let (begun, mut last, mut longest) = (Nanos::now(), BTreeMap::new(), Nanos(0));
        reach("writes go on without the broker", self.pause(), || {
            let is_over = is_over();
            for (partition, at) in self.write(&sample) {
                let previous = last.insert(partition, at).unwrap_or(begun);
                longest = longest.max(at.since(previous));
            }
            (is_over && !self.is_outdated).then_some(longest)
        })
    }

    /// Sends the requests to all leaders at the same time. Returns the acknowledgements with their times.
    fn write(&mut self, partitions: &BTreeSet<PartitionName>) -> Vec<(PartitionName, Nanos)> {
        if self.is_outdated {
            let informant = self.links.get_mut(&self.informant).expect("a broker's id");
            for known in informant[0].send_request(BenchAdminClient::leaderships) {
                self.leaders.insert(known.partition, known.leader);
            }
        }
        let mut acknowledged = Vec::new();
        thread::scope(|scope| {
            let mut requests = Vec::new();
            for (id, links) in &mut self.links {
                let led = partitions.iter().filter(|it| self.leaders[*it] == *id);
                let led: Vec<_> = led.collect();
                for (led, link) in led.chunks(REQUEST_PARTITIONS_MAX).zip(links) {
                    let led = led.to_vec();
                    let write = move || (link.send_request(|it| it.write_once(&led)), Nanos::now());
                    requests.push(scope.spawn(write));
                }
            }
            for request in requests {
                let (written, at) = request.join().expect("a request does not panic");
                acknowledged.extend(written.into_iter().map(|partition| (partition, at)));
            }
        });
        self.is_outdated = acknowledged.len() < partitions.len();
        acknowledged
    }

    fn pause(&self) -> Nanos {
        PAUSE.plus(Nanos(PAUSE_PER_PARTITION.0 * self.leaders.len() as u64))
    }
}

impl AvailabilityProbeBrokerConnection {
    /// The result of a request; empty if the broker does not respond.
    fn send_request<T>(
        &mut self,
        request: impl FnOnce(&mut BenchAdminClient) -> Result<Vec<T>>,
    ) -> Vec<T> {
        let connection = self.connection.take();
        let connection = connection.map_or_else(|| BenchAdminClient::connect_to(self.address), Ok);
        let response = connection.and_then(|mut connection| {
            let response = request(&mut connection)?;
            self.connection = Some(connection);
            Ok(response)
        });
        response.unwrap_or_default()
    }
}
