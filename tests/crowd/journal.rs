//! The journal of a member, with one line per event.
//!
//! Timestamps are those of the monotonic clock, so that they can be compared between processes.

use std::fmt;
use std::str::FromStr;

/// Nanoseconds of the monotonic clock.
pub type Nanos = u64;

/// The exit status of a member whose producer was fenced.
pub const FENCED: i32 = 3;

/// Returns the current time.
pub fn now() -> Nanos {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    let seconds = u64::try_from(now.tv_sec).expect("the clock is positive");
    seconds * 1_000_000_000 + u64::try_from(now.tv_nsec).expect("the clock is positive")
}

/// Offsets `from..to` of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    /// The index of the partition in its topic.
    pub partition: i32,
    /// The first offset.
    pub from: i64,
    /// The offset after the last one.
    pub to: i64,
}

/// An event of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The member owns these partitions now.
    Assigned(Vec<i32>),
    /// The member has released these partitions.
    Revoked(Vec<i32>),
    /// The member has noticed that it lost these partitions.
    Lost(Vec<i32>),
    /// The member starts to commit these records.
    Commits(Vec<Range>),
    /// The commit succeeded.
    Committed,
    /// The commit was refused.
    Rejected(String),
    /// The member left the group.
    Left,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |f: &mut fmt::Formatter<'_>, name: &str, partitions: &[i32]| {
            f.write_str(name)?;
            partitions.iter().try_for_each(|p| write!(f, " {p}"))
        };
        match self {
            Event::Assigned(partitions) => list(f, "assigned", partitions),
            Event::Revoked(partitions) => list(f, "revoked", partitions),
            Event::Lost(partitions) => list(f, "lost", partitions),
            Event::Commits(ranges) => {
                f.write_str("commits")?;
                ranges
                    .iter()
                    .try_for_each(|r| write!(f, " {}:{}:{}", r.partition, r.from, r.to))
            }
            Event::Committed => f.write_str("committed"),
            Event::Rejected(reason) => write!(f, "refused {reason}"),
            Event::Left => f.write_str("left"),
        }
    }
}

impl Event {
    /// Returns the first word of the line.
    fn name(&self) -> String {
        let text = self.to_string();
        text.split(' ').next().unwrap_or_default().to_owned()
    }
}

impl FromStr for Event {
    type Err = String;

    fn from_str(text: &str) -> Result<Event, String> {
        let (name, rest) = text.split_once(' ').unwrap_or((text, ""));
        let words = || rest.split(' ').filter(|word| !word.is_empty());
        let invalid = |_| format!("invalid event: {text}");
        let partitions = || words().map(str::parse).collect::<Result<Vec<i32>, _>>();
        Ok(match name {
            "assigned" => Event::Assigned(partitions().map_err(invalid)?),
            "revoked" => Event::Revoked(partitions().map_err(invalid)?),
            "lost" => Event::Lost(partitions().map_err(invalid)?),
            "commits" => Event::Commits(words().map(range).collect::<Result<_, _>>()?),
            "committed" => Event::Committed,
            "refused" => Event::Rejected(rest.into()),
            "left" => Event::Left,
            _ => return Err(format!("invalid event: {text}")),
        })
    }
}

fn range(text: &str) -> Result<Range, String> {
    let numbers: Vec<i64> = text.split(':').filter_map(|n| n.parse().ok()).collect();
    let [partition, from, to] = numbers[..] else {
        return Err(format!("invalid range: {text}"));
    };
    let partition = i32::try_from(partition).map_err(|e| format!("{text}: {e}"))?;
    Ok(Range {
        partition,
        from,
        to,
    })
}

/// Parses a journal. An incomplete last line is ignored, because the event did not happen before
/// the process ended.
pub fn read(text: &str) -> Vec<(Nanos, Event)> {
    let complete = text.rfind('\n').map_or("", |end| &text[..end]);
    complete
        .lines()
        .map(|line| {
            let (time, event) = line.split_once(' ').expect("a time and an event");
            let time = time.parse().expect("a time");
            (time, event.parse().unwrap_or_else(|e| panic!("{e}")))
        })
        .collect()
}

/// Formats all events of a partition in chronological order, with the number of the member.
pub fn history(journals: &[String], partition: i32) -> String {
    let mut lines = Vec::new();
    for (member, journal) in journals.iter().enumerate() {
        let mut commits = false;
        for (time, event) in read(journal) {
            let text = match &event {
                Event::Assigned(of) | Event::Revoked(of) | Event::Lost(of) => {
                    of.contains(&partition).then(|| event.name())
                }
                Event::Commits(ranges) => {
                    let range = ranges.iter().find(|range| range.partition == partition);
                    commits = range.is_some();
                    range.map(|range| format!("commits {}..{}", range.from, range.to))
                }
                Event::Committed | Event::Rejected(_) => {
                    std::mem::take(&mut commits).then(|| event.to_string())
                }
                Event::Left => None,
            };
            lines.extend(text.map(|text| (time, member, text)));
        }
    }
    lines.sort();
    lines
        .iter()
        .map(|(time, member, text)| {
            format!(
                "{}.{:06} s member-{member} {text}\n",
                time / 1_000_000_000,
                time / 1_000 % 1_000_000
            )
        })
        .collect()
}
