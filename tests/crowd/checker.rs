//! Checks the journals of all members for consistency.
//!
//! The outcome of a commit is unknown if the member was killed or its request timed out.

use std::collections::BTreeMap;

use journal::{Event, Nanos, Range, read};

/// The time in which a member certainly owned a partition.
#[derive(Clone, Copy, Debug)]
struct Ownership {
    #[expect(dead_code, reason = "printed on failure")]
    member: usize,
    begin: Nanos,
    end: Nanos,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Committed,
    Unknown,
}

/// A commit of one partition.
#[derive(Clone, Copy, Debug)]
struct Commit {
    #[expect(dead_code, reason = "printed on failure")]
    member: usize,
    from: i64,
    to: i64,
    begin: Nanos,
    end: Nanos,
    outcome: Outcome,
}

/// The events of all members of a group.
#[derive(Debug, Default)]
pub struct GroupHistory {
    ownerships: BTreeMap<i32, Vec<Ownership>>,
    commits: BTreeMap<i32, Vec<Commit>>,
    /// The number of times that a member lost its partitions.
    pub losses: usize,
    /// The number of refused commits.
    pub rejections: usize,
    /// The number of acknowledged commits.
    pub committed: usize,
    /// The number of assignments of a partition to a member.
    pub assignments: usize,
}

impl GroupHistory {
    /// Creates the history from the journals of the members.
    pub fn of(journals: &[String]) -> GroupHistory {
        let mut history = GroupHistory::default();
        for (member, journal) in journals.iter().enumerate() {
            history.add(member, &read(journal));
        }
        history
    }

    fn add(&mut self, member: usize, events: &[(Nanos, Event)]) {
        let last = events.last().map_or(0, |(time, _)| *time);
        let mut owned: BTreeMap<i32, Nanos> = BTreeMap::new();
        let mut open: Option<(Nanos, &[Range])> = None;
        let mut owned_until = 0;
        for (time, event) in events {
            match event {
                Event::Assigned(partitions) => {
                    self.assignments += partitions.len();
                    owned.extend(partitions.iter().map(|partition| (*partition, *time)));
                }
                Event::Revoked(partitions) => {
                    self.end_ownership(member, &mut owned, partitions, *time);
                }
                Event::Lost(partitions) => {
                    self.losses += 1;
                    // The partitions were lost at some time after the last successful commit began:
                    // the member may have been paused before it read the response.
                    self.end_ownership(member, &mut owned, partitions, owned_until);
                }
                Event::Commits(ranges) => {
                    self.add_commit(member, open.take(), *time, Outcome::Unknown);
                    open = Some((*time, ranges));
                }
                Event::Committed => {
                    self.committed += 1;
                    owned_until = open.map_or(owned_until, |(begin, _)| begin);
                    self.add_commit(member, open.take(), *time, Outcome::Committed);
                }
                Event::Rejected(_) => {
                    self.rejections += 1;
                    open = None;
                }
                Event::Left => {}
            }
        }
        self.add_commit(member, open, Nanos::MAX, Outcome::Unknown);
        let left: Vec<i32> = owned.keys().copied().collect();
        self.end_ownership(member, &mut owned, &left, last);
    }

    fn end_ownership(
        &mut self,
        member: usize,
        owned: &mut BTreeMap<i32, Nanos>,
        partitions: &[i32],
        end: Nanos,
    ) {
        for partition in partitions {
            // Without a commit before the loss, no ownership is certain.
            if let Some(begin) = owned.remove(partition).filter(|begin| *begin < end) {
                let ownership = Ownership { member, begin, end };
                self.ownerships
                    .entry(*partition)
                    .or_default()
                    .push(ownership);
            }
        }
    }

    fn add_commit(
        &mut self,
        member: usize,
        open: Option<(Nanos, &[Range])>,
        end: Nanos,
        outcome: Outcome,
    ) {
        let Some((begin, ranges)) = open else {
            return;
        };
        for Range {
            partition,
            from,
            to,
        } in ranges.iter().copied()
        {
            self.commits.entry(partition).or_default().push(Commit {
                member,
                from,
                to,
                begin,
                end,
                outcome,
            });
        }
    }

