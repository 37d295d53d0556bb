//! Who loads a broker, and how far its groups are behind: the [`Query`] of `chiplog top` and of the console, and a
//! broker's [`Report`].
//!
//! Both are JSON in tagged fields of DescribeCluster, which Kafka skips. Members that a release does not know are skipped
//! too, and missing ones have their defaults. `cluster` adds the reports of all brokers.

mod cluster;
mod history;

use std::ops::AddAssign;

use protocol::messages::describe_cluster::DescribeClusterRequest;
use serde::{Deserialize, Serialize};

pub use cluster::{ClusterReport, MissingBroker, MissingCause};
pub use history::History;

/// Rates are those of intervals of this length. They end at its multiples on the wall clock, so on all brokers at once.
pub const INTERVAL_MS: i64 = 5000;
/// The time that a broker is given to complete an interval.
const COMPLETED_WITHIN_MS: i64 = 500;
/// Consumers commit every 5 s by default, so a shorter lag than this comes and goes.
const KEEPS_UP_WITHIN_S: f64 = 10.0;
/// A request weighs as much as this number of bytes where the heaviest rows are chosen.
const BYTES_OF_REQUEST: f64 = 1024.0;

/// The parts that a [`Report`] is to have.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Query {
    /// The end of the wanted interval. A broker that does not have it reports its newest one.
    pub end_ms: i64,
    /// Asks for [`Report::tables`].
    pub tables: bool,
    /// Asks for [`Report::groups`].
    pub groups: bool,
    /// Asks for the points of [`Report::history`] after this time.
    pub history_since_ms: Option<i64>,
    /// Limits topics, partitions, groups and the history to this topic.
    pub topic: Option<String>,
    /// Limits the groups to this one.
    pub group: Option<String>,
}

/// What one broker has of the parts of a [`Query`], as far as the client may see it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Report {
    /// The end of the interval; `None` until the broker has completed one.
    pub end_ms: Option<i64>,
    /// The broker has not completed its last intervals, so all its figures are outdated.
    pub is_stalled: bool,
    /// The rates in that interval.
    pub tables: Tables,
    /// The groups that the broker coordinates, those with the longest lag first.
    pub groups: Vec<GroupProgress>,
    /// The rates in earlier intervals.
    pub history: History,
    /// The brokers that the metadata has, also those that are down.
    pub registered: Vec<i32>,
    /// The client lacks Describe on the cluster, so the tables have no other user.
    pub hides_other_users: bool,
}

/// The same traffic, divided in six ways. Brokers and shards are in the order of their numbers. The other tables have only
/// rows with traffic, the heaviest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Tables {
    /// With `broker`, and `busy` of its busiest shard.
    pub brokers: Vec<Row>,
    /// With `broker`, `shard` and `busy`. Bytes and records are those of its partitions, the rest that of its connections.
    pub shards: Vec<Row>,
    /// With `topic`.
    pub topics: Vec<Row>,
    /// With `topic` and `partition`, and with the `broker` and `shard` that have served most of it.
    pub partitions: Vec<Row>,
    /// With `user` and `client_id`. A row without them is the sum of those beyond the limit.
    pub clients: Vec<Row>,
    /// With `user`, and likewise.
    pub users: Vec<Row>,
}

/// A row of one of the [`Tables`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Row {
    /// A broker's id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker: Option<i32>,
    /// A shard's number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shard: Option<usize>,
    /// A topic's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// A partition's index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<i32>,
    /// The name of a principal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// A `client.id`, or the start of a long one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// The share of the time in which a shard has worked, from 0 to 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub busy: Option<f64>,
    /// Per second.
    #[serde(flatten)]
    pub rates: Traffic,
}

/// What clients have caused, as counts or per second. Replication is no part of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Traffic {
    /// Of the batches that were appended.
    pub bytes_in: f64,
    /// Of the batches that were sent.
    pub bytes_out: f64,
    /// The records that were appended.
    pub records_in: f64,
    /// An estimate, if a response ends before the log does.
    pub records_out: f64,
    /// For a topic or a partition: its appends, and its reads that found records.
    pub requests: f64,
    /// The requests with an error in their response.
    pub errors: f64,
    /// The time for which quotas have delayed connections.
    pub throttle_ms: f64,
}

