//! Three replicas tier one partition through crashes at each step, late and repeated records, unclean elections, and former
//! leaders that go on. No replica may lose a record that no leader has expired, or read one of another history.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use protocol::ids::{BrokerId, LeaderEpoch, Offset, TimestampMs, Uuid};
use test_rng::Rng;
use tiering::{
    Event, Expiry, History, Index, LeaderLog, PartitionId, Retention, Segment, SegmentId, State,
};

/// Each has one byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Record {
    epoch: i32,
    time: i64,
}

#[derive(Default)]
struct Replica {
    /// From offset 0, to check reads against.
    records: Vec<Record>,
    log_start: usize,
    checkpoint: usize,
    /// The base offsets of the local segments.
    bases: Vec<usize>,
    leads_in: Option<i32>,
    index: Index,
    read: usize,
    /// The remaining steps of a copy and of a deletion.
    tasks: [VecDeque<Step>; 2],
}

enum Step {
    Write(Event),
    Upload(Uuid, Vec<Record>),
    Delete(Uuid),
}

struct Cluster {
    rng: Rng,
    now: i64,
    epoch: i32,
    leader: usize,
    replicas: [Replica; 3],
    retention: Retention,
    topic: Vec<Event>,
    /// Writes that have timed out, and still arrive.
    late: Vec<Event>,
    objects: BTreeMap<Uuid, Vec<Record>>,
    /// The highest log start that retention has allowed.
    expired: usize,
    remote_reads: usize,
    partial_reads: usize,
}

fn offset(at: usize) -> Offset {
    Offset(at as i64)
}

impl Replica {
    fn local_start(&self) -> usize {
        self.bases[0].max(self.log_start)
    }

    fn history(&self) -> History {
        let kept = self.records.iter().enumerate().skip(self.log_start);
        let mut starts: Vec<_> = kept
            .map(|(at, it)| (LeaderEpoch(it.epoch), offset(at)))
            .collect();
        starts.dedup_by_key(|it| it.0);
        History::new(starts, offset(self.records.len()))
    }

    fn tiered_end(&self) -> usize {
        self.index
            .tiered_end(&self.history(), offset(self.local_start()))
            .0 as usize
    }

    fn read_topic(&mut self, topic: &[Event]) {
        for event in &topic[self.read..] {
            self.index.apply(event);
        }
        self.read = topic.len();
    }

    fn roll(&mut self) {
        self.bases.push(self.records.len());
        self.bases.dedup();
    }

    fn delete_local(&mut self) {
        if self
            .bases
            .get(1)
            .is_some_and(|end| *end <= self.tiered_end())
        {
            self.bases.remove(0);
        }
    }
}

impl Cluster {
    fn new(seed: u64) -> Cluster {
        let mut rng = Rng::scrambled(seed);
        let retention = Retention {
            ms: rng.one_in(3).then_some(400),
            bytes: rng.one_in(3).then_some(30),
        };
        Cluster {
            rng,
            now: 0,
            epoch: 0,
            leader: 0,
            replicas: [Some(0), None, None].map(|leads_in| Replica {
                leads_in,
                bases: vec![0],
                ..Default::default()
            }),
            retention,
            topic: Vec::new(),
            late: Vec::new(),
            objects: BTreeMap::new(),
            expired: 0,
            remote_reads: 0,
            partial_reads: 0,
        }
    }

    fn step(&mut self) {
        self.now += 1;
        let at = self.rng.below(3_usize);
        match self.rng.below(100) {
            0..12 => self.replicas[self.leader].records.push(Record {
                epoch: self.epoch,
                time: self.now,
            }),
            12..20 => self.replicas[at].roll(),
            20..26 => self.follow(at),
            26..36 => self.begin_copy(at),
            36..42 => self.begin_expiry(at),
            42..68 => self.advance(at, 0),
            68..78 => self.advance(at, 1),
            78..84 => self.replicas[at].read_topic(&self.topic),
            84..94 => self.replicas[at].delete_local(),
            94..96 => self.replicas[at].checkpoint = self.replicas[at].log_start,
            96 => self.topic.extend(self.late.pop()),
            97..99 => self.crash(at),
            _ => self.elect(at),
        }
    }

