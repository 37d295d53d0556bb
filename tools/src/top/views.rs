//! The tables of `top`: their columns and the order of their rows.

use clap::ValueEnum;
use serde_json::{Value, json};
use status::traffic::{ClusterReport, GroupProgress, Report, Row, Traffic};

use super::layout::{Table, duration, short};
use crate::table::or_nothing;

/// The name of the row that has the clients or users beyond the limit.
const OTHERS: &str = "(others)";

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum View {
    #[value(alias = "broker")]
    Brokers,
    #[value(alias = "shard")]
    Shards,
    #[value(alias = "topic")]
    Topics,
    #[value(alias = "partition")]
    Partitions,
    #[value(alias = "client")]
    Clients,
    #[value(alias = "user")]
    Users,
    #[value(alias = "group")]
    Groups,
}

/// The figure whose highest value comes first. It does not apply to groups.
#[derive(Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Order {
    /// The bytes in and out.
    #[default]
    Bytes,
    /// The bytes in.
    In,
    /// The bytes out.
    Out,
    /// The records in and out.
    Records,
    Requests,
    Errors,
    Throttling,
    /// Of brokers and shards.
    Busy,
}

impl View {
    pub const ALL: [View; 7] = [
        View::Brokers,
        View::Shards,
        View::Topics,
        View::Partitions,
        View::Clients,
        View::Users,
        View::Groups,
    ];

    pub fn name(self) -> String {
        name_of(&self)
    }

    /// `None` for the groups.
    pub fn rows(self, report: &Report) -> Option<&[Row]> {
        let tables = &report.tables;
        Some(match self {
            View::Brokers => &tables.brokers,
            View::Shards => &tables.shards,
            View::Topics => &tables.topics,
            View::Partitions => &tables.partitions,
            View::Clients => &tables.clients,
            View::Users => &tables.users,
            View::Groups => return None,
        })
    }

    /// The column of the order follows the names if a narrow terminal might lack it otherwise.
    pub fn table(self, report: &Report, order: Order) -> Table {
        let table = self.columns(report);
        match order {
            Order::Bytes | Order::In | Order::Out | Order::Records => table,
            Order::Requests => table.with_second("REQ/s"),
            Order::Errors => table.with_second("ERR/s"),
            Order::Throttling => table.with_second("THROTTLE-ms/s"),
            Order::Busy => table.with_second("BUSY"),
        }
    }

    fn columns(self, report: &Report) -> Table {
        let rows = self.rows(report).unwrap_or_default();
        let of = |cell: fn(&Row) -> String| rows.iter().map(cell);
        let rate = |of: fn(&Traffic) -> f64| rows.iter().map(move |it| short(of(&it.rates)));
        let users = || of(|it| it.user.as_deref().unwrap_or(OTHERS).to_owned());
        let shards = || of(|it| format!("{}/{}", or_nothing(it.broker), or_nothing(it.shard)));
        let busy = || of(|it| format!("{:.0}%", it.busy.unwrap_or_default() * 100.0));
        let table = Table::default();
        let table = match self {
            View::Brokers => table.names("BROKER", of(|it| or_nothing(it.broker))),
            View::Shards => table.names("BROKER/SHARD", shards()),
            View::Topics => table.names("TOPIC", of(|it| or_nothing(it.topic.as_ref()))),
            View::Partitions => table.names("PARTITION", of(partition)),
            View::Clients => table.names("CLIENT-ID", of(client_id)),
            View::Users => table.names("USER", users()),
            View::Groups => return groups_table(&report.groups),
        };
        let table = table
            .figures("IN-B/s", rate(|it| it.bytes_in))
            .figures("OUT-B/s", rate(|it| it.bytes_out))
            .figures("IN-REC/s", rate(|it| it.records_in))
            .figures("OUT-REC/s", rate(|it| it.records_out))
            .figures("REQ/s", rate(|it| it.requests))
            .figures("ERR/s", rate(|it| it.errors));
        let throttled = |table: Table| table.figures("THROTTLE-ms/s", rate(|it| it.throttle_ms));
        match self {
            View::Brokers | View::Shards => throttled(table.figures("BUSY", busy())),
            View::Partitions => table.names("BROKER/SHARD", shards()),
            View::Clients => throttled(table).names("USER", users()),
            View::Users => throttled(table),
            View::Topics | View::Groups => table,
        }
    }
}

