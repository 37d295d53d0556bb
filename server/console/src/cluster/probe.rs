//! Asks each broker for something cheap, to see within seconds which ones do not respond.
//!
//! DescribeLogDirs reaches all shards and disks of a broker. A user who may not send it sends DescribeCluster, since
//! brokers log each request that they deny. Both go over a new connection, which a broker may refuse while it serves the old ones.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use client::{ClientResult, ToolClientError};
use controller::acls::AclOperation;
use protocol::messages::describe_cluster::DescribeClusterRequest;
use protocol::messages::describe_log_dirs::{
    DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeLogDirsResult,
};

use super::WebConsoleClusterAccessContext;
use super::log_dirs::is_full;
use super::replication_progress::LeaderFaults;
use crate::error::WebConsoleApiResult;

/// After this silence a server counts as not responding.
pub const PROBE_SILENCE_MAX: Duration = Duration::from_millis(1500);
/// The node logs a denial even when it is only asked for the user's rights.
const DENIAL_KEPT_FOR: Duration = Duration::from_secs(60);

/// When a session was denied Describe on the cluster, by the browser's address.
#[derive(Default)]
pub struct RecentDenials(Mutex<BTreeMap<Option<IpAddr>, Instant>>);

/// The brokers that the metadata lists as alive, by what is wrong with them.
#[derive(Default)]
pub struct ProbedBrokers {
    pub silent: BTreeSet<i32>,
    pub without_zookeeper: BTreeSet<i32>,
    pub with_offline_directory: BTreeSet<i32>,
    pub with_full_disk: BTreeSet<i32>,
    pub with_stalled_disk: BTreeSet<i32>,
    pub with_unserved_partition: BTreeSet<i32>,
    pub waiting_for_followers: BTreeSet<i32>,
    pub awaited_followers: BTreeSet<i32>,
    /// Those that have responded to all of the check. The others may have any fault.
    pub checked: BTreeSet<i32>,
}

impl WebConsoleClusterAccessContext<'_> {
    /// From a recent snapshot. The user's other calls then leave the silent brokers out.
    pub fn probe_brokers(&self) -> WebConsoleApiResult<Arc<ProbedBrokers>> {
        self.client.snapshots.probe.get_or_load(self, |call| {
            let call = WebConsoleClusterAccessContext {
                silence_max: PROBE_SILENCE_MAX,
                ..call.without_warnings()
            };
            let may_describe = call.may_describe_cluster()?;
            let metadata = self.metadata()?;
            let brokers = call.listener.brokers.keys().map(|id| (*id, ()));
            let results = call.ask_each(brokers, |broker, ()| {
                let directories = call.probe(broker, may_describe)?;
                Ok((directories, call.check_leader(broker, &metadata)?))
            });
            let mut probed = ProbedBrokers::default();
            for (broker, result) in results {
                match result {
                    Ok((directories, faults)) => {
                        if directories.error_code == status::NO_ZOOKEEPER.code() {
                            probed.without_zookeeper.insert(broker);
                        }
                        probed.add_directories(broker, &directories.results);
                        probed.add_leader(broker, faults);
                    }
                    Err(error) if error.is_connection_error() || error.is_unavailable() => {
                        probed.silent.insert(broker);
                    }
                    // A refusal is a response, and leaves the broker unchecked.
                    Err(_) => {}
                }
            }
            Ok(probed)
        })
    }

    pub fn may_describe_cluster(&self) -> ClientResult<bool> {
        let denials = || {
            self.client
                .snapshots
                .denials
                .0
                .lock()
                .expect("lock poisoned")
        };
        denials().retain(|_, at| at.elapsed() < DENIAL_KEPT_FOR);
        if denials().contains_key(&self.browser) {
            return Ok(false);
        }
        let response = self.send_here(&DescribeClusterRequest {
            include_cluster_authorized_operations: true,
            ..Default::default()
        })?;
        ToolClientError::check(response.error_code, response.error_message)?;
        let may = response.cluster_authorized_operations & (1 << AclOperation::Describe as i8) != 0;
        if !may {
            denials().insert(self.browser, Instant::now());
        }
        Ok(may)
    }

    fn probe(
        &self,
        broker: i32,
        may_describe: bool,
    ) -> ClientResult<DescribeLogDirsResponse<'static>> {
        if !may_describe {
            self.send_on_new_connection(broker, &DescribeClusterRequest::default())?;
            return Ok(DescribeLogDirsResponse::default());
        }
        let without_replicas = DescribeLogDirsRequest {
            topics: Some(Vec::new()),
        };
        self.send_on_new_connection(broker, &without_replicas)
    }
}

impl ProbedBrokers {
    fn add_leader(&mut self, broker: i32, faults: LeaderFaults) {
        if faults.has_unserved {
            self.with_unserved_partition.insert(broker);
        }
        if !faults.awaited_followers.is_empty() {
            self.waiting_for_followers.insert(broker);
        }
        self.awaited_followers.extend(faults.awaited_followers);
    }

    fn add_directories(&mut self, broker: i32, directories: &[DescribeLogDirsResult<'_>]) {
        for directory in directories {
            self.checked.insert(broker);
            if directory.error_code != 0 {
                self.with_offline_directory.insert(broker);
            } else if directory.total_bytes > 0 && directory.usable_bytes < 0 {
                self.with_stalled_disk.insert(broker);
            } else if is_full(directory) {
                self.with_full_disk.insert(broker);
            }
        }
    }
}
