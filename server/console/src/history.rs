//! This node's recent rates and latencies, for the plots. They are in memory only.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard};
use std::time::{Instant, SystemTime};

use serde_json::{Map, Value, json};
use status::{NodeStatus, NodeTrafficTotals, TopicTrafficTotals};

use crate::TICK_INTERVAL;

/// An hour.
const NODE_POINTS_MAX: usize = 720;
/// A quarter of an hour.
const TOPIC_POINTS_MAX: usize = 180;
/// Their points take 2 MB.
const TOPICS_WITH_POINTS_MAX: usize = 1000;

const TOPIC_SERIES: [&str; 3] = ["bytesIn", "bytesOut", "recordsIn"];
const NODE_SERIES: [&str; 11] = [
    "bytesIn",
    "bytesOut",
    "recordsIn",
    "produceRequests",
    "fetchRequests",
    "produceP50Ms",
    "produceP99Ms",
    "fetchP50Ms",
    "fetchP99Ms",
    "busy",
    "connections",
];

/// The values of [`TOPIC_SERIES`].
type TopicPlotPoint = [f32; 3];
/// The values of [`NODE_SERIES`]. NaN is a gap, which JSON has as null.
type NodePlotPoint = [f32; 11];

#[derive(Default)]
pub struct WebConsoleTrafficHistory(Mutex<WebConsoleTrafficPlotPoints>);

#[derive(Default)]
struct WebConsoleTrafficPlotPoints {
    previous: Option<(Instant, NodeTrafficTotals)>,
    /// With milliseconds since the epoch, which increase.
    node: VecDeque<(i64, NodePlotPoint)>,
    /// The topics that have had traffic recently. Their last points have the times of the node's.
    topics: BTreeMap<String, VecDeque<TopicPlotPoint>>,
    /// The last point of all topics with traffic, also of those beyond the limit.
    newest: BTreeMap<String, TopicPlotPoint>,
}

impl WebConsoleTrafficHistory {
    /// Adds a point. If a shard does not respond, the next point covers this interval too.
    pub fn sample(&self, monitor: &dyn NodeStatus) {
        if let Some(totals) = monitor.traffic_totals() {
            self.lock().add(Instant::now(), now_ms(), totals);
        }
    }

    /// `None` before the first point.
    pub fn bytes_in_per_second(&self, topic: &str) -> Option<f32> {
        let points = self.lock();
        let rate = points.newest.get(topic).map_or(0.0, |point| point[0]);
        (!points.node.is_empty()).then_some(rate)
    }

    /// The node's points after a time.
    pub fn of_node(&self, since_ms: i64) -> Value {
        let points = self.lock();
        let later = points.node.iter().filter(|(time, _)| *time > since_ms);
        to_json(NODE_SERIES, &later.copied().collect::<Vec<_>>())
    }

    /// A topic's points after a time.
    pub fn of_topic(&self, topic: &str, since_ms: i64) -> Value {
        let points = self.lock();
        let known = points.topics.get(topic).into_iter().flatten().rev();
        // A topic gets its first point with its first traffic, unless too many have points.
        let is_complete = points.topics.len() < TOPICS_WITH_POINTS_MAX;
        let before = [if is_complete { 0.0 } else { f32::NAN }; 3];
        let values = known.copied().chain(std::iter::repeat(before));
        let times = points.node.iter().rev().map(|(time, _)| *time);
        let times = times.take(TOPIC_POINTS_MAX).filter(|time| *time > since_ms);
        let mut later: Vec<_> = times.zip(values).collect();
        later.reverse();
        to_json(TOPIC_SERIES, &later)
    }

    fn lock(&self) -> MutexGuard<'_, WebConsoleTrafficPlotPoints> {
        self.0.lock().expect("lock poisoned")
    }
}

impl WebConsoleTrafficPlotPoints {
    fn add(&mut self, now: Instant, time_ms: i64, totals: NodeTrafficTotals) {
        if let Some((then, before)) = self.previous.take()
            && now > then
        {
            let seconds = (now - then).as_secs_f32();
            if self.node.back().is_some_and(|last| last.0 >= time_ms) {
                // The clock was set back.
                self.node.clear();
                self.topics.clear();
            }
            let point = (time_ms, node_point(&totals, &before, seconds));
            push_limited(&mut self.node, point, NODE_POINTS_MAX);
            let topics = totals.topics.iter().filter_map(|(name, totals)| {
                let earlier = before.topics.get(name).copied().unwrap_or_default();
                (*totals != earlier).then(|| (name.to_string(), rates(totals, &earlier, seconds)))
            });
            self.newest = topics.collect();
            self.add_newest_to_topics();
        }
        self.previous = Some((now, totals));
    }

    fn add_newest_to_topics(&mut self) {
        for name in self.newest.keys() {
            if self.topics.len() < TOPICS_WITH_POINTS_MAX && !self.topics.contains_key(name) {
                let points = VecDeque::with_capacity(TOPIC_POINTS_MAX);
                self.topics.insert(name.clone(), points);
            }
        }
        self.topics.retain(|name, points| {
            let point = self.newest.get(name).copied().unwrap_or_default();
            push_limited(points, point, TOPIC_POINTS_MAX);
            points.iter().flatten().any(|rate| *rate > 0.0)
        });
    }
}

