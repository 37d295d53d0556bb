//! The last hour of this broker's rates and latencies, for the console's plots. It is in memory only.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use status::traffic::{History, INTERVAL_MS, Row};

/// An hour.
const POINTS_MAX: usize = (3_600_000 / INTERVAL_MS) as usize;
/// Their points take up to 12 MB.
const TOPICS_MAX: usize = 1000;

/// The values of [`History::OF_TOPIC`].
type TopicPoint = [f32; History::OF_TOPIC.len()];
/// The values of [`History::OF_BROKER`]. NaN is a gap.
pub type BrokerPoint = [f32; History::OF_BROKER.len()];

#[derive(Default)]
pub(super) struct TrafficHistory {
    /// With the ends of their intervals, which increase.
    broker: VecDeque<(i64, BrokerPoint)>,
    /// The topics that have had traffic in that time. Their last points have the times of the broker's.
    topics: BTreeMap<String, VecDeque<TopicPoint>>,
}

impl TrafficHistory {
    /// `topics` has the heaviest first, which get the places that are left.
    pub fn add(&mut self, end_ms: i64, point: BrokerPoint, topics: &[Row]) {
        if self.broker.back().is_some_and(|last| last.0 >= end_ms) {
            // The clock was set back.
            *self = TrafficHistory::default();
        }
        push_limited(&mut self.broker, (end_ms, point));
        (self.topics.values_mut()).for_each(|points| push_limited(points, TopicPoint::default()));
        for (name, it) in topics
            .iter()
            .filter_map(|it| Some((it.topic.as_ref()?, it.rates)))
        {
            let point = [it.bytes_in, it.bytes_out, it.records_in].map(|it| it as f32);
            if let Some(last) = self.topics.get_mut(name).and_then(VecDeque::back_mut) {
                *last = point;
            } else if self.topics.len() < TOPICS_MAX {
                self.topics.insert(name.clone(), [point].into());
            }
        }
        (self.topics).retain(|_, points| points.iter().rev().flatten().any(|rate| *rate > 0.0));
    }

    pub fn of_broker(&self, times_ms: RangeInclusive<i64>) -> History {
        let points = self.broker.iter().filter(|it| times_ms.contains(&it.0));
        History::new(History::OF_BROKER, &Vec::from_iter(points.copied()))
    }

    pub fn of_topic(&self, topic: &str, times_ms: RangeInclusive<i64>) -> History {
        let known = self.topics.get(topic).into_iter().flatten().rev();
        // A topic gets its first point with its first traffic, unless too many have points.
        let is_complete = self.topics.len() < TOPICS_MAX;
        let before = [if is_complete { 0.0 } else { f32::NAN }; 3];
        let values = known.copied().chain(std::iter::repeat(before));
        let points = self.broker.iter().rev().map(|it| it.0).zip(values);
        let mut points: Vec<_> = points.filter(|it| times_ms.contains(&it.0)).collect();
        points.reverse();
        History::new(History::OF_TOPIC, &points)
    }
}

fn push_limited<T>(points: &mut VecDeque<T>, point: T) {
    if points.len() >= POINTS_MAX {
        points.pop_front();
    }
    points.push_back(point);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each interval has these bytes per second in the topics `t0`, `t1` and so on.
    fn history_of(intervals: impl IntoIterator<Item = Vec<f64>>) -> TrafficHistory {
        let mut history = TrafficHistory::default();
        for (step, topics) in (1..).zip(intervals) {
            let rows = topics.into_iter().enumerate().map(|(number, bytes_in)| {
                let mut row = Row::default();
                (row.topic, row.rates.bytes_in) = (Some(format!("t{number}")), bytes_in);
                row
            });
            let rows: Vec<Row> = rows.collect();
            history.add(step * INTERVAL_MS, BrokerPoint::default(), &rows);
        }
        history
    }

    fn bytes_in(history: &TrafficHistory, topic: &str) -> Vec<Option<f32>> {
        history.of_topic(topic, 0..=i64::MAX).series["bytesIn"].clone()
    }

    #[test]
    fn a_topic_has_a_point_for_each_of_the_broker() {
        let history = history_of([vec![], vec![100.0], vec![]]);
        assert_eq!(history.of_broker(5001..=10_000).times, [10_000]);
        assert_eq!(bytes_in(&history, "t0"), [0.0, 100.0, 0.0].map(Some));
        assert_eq!(bytes_in(&history, "idle"), [Some(0.0); 3]);
    }

    #[test]
    fn points_and_topics_are_limited() {
        let history = history_of([vec![5.0; TOPICS_MAX + 1]]);
        assert_eq!(bytes_in(&history, "t999"), [Some(5.0)]);
        assert_eq!(bytes_in(&history, "t1000"), [None]);
        let history = history_of((0..=POINTS_MAX).map(|step| vec![1.0; usize::from(step == 0)]));
        assert_eq!(history.broker.len(), POINTS_MAX);
        assert!(history.topics.is_empty());
    }
}
