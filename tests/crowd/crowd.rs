//! Runs the members of the group as processes, produces records for them, and observes the
//! committed offsets.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::time::{Duration, Instant};

use chiplog_tests::is_full_check;
use chiplog_tests::node::Node;
use chiplog_tests::rng::Rng;
use chiplog_tests::state::{SOON, reach, reach_in_steps};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use journal::FENCED;

use crate::checker::GroupHistory;

const PARTITIONS: i32 = 100;
const MEMBERS: usize = 20;
/// The minimum number of members.
const MEMBERS_MIN: usize = 16;
/// The maximum number of members.
const MEMBERS_MAX: usize = 24;
/// The number of records that are produced to each partition at a time.
const RECORDS_PER_STEP: i64 = 5;
/// The maximum time without a commit of the group. Crashed members time out after 6 s.
const COMMIT_PAUSE_MAX: Duration = SOON;

/// Members are paused for this time and a random part of [`PAUSE_SPREAD_MS`]: around the session
/// timeout of 6 s, and below the transaction timeout of 10 s.
const PAUSE_MIN: Duration = Duration::from_millis(5_000);
const PAUSE_SPREAD_MS: usize = 3_000;

/// How members commit offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitMode {
    /// With OffsetCommit after each batch.
    Commits,
    /// In transactions, together with copies of the records.
    Transactions,
}

struct Member {
    process: Child,
    /// Standard input of the process. The member leaves when it is closed.
    input: Option<ChildStdin>,
    /// When to resume the paused member.
    paused_until: Option<Instant>,
    /// Whether it was paused before. Two pauses in one transaction could exceed its timeout.
    was_paused: bool,
}

impl Member {
    /// Pauses the process for `time`.
    fn pause(&mut self, time: Duration) {
        self.signal(Signal::STOP);
        self.paused_until = Some(Instant::now() + time);
        self.was_paused = true;
    }

    /// Resumes the process.
    fn resume(&mut self) {
        self.signal(Signal::CONT);
        self.paused_until = None;
    }

    fn signal(&self, signal: Signal) {
        let number = i32::try_from(self.process.id()).expect("process ids are small");
        let process = Pid::from_raw(number).expect("process ids are positive");
        kill_process(process, signal).expect("the member is a child");
    }

    /// Kills the process.
    fn crash(&mut self) {
        // Both calls fail only if the process has already ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    /// Lets the member leave the group, and waits for its end.
    fn leave(mut self) {
        self.resume();
        drop(self.input.take());
        let status = reach("the member ends", SOON, || {
            self.process.try_wait().expect("the member is a child")
        });
        let fenced = status.code() == Some(FENCED);
        assert!(fenced || status.success(), "a member ended with {status}");
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.crash();
    }
}

/// The group and its history.
pub struct Crowd<'a> {
    node: &'a Node,
    mode: CommitMode,
    /// Whether members are also paused, long enough to be removed from the group.
    has_pauses: bool,
    rng: Rng,
    journals: TempDir,
    joined: usize,
    crashed: usize,
    /// The number of members that were fenced because their transaction timed out, as on a busy
    /// machine.
    fenced: usize,
    members: Vec<Member>,
    producer: BaseProducer,
    /// The number of records in each partition.
    produced: i64,
    observer: BaseConsumer,
    /// The last observed committed offset of each partition.
    committed: Vec<i64>,
}

