//! Asks the brokers for their disks, sizes and traffic, has `controller::balance` plan with them, and prints what that
//! plan changes.

use std::collections::{BTreeMap, BTreeSet};

use client::join::join;
use client::{
    ClientResult, ClientTopicPartition, ToolClientError, ToolClusterClient, note, terminal,
};
use controller::balance::{
    self, Broker, Cluster, Disk, Load, Partition, Plan, Replica, Role, Scope,
};
use indicatif::BinaryBytes;
use protocol::messages::describe_log_dirs::DescribeLogDirsRequest;
use status::traffic::{Query, Traffic};

use super::json_files::ReassignmentJsonFile;
use super::log_dir_moves::TopicPartitionReplica;
use super::plural;
use super::requests::{CurrentReplicaAssignment, ReplicasByPartition};
use crate::clock::now_millis;
use crate::cluster_traffic::Brokers;
use crate::table::{NOTHING, TextTable};
use crate::tool_error::{ToolError, ToolResult};

/// A cluster as the planner takes it, with the names of what is in it.
pub struct Measured {
    pub cluster: Cluster,
    ids: Vec<i32>,
    /// The log directories of each broker.
    paths: Vec<Vec<String>>,
    partitions: Vec<ClientTopicPartition>,
}

impl Measured {
    /// The brokers and replicas, without sizes and traffic. Brokers that do not run take no replicas.
    pub fn without_sizes(
        racks: &BTreeMap<i32, Option<String>>,
        replicas: &ReplicasByPartition,
        leaving: &BTreeSet<i32>,
    ) -> Measured {
        let ids = BTreeSet::from_iter(replicas.values().flatten().chain(racks.keys()).copied());
        let ids = Vec::from_iter(ids);
        let broker = |id: &i32| Broker {
            rack: racks.get(id).cloned().flatten(),
            role: match (leaving.contains(id), racks.contains_key(id)) {
                (true, _) => Role::Leaving,
                (false, true) => Role::Open,
                (false, false) => Role::Closed,
            },
            disks: Vec::new(),
        };
        let replica = |id: &i32| Replica {
            broker: ids.partition_point(|it| it < id),
            disk: None,
        };
        let partitions = replicas.values().map(|it| Partition {
            replicas: it.iter().map(replica).collect(),
            ..Partition::default()
        });
        Measured {
            cluster: Cluster {
                brokers: ids.iter().map(broker).collect(),
                partitions: partitions.collect(),
            },
            paths: vec![Vec::new(); ids.len()],
            ids,
            partitions: replicas.keys().cloned().collect(),
        }
    }

    pub fn ask(
        client: &mut ToolClusterClient,
        current: &CurrentReplicaAssignment,
        leaving: &BTreeSet<i32>,
    ) -> ToolResult<Measured> {
        let mut measured = Measured::without_sizes(&current.racks, &current.replicas, leaving);
        let mut unseen = BTreeSet::from_iter(0..measured.partitions.len());
        for broker in 0..measured.ids.len() {
            if current.is_running(measured.ids[broker]) {
                measured.add_disks(client, broker, &mut unseen)?;
            }
        }
        if let Some(first) = unseen.first() {
            let (count, at) = (unseen.len(), &measured.partitions[*first]);
            note!(
                "WARN No running broker has a log of {count} partition{}, such as {at}. A partition cannot be \
                 copied until it has a leader.",
                plural(count)
            );
        }
        let mut hosts = current.replicas.values().flatten();
        if leaving.is_empty() || hosts.any(|it| leaving.contains(it)) {
            measured.add_traffic(client)?;
        }
        Ok(measured)
    }

    /// A partition has the size of its largest replica, since others may be catching up.
    fn add_disks(
        &mut self,
        client: &mut ToolClusterClient,
        broker: usize,
        unseen: &mut BTreeSet<usize>,
    ) -> ClientResult {
        let request = DescribeLogDirsRequest { topics: None };
        let response = match client.retry_at_broker(self.ids[broker], &request) {
            // It has stopped meanwhile, and counts as one without a usable directory.
            Err(ToolClientError::NoSuchBroker(_)) => Default::default(),
            response => response?,
        };
        ToolClientError::check(response.error_code, None)?;
        let usable = Vec::from_iter(response.results.iter().filter(|it| it.error_code == 0));
        let of_broker = &mut self.cluster.brokers[broker];
        if of_broker.role == Role::Open && usable.iter().all(|it| it.is_cordoned) {
            of_broker.role = Role::Closed;
        }
        // Brokers before Kafka 3.3 do not report the sizes of their disks.
        let has_sizes = usable.iter().all(|it| it.total_bytes > 0);
        for (disk, directory) in usable.into_iter().enumerate() {
            self.paths[broker].push(directory.log_dir.to_string());
            of_broker.disks.extend(has_sizes.then(|| Disk {
                total_bytes: directory.total_bytes.unsigned_abs(),
                used_bytes: directory.total_bytes.abs_diff(directory.usable_bytes),
                is_cordoned: directory.is_cordoned,
            }));
            for topic in &directory.topics {
                for log in topic.partitions.iter().filter(|it| !it.is_future_key) {
                    let at = ClientTopicPartition::new(topic.name.as_ref(), log.partition_index);
                    let Ok(index) = self.partitions.binary_search(&at) else {
                        continue;
                    };
                    unseen.remove(&index);
                    let partition = &mut self.cluster.partitions[index];
                    let bytes = u64::try_from(log.partition_size).unwrap_or(0);
                    partition.bytes = partition.bytes.max(bytes);
                    let mut replicas = partition.replicas.iter_mut();
                    if let Some(replica) = replicas.find(|it| it.broker == broker) {
                        replica.disk = has_sizes.then_some(disk);
                    }
                }
            }
        }
        Ok(())
    }