    /// Checks that no partition had two owners at the same time.
    pub fn assert_one_owner_at_a_time(&mut self) {
        for (partition, ownerships) in &mut self.ownerships {
            ownerships.sort_by_key(|ownership| ownership.begin);
            for pair in ownerships.windows(2) {
                assert!(
                    pair[0].end <= pair[1].begin,
                    "partition {partition} had two owners: {pair:?}"
                );
            }
        }
    }

    /// Checks that the commits of each partition cover all offsets from 0 to its end exactly once.
    pub fn assert_each_record_committed_once(&mut self, ends: &[i64]) {
        for (partition, end) in ends.iter().enumerate() {
            let partition = i32::try_from(partition).expect("few partitions");
            let commits = self.commits.entry(partition).or_default();
            commits.sort_by_key(|commit| commit.from);
            let mut covered = 0;
            while covered < *end {
                let next = next(commits, covered);
                let Some(next) = next else {
                    panic!("partition {partition}: no commit of {covered}: {commits:?}");
                };
                covered = next.to;
            }
            assert_eq!(
                covered, *end,
                "partition {partition} was committed past its end"
            );
            assert_disjoint(partition, commits);
        }
    }

    /// Checks that successive commits of a partition have increasing offsets.
    pub fn assert_commits_go_forward(&mut self) {
        for (partition, commits) in &mut self.commits {
            let mut acknowledged: Vec<Commit> = commits
                .iter()
                .copied()
                .filter(|commit| commit.outcome == Outcome::Committed)
                .collect();
            acknowledged.sort_by_key(|commit| commit.end);
            for pair in acknowledged.windows(2) {
                let goes_back = pair[0].end < pair[1].begin && pair[1].from < pair[0].to;
                assert!(!goes_back, "partition {partition} went back: {pair:?}");
            }
        }
    }
}

/// Returns the commit that starts at `from`, preferably an acknowledged one.
fn next(commits: &[Commit], from: i64) -> Option<Commit> {
    let at = |outcome| {
        commits
            .iter()
            .copied()
            .filter(move |commit| commit.from == from && commit.outcome == outcome)
            .max_by_key(|commit| commit.to)
    };
    at(Outcome::Committed).or_else(|| at(Outcome::Unknown))
}

/// Checks that no record is in two acknowledged commits.
fn assert_disjoint(partition: i32, commits: &[Commit]) {
    let mut reached = 0;
    for commit in commits {
        if commit.outcome == Outcome::Committed {
            assert!(
                commit.from >= reached,
                "partition {partition}: committed twice: {commit:?} after {reached}"
            );
            reached = commit.to;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(journals: &[&str]) -> GroupHistory {
        let journals: Vec<String> = journals
            .iter()
            .map(|text| text.replace('|', "\n"))
            .collect();
        GroupHistory::of(&journals)
    }

    #[test]
    fn a_correct_history_is_accepted() {
        let mut both = history(&[
            "1 assigned 0 1|2 commits 0:0:5 1:0:3|3 committed|4 revoked 1|9 commits 0:5:8|",
            "5 assigned 1|6 commits 1:3:4|7 committed|8 revoked 1|",
        ]);
        both.assert_one_owner_at_a_time();
        both.assert_commits_go_forward();
        both.assert_each_record_committed_once(&[8, 4]);
    }

    #[test]
    #[should_panic(expected = "had two owners")]
    fn concurrent_owners_are_detected() {
        history(&["1 assigned 0|5 revoked 0|", "4 assigned 0|6 revoked 0|"])
            .assert_one_owner_at_a_time();
    }

    #[test]
    #[should_panic(expected = "committed twice")]
    fn duplicates_are_detected() {
        history(&[
            "1 assigned 0|2 commits 0:0:5|3 committed|",
            "4 assigned 0|5 commits 0:4:6|6 committed|7 commits 0:5:6|8 committed|",
        ])
        .assert_each_record_committed_once(&[6]);
    }

    #[test]
    #[should_panic(expected = "no commit of 5")]
    fn lost_records_are_detected() {
        history(&["1 assigned 0|2 commits 0:0:5|3 committed|4 commits 0:6:9|5 committed|"])
            .assert_each_record_committed_once(&[9]);
    }

    #[test]
    #[should_panic(expected = "went back")]
    fn commits_that_go_back_are_detected() {
        history(&[
            "1 assigned 0|2 commits 0:0:5|3 committed|",
            "4 assigned 0|5 commits 0:0:5|6 committed|",
        ])
        .assert_commits_go_forward();
    }
}
