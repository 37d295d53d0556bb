//! Three replicas tier one partition through crashes at each step, late and repeated records, unclean elections, and former
//! leaders that go on; through outages of the store that fill the disk, lost checkpoints, and metadata and disks from a backup.
//! No replica may lose a record that no leader has expired, or read one of another history. No object may be deleted that
//! retention keeps. Once the faults end, copying resumes and frees the disk.

mod losses;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use protocol::ids::{BrokerId, LeaderEpoch, Offset, TimestampMs, Uuid};
use test_rng::Rng;
use tiering::{
    Event, Expiry, History, Index, LeaderLog, PartitionId, Retention, Segment, SegmentId, State,
};

/// A leader with this number of local records takes no more.
const DISK_RECORDS: usize = 25;

/// Each has one byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Record {
    epoch: i32,
    time: i64,
}

#[derive(Clone, Default)]
struct Replica {
    /// From offset 0, to check reads against.
    records: Vec<Record>,
    log_start: usize,
    checkpoint: usize,
    is_start_guessed: bool,
    /// Whether it has compared its log with the store as the leader.
    is_compared: bool,
    /// The base offsets of the local segments.
    bases: Vec<usize>,
    leads_in: Option<i32>,
    index: Index,
    read: usize,
    /// The remaining steps of a copy and of a deletion.
    tasks: [VecDeque<Step>; 2],
}

#[derive(Clone)]
enum Step {
    Write(Event),
    Upload(Object),
    Delete(Uuid),
}

#[derive(Clone)]
struct Object {
    segment: Arc<Segment>,
    /// From offset 0 to the segment's end.
    records: Vec<Record>,
}

/// How often the rare events have happened.
#[derive(Clone, Copy, Debug, Default)]
struct Seen {
    remote_reads: usize,
    partial_reads: usize,
    recorded_again: usize,
    continued: usize,
    diverged: usize,
    full_disks: usize,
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
    /// Has seen all events.
    observer: Index,
    objects: BTreeMap<Uuid, Object>,
    is_store_down: bool,
    /// Whether this run puts backups back and loses metadata.
    has_losses: bool,
    backup: Option<losses::Backup>,
    /// Whether the first replica is the only one.
    is_standalone: bool,
    /// False while the topic lacks its settings: its log then copies and expires nothing.
    has_settings: bool,
    /// The times of the records that a leader has given up as retention allows.
    expired: BTreeSet<i64>,
    seen: Seen,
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
    fn new(seed: u64, seen: Seen) -> Cluster {
        let mut rng = Rng::scrambled(seed);
        let retention = Retention {
            ms: rng.one_in(3).then_some(400),
            bytes: rng.one_in(3).then_some(30),
        };
        let has_losses = rng.one_in(2);
        Cluster {
            has_losses,
            is_standalone: has_losses && rng.one_in(2),
            has_settings: true,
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
            observer: Index::default(),
            is_store_down: false,
            backup: None,
            expired: BTreeSet::new(),
            seen,
        }
    }

    fn step(&mut self) {
        self.now += 1;
        let at = self.rng.below(if self.is_standalone { 1 } else { 3_usize });
        match self.rng.below(104) {
            0..12 => self.produce(),
            12..20 => self.replicas[at].roll(),
            20..26 => self.follow(at),
            26..36 => self.begin_copy(at),
            36..42 => self.begin_expiry(at),
            42..68 => self.advance(at, 0),
            68..78 => self.advance(at, 1),
            78..84 => self.replicas[at].read_topic(&self.topic),
            84..94 => self.replicas[at].delete_local(),
            94..96 => self.replicas[at].checkpoint = self.replicas[at].log_start,
            96 => self.late.pop().into_iter().for_each(|it| self.append(it)),
            97..99 => self.crash(at),
            99 => self.elect(at),
            100 => self.is_store_down = self.rng.one_in(4),
            101..103 => self.expire_local(at),
            _ if self.has_losses => self.lose(at),
            _ => {}
        }
    }

    fn produce(&mut self) {
        let (epoch, time, leader) = (self.epoch, self.now, &mut self.replicas[self.leader]);
        match leader.records.len() - leader.bases[0] < DISK_RECORDS {
            true => leader.records.push(Record { epoch, time }),
            false => self.seen.full_disks += 1,
        }
    }

    /// The metadata topic has the reserve of a full disk.
    fn append(&mut self, event: Event) {
        self.observer.apply(&event);
        self.topic.push(event);
    }

    /// The offsets of a log that no object has.
    fn lacking(&self, log: &[Record]) -> impl Iterator<Item = usize> {
        let has =
            |it: &Object, at| it.segment.start <= offset(at) && it.records.get(at) == log.get(at);
        (0..log.len()).filter(move |at| !self.objects.values().any(|it| has(it, *at)))
    }