pub fn name_of(value: &impl ValueEnum) -> String {
    let possible = value.to_possible_value().expect("no value is hidden");
    possible.get_name().to_owned()
}

pub fn sort(report: &mut Report, order: Order) {
    let figure = |row: &Row| match order {
        Order::Bytes => row.rates.bytes_in + row.rates.bytes_out,
        Order::In => row.rates.bytes_in,
        Order::Out => row.rates.bytes_out,
        Order::Busy => row.busy.unwrap_or_default(),
        Order::Records => row.rates.records_in + row.rates.records_out,
        Order::Requests => row.rates.requests,
        Order::Errors => row.rates.errors,
        Order::Throttling => row.rates.throttle_ms,
    };
    let it = &mut report.tables;
    for rows in [
        &mut it.brokers,
        &mut it.shards,
        &mut it.topics,
        &mut it.partitions,
        &mut it.clients,
        &mut it.users,
    ] {
        rows.sort_by(|a, b| figure(b).total_cmp(&figure(a)));
    }
}

/// The sum of the cluster, and what is missing from it.
pub fn headings(cluster: &ClusterReport) -> Vec<String> {
    let (report, mut sum) = (&cluster.sum, Traffic::default());
    report.tables.brokers.iter().for_each(|it| sum += it.rates);
    let end = report
        .end_ms
        .and_then(chrono::DateTime::from_timestamp_millis);
    let totals = end.map(|end| {
        let [bytes_in, bytes_out, requests] =
            [sum.bytes_in, sum.bytes_out, sum.requests].map(short);
        let time = end.with_timezone(&chrono::Local).format("%T");
        format!("{time}  in {bytes_in}B/s  out {bytes_out}B/s  {requests} requests/s")
    });
    let hidden = "Other users are hidden: they need the right Describe on the cluster.";
    let hidden = report.hides_other_users.then(|| hidden.to_owned());
    let missing = cluster.missing.iter().map(ToString::to_string);
    totals.into_iter().chain(missing).chain(hidden).collect()
}

pub fn groups_table(groups: &[GroupProgress]) -> Table {
    let of = |cell: fn(&GroupProgress) -> String| groups.iter().map(cell);
    Table::default()
        .names("GROUP", of(|it| it.group.clone()))
        .names("TOPIC", of(|it| it.topic.clone()))
        .figures("LAG-TIME", of(lag_time))
        .figures("LAG", of(|it| it.lag.to_string()))
        .figures(
            "CATCH-UP",
            of(|it| it.catch_up_seconds().map_or("never".to_owned(), duration)),
        )
        .figures("WRITE-REC/s", of(|it| short(it.write_rate)))
        .figures("READ-REC/s", of(|it| short(it.read_rate)))
}

pub fn group_json(group: &GroupProgress) -> Value {
    let mut json = json!(group);
    json["catchUpSeconds"] = json!(group.catch_up_seconds());
    json
}

fn lag_time(group: &GroupProgress) -> String {
    let sign = if group.is_lower_bound { ">" } else { "" };
    format!("{sign}{}", duration(group.lag_seconds))
}

fn partition(row: &Row) -> String {
    format!(
        "{}-{}",
        or_nothing(row.topic.as_ref()),
        or_nothing(row.partition)
    )
}

fn client_id(row: &Row) -> String {
    match row.client_id.as_deref() {
        Some("") => "(empty)".to_owned(),
        id => id.unwrap_or(OTHERS).to_owned(),
    }
}
