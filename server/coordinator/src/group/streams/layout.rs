//! Derives the tasks and the partitions of internal topics from a topology and the existing topics, with Kafka's results.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use protocol::records::group::StreamsGroupTopologyValueTopicInfo as TopicInfo;

use super::topology::{Counts, Topology, inputs, joined};
use super::{StatusCode, TASKS_MAX};
use crate::group::cluster::Cluster;

/// Why a group is not ready.
pub type Problem = (StatusCode, String);

#[derive(Default)]
pub struct Layout {
    /// Of the topics from which it was derived.
    pub hash: i64,
    pub problem: Option<Problem>,
    /// By subtopology; none while there is a problem.
    pub tasks: BTreeMap<Arc<str>, Tasks>,
    /// The internal topics to create.
    pub missing: Vec<CreatableTopic<'static>>,
}

/// The tasks of one subtopology.
pub struct Tasks {
    pub count: i32,
    /// Whether they have changelogs, and so get standbys.
    pub is_stateful: bool,
    /// The topics that they read, each with its partitions.
    pub inputs: Vec<(String, i32)>,
}

impl Layout {
    pub fn new(topology: &Topology, hash: i64, cluster: &dyn Cluster) -> Self {
        let names = topology.required().into_iter();
        let existing = names.filter_map(|it| Some((it, cluster.topic(it)?.partitions)));
        let mut layout = Self {
            hash,
            ..Self::default()
        };
        layout.problem = layout.derive(topology, &existing.collect()).err();
        layout
    }

    fn derive(&mut self, topology: &Topology, existing: &Counts<'_>) -> Result<(), Problem> {
        let subtopologies = &topology.value.subtopologies;
        let sources = subtopologies.iter().flat_map(|it| &it.source_topics);
        let absent: BTreeSet<_> = sources
            .map(|it| &**it)
            .filter(|it| !existing.contains_key(it))
            .collect();
        if !absent.is_empty() {
            let detail = format!("Source topics {} are missing.", summary(absent.into_iter()));
            return Err((StatusCode::MissingSourceTopics, detail));
        }
        let wrong = |detail| (StatusCode::IncorrectlyPartitionedTopics, detail);
        let (mut wanted, mut tasks) = (
            copartitioned(topology, existing).map_err(wrong)?,
            BTreeMap::new(),
        );
        for it in subtopologies {
            let inputs: Vec<_> = inputs(it)
                .map(|name| (name.to_owned(), count_of(name, existing, &wanted)))
                .collect();
            let count = inputs.iter().map(|it| it.1).fold(0, i32::max);
            wanted.extend(
                it.state_changelog_topics
                    .iter()
                    .map(|it| (&*it.name, count)),
            );
            let is_stateful = !it.state_changelog_topics.is_empty();
            tasks.insert(
                Arc::from(&*it.subtopology_id),
                Tasks {
                    count,
                    is_stateful,
                    inputs,
                },
            );
        }
        let total: usize = tasks.values().map(|it| it.count as usize).sum();
        if total > TASKS_MAX {
            return Err(wrong(format!(
                "The topology has {total} tasks, and a group can have {TASKS_MAX}."
            )));
        }
        wanted.extend(topology.fixed());
        let mut missing = BTreeMap::new();
        for topic in topology.internal() {
            let (name, expected) = (&*topic.name, wanted[&*topic.name]);
            match existing.get(name) {
                None => drop(missing.insert(name, creatable(topic, expected))),
                Some(found) if *found == expected => {}
                Some(found) => {
                    return Err(wrong(format!(
                        "Existing topic {name} has different number of partitions: expected {expected}, found {found}"
                    )));
                }
            }
        }
        if !missing.is_empty() {
            let detail = format!(
                "Internal topics are missing: {}",
                summary(missing.keys().copied())
            );
            self.missing = missing.into_values().collect();
            return Err((StatusCode::MissingInternalTopics, detail));
        }
        self.tasks = tasks;
        Ok(())
    }
}

/// The partitions of the repartition topics, such that joined topics agree.
fn copartitioned<'a>(topology: &'a Topology, existing: &Counts<'_>) -> Result<Counts<'a>, String> {
    let mut wanted = topology.repartition_counts(|it| existing.get(it).copied())?;
    let fixed = topology.fixed();
    // Kafka gives this number also to joined topics of which none is fixed.
    let of_all_fixed = agreed(&fixed).ok().flatten();
    for it in &topology.value.subtopologies {
        for [sources, repartitioned] in it
            .copartition_groups
            .iter()
            .filter_map(|group| joined(it, group))
        {
            let counted = |names: Vec<&'a str>| -> Counts<'a> {
                names
                    .into_iter()
                    .map(|it| (it, count_of(it, existing, &wanted)))
                    .collect()
            };
            let (sources, repartitioned) = (counted(sources), counted(repartitioned));
            let mut own_fixed = repartitioned.clone();
            own_fixed.retain(|it, _| fixed.contains_key(it));
            let are_new = !repartitioned.keys().any(|it| existing.contains_key(it));
            let count = agreed(if sources.is_empty() {
                &own_fixed
            } else {
                &sources
            })?
            .or(of_all_fixed.filter(|_| are_new))
            .unwrap_or_else(|| repartitioned.values().copied().fold(0, i32::max));
            if let Some((name, own)) = own_fixed.iter().find(|it| *it.1 != count) {
                return Err(format!(
                    "Number of partitions [{own}] of repartition topic [{name}] doesn't match number of partitions [{count}] of \
                     the source topic."
                ));
            }
            wanted.extend(repartitioned.into_keys().map(|it| (it, count)));
        }
    }
    Ok(wanted)
}

fn count_of(input: &str, existing: &Counts<'_>, wanted: &Counts<'_>) -> i32 {
    let count = existing.get(input).or(wanted.get(input));
    *count.expect("sources exist, and repartition topics have a number")
}

/// The number that all of these topics have; `None` without topics.
fn agreed(counts: &Counts<'_>) -> Result<Option<i32>, String> {
    let first = counts.values().next();
    if counts.values().all(|it| Some(it) == first) {
        return Ok(first.copied());
    }
    let listed: Vec<_> = counts
        .iter()
        .map(|(name, count)| format!("{name}={count}"))
        .collect();
    Err(format!(
        "Following topics do not have the same number of partitions: [{{{}}}]",
        listed.join(", ")
    ))
}

fn creatable(topic: &TopicInfo<'static>, num_partitions: i32) -> CreatableTopic<'static> {
    let configs = topic.topic_configs.iter().map(|it| CreatableTopicConfig {
        name: it.key.clone(),
        value: Some(it.value.clone()),
    });
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions,
        replication_factor: match topic.replication_factor {
            0 => -1,
            given => given,
        },
        configs: configs.collect(),
        ..CreatableTopic::default()
    }
}

fn summary<'a>(mut names: impl ExactSizeIterator<Item = &'a str>) -> String {
    let first = names.by_ref().take(3).collect::<Vec<_>>().join(", ");
    match names.len() {
        0 => first,
        more => format!("{first} and {more} additional topics"),
    }
}
