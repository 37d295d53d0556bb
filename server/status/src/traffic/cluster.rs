//! Adds the reports of a cluster's brokers, and names those whose share is missing.

use std::collections::BTreeSet;
use std::fmt;

use protocol::messages::describe_cluster::DescribeClusterResponse;
use serde::Serialize;

use super::{GroupProgress, History, Query, Report, Row};

/// The reports of all brokers.
#[derive(Clone, Debug, Default)]
pub struct ClusterReport {
    /// Of those that have reported.
    pub sum: Report,
    /// The others, by id.
    pub missing: Vec<MissingBroker>,
}

/// A broker whose share is missing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MissingBroker {
    /// Its id.
    pub broker: i32,
    /// Why.
    pub cause: MissingCause,
    /// The error of its request, if any.
    pub error: Option<String>,
}

/// Why a broker has not reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum MissingCause {
    /// It is Kafka's, or an older release.
    Unsupported,
    /// Its first interval is not over.
    Starting,
    /// Its request has failed, or it is fenced.
    NoResponse,
}

impl ClusterReport {
    /// From each broker's response to [`Query::request`], or the text of its error.
    pub fn new<'a>(
        query: &Query,
        responses: impl IntoIterator<Item = (i32, Result<DescribeClusterResponse<'a>, String>)>,
    ) -> ClusterReport {
        let (mut cluster, mut histories) = (ClusterReport::default(), Vec::new());
        let mut asked = BTreeSet::new();
        for (broker, response) in responses {
            asked.insert(broker);
            let (cause, error) = match report_in(response) {
                Ok(report) if query.tables && report.end_ms.is_none() => {
                    (MissingCause::Starting, None)
                }
                Ok(report) if report.is_stalled => (
                    MissingCause::NoResponse,
                    Some("One of its shards is stalled.".to_owned()),
                ),
                Ok(mut report) => {
                    histories.push(std::mem::take(&mut report.history));
                    cluster.append(report);
                    continue;
                }
                Err(missing) => missing,
            };
            cluster.missing.push(MissingBroker {
                broker,
                cause,
                error,
            });
        }
        for broker in cluster
            .sum
            .registered
            .iter()
            .filter(|it| asked.insert(**it))
        {
            cluster.missing.push(MissingBroker {
                broker: *broker,
                cause: MissingCause::NoResponse,
                error: None,
            });
        }
        cluster.missing.sort_by_key(|it| it.broker);
        cluster.sum.history = History::sum(&histories);
        cluster.combine();
        cluster
    }

    fn append(&mut self, report: Report) {
        let (sum, tables) = (&mut self.sum, report.tables);
        sum.end_ms = sum.end_ms.max(report.end_ms);
        sum.hides_other_users |= report.hides_other_users;
        sum.registered.extend(report.registered);
        sum.registered.sort_unstable();
        sum.registered.dedup();
        sum.groups.extend(report.groups);
        sum.tables.brokers.extend(tables.brokers);
        sum.tables.shards.extend(tables.shards);
        sum.tables.topics.extend(tables.topics);
        sum.tables.partitions.extend(tables.partitions);
        sum.tables.clients.extend(tables.clients);
        sum.tables.users.extend(tables.users);
    }

    fn combine(&mut self) {
        let (tables, groups) = (&mut self.sum.tables, &mut self.sum.groups);
        tables.brokers.sort_by_key(|it| it.broker);
        tables.shards.sort_by_key(|it| (it.broker, it.shard));
        Row::combine(&mut tables.topics);
        Row::combine(&mut tables.partitions);
        Row::combine(&mut tables.clients);
        Row::combine(&mut tables.users);
        groups.sort_by(|a, b| (&a.group, &a.topic).cmp(&(&b.group, &b.topic)));
        // Two brokers report any other group only just after it has moved.
        groups.dedup_by(|later, first| {
            let is_same = (&later.group, &later.topic) == (&first.group, &first.topic);
            if is_same && first.is_share {
                first.add(later);
            }
            is_same
        });
        GroupProgress::sort(groups);
    }
}

fn report_in(
    response: Result<DescribeClusterResponse<'_>, String>,
) -> Result<Report, (MissingCause, Option<String>)> {
    let response = response.map_err(|error| (MissingCause::NoResponse, Some(error)))?;
    if response.chiplog_report.is_empty() {
        return Err((MissingCause::Unsupported, None));
    }
    serde_json::from_slice(&response.chiplog_report)
        .map_err(|error| (MissingCause::NoResponse, Some(error.to_string())))
}

impl fmt::Display for MissingBroker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = match self.cause {
            MissingCause::Unsupported => "is Kafka's or an older chiplog",
            MissingCause::Starting => "has just started",
            MissingCause::NoResponse => "does not respond",
        };
        write!(
            f,
            "Broker {} {cause}, so its share is missing.",
            self.broker
        )?;
        self.error.iter().try_for_each(|it| write!(f, " {it}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(json: &'static str) -> Result<DescribeClusterResponse<'static>, String> {
        Ok(DescribeClusterResponse {
            chiplog_report: json.as_bytes().into(),
            ..Default::default()
        })
    }

    #[test]
    fn a_moved_partition_is_one_row_and_other_brokers_are_named() {
        let old_leader = r#"{"endMs": 5000, "later": 1, "tables": {"partitions": [
            {"topic": "t", "partition": 0, "broker": 1, "bytesIn": 10}]}}"#;
        let new_leader = r#"{"endMs": 5000, "tables": {"partitions": [
            {"topic": "t", "partition": 1, "broker": 2, "bytesIn": 35},
            {"topic": "t", "partition": 0, "broker": 2, "bytesIn": 30}]}}"#;
        let query = Query {
            tables: true,
            ..Query::at(5500)
        };
        let responses = [old_leader, new_leader, "", "{}"].map(response);
        let all = (1..).zip(responses.into_iter().chain([Err("Refused.".into())]));
        let cluster = ClusterReport::new(&query, all);
        let rows = cluster.sum.tables.partitions.iter();
        let rows: Vec<_> = rows.map(|it| (it.broker, it.rates.bytes_in)).collect();
        assert_eq!(rows, [(Some(2), 40.0), (Some(2), 35.0)]);
        let missing: Vec<_> = cluster.missing.iter().map(ToString::to_string).collect();
        let expected = [
            "Broker 3 is Kafka's or an older chiplog, so its share is missing.",
            "Broker 4 has just started, so its share is missing.",
            "Broker 5 does not respond, so its share is missing. Refused.",
        ];
        assert_eq!(missing, expected);
    }
}