    fn is_expired(&self, log: &[Record], at: usize) -> bool {
        self.expired.contains(&log[at].time)
            || (self.retention.ms).is_some_and(|ms| self.now - log[at].time > ms)
    }

    /// Returns whether the leader may upload and delete.
    fn compare(&mut self, at: usize) -> bool {
        if self.replicas[at].is_compared || self.is_store_down {
            return self.replicas[at].is_compared;
        }
        self.replicas[at].read_topic(&self.topic);
        let (replica, stored) = (&self.replicas[at], self.objects.values());
        let unlisted = (replica.index).unlisted(
            stored.map(|it| it.segment.clone()).collect(),
            &replica.history(),
        );
        let offsets = offset(replica.log_start)..offset(replica.local_start());
        let listed = replica.index.finished_after(Offset::ZERO);
        let absent = Vec::from_iter(
            listed
                .filter(|it| !self.objects.contains_key(&it.id.uuid))
                .cloned(),
        );
        let correction =
            (replica.index).correct(&unlisted, &absent, &replica.history(), offsets.clone());
        for segment in correction.delete {
            self.append(update(&segment, State::DeleteStarted));
        }
        for segment in correction.record {
            self.append(Event::Add(segment.clone()));
            self.append(update(&segment, State::CopyFinished));
            self.seen.recorded_again += 1;
        }
        let replica = &mut self.replicas[at];
        replica.read_topic(&self.topic);
        replica.is_compared = true;
        if std::mem::take(&mut replica.is_start_guessed) {
            let start = replica.index.first_offset(offsets).0 as usize;
            let skipped = replica.log_start..start;
            replica.log_start = replica.log_start.max(start);
            for lost in skipped {
                let log = &self.replicas[at].records;
                assert!(
                    self.is_expired(log, lost),
                    "the inferred start {start} is too high"
                );
            }
        }
        true
    }

    /// The election is unclean if the replica is behind. The former leader goes on until it follows.
    fn elect(&mut self, at: usize) {
        self.epoch += 1;
        if self.is_standalone {
            self.crash(at);
            match self.is_store_down {
                true => self.epoch += 1000 + self.rng.below(10_000),
                false => self.continue_after_store(),
            }
        }
        (self.leader, self.replicas[at].leads_in) = (at, Some(self.epoch));
        self.replicas[at].is_compared = false;
    }

