//! Selects partitions by `--topic-partitions`, or by `--topic` and `--partitions`.

use std::ops::Range;

use crate::tool_error::{ToolError, ToolResult};
use crate::topic_filter::TopicFilter;
use client::ClientTopicPartition;

/// Rules that select partitions. One matching rule is enough.
pub struct TopicPartitionFilter(Vec<TopicPartitionFilterRule>);

struct TopicPartitionFilterRule {
    topics: TopicFilter,
    partitions: PartitionIdRangeOrList,
}

enum PartitionIdRangeOrList {
    Range(Range<i32>),
    List(Vec<i32>),
}

impl TopicPartitionFilter {
    /// Creates the rules from the three options.
    pub fn new(
        topic_partitions: Option<&str>,
        topic: Option<&str>,
        partitions: Option<&str>,
    ) -> ToolResult<TopicPartitionFilter> {
        if let Some(list) = topic_partitions {
            if topic.is_some() || partitions.is_some() {
                return Err(ToolError::message(
                    "--topic-partitions cannot be used with --topic or --partitions",
                ));
            }
            let rules = list.split(',').map(TopicPartitionFilterRule::parse);
            return Ok(TopicPartitionFilter(rules.collect::<Result<_, _>>()?));
        }
        let partitions = match partitions.filter(|list| !list.is_empty()) {
            None => PartitionIdRangeOrList::Range(0..i32::MAX),
            Some(list) => {
                let numbers = list.split(',').map(str::parse).collect::<Result<_, _>>();
                let numbers = numbers.map_err(|_| {
                    ToolError::message(format!(
                        "--partitions expects a comma separated list of numeric partition ids, \
                         but received: {list}"
                    ))
                })?;
                PartitionIdRangeOrList::List(numbers)
            }
        };
        let topics = TopicFilter::new(topic.unwrap_or(".*"))?;
        let rule = TopicPartitionFilterRule { topics, partitions };
        Ok(TopicPartitionFilter(vec![rule]))
    }

    /// Returns whether a rule matches the partition.
    pub fn allow(&self, at: &ClientTopicPartition) -> ToolResult<bool> {
        for rule in &self.0 {
            let is_match = match &rule.partitions {
                PartitionIdRangeOrList::Range(range) => range.contains(&at.partition),
                PartitionIdRangeOrList::List(numbers) => numbers.contains(&at.partition),
            };
            if is_match && rule.topics.allows(&at.topic)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl TopicPartitionFilterRule {
    /// Parses `TOPIC`, `TOPIC:3`, `TOPIC:1-3`, `TOPIC:1-` or `TOPIC:-3`. The topic is optional.
    fn parse(text: &str) -> ToolResult<TopicPartitionFilterRule> {
        let invalid = || ToolError::message(format!("Invalid rule specification: {text}"));
        let (topic, partitions) = text.split_once(':').unwrap_or((text, ""));
        let number = |digits: &str, default: i32| match digits {
            "" => Ok(default),
            digits if digits.bytes().all(|digit| digit.is_ascii_digit()) => {
                digits.parse().map_err(|_| invalid())
            }
            _ => Err(invalid()),
        };
        let range = match partitions.split_once('-') {
            Some((from, to)) => number(from, 0)?..number(to, i32::MAX)?,
            None if partitions.is_empty() => 0..i32::MAX,
            None => {
                let only = number(partitions, 0)?;
                only..only.saturating_add(1)
            }
        };
        Ok(TopicPartitionFilterRule {
            topics: TopicFilter::new(if topic.is_empty() { ".*" } else { topic })?,
            partitions: PartitionIdRangeOrList::Range(range),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(rules: &TopicPartitionFilter) -> String {
        let partitions = (0..5).flat_map(|partition| {
            ["a", "b"].map(|topic| ClientTopicPartition::new(topic, partition))
        });
        let selected = partitions.filter(|at| rules.allow(at).unwrap());
        selected
            .map(|at| format!("{}{} ", at.topic, at.partition))
            .collect()
    }

    #[test]
    fn lists_of_patterns_are_joined() {
        for (list, expected) in [
            ("a:1", "a1 "),
            ("a:1-3", "a1 a2 "),
            ("b:3-,a:-1", "a0 b3 b4 "),
            (":2", "a2 b2 "),
            ("b:0-1,b:2-3", "b0 b2 "),
        ] {
            assert_eq!(
                selected(&TopicPartitionFilter::new(Some(list), None, None).unwrap()),
                expected,
                "{list}"
            );
        }
        for wrong in ["a:x", "a:1-2-3", "a:1:2"] {
            assert!(
                TopicPartitionFilter::new(Some(wrong), None, None).is_err(),
                "{wrong}"
            );
        }
    }

    #[test]
    fn topic_and_partitions_go_together_but_not_with_patterns() {
        let rules = TopicPartitionFilter::new(None, Some("a|c"), Some("0,3")).unwrap();
        assert_eq!(selected(&rules), "a0 a3 ");
        assert!(TopicPartitionFilter::new(Some("a"), Some("a"), None).is_err());
        assert!(TopicPartitionFilter::new(None, None, Some("0,x")).is_err());
    }
}
