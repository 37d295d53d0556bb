//! Who loads the cluster: the tables of `chiplog top`, and the points of the plots.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};
use status::traffic::{INTERVAL_MS, Query, Row, Tables, Traffic};

use super::{WebConsoleApiCall, brokers};
use crate::error::WebConsoleApiResult;
use crate::now_ms;
use crate::paging::WebConsoleSortKey::{self, Number, Position, Text};

const TABLES: [&str; 6] = [
    "brokers",
    "shards",
    "topics",
    "partitions",
    "clients",
    "users",
];
/// `rank` is the order of [`Tables`].
const COLUMNS: [&str; 12] = [
    "rank",
    "name",
    "user",
    "broker",
    "busy",
    "bytesIn",
    "bytesOut",
    "recordsIn",
    "recordsOut",
    "requests",
    "errors",
    "throttleMs",
];

pub(super) fn describe(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    call.parameters(&[])?;
    let report = call.cluster.traffic_tables(&call.known_brokers()?)?;
    let (tables, mut total) = (&report.sum.tables, Traffic::default());
    tables.brokers.iter().for_each(|it| total += it.rates);
    let rows = TABLES.map(|name| (name.to_owned(), rows_of(tables, name).len().into()));
    Ok(json!({
        "endMs": report.sum.end_ms,
        "intervalMs": INTERVAL_MS,
        "total": report.sum.end_ms.map(|_| total),
        "rows": Map::from_iter(rows),
        "hidesOtherUsers": report.sum.hides_other_users,
        "missing": report.missing,
    }))
}

pub(super) fn list(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let (given, query) = call.list_parameters(&["by"], &COLUMNS)?;
    let table = given.choice("by", &TABLES)?;
    let report = call.cluster.traffic_tables(&call.known_brokers()?)?;
    let rows = rows_of(&report.sum.tables, table).iter();
    let mut rows: Vec<&Row> = rows.filter(|row| query.matches(names(row))).collect();
    if query.sort == "name" {
        rows.sort_by_key(|&it| (&it.topic, it.partition, &it.client_id, &it.user));
    }
    let page = query.select(rows, |row| match query.sort {
        "user" => Text(row.user.as_deref().unwrap_or_default()),
        "broker" => Number(row.broker.map(i64::from)),
        "busy" => WebConsoleSortKey::fraction(row.busy),
        "bytesIn" => WebConsoleSortKey::fraction(row.rates.bytes_in),
        "bytesOut" => WebConsoleSortKey::fraction(row.rates.bytes_out),
        "recordsIn" => WebConsoleSortKey::fraction(row.rates.records_in),
        "recordsOut" => WebConsoleSortKey::fraction(row.rates.records_out),
        "requests" => WebConsoleSortKey::fraction(row.rates.requests),
        "errors" => WebConsoleSortKey::fraction(row.rates.errors),
        "throttleMs" => WebConsoleSortKey::fraction(row.rates.throttle_ms),
        _ => Position,
    });
    let mut page = page.into_json(|row| json!(row));
    page["missing"] = json!(report.missing);
    Ok(page)
}

pub(super) fn history(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let given = call.parameters(&["topic", "broker", "since"])?;
    let since_ms = given.number("since", 0..=i64::MAX)?.unwrap_or(0);
    let known = call.known_brokers()?;
    let asked = match given.number("broker", 0..=i32::MAX)? {
        Some(id) if known.contains(&id) => BTreeSet::from([id]),
        Some(id) => return Err(brokers::unknown(id)),
        None => known,
    };
    let topic = given.text("topic").map(|name| call.cluster.topic(name));
    let query = Query {
        history_since_ms: Some(since_ms),
        topic: topic.transpose()?.map(|it| it.name),
        ..Query::at(now_ms())
    };
    let report = call.cluster.traffic(&query, &asked);
    // More digits would only make the response longer.
    let rounded = |value: f32| (f64::from(value) * 1000.0).round() / 1000.0;
    let series = report.sum.history.series.into_iter().map(|(name, values)| {
        let values = values.into_iter().map(|it| it.map(rounded));
        (name, values.collect::<Value>())
    });
    Ok(json!({
        "intervalMs": INTERVAL_MS,
        "times": report.sum.history.times,
        "series": series.collect::<Map<_, _>>(),
        "reportingBrokers": asked.len() - report.missing.len(),
        "missing": report.missing,
    }))
}

/// `name` is one of [`TABLES`].
fn rows_of<'a>(tables: &'a Tables, name: &str) -> &'a [Row] {
    match name {
        "shards" => &tables.shards,
        "topics" => &tables.topics,
        "partitions" => &tables.partitions,
        "clients" => &tables.clients,
        "users" => &tables.users,
        _ => &tables.brokers,
    }
}

/// The texts in which the search looks.
fn names(row: &Row) -> Vec<String> {
    match (&row.topic, row.partition, row.broker, row.shard) {
        (Some(topic), Some(partition), ..) => vec![format!("{topic}-{partition}")],
        (Some(topic), None, ..) => vec![topic.clone()],
        (None, _, Some(broker), Some(shard)) => vec![format!("broker {broker}, shard {shard}")],
        (None, _, Some(broker), None) => vec![format!("broker {broker}")],
        (None, _, None, _) => row.client_id.iter().chain(&row.user).cloned().collect(),
    }
}