fn node_point(now: &NodeTrafficTotals, before: &NodeTrafficTotals, seconds: f32) -> NodePlotPoint {
    let [bytes_in, bytes_out, records_in] = rates(&now.all_topics, &before.all_topics, seconds);
    let produce = now.produce_times.since(&before.produce_times);
    let fetch = now.fetch_times.since(&before.fetch_times);
    let [[produce_p50, produce_p99], [fetch_p50, fetch_p99]] = [&produce, &fetch].map(|times| {
        [0.5, 0.99].map(|share| match times.count() {
            0 => f32::NAN,
            _ => times.quantile(share).as_secs_f32() * 1000.0,
        })
    });
    let busy = now.shard_busy_times.iter().zip(&before.shard_busy_times);
    let busy = busy.map(|(now, before)| now.saturating_sub(*before)).max();
    [
        bytes_in,
        bytes_out,
        records_in,
        produce.count() as f32 / seconds,
        fetch.count() as f32 / seconds,
        produce_p50,
        produce_p99,
        fetch_p50,
        fetch_p99,
        (busy.unwrap_or_default().as_secs_f32() / seconds).min(1.0),
        now.connections as f32,
    ]
}

/// The counters of a topic begin again when it is created again.
fn rates(now: &TopicTrafficTotals, before: &TopicTrafficTotals, seconds: f32) -> TopicPlotPoint {
    let rate = |now: u64, before: u64| now.checked_sub(before).unwrap_or(now) as f32 / seconds;
    [
        rate(now.bytes_in, before.bytes_in),
        rate(now.bytes_out, before.bytes_out),
        rate(now.records_in, before.records_in),
    ]
}

fn push_limited<T>(points: &mut VecDeque<T>, point: T, points_max: usize) {
    if points.len() >= points_max {
        points.pop_front();
    }
    points.push_back(point);
}

fn to_json<const N: usize>(names: [&str; N], points: &[(i64, [f32; N])]) -> Value {
    let series = names.iter().enumerate().map(|(at, name)| {
        // More digits would only make the response longer.
        let rounded = |value: f32| (f64::from(value) * 1000.0).round() / 1000.0;
        let values = points.iter().map(|(_, values)| rounded(values[at]));
        ((*name).to_owned(), values.collect::<Value>())
    });
    json!({
        "intervalMs": TICK_INTERVAL.as_millis() as u64,
        "times": points.iter().map(|(time, _)| *time).collect::<Value>(),
        "series": series.collect::<Map<_, _>>(),
    })
}

/// The wall clock in milliseconds since the epoch.
pub fn now_ms() -> i64 {
    let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Adds a sample every 5 s, each with these total bytes of the topics `t0`, `t1` and so on.
    fn history_of(samples: impl IntoIterator<Item = Vec<u64>>) -> WebConsoleTrafficHistory {
        let (history, start) = (WebConsoleTrafficHistory::default(), Instant::now());
        for (step, topics) in (0..).zip(samples) {
            let mut totals = NodeTrafficTotals::default();
            for (number, bytes_in) in topics.into_iter().enumerate() {
                totals.all_topics.bytes_in += bytes_in;
                let of_topic = totals.topics.entry(format!("t{number}").into());
                of_topic.or_default().bytes_in = bytes_in;
            }
            totals.shard_busy_times = vec![Duration::ZERO, Duration::from_secs(step.into())];
            let now = start + TICK_INTERVAL * step;
            history.lock().add(now, i64::from(step) * 5000, totals);
        }
        history
    }

    #[test]
    fn points_are_rates_between_samples() {
        let history = history_of([vec![100], vec![100], vec![600, 50], vec![600, 100]]);
        let node = history.of_node(5000);
        assert_eq!(node["times"], json!([10_000, 15_000]));
        assert_eq!(node["series"]["bytesIn"], json!([110.0, 10.0]));
        assert_eq!(node["series"]["busy"], json!([0.2, 0.2]));
        assert_eq!(node["series"]["produceP99Ms"], json!([null, null]));
        let of_topic = |name| history.of_topic(name, 0)["series"]["bytesIn"].clone();
        assert_eq!(of_topic("t0"), json!([0.0, 100.0, 0.0]));
        assert_eq!(of_topic("idle"), json!([0.0, 0.0, 0.0]));
        assert_eq!(history.bytes_in_per_second("t1"), Some(10.0));
        assert_eq!(history_of([vec![]]).bytes_in_per_second("t1"), None);
    }

    #[test]
    fn points_and_topics_are_limited() {
        let many = TOPICS_WITH_POINTS_MAX + 1;
        let history = history_of([vec![], vec![5; many]]);
        assert_eq!(history.lock().topics.len(), TOPICS_WITH_POINTS_MAX);
        assert_eq!(history.bytes_in_per_second("t999"), Some(1.0));
        assert_eq!(
            history.of_topic("t999", 0)["series"]["bytesIn"],
            json!([null])
        );
        let idle_later = (0..NODE_POINTS_MAX as u64 + 9).map(|step| vec![step.min(1)]);
        let history = history_of(idle_later);
        assert_eq!(history.lock().node.len(), NODE_POINTS_MAX);
        assert!(history.lock().topics.is_empty());
    }
}
