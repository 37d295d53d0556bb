//! Decides which records are missing from a bucket, and which objects nothing needs.

use std::collections::BTreeSet;

use protocol::ids::Uuid;
use remote::inventory::Stored;
use tiering::State;

use super::observe::{Key, Observation, key_of};
use crate::tiered::bucket::{by_topic, last_upload};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Missing,
    Damaged,
    Gap,
    Shortened,
    Replaced,
    Orphan,
    /// Not in the metadata, but not safe to delete.
    Unlisted,
    Unknown,
}

impl Kind {
    pub fn name(self) -> String {
        format!("{self:?}").to_uppercase()
    }

    pub fn is_loss(self) -> bool {
        matches!(
            self,
            Kind::Missing | Kind::Damaged | Kind::Gap | Kind::Shortened | Kind::Replaced
        )
    }
}

pub struct Finding {
    pub kind: Kind,
    pub text: String,
    pub orphaned_keys: Vec<String>,
}

fn finding(kind: Kind, text: String) -> Finding {
    Finding {
        kind,
        text,
        orphaned_keys: Vec::new(),
    }
}

/// Which objects may count as orphans.
pub struct OrphanRules<'a> {
    /// Topic ids that no cluster needs.
    pub abandoned: &'a [Uuid],
    pub old_until_ms: i64,
    pub gives_up_replaced: bool,
}

pub fn findings(seen: &Observation, rules: &OrphanRules<'_>) -> Vec<Finding> {
    let (abandoned, old_until_ms) = (rules.abandoned, rules.old_until_ms);
    let (mut findings, mut sound, mut given_up) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for key in partitions(seen) {
        let mut losses = losses(seen, key);
        if rules.gives_up_replaced {
            losses.retain(|it| it.kind != Kind::Replaced);
            given_up.extend(seen.replaced(key).iter().map(|it| it.id.uuid));
        }
        let is_checked = seen.remote_offsets.contains_key(key) && !seen.unchecked.contains_key(key);
        sound.extend((losses.is_empty() && is_checked).then_some(*key));
        findings.extend(losses);
    }
    for topic in by_topic(&seen.stored) {
        let (name, id) = (&topic[0].name.topic, topic[0].name.topic_id);
        if !seen.topics.contains_key(&id) && !abandoned.contains(&id) {
            let whose = match seen.after.range((id, 0)..=(id, i32::MAX)).next() {
                Some(_) => "was deleted from this cluster, or may not be described",
                None => "may be another cluster's, or not restored yet",
            };
            let (segments, time) = (topic.len(), last_upload(topic));
            let text = format!(
                "topic {name} with id {id} {whose}; segments: {segments}, last upload at {time}"
            );
            findings.push(finding(Kind::Unknown, text));
            continue;
        }
        let is_young = |it: &Stored| it.modified_ms() > old_until_ms;
        let is_in_use = abandoned.contains(&id) && topic.iter().any(is_young);
        for stored in topic {
            let (key, stem) = (key_of(stored), &stored.stem);
            let may_be_listed = seen.states(&key, stored.name.id) != [None; 2]
                || seen.without_metadata.contains(&key);
            if may_be_listed && !abandoned.contains(&id) {
                continue;
            }
            let reason = if is_in_use {
                "its topic has objects that are younger than --min-age-hours"
            } else if is_young(stored) {
                "it is younger than --min-age-hours"
            } else if !sound.contains(&key) && !abandoned.contains(&id) {
                "its partition has losses or is not available"
            } else if let Some(Ok(segment)) = seen.inspected.get(&(key, stored.name.id))
                && !given_up.contains(&stored.name.id)
                && seen
                    .log_ends
                    .get(&key)
                    .is_some_and(|end| *end < segment.end)
            {
                "it has records beyond the end of the log"
            } else {
                let orphaned_keys = stored.objects.iter().map(|it| it.key.clone()).collect();
                findings.push(Finding {
                    kind: Kind::Orphan,
                    text: format!("{stem}, bytes: {}", stored.bytes()),
                    orphaned_keys,
                });
                continue;
            };
            findings.push(finding(
                Kind::Unlisted,
                format!("{stem} is kept, because {reason}"),
            ));
        }
    }
    findings
}

/// All that may have losses.
pub fn partitions(seen: &Observation) -> BTreeSet<&Key> {
    let served = seen.after.keys().chain(seen.log_ends.keys());
    served.chain(&seen.absent).collect()
}

pub fn losses(seen: &Observation, key: &Key) -> Vec<Finding> {
    let Some(topic) = seen.topics.get(&key.0) else {
        return Vec::new();
    };
    let (wanted, mut losses) = (
        seen.remote_offsets.get(key).cloned().unwrap_or_default(),
        Vec::new(),
    );
    let finished = seen
        .after
        .get(key)
        .into_iter()
        .flat_map(|it| it.finished_after(wanted.start));
    for segment in
        finished.filter(|it| seen.states(key, it.id.uuid)[0] == Some(State::CopyFinished))
    {
        let id = segment.id.uuid;
        let (kind, cause) = match seen.inspected.get(&(*key, id)) {
            None if seen.unread.contains(&(*key, id)) => continue,
            None => (Kind::Missing, format!("segment {id} has no objects")),
            Some(Err(cause)) => (Kind::Damaged, cause.clone()),
            Some(Ok(stored)) if (stored.end, stored.size) == (segment.end, segment.size) => {
                continue;
            }
            Some(Ok(_)) => (
                Kind::Damaged,
                format!("the manifest of segment {id} has another end or size"),
            ),
        };
        losses.push(finding(
            kind,
            format!(
                "{topic}-{}, offsets {} to {}: {cause}",
                key.1,
                segment.start,
                segment.end.0 - 1
            ),
        ));
    }
    for gap in seen.gaps(key) {
        let text = format!(
            "{topic}-{}, offsets {} to {}: the metadata has no segment",
            key.1,
            gap.start,
            gap.end.0 - 1
        );
        losses.push(finding(Kind::Gap, text));
    }
    if seen.untiered.contains(key) {
        let text = format!(
            "{topic}-{}, offsets before {}: only the bucket has them, but the topic lacks remote.storage.enable=true",
            key.1, wanted.start
        );
        losses.push(finding(Kind::Gap, text));
    }
    losses.extend(
        seen.shortening(key)
            .map(|text| finding(Kind::Shortened, text)),
    );
    let replaced = seen.replaced(key);
    let offsets =
        (replaced.iter().map(|it| it.start).min()).zip(replaced.iter().map(|it| it.end - 1).max());
    if let Some((first, last)) = offsets {
        let text = format!(
            "{topic}-{}, offsets {first} to {last}: the bucket has records of an earlier log, whose offsets were given out again",
            key.1
        );
        losses.push(finding(Kind::Replaced, text));
    }
    losses
}