/// How far a group is behind in a topic, over the partitions in which it has committed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct GroupProgress {
    /// The group's id.
    pub group: String,
    /// The topic's name.
    pub topic: String,
    /// Each broker reports a part of a share group.
    pub is_share: bool,
    /// In records.
    pub lag: i64,
    /// The time since the oldest unread record was written.
    pub lag_seconds: f64,
    /// `lag_seconds` is a lower bound: that record is older than the coordinator's observations, or the high watermark
    /// of a partition is not known.
    pub is_lower_bound: bool,
    /// Records per second in the last minute.
    pub write_rate: f64,
    /// Committed records per second in the last minute.
    pub read_rate: f64,
}

impl Query {
    /// Asks for no part yet, of the newest interval that all brokers have completed at `now_ms`.
    pub fn at(now_ms: i64) -> Query {
        Query {
            end_ms: interval_end_ms(now_ms - COMPLETED_WITHIN_MS),
            ..Query::default()
        }
    }

    /// The time at which [`Query::at`] first asks for the next interval.
    pub fn next_due_ms(&self) -> i64 {
        self.end_ms + INTERVAL_MS + COMPLETED_WITHIN_MS
    }

    /// The request for each broker.
    pub fn request(&self) -> DescribeClusterRequest<'static> {
        let json = serde_json::to_vec(self).expect("it has only numbers and texts");
        DescribeClusterRequest {
            chiplog_query: json.into(),
            ..Default::default()
        }
    }
}

/// The end of the last interval that is over at `time_ms`.
pub fn interval_end_ms(time_ms: i64) -> i64 {
    time_ms - time_ms.rem_euclid(INTERVAL_MS)
}

impl Traffic {
    /// The rates of these counts.
    #[must_use]
    pub fn per_second(self, seconds: f64) -> Traffic {
        Traffic {
            bytes_in: self.bytes_in / seconds,
            bytes_out: self.bytes_out / seconds,
            records_in: self.records_in / seconds,
            records_out: self.records_out / seconds,
            requests: self.requests / seconds,
            errors: self.errors / seconds,
            throttle_ms: self.throttle_ms / seconds,
        }
    }

    /// Decides which rows are kept at a limit.
    pub fn weight(&self) -> f64 {
        self.bytes_in + self.bytes_out + BYTES_OF_REQUEST * self.requests
    }
}

impl AddAssign for Traffic {
    #[inline]
    fn add_assign(&mut self, other: Traffic) {
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.records_in += other.records_in;
        self.records_out += other.records_out;
        self.requests += other.requests;
        self.errors += other.errors;
        self.throttle_ms += other.throttle_ms;
    }
}

impl Row {
    /// Adds the rows that have the same names, and puts the heaviest first.
    pub fn combine(rows: &mut Vec<Row>) {
        let heavier = |a: &Row, b: &Row| b.rates.weight().total_cmp(&a.rates.weight());
        rows.sort_unstable_by(|a, b| a.names().cmp(&b.names()).then_with(|| heavier(a, b)));
        rows.dedup_by(|later, first| {
            let is_same = later.names() == first.names();
            if is_same {
                first.rates += later.rates;
            }
            is_same
        });
        rows.sort_by(heavier);
    }

    fn names(&self) -> impl Ord {
        (&self.topic, self.partition, &self.user, &self.client_id)
    }
}

impl GroupProgress {
    /// When the lag is gone at the present rates; `None` if it does not shrink, and 0 for a group that keeps up.
    pub fn catch_up_seconds(&self) -> Option<f64> {
        let is_recent = self.lag_seconds < KEEPS_UP_WITHIN_S && !self.is_lower_bound;
        match self.read_rate - self.write_rate {
            _ if self.lag == 0 || (is_recent && self.read_rate > 0.0) => Some(0.0),
            gain => (gain > 0.0).then(|| self.lag as f64 / gain),
        }
    }

    /// Adds the progress in further partitions or topics.
    pub fn add(&mut self, other: &GroupProgress) {
        self.lag = self.lag.saturating_add(other.lag);
        self.lag_seconds = self.lag_seconds.max(other.lag_seconds);
        self.is_lower_bound |= other.is_lower_bound;
        self.write_rate += other.write_rate;
        self.read_rate += other.read_rate;
    }

    /// Puts those with the longest lag first. Before them come those that do not read, and whose lag may be longer than is known.
    pub fn sort(groups: &mut [GroupProgress]) {
        let key = |it: &GroupProgress| {
            let may_be_longest = it.is_lower_bound && it.read_rate == 0.0;
            (may_be_longest, it.lag_seconds as i64, it.lag)
        };
        groups.sort_by_key(|it| std::cmp::Reverse(key(it)));
    }
}