    /// The election is unclean if the replica is behind. The former leader goes on until it follows.
    fn elect(&mut self, at: usize) {
        self.epoch += 1;
        (self.leader, self.replicas[at].leads_in) = (at, Some(self.epoch));
    }

    fn crash(&mut self, at: usize) {
        let replica = &mut self.replicas[at];
        replica.log_start = replica.log_start.min(replica.checkpoint);
        for mut task in std::mem::take(&mut replica.tasks) {
            if let Some(Step::Write(event)) = task.pop_front() {
                self.late.push(event);
            }
        }
    }

    fn follow(&mut self, at: usize) {
        let Ok([replica, leader]) = self.replicas.get_disjoint_mut([at, self.leader]) else {
            return;
        };
        replica.leads_in = None;
        let common = replica
            .records
            .iter()
            .zip(&leader.records)
            .take_while(|(a, b)| a == b)
            .count();
        replica.records.truncate(common);
        replica.log_start = replica.log_start.min(common);
        replica.bases.retain(|base| *base <= common);
        if replica.bases.is_empty() {
            replica.bases.push(common);
        }
        if self.rng.one_in(4) {
            return;
        }
        if common < leader.local_start() {
            replica.bases = vec![leader.local_start()];
        }
        replica.records.clone_from(&leader.records);
        replica.log_start = replica.log_start.max(leader.log_start);
    }

    fn begin_copy(&mut self, at: usize) {
        let replica = &mut self.replicas[at];
        let from = replica.tiered_end();
        let Some(&[start, end]) = replica.bases.windows(2).find(|it| it[1] > from) else {
            return;
        };
        if replica.leads_in.is_none() || !replica.tasks[0].is_empty() {
            return;
        }
        let uuid = Uuid(u128::from(self.rng.bits()).to_be_bytes());
        let partition = PartitionId {
            topic: "t".into(),
            topic_id: Uuid([1; 16]),
            index: 0.into(),
        };
        let segment = Arc::new(Segment {
            id: SegmentId { partition, uuid },
            start: offset(start),
            end: offset(end),
            max_timestamp: TimestampMs(replica.records[end - 1].time),
            broker: BrokerId(at as i32),
            event_time: TimestampMs(self.now),
            epochs: replica.history().within(offset(start)..offset(end)),
            size: (end - start) as u32,
            custom: None,
            has_no_aborts: true,
        });
        let upload = Step::Upload(uuid, replica.records[start..end].to_vec());
        replica.tasks[0] = [
            Step::Write(Event::Add(segment.clone())),
            upload,
            write(&segment, State::CopyFinished),
        ]
        .into();
    }

    fn begin_expiry(&mut self, at: usize) {
        let replica = &mut self.replicas[at];
        let Some(epoch) = replica.leads_in.filter(|_| replica.tasks[1].is_empty()) else {
            return;
        };
        let end = replica.records.len();
        let log = LeaderLog {
            epoch: LeaderEpoch(epoch),
            history: replica.history(),
            log_start: offset(replica.log_start),
            local_start: offset(replica.local_start()),
            high_watermark: offset(end),
            untiered_bytes: (end - replica.tiered_end()) as u64,
        };
        let expiry = Expiry::decide(&replica.index, &log, self.retention, TimestampMs(self.now));
        let start = expiry.log_start.0 as usize;
        if start > self.expired {
            let by_time = self
                .retention
                .ms
                .is_some_and(|ms| self.now - replica.records[start - 1].time > ms);
            let by_size = self
                .retention
                .bytes
                .is_some_and(|bytes| (end - start) as u64 >= bytes);
            assert!(by_time || by_size, "the log start {start} is too high");
            self.expired = start;
        }
        replica.log_start = start;
        let steps = &mut replica.tasks[1];
        steps.extend(
            expiry
                .segments
                .iter()
                .map(|it| write(it, State::DeleteStarted)),
        );
        steps.extend(
            expiry
                .segments
                .iter()
                .flat_map(|it| [Step::Delete(it.id.uuid), write(it, State::DeleteFinished)]),
        );
    }

