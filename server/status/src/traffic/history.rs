//! The points of the console's plots, of one broker or added over several.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// Series with a value for each interval.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    /// The ends of the intervals in milliseconds since 1970, ascending.
    pub times: Vec<i64>,
    /// By name, with a value for each time. `None` is a gap.
    pub series: BTreeMap<String, Vec<Option<f32>>>,
}

impl History {
    /// The series of a topic.
    pub const OF_TOPIC: [&str; 3] = ["bytesIn", "bytesOut", "recordsIn"];
    /// The series of a broker.
    pub const OF_BROKER: [&str; 11] = [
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
    /// The further series of a [`History::sum`]: how many brokers have the point. One that was restarted lacks earlier ones.
    const BROKERS: &str = "brokers";

    /// From the values of the series `names` at each time. NaN is a gap.
    pub fn new<const N: usize>(names: [&str; N], points: &[(i64, [f32; N])]) -> History {
        let series = names.iter().enumerate().map(|(at, name)| {
            let values = points.iter().map(|(_, values)| values[at]);
            let values = values.map(|it| it.is_finite().then_some(it));
            ((*name).to_owned(), values.collect())
        });
        History {
            times: points.iter().map(|(time, _)| *time).collect(),
            series: series.collect(),
        }
    }

    /// Rates and connections are added. Latencies and the load are those of the broker with the highest.
    pub(super) fn sum(brokers: &[History]) -> History {
        let times: BTreeSet<i64> = brokers.iter().flat_map(|it| &it.times).copied().collect();
        let mut sum = History {
            times: times.into_iter().collect(),
            series: BTreeMap::new(),
        };
        for broker in brokers.iter().filter(|it| !it.times.is_empty()) {
            sum.add(Self::BROKERS, &broker.times, std::iter::repeat(Some(1.0)));
            for (name, values) in &broker.series {
                sum.add(name, &broker.times, values.iter().copied());
            }
        }
        sum
    }

    fn add(&mut self, name: &str, times: &[i64], values: impl Iterator<Item = Option<f32>>) {
        let is_highest = name.ends_with("Ms") || name == "busy";
        let series = self.series.entry(name.to_owned());
        let series = series.or_insert_with(|| vec![None; self.times.len()]);
        for (time, value) in times.iter().zip(values) {
            let slot = &mut series[self.times.partition_point(|it| it < time)];
            let both = slot.iter().copied().chain(value);
            *slot = both.reduce(|a, b| if is_highest { a.max(b) } else { a + b });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_added_and_latencies_are_the_highest() {
        let names = ["bytesIn", "produceP99Ms"];
        let older = History::new(names, &[(5, [1.0, f32::NAN]), (10, [2.0, 7.0])]);
        let sum = History::sum(&[older, History::new(names, &[(10, [4.0, 3.0])])]);
        assert_eq!(sum.times, [5, 10]);
        assert_eq!(sum.series["bytesIn"], [Some(1.0), Some(6.0)]);
        assert_eq!(sum.series["produceP99Ms"], [None, Some(7.0)]);
        assert_eq!(sum.series["brokers"], [Some(1.0), Some(2.0)]);
    }
}
