//! Prints the state of a cluster as tables, or as JSON.

use std::io::{self, Write};

use serde_json::{Value, json};

use super::{ClusterReplicationStatus, ClusterStatusBrokerEntry, PartitionReplicationStatus};
use crate::table::{NOTHING, TextTable, or_nothing};
use client::join::join;

/// The replicas of one broker.
#[derive(Default)]
struct BrokerReplicaCounts {
    leads: usize,
    /// Partitions that it leads when all brokers are online and leaders are balanced.
    preferred: usize,
    replicas: usize,
    out_of_sync: usize,
    /// In records, over all partitions; none if one of them is unknown.
    lag: Option<i64>,
}

impl ClusterReplicationStatus {
    fn replica_counts_of(&self, broker: i32) -> BrokerReplicaCounts {
        let mut counts = BrokerReplicaCounts {
            lag: Some(0),
            ..BrokerReplicaCounts::default()
        };
        for partition in &self.partitions {
            counts.leads += usize::from(partition.leader == Some(broker));
            counts.preferred += usize::from(partition.replicas.first() == Some(&broker));
            if partition.replicas.contains(&broker) {
                counts.replicas += 1;
                counts.out_of_sync += usize::from(!partition.in_sync.contains(&broker));
            }
            if let Some(lag) = partition.lags.get(&broker) {
                counts.lag = counts.lag.zip(*lag).map(|(sum, lag)| sum + lag);
            }
        }
        counts
    }

    fn under_replicated(&self) -> impl Iterator<Item = &PartitionReplicationStatus> {
        let partitions = self.partitions.iter();
        partitions.filter(|partition| partition.is_under_replicated())
    }

    fn offline(&self) -> impl Iterator<Item = &PartitionReplicationStatus> {
        let partitions = self.partitions.iter();
        partitions.filter(|partition| partition.leader.is_none())
    }

    pub(super) fn print(&self, with_followers: bool, out: &mut dyn Write) -> io::Result<()> {
        let misplaced = self.partitions.iter().filter(|partition| {
            partition.leader.is_some() && partition.leader != partition.replicas.first().copied()
        });
        writeln!(out, "Controller: {}", or_nothing(self.controller))?;
        writeln!(
            out,
            "Partitions: {}, of these {} under-replicated, {} offline, {} not led by their preferred replica",
            self.partitions.len(),
            self.under_replicated().count(),
            self.offline().count(),
            misplaced.count()
        )?;
        if let Some(demotion) = self.demotion {
            writeln!(out, "Slow: {demotion}")?;
        }
        if let Some(balancer) = self.balancer {
            writeln!(out, "The balancer {balancer}.")?;
            // Once their replicas are replaced, nothing else here shows them.
            for id in &self.absent_voters {
                writeln!(
                    out,
                    "Voter {id} does not follow the quorum. Start it, or retire it."
                )?;
            }
        }
        writeln!(out)?;
        self.print_brokers(out)?;
        let lacking = |partition: &&PartitionReplicationStatus| {
            partition.leader.is_none() || partition.is_under_replicated()
        };
        let mut table = TextTable::new(&["Topic", "Partition", "Leader", "Replicas", "Isr"]);
        for partition in self.partitions.iter().filter(lacking) {
            table.push(vec![
                partition.at.topic.clone(),
                partition.at.partition.to_string(),
                or_nothing(partition.leader),
                join(&partition.replicas, ","),
                join(&partition.in_sync, ","),
            ]);
        }
        print_unless_empty(&table, out)?;
        let mut table = TextTable::new(&["Topic", "Partition", "Follower", "InSync", "Lag"]);
        for partition in &self.partitions {
            for (follower, lag) in &partition.lags {
                let is_in_sync = partition.in_sync.contains(follower);
                if with_followers || !is_in_sync {
                    table.push(vec![
                        partition.at.topic.clone(),
                        partition.at.partition.to_string(),
                        follower.to_string(),
                        is_in_sync.to_string(),
                        or_nothing(*lag),
                    ]);
                }
            }
        }
        print_unless_empty(&table, out)
    }

    fn print_brokers(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = TextTable::new(&[
            "Broker",
            "Address",
            "Rack",
            "Leads",
            "Preferred",
            "Replicas",
            "OutOfSync",
            "Lag",
        ]);
        for ClusterStatusBrokerEntry { id, address } in &self.brokers {
            let counts = self.replica_counts_of(*id);
            let (address, rack) = match address {
                Some((address, rack)) => (address.as_str(), rack.as_deref()),
                None => ("offline", None),
            };
            table.push(vec![
                id.to_string(),
                address.to_owned(),
                rack.unwrap_or(NOTHING).to_owned(),
                counts.leads.to_string(),
                counts.preferred.to_string(),
                counts.replicas.to_string(),
                counts.out_of_sync.to_string(),
                or_nothing(counts.lag),
            ]);
        }
        table.print(false, out)
    }

