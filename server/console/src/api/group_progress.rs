//! A group's lag in seconds, its rates and its time to catch up, from what its coordinator reports for each topic.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use status::traffic::{ClusterReport, GroupProgress, Query};

use super::WebConsoleApiCall;
use crate::cluster::groups::WebConsoleGroupSummary;
use crate::error::WebConsoleApiResult;
use crate::now_ms;

/// Of one group in one or more topics.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Progress {
    pub lag_seconds: f64,
    is_lower_bound: bool,
    pub write_rate: f64,
    pub read_rate: f64,
    /// That of the slowest topic; `None` if the lag does not shrink in one of them.
    pub catch_up_seconds: Option<f64>,
}

/// The rows of a report by group and topic.
pub struct ProgressByGroup<'a>(BTreeMap<&'a str, BTreeMap<&'a str, &'a GroupProgress>>);

/// Asks only the brokers that follow this group.
pub(super) fn report_of(
    call: &WebConsoleApiCall<'_>,
    group: &WebConsoleGroupSummary,
) -> WebConsoleApiResult<ClusterReport> {
    let brokers = match &*group.group_type {
        "share" => call.known_brokers()?,
        _ => BTreeSet::from([group.coordinator]),
    };
    let query = Query {
        groups: true,
        group: Some(group.name.clone()),
        ..Query::at(now_ms())
    };
    Ok(call.cluster.traffic(&query, &brokers))
}

impl<'a> ProgressByGroup<'a> {
    pub fn new(rows: &'a [GroupProgress]) -> Self {
        let mut groups: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for row in rows {
            let topics = groups.entry(&*row.group).or_default();
            topics.insert(&*row.topic, row);
        }
        ProgressByGroup(groups)
    }

    /// In `topic`, or in all of the group's topics. `None` if no broker has reported it.
    pub fn of(&self, group: &str, topic: Option<&str>) -> Option<Progress> {
        let topics = self.0.get(group)?;
        let rows = match topic {
            Some(topic) => vec![*topics.get(topic)?],
            None => topics.values().copied().collect(),
        };
        let mut sum = GroupProgress::default();
        rows.iter().for_each(|it| sum.add(it));
        let slowest = |seconds: f64, it: &&GroupProgress| Some(seconds.max(it.catch_up_seconds()?));
        Some(Progress {
            lag_seconds: sum.lag_seconds,
            is_lower_bound: sum.is_lower_bound,
            write_rate: sum.write_rate,
            read_rate: sum.read_rate,
            catch_up_seconds: rows.iter().try_fold(0.0, slowest),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_catches_up_with_its_slowest_topic() {
        let row = |topic: &str, read_rate| GroupProgress {
            group: "g".into(),
            topic: topic.into(),
            lag: 100,
            lag_seconds: 60.0,
            write_rate: 10.0,
            read_rate,
            ..GroupProgress::default()
        };
        let rows = [row("fast", 110.0), row("slow", 15.0), row("stuck", 0.0)];
        let seconds = |rows, topic| {
            let progress = ProgressByGroup::new(rows).of("g", topic);
            progress.map(|it| it.catch_up_seconds)
        };
        assert_eq!(seconds(&rows[..2], None), Some(Some(20.0)));
        assert_eq!(seconds(&rows, None), Some(None));
        assert_eq!(seconds(&rows, Some("fast")), Some(Some(1.0)));
        assert_eq!(seconds(&rows, Some("other")), None);
    }
}