    fn crash(&mut self, at: usize) {
        let replica = &mut self.replicas[at];
        replica.log_start = replica.log_start.min(replica.checkpoint);
        replica.is_compared = false;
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
        if self.replicas[at].leads_in.is_none() || !self.compare(at) || !self.has_settings {
            return;
        }
        let replica = &mut self.replicas[at];
        let from = replica.tiered_end();
        let Some(&[start, end]) = replica.bases.windows(2).find(|it| it[1] > from) else {
            return;
        };
        if !replica.tasks[0].is_empty() {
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
        let upload = Step::Upload(Object {
            segment: segment.clone(),
            records: replica.records[..end].to_vec(),
        });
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
            is_compared: replica.is_compared,
        };
        let retention = if self.has_settings {
            self.retention
        } else {
            Retention::default()
        };
        let expiry = Expiry::decide(&replica.index, &log, retention, TimestampMs(self.now));
        self.raise_start(at, expiry.log_start.0 as usize);
        if !log.is_compared {
            self.compare(at);
            return;
        }
        // The log start also passes the records of other histories.
        let own = &self.replicas[at].records;
        for segment in expiry
            .segments
            .iter()
            .filter(|it| it.end <= expiry.log_start)
        {
            let records = self
                .objects
                .get(&segment.id.uuid)
                .map_or(&[][..], |it| &it.records);
            let others = records.iter().zip(own).filter(|it| it.0 != it.1);
            self.expired.extend(others.map(|it| it.0.time));
        }
        let steps = &mut self.replicas[at].tasks[1];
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

    /// The engine's retention for the whole log, which needs no copy and no store.
    fn expire_local(&mut self, at: usize) {
        let replica = &self.replicas[at];
        let Some(&end) = replica
            .bases
            .get(1)
            .filter(|_| self.has_settings && replica.leads_in.is_some())
        else {
            return;
        };
        let is_first = replica.log_start >= replica.bases[0] && !replica.is_start_guessed;
        let age = self.now - replica.records[end - 1].time;
        let rest = (replica.records.len() - end) as u64;
        let Retention { ms, bytes } = self.retention;
        if (is_first && ms.is_some_and(|it| age > it)) || bytes.is_some_and(|it| rest >= it) {
            self.raise_start(at, end);
            let replica = &mut self.replicas[at];
            replica.checkpoint = replica.log_start;
            replica.bases.remove(0);
        }
    }

    fn raise_start(&mut self, at: usize, start: usize) {
        let Replica {
            records, log_start, ..
        } = &self.replicas[at];
        let is_excess =
            (self.retention.bytes).is_some_and(|it| (records.len() - start) as u64 >= it);
        for passed in *log_start..start {
            assert!(
                is_excess || self.is_expired(records, passed),
                "the log start {start} is too high"
            );
            self.expired.insert(records[passed].time);
        }
        self.replicas[at].log_start = start.max(*log_start);
    }

    fn advance(&mut self, at: usize, task: usize) {
        let is_possible = |it: &mut Step| matches!(it, Step::Write(_)) || !self.is_store_down;
        match self.replicas[at].tasks[task].pop_front_if(is_possible) {
            Some(Step::Write(event)) => {
                self.append(Event::decode(&event.encode()).unwrap());
                self.late.extend(self.rng.one_in(20).then_some(event));
                self.replicas[at].read_topic(&self.topic);
            }
            Some(Step::Upload(object)) => drop(self.objects.insert(object.segment.id.uuid, object)),
            Some(Step::Delete(id)) => self.delete(id),
            None => {}
        }
    }

    fn delete(&mut self, id: Uuid) {
        let Some(Object { segment, records }) = self.objects.remove(&id) else {
            return;
        };
        for lost in self
            .lacking(&records)
            .filter(|it| offset(*it) >= segment.start)
        {
            assert!(
                self.is_expired(&records, lost),
                "the last object with offset {lost} is deleted"
            );
        }
    }

    /// Reads the remote part of a replica's log, and returns the offsets that the store lacks.
    fn missing(&mut self, at: usize, index: &Index) -> Vec<usize> {
        let replica = &self.replicas[at];
        let mut missing: Vec<_> = (replica.log_start..replica.local_start()).collect();
        for span in index.chain(&replica.history(), offset(replica.log_start)) {
            let [start, end] = [span.start, span.end].map(|it| it.0 as usize);
            // Older metadata lists segments that have expired since.
            let Some(object) = self.objects.get(&span.segment.id.uuid) else {
                assert!(self.has_losses, "a listed segment has no object");
                continue;
            };
            assert_eq!(object.records[start..end], replica.records[start..end]);
            missing.retain(|it| !(start..end).contains(it));
            self.seen.remote_reads += usize::from(start < replica.local_start());
            self.seen.partial_reads +=
                usize::from(start < replica.local_start() && !span.is_whole());
        }
        missing
    }

    fn check(&mut self) {
        for at in 0..3 {
            let index = if self.has_losses {
                &self.replicas[at].index
            } else {
                &self.observer
            };
            let mut missing = self.missing(at, &index.clone());
            if self.has_losses {
                // The next leader records what only the store has.
                let replica = &self.replicas[at];
                missing = self
                    .lacking(&replica.records[..replica.local_start()])
                    .collect();
            }
            for lost in missing {
                let is_expired = self.is_expired(&self.replicas[at].records, lost);
                assert!(is_expired, "replica {at} has lost offset {lost}");
            }
        }
    }

    /// Without faults the leader copies all that is closed, has no gap, and takes records again.
    fn settle(&mut self) {
        let at = self.leader;
        (self.is_store_down, self.has_settings) = (false, true);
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
        for lost in self.missing(at, &self.replicas[at].index.clone()) {
            let is_expired = self.is_expired(&self.replicas[at].records, lost);
            assert!(
                self.has_losses && is_expired,
                "the leader cannot read offset {lost}"
            );
        }
        assert_eq!(
            self.replicas[at].tiered_end(),
            self.replicas[at].records.len()
        );
        (0..self.replicas[at].bases.len()).for_each(|_| self.replicas[at].delete_local());
        assert_eq!(self.replicas[at].bases, [self.replicas[at].records.len()]);
    }
}

fn write(segment: &Segment, state: State) -> Step {
    Step::Write(update(segment, state))
}

fn update(segment: &Segment, state: State) -> Event {
    Event::update(segment, state, segment.broker, segment.event_time)
}

fn run(seed: u64, seen: Seen) -> Seen {
    let mut cluster = Cluster::new(seed, seen);
    for _ in 0..150 {
        (0..10).for_each(|_| cluster.step());
        cluster.check();
    }
    cluster.settle();
    cluster.seen
}

#[test]
fn random_schedules_lose_no_record() {
    let mut seen = Seen::default();
    for seed in test_rng::seeds(100, 3_000) {
        seen = test_rng::with_seed(seed, |seed| run(seed, seen));
    }
    if test_rng::replayed_seed().is_some() {
        return;
    }
    let rare = [
        seen.partial_reads,
        seen.recorded_again,
        seen.continued,
        seen.diverged,
        seen.full_disks,
    ];
    assert!(
        seen.remote_reads > seen.partial_reads && !rare.contains(&0),
        "{seen:?}"
    );
}