    /// Returns the same as an object.
    pub(super) fn json(&self) -> Value {
        let brokers = self
            .brokers
            .iter()
            .map(|ClusterStatusBrokerEntry { id, address }| {
                let counts = self.replica_counts_of(*id);
                json!({
                    "broker": id,
                    "address": address.as_ref().map(|(address, _)| address),
                    "rack": address.as_ref().and_then(|(_, rack)| rack.as_ref()),
                    "leads": counts.leads,
                    "preferred": counts.preferred,
                    "replicas": counts.replicas,
                    "outOfSync": counts.out_of_sync,
                    "lag": counts.lag,
                })
            });
        let partition = |partition: &PartitionReplicationStatus| {
            json!({
                "topic": partition.at.topic,
                "partition": partition.at.partition,
                "leader": partition.leader,
                "replicas": partition.replicas,
                "isr": partition.in_sync,
            })
        };
        let followers = self.partitions.iter().flat_map(|partition| {
            partition.lags.iter().map(|(follower, lag)| {
                json!({
                    "topic": partition.at.topic,
                    "partition": partition.at.partition,
                    "follower": follower,
                    "inSync": partition.in_sync.contains(follower),
                    "lag": lag,
                })
            })
        });
        json!({
            "controller": self.controller,
            "balancer": self.balancer.map(|it| json!({
                "state": format!("{:?}", it.state),
                "movesLeft": it.moves_left,
                "bytesLeft": it.bytes_left,
            })),
            "demoted": self.demotion.map(|it| json!({
                "broker": it.broker.0,
                "delayUs": it.delay_us,
                "othersDelayUs": it.others_delay_us,
            })),
            "brokers": brokers.collect::<Vec<_>>(),
            "partitions": self.partitions.len(),
            "underReplicated": self.under_replicated().map(partition).collect::<Vec<_>>(),
            "offline": self.offline().map(partition).collect::<Vec<_>>(),
            "followers": followers.collect::<Vec<_>>(),
        })
    }
}

fn print_unless_empty(table: &TextTable, out: &mut dyn Write) -> io::Result<()> {
    if table.is_empty() {
        return Ok(());
    }
    writeln!(out)?;
    table.print(false, out)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use client::ClientTopicPartition;

    fn partition(
        index: i32,
        leader: Option<i32>,
        isr: &[i32],
        lag: Option<i64>,
    ) -> PartitionReplicationStatus {
        let lags = [1, 2].into_iter().filter(|id| Some(*id) != leader);
        PartitionReplicationStatus {
            at: ClientTopicPartition::new("t", index),
            leader,
            replicas: vec![1, 2],
            in_sync: isr.to_vec(),
            lags: lags.map(|id| (id, lag)).collect::<BTreeMap<_, _>>(),
        }
    }

    fn cluster() -> ClusterReplicationStatus {
        let address = Some(("h:9092".to_owned(), Some("a".to_owned())));
        ClusterReplicationStatus {
            controller: Some(1),
            demotion: None,
            balancer: None,
            absent_voters: Vec::new(),
            brokers: vec![
                ClusterStatusBrokerEntry { id: 1, address },
                ClusterStatusBrokerEntry {
                    id: 2,
                    address: None,
                },
            ],
            partitions: vec![
                partition(0, Some(1), &[1, 2], Some(3)),
                partition(1, Some(2), &[2, 1], Some(4)),
                partition(2, Some(1), &[1], Some(5)),
                partition(3, None, &[2], None),
            ],
        }
    }

    #[test]
    fn replicas_that_are_missing_or_late_are_listed() {
        let mut printed = Vec::new();
        cluster().print(false, &mut printed).unwrap();
        let printed = String::from_utf8(printed).unwrap().replace('\t', "|");
        let lines: Vec<_> = printed.lines().map(|line| line.replace(' ', "")).collect();
        assert_eq!(
            lines,
            [
                "Controller:1",
                "Partitions:4,ofthese2under-replicated,1offline,1notledbytheirpreferredreplica",
                "",
                "Broker|Address|Rack|Leads|Preferred|Replicas|OutOfSync|Lag|",
                "1|h:9092|a|2|4|4|1|-|",
                "2|offline|-|1|0|4|1|-|",
                "",
                "Topic|Partition|Leader|Replicas|Isr|",
                "t|2|1|1,2|1|",
                "t|3|-|1,2|2|",
                "",
                "Topic|Partition|Follower|InSync|Lag|",
                "t|2|2|false|5|",
                "t|3|1|false|-|",
            ]
        );
    }

    #[test]
    fn json_has_all_followers() {
        let json = cluster().json();
        assert_eq!(json["followers"].as_array().unwrap().len(), 5);
        assert_eq!(json["followers"][1]["lag"], 4);
        assert_eq!(json["brokers"][1]["address"], Value::Null);
        assert_eq!(json["offline"][0]["partition"], 3);
    }
}
