//! Responds to the query that `chiplog top` and the console put into DescribeCluster (`status::traffic`).
//!
//! Topics and groups need Describe on them, and other users and their client ids need Describe on the cluster. The rows of
//! brokers and shards have no names, and need no right.

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, CloseReason};
use broker::shard::Shard;
use node::metrics::turn_budget::ShardTaskYieldBudget;
use status::traffic::{GroupProgress, INTERVAL_MS, Query, Report, Row, Tables};

/// The most topics in a report, and the most rows of groups. The console's lists show them all.
const LISTED_MAX: usize = 10_000;
/// The most partitions, client ids and users. As many lighter ones are added if they have errors or are throttled.
const HEAVIEST_MAX: usize = 1000;
/// The memory of a row and of its JSON, without its names.
const ROW_BYTES: usize = 512;
/// JSON has up to six bytes for a byte of a name, and the response is a copy of it.
const BYTES_OF_NAME_BYTE: usize = 13;
/// A shard has stalled if the newest interval is older.
const AGE_MS_MAX: i64 = 2 * INTERVAL_MS;

/// Returns the report as JSON.
pub async fn report(
    shard: &Shard,
    request: &ApiRequest,
    authorizer: &RequestAuthorizer,
    query: &[u8],
) -> Result<Vec<u8>, CloseReason> {
    let query: Query = serde_json::from_slice(query).map_err(|error| {
        let column = error.column();
        CloseReason(format!(
            "the query in DescribeCluster is invalid at column {column}"
        ))
    })?;
    let may_describe =
        |resource: AclResource<'_>| authorizer.allows_silently(AclOperation::Describe, resource);
    let is_shown = |topic: &str| {
        query.topic.as_ref().is_none_or(|only| only == topic)
            && may_describe(AclResource::Topic(topic))
    };
    let (interval, groups) = (
        shard.node.traffic.interval(query.end_ms),
        shard.node.traffic.groups(),
    );
    let mut report = Report {
        end_ms: interval.as_ref().map(|it| it.0),
        is_stalled: (shard.node.traffic.interval(i64::MAX))
            .is_some_and(|newest| node::clock::now_ms().0 - newest.0 > AGE_MS_MAX),
        registered: shard.image().brokers().map(|it| it.id.0).collect(),
        hides_other_users: !may_describe(AclResource::Cluster),
        ..Report::default()
    };
    let tables = interval
        .map(|it| it.1)
        .filter(|_| query.tables)
        .unwrap_or_default();
    let of_topic = |row: &Row| row.topic.as_deref().is_some_and(is_shown);
    let user = Some(request.principal.name());
    let of_user = |row: &Row| !report.hides_other_users || row.user.as_deref() == user;
    let rows = [
        select(&tables.topics, LISTED_MAX, |it, _| of_topic(it)).await,
        select_heaviest(&tables.partitions, of_topic).await,
        select_heaviest(&tables.clients, of_user).await,
        select_heaviest(&tables.users, of_user).await,
    ];
    let is_wanted = |it: &GroupProgress, _| {
        query.group.as_ref().is_none_or(|only| *only == it.group)
            && is_shown(&it.topic)
            && may_describe(AclResource::Group(&it.group))
    };
    let groups = select(
        &groups,
        if query.groups { LISTED_MAX } else { 0 },
        is_wanted,
    )
    .await;
    let names = rows
        .iter()
        .flatten()
        .flat_map(|it| [&it.topic, &it.user, &it.client_id])
        .flatten();
    let names = names.chain(groups.iter().flat_map(|it| [&it.group, &it.topic]));
    let bytes = ROW_BYTES * (rows.iter().map(Vec::len).sum::<usize>() + groups.len())
        + BYTES_OF_NAME_BYTE * names.map(String::len).sum::<usize>();
    request.wait_for_room(shard, bytes).await;
    let [topics, partitions, clients, users] = rows;
    report.tables = Tables {
        brokers: tables.brokers.clone(),
        shards: tables.shards.clone(),
        topics: copy(topics).await,
        partitions: copy(partitions).await,
        clients: copy(clients).await,
        users: copy(users).await,
    };
    report.groups = copy(groups).await;
    let since_ms = (query.history_since_ms).filter(|_| query.topic.as_deref().is_none_or(is_shown));
    let node = shard.node.clone();
    let finish = move || {
        if let (Some(since_ms), Some(end_ms)) = (since_ms, report.end_ms) {
            report.history = (node.traffic).history(query.topic.as_deref(), since_ms, end_ms);
        }
        serde_json::to_vec(&report).expect("it has only numbers and texts")
    };
    Ok(ring::offload_concurrent(finish).await)
}

async fn select_heaviest(rows: &[Row], is_shown: impl Fn(&Row) -> bool) -> Vec<&Row> {
    let is_wanted = |row: &Row, selected| {
        let has_trouble = row.rates.errors > 0.0 || row.rates.throttle_ms > 0.0;
        (selected < HEAVIEST_MAX || has_trouble) && is_shown(row)
    };
    select(rows, 2 * HEAVIEST_MAX, is_wanted).await
}

/// Finds the first wanted rows, a few in each turn. `is_wanted` also gets the number found so far.
async fn select<T>(rows: &[T], count_max: usize, is_wanted: impl Fn(&T, usize) -> bool) -> Vec<&T> {
    let (mut selected, mut budget) = (Vec::new(), ShardTaskYieldBudget::begin());
    for row in rows {
        if selected.len() == count_max {
            break;
        }
        selected.extend(is_wanted(row, selected.len()).then_some(row));
        budget.spend().await;
    }
    selected
}

async fn copy<T: Clone>(rows: Vec<&T>) -> Vec<T> {
    let (mut copies, mut budget) = (
        Vec::with_capacity(rows.len()),
        ShardTaskYieldBudget::begin(),
    );
    for row in rows {
        copies.push(row.clone());
        budget.spend().await;
    }
    copies
}