impl<'a> Crowd<'a> {
    /// Starts all members, and waits until they have committed the first records.
    pub fn start(node: &'a Node, mode: CommitMode, seed: u64) -> Crowd<'a> {
        node.create_topic("crowd", PARTITIONS);
        node.create_topic("copies", PARTITIONS);
        let client = |settings: &[(&str, &str)]| {
            let mut config = ClientConfig::new();
            config.set("bootstrap.servers", node.bootstrap());
            for (key, value) in settings {
                config.set(*key, *value);
            }
            config
        };
        let producer = client(&[("enable.idempotence", "true")]).create();
        // Reads committed offsets without waiting for pending transactions.
        let isolation = ("isolation.level", "read_uncommitted");
        let observer = client(&[("group.id", "crowd"), isolation]).create();
        let mut crowd = Crowd {
            node,
            mode,
            has_pauses: false,
            rng: Rng::new(seed),
            journals: TempDir::new().expect("a temporary directory can be made"),
            joined: 0,
            crashed: 0,
            fenced: 0,
            members: Vec::new(),
            producer: producer.expect("valid settings"),
            produced: 0,
            observer: observer.expect("valid settings"),
            committed: vec![0; usize::try_from(PARTITIONS).expect("not negative")],
        };
        for _ in 0..MEMBERS {
            crowd.join();
        }
        crowd.produce();
        crowd.reach_committed(crowd.produced * i64::from(PARTITIONS));
        crowd
    }

    /// Lets later steps also pause members for about their session timeout.
    pub fn allow_pauses(&mut self) {
        self.has_pauses = true;
    }

    /// Lets members join, leave and crash for `time`, while the group consumes records.
    pub fn change_members_for(&mut self, time: Duration) {
        let begin = Instant::now();
        while begin.elapsed() < time {
            self.produce();
            self.change_members();
            let wanted = self.rng.below(400);
            self.reach_committed(self.committed.iter().sum::<i64>() + wanted + 1);
        }
    }

    fn change_members(&mut self) {
        let present = self.members.len();
        if self.has_pauses && self.rng.below(4) == 0 {
            let more = u64::try_from(self.rng.below(PAUSE_SPREAD_MS)).expect("few");
            let paused = self.rng.below(present);
            let member = &mut self.members[paused];
            if !member.was_paused {
                member.pause(PAUSE_MIN + Duration::from_millis(more));
            }
            return;
        }
        match self.rng.below(4) {
            _ if present <= MEMBERS_MIN => self.join(),
            0 | 1 if present < MEMBERS_MAX => self.join(),
            2 => {
                let leaving = self.rng.below(present);
                self.members.swap_remove(leaving).leave();
            }
            _ => {
                let crashing = self.rng.below(present);
                self.members.swap_remove(crashing).crash();
                self.crashed += 1;
            }
        }
    }

    /// Waits until all records are committed, and lets all members leave.
    pub fn finish(&mut self) {
        self.reach_committed(self.produced * i64::from(PARTITIONS));
        for member in self.members.drain(..) {
            member.leave();
        }
    }

    /// Checks the journals of the members, and the copied records.
    pub fn check(&self) {
        let journals = read_journals(&self.journals, self.joined);
        let mut history = GroupHistory::of(&journals);
        println!(
            "{} members joined, {} crashed, {} fenced; {} records in {} commits; partitions assigned {} times; \
             {} commits refused, {} members removed",
            self.joined,
            self.crashed,
            self.fenced,
            self.produced * i64::from(PARTITIONS),
            history.committed,
            history.assignments,
            history.rejections,
            history.losses
        );
        // Paused members notice the loss of their partitions later.
        if !self.has_pauses {
            history.assert_one_owner_at_a_time();
        }
        history.assert_commits_go_forward();
        history.assert_each_record_committed_once(&vec![self.produced; self.committed.len()]);
        if self.mode == CommitMode::Transactions {
            self.assert_each_record_copied_once();
        }
    }

    fn join(&mut self) {
        let mode = match self.mode {
            CommitMode::Commits => "commits",
            CommitMode::Transactions => "transactions",
        };
        let journal = File::create(journal_of(&self.journals, self.joined))
            .expect("the directory is writable");
        let mut process = Command::new(env!("CARGO_BIN_EXE_crowd-member"))
            .args([&self.node.bootstrap(), "crowd"])
            .args([&format!("member-{}", self.joined), mode])
            .stdin(Stdio::piped())
            .stdout(journal)
            .spawn()
            .expect("the member is built with the test");
        let input = process.stdin.take();
        self.joined += 1;
        self.members.push(Member {
            process,
            input,
            paused_until: None,
            was_paused: false,
        });
    }

    /// Produces more records with the value `partition:offset` to each partition.
    fn produce(&mut self) {
        for offset in self.produced..self.produced + RECORDS_PER_STEP {
            for partition in 0..PARTITIONS {
                let value = format!("{partition}:{offset}");
                let record = BaseRecord::<(), str>::to("crowd");
                self.producer
                    .send(record.partition(partition).payload(&value))
                    .map_err(|(error, _)| error)
                    .expect("the queue has room");
            }
        }
        self.producer.flush(SOON).expect("everything is delivered");
        self.produced += RECORDS_PER_STEP;
    }

    /// Waits until `wanted` records are committed.
    fn reach_committed(&mut self, wanted: i64) {
        let pause = Duration::from_millis(if is_full_check() { 5 } else { 40 });
        reach_in_steps(pause, "the group commits records", COMMIT_PAUSE_MAX, || {
            self.observe();
            (self.committed.iter().sum::<i64>() >= wanted).then_some(())
        });
    }

    /// Fetches the committed offsets, and checks that none has decreased.
    fn observe(&mut self) {
        self.members.retain_mut(|member| {
            if member
                .paused_until
                .is_some_and(|until| until <= Instant::now())
            {
                member.resume();
            }
            let ended = member.process.try_wait().expect("the member is a child");
            let fenced = ended.is_some_and(|status| status.code() == Some(FENCED));
            assert!(fenced || ended.is_none(), "a member ended: {ended:?}");
            self.fenced += usize::from(fenced);
            !fenced
        });
        let mut asked = TopicPartitionList::new();
        asked.add_partition_range("crowd", 0, PARTITIONS - 1);
        let offsets = match self.observer.committed_offsets(asked, SOON) {
            Ok(offsets) => offsets,
            // The coordinator may be unavailable for a moment; the caller limits the time.
            Err(error) if is_coordinator_unavailable(&error) => return,
            Err(error) => panic!("could not fetch the committed offsets: {error}"),
        };
        for (last, element) in self.committed.iter_mut().zip(offsets.elements()) {
            let now = match element.offset() {
                Offset::Offset(offset) => offset,
                _ => 0,
            };
            let partition = element.partition();
            assert!(
                now >= *last,
                "partition {partition}: committed {now} after {last}; journals of its members:\n{}",
                journal::history(&read_journals(&self.journals, self.joined), partition)
            );
            assert!(
                now <= self.produced,
                "partition {partition}: committed {now} past the end"
            );
            *last = now;
        }
    }

    /// Checks that a read_committed consumer finds each copy once and in order.
    fn assert_each_record_copied_once(&self) {
        let reader: BaseConsumer = ClientConfig::new()
            .set("bootstrap.servers", self.node.bootstrap())
            .set("group.id", "unused")
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", "true")
            .set("isolation.level", "read_committed")
            .create()
            .expect("valid settings");
        let mut all = TopicPartitionList::new();
        for partition in 0..PARTITIONS {
            all.add_partition_offset("copies", partition, Offset::Beginning)
                .expect("a valid offset");
        }
        reader.assign(&all).expect("the assignment is valid");
        let mut found = vec![0; self.committed.len()];
        let mut ended = vec![false; self.committed.len()];
        let index = |partition| usize::try_from(partition).expect("not negative");
        while ended.contains(&false) {
            match reader
                .poll(SOON)
                .expect("a record or an end within a minute")
            {
                Ok(message) => {
                    let next: &mut i64 = &mut found[index(message.partition())];
                    let wanted = format!("{}:{next}", message.partition());
                    let value = message.payload().expect("a value");
                    assert_eq!(String::from_utf8_lossy(value), wanted, "the next copy");
                    *next += 1;
                }
                Err(KafkaError::PartitionEOF(partition)) => ended[index(partition)] = true,
                Err(error) => panic!("copies: {error}"),
            }
        }
        assert_eq!(
            found,
            vec![self.produced; found.len()],
            "copies of each partition"
        );
    }
}

fn journal_of(journals: &TempDir, member: usize) -> PathBuf {
    journals.path().join(format!("member-{member}"))
}

fn read_journals(journals: &TempDir, joined: usize) -> Vec<String> {
    let read = |member| fs::read_to_string(journal_of(journals, member));
    (0..joined)
        .map(|member| read(member).expect("journals are text"))
        .collect()
}

/// Returns whether the coordinator is not available yet, so that clients retry.
fn is_coordinator_unavailable(error: &KafkaError) -> bool {
    matches!(
        error.rdkafka_error_code(),
        Some(
            RDKafkaErrorCode::NotCoordinator
                | RDKafkaErrorCode::CoordinatorNotAvailable
                | RDKafkaErrorCode::CoordinatorLoadInProgress
        )
    )
}