    fn advance(&mut self, at: usize, task: usize) {
        match self.replicas[at].tasks[task].pop_front() {
            Some(Step::Write(event)) => {
                self.topic.push(Event::decode(&event.encode()).unwrap());
                self.late.extend(self.rng.one_in(20).then_some(event));
                self.replicas[at].read_topic(&self.topic);
            }
            Some(Step::Upload(id, records)) => drop(self.objects.insert(id, records)),
            Some(Step::Delete(id)) => drop(self.objects.remove(&id)),
            None => {}
        }
    }

    /// Reads the remote part of a replica's log, and returns the offsets that the store lacks.
    fn missing(&mut self, at: usize, index: &Index) -> Vec<usize> {
        let replica = &self.replicas[at];
        let mut missing: Vec<_> = (replica.log_start..replica.local_start()).collect();
        for span in index.chain(&replica.history(), offset(replica.log_start)) {
            let [base, start, end] =
                [span.segment.start, span.start, span.end].map(|it| it.0 as usize);
            assert_eq!(
                self.objects[&span.segment.id.uuid][start - base..end - base],
                replica.records[start..end]
            );
            missing.retain(|it| !(start..end).contains(it));
            self.remote_reads += usize::from(start < replica.local_start());
            self.partial_reads += usize::from(start < replica.local_start() && !span.is_whole());
        }
        missing
    }

    fn check(&mut self, index: &Index) {
        for at in 0..3 {
            for lost in self.missing(at, index) {
                let is_old = self
                    .retention
                    .ms
                    .is_some_and(|ms| self.now - self.replicas[at].records[lost].time > ms);
                assert!(
                    lost < self.expired || is_old,
                    "replica {at} has lost offset {lost}"
                );
            }
        }
    }

    /// Without faults the leader copies all that is closed, and has no gap.
    fn settle(&mut self) {
        let at = self.leader;
        self.replicas[at].roll();
        self.replicas[at].read_topic(&self.topic);
        loop {
            self.begin_copy(at);
            self.begin_expiry(at);
            if self.replicas[at].tasks.iter().all(VecDeque::is_empty) {
                break;
            }
            for task in 0..2 {
                while !self.replicas[at].tasks[task].is_empty() {
                    self.advance(at, task);
                }
            }
        }
        assert_eq!(
            self.missing(at, &self.replicas[at].index.clone()),
            [0_usize; 0]
        );
        assert_eq!(
            self.replicas[at].tiered_end(),
            self.replicas[at].records.len()
        );
    }
}

fn write(segment: &Segment, state: State) -> Step {
    Step::Write(Event::update(
        segment,
        state,
        segment.broker,
        segment.event_time,
    ))
}

fn run(seed: u64) -> (usize, usize) {
    let (mut cluster, mut observer) = (Cluster::new(seed), Replica::default());
    for _ in 0..150 {
        (0..10).for_each(|_| cluster.step());
        observer.read_topic(&cluster.topic);
        cluster.check(&observer.index);
    }
    cluster.settle();
    (cluster.remote_reads, cluster.partial_reads)
}

#[test]
fn random_schedules_lose_no_record() {
    let variable = |name| {
        std::env::var(name)
            .ok()
            .map(|it| it.parse::<u64>().unwrap())
    };
    if let Some(seed) = variable("CHIPLOG_TIERING_SEED") {
        run(seed);
        return;
    }
    let (mut remote, mut partial) = (0, 0);
    for seed in 0..variable("CHIPLOG_TIERING_SEEDS").unwrap_or(100) {
        let reads = std::panic::catch_unwind(|| run(seed));
        let reads = reads.unwrap_or_else(|_| panic!("replay with CHIPLOG_TIERING_SEED={seed}"));
        (remote, partial) = (remote + reads.0, partial + reads.1);
    }
    assert!(
        remote > partial && partial > 0,
        "{remote} remote reads, {partial} of a segment's first part"
    );
}