    /// The traffic of the last interval of `chiplog top`. That of only some leaders would mislead the planner.
    fn add_traffic(&mut self, client: &mut ToolClusterClient) -> ClientResult {
        let query = Query {
            tables: true,
            ..Query::at(now_millis())
        };
        let report = Brokers::find(client)?.ask(&query);
        let mut missing = Vec::from_iter(report.missing.iter().map(|it| it.broker));
        missing.retain(|id| client.broker_ids().contains(id));
        if !missing.is_empty() {
            let missing = join(missing, ", ");
            note!(
                "The plan ignores the traffic, because these brokers do not report it: {missing}"
            );
            return Ok(());
        }
        for row in report.sum.tables.partitions {
            let at = row.topic.zip(row.partition);
            let at = at.map(|(topic, index)| ClientTopicPartition::new(topic, index));
            if let Some(index) = at.and_then(|it| self.partitions.binary_search(&it).ok()) {
                let Traffic {
                    bytes_in,
                    bytes_out,
                    ..
                } = row.rates;
                let partition = &mut self.cluster.partitions[index];
                (partition.bytes_in, partition.bytes_out) = (bytes_in as u64, bytes_out as u64);
            }
        }
        Ok(())
    }

    pub fn open_brokers(&self) -> BTreeSet<i32> {
        let all = self.ids.iter().zip(&self.cluster.brokers);
        all.filter(|it| it.1.role == Role::Open)
            .map(|it| *it.0)
            .collect()
    }

    /// Fails unless all replicas of the leaving brokers get another one.
    pub fn plan(&self, scope: Scope) -> ToolResult<Plan> {
        let plan = balance::plan(&self.cluster, scope);
        let Some(&first) = plan.stranded.first() else {
            return Ok(plan);
        };
        let (at, replicas) = (
            &self.partitions[first],
            self.cluster.partitions[first].replicas.len(),
        );
        let all = self.cluster.brokers.iter();
        Err(ToolError::Message(
            match all.filter(|it| it.role != Role::Leaving).count() {
                brokers if brokers < replicas => format!(
                    "Partition {at} has {replicas} replicas, but only {brokers} broker(s) would remain."
                ),
                _ => format!(
                    "No broker can take a replica of partition {at}: each of the others has one, is not running, is \
                     cordoned, or would have a disk that is more than 95% full."
                ),
            },
        ))
    }

    /// The partitions that move, as they are and as they will be. A replica that moves on a broker with several disks
    /// has its directory.
    pub fn files_of(&self, plan: &Plan) -> [ReassignmentJsonFile; 2] {
        let mut files = [(); 2].map(|()| ReassignmentJsonFile::of(BTreeMap::new()));
        for planned in &plan.moves {
            let at = &self.partitions[planned.partition];
            let before = &self.cluster.partitions[planned.partition].replicas;
            let sides = [(before, &planned.replicas), (&planned.replicas, before)];
            for (file, (replicas, others)) in files.iter_mut().zip(sides) {
                let ids = replicas.iter().map(|it| self.ids[it.broker]);
                file.replicas.insert(at.clone(), ids.collect());
                for replica in replicas.iter().filter(|it| !others.contains(it)) {
                    let paths = &self.paths[replica.broker];
                    if let Some(disk) = replica.disk.filter(|_| paths.len() > 1) {
                        let (broker, at) = (self.ids[replica.broker], at.clone());
                        let replica = TopicPartitionReplica { broker, at };
                        file.log_dirs.insert(replica, paths[disk].clone());
                    }
                }
            }
        }
        files
    }

    /// What producers write in a second to the partitions that move, on all their replicas.
    pub fn growth_of(&self, file: &ReassignmentJsonFile) -> u64 {
        let all = self.partitions.iter().zip(&self.cluster.partitions);
        let moving = all.filter(|(at, _)| file.replicas.contains_key(at));
        (moving.map(|(_, it)| it.bytes_in * it.replicas.len() as u64)).sum()
    }

    /// Prints to standard error.
    pub fn print_summary(&self, plan: &Plan) -> ToolResult {
        let columns: [fn(&Load) -> String; 5] = [
            |it| it.replicas.to_string(),
            |it| it.leaders.to_string(),
            |it| BinaryBytes(it.bytes).to_string(),
            |it| format!("{}/s", BinaryBytes(it.traffic)),
            |it| match &it.disks[..] {
                [] => NOTHING.to_owned(),
                disks => join(
                    disks.iter().map(|it| format!("{:.0}%", it.fill() * 100.0)),
                    ",",
                ),
            },
        ];
        let heading = &[
            "Broker",
            "Replicas",
            "Preferred",
            "Size",
            "Traffic",
            "Disks",
        ];
        let mut table = TextTable::new(heading);
        for (id, (before, after)) in self.ids.iter().zip(plan.before.iter().zip(&plan.after)) {
            let changes = columns.map(|it| format!("{} -> {}", it(before), it(after)));
            table.push([id.to_string()].into_iter().chain(changes).collect());
        }
        table.print(false, &mut terminal::stderr())?;
        let (mut bytes, mut copies, mut leaders) = (0u64, 0, 0);
        for planned in &plan.moves {
            let before = &self.cluster.partitions[planned.partition].replicas;
            bytes = bytes.saturating_add(planned.bytes);
            copies += (planned.replicas.iter())
                .filter(|it| !before.contains(it))
                .count();
            leaders += usize::from(planned.replicas[0].broker != before[0].broker);
        }
        note!(
            "The plan copies {} in {copies} replica{}, and changes {leaders} preferred leader{}.",
            BinaryBytes(bytes),
            plural(copies),
            plural(leaders)
        );
        Ok(())
    }
}
