//! A random schedule: each step does one thing. How often each kind of fault happens is different in each seed.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::ids::{BrokerId, Offset};
use test_rng::Rng;

use crate::broker::LAG_MAX;
use crate::cluster::{Cluster, Event, Restore, Steps};
use crate::control::{Kind, Link, Responding, Work};
use crate::fault::Fault;
use crate::network::{Message, Node};

const BROKERS: usize = 4;
const STEPS: u32 = 2_000;

#[derive(Clone, Copy, Debug)]
enum Action {
    Deliver,
    Fetch,
    Copy,
    Write,
    Propose,
    Publish,
    LearnRegistrations,
    CompleteWrites,
    CheckLag,
    Read,
    Flush,
    Start,
    EndSession,
    RegisterAgain,
    FinishShutdown,
    ReleaseLate,
    Heal,
    Lose,
    CutLink,
    Pause,
    WaitLong,
    Crash,
    ExpireSession,
    Elect,
    ShutDown,
    Reassign,
    DeleteRecords,
    FailOver,
    FailWrite,
    ReportFailedDisk,
}

impl Action {
    fn needs_zookeeper(self) -> bool {
        use Action::{
            Elect, EndSession, ExpireSession, FailOver, LearnRegistrations, Publish, Reassign,
            RegisterAgain, ShutDown, Start,
        };
        matches!(
            self,
            Elect
                | EndSession
                | ExpireSession
                | FailOver
                | LearnRegistrations
                | Publish
                | Reassign
                | RegisterAgain
                | ShutDown
                | Start
        )
    }
}

/// By how much the frequency of an action differs between seeds.
type Factors = [usize; 4];
const SAME: Factors = [1, 1, 1, 1];
const SLOW: Factors = [1, 1, 5, 5];
const FAULT: Factors = [0, 1, 1, 5];

/// How often each action happens, relative to the others.
const ACTIONS: [(Action, usize, Factors); 30] = [
    (Action::Deliver, 4_500, SAME),
    (Action::Fetch, 1_400, SAME),
    (Action::Copy, 400, SAME),
    (Action::Write, 800, SAME),
    (Action::Propose, 700, SAME),
    (Action::Publish, 100, SLOW),
    (Action::LearnRegistrations, 400, SAME),
    (Action::CompleteWrites, 400, SAME),
    (Action::CheckLag, 300, SAME),
    (Action::Read, 200, SAME),
    (Action::Flush, 50, SAME),
    (Action::Start, 150, SAME),
    (Action::EndSession, 100, SAME),
    (Action::RegisterAgain, 60, SAME),
    (Action::FinishShutdown, 70, SAME),
    (Action::ReleaseLate, 40, SAME),
    (Action::Heal, 30, SAME),
    (Action::Lose, 40, FAULT),
    (Action::CutLink, 15, FAULT),
    (Action::Pause, 25, FAULT),
    (Action::WaitLong, 10, FAULT),
    (Action::Crash, 20, FAULT),
    (Action::ExpireSession, 6, FAULT),
    (Action::Elect, 15, FAULT),
    (Action::ShutDown, 6, FAULT),
    (Action::Reassign, 6, FAULT),
    (Action::DeleteRecords, 20, FAULT),
    (Action::FailOver, 6, FAULT),
    (Action::FailWrite, 6, FAULT),
    (Action::ReportFailedDisk, 200, SAME),
];

/// What happened in a schedule.
#[derive(Debug, PartialEq, Eq)]
pub struct Played {
    pub events: BTreeMap<Event, u64>,
    pub simulated: Duration,
    /// Equal for equal schedules.
    pub fingerprint: u64,
}

/// Plays the schedule of a seed, and prints its steps on request. Panics if a promise is broken.
pub fn play(kind: Kind, seed: u64, fault: Option<Fault>, steps: Steps) -> Played {
    let mut rng = Rng::scrambled(seed);
    let actions = ACTIONS.map(|(action, frequency, factors)| {
        let frequency = frequency * factors[rng.below(factors.len())];
        (action, frequency)
    });
    let min_insync_replicas = 1 + rng.below(3);
    // The real controller also has to protect leaders that send no broker epochs, as Kafka's.
    let has_kafka_leaders = kind == Kind::Real && rng.percent(30);
    let fault = fault.or(has_kafka_leaders.then_some(Fault::IgnoresRegistrations));
    let pace_percent = (kind == Kind::Real).then(|| [15, 50, 100][rng.below(3)]);
    let mut schedule = Schedule {
        cluster: Cluster::new(kind, BROKERS, min_insync_replicas, fault),
        late_percent: [0, 5, 20][rng.below(3)],
        late_responses_percent: [0, 20, 60][rng.below(3)],
        has_copies: kind == Kind::Real && rng.percent(50),
        rng,
    };
    let has_older_zookeeper = kind == Kind::Real && !schedule.has_copies && !seed.is_multiple_of(3);
    schedule.cluster.steps = steps;
    let start = schedule.cluster.now;
    let total: usize = actions.iter().map(|(_, frequency)| frequency).sum();
    for _ in 0..STEPS {
        let mut drawn = schedule.rng.below(total);
        let chosen = actions.iter().find(|(_, frequency)| {
            let is_chosen = drawn < *frequency;
            drawn = drawn.wrapping_sub(*frequency);
            is_chosen
        });
        schedule.step(chosen.expect("less than the total").0);
        schedule.cluster.check();
        if has_older_zookeeper {
            schedule.step_zookeeper();
            schedule.cluster.check();
        }
        let has_zookeeper = !schedule.cluster.is_without_zookeeper();
        if has_zookeeper && pace_percent.is_some_and(|pace| schedule.rng.percent(pace)) {
            schedule.step_controller();
            schedule.cluster.check();
        }
        if schedule.has_copies {
            schedule.step_operator();
            schedule.cluster.check();
        }
        if schedule.cluster.has_ended {
            break;
        }
    }
    let Schedule {
        mut cluster,
        mut rng,
        ..
    } = schedule;
    cluster.recover();
    let log = &cluster.brokers[0].log;
    let ids = log.read(log.range()).iter().map(|record| record.id);
    Played {
        fingerprint: ids.fold(rng.below(usize::MAX) as u64, |sum, id| {
            sum.rotate_left(5) ^ id
        }),
        events: cluster.seen,
        simulated: cluster.now - start,
    }
}

struct Schedule {
    cluster: Cluster,
    rng: Rng,
    late_percent: usize,
    /// Responses that leaders send long after they were decided on.
    late_responses_percent: usize,
    /// Whether brokers return with older copies of their logs.
    has_copies: bool,
}

impl Schedule {
    fn step(&mut self, action: Action) {
        let cluster = &mut self.cluster;
        if action.needs_zookeeper() && cluster.is_without_zookeeper() {
            return;
        }
        cluster.now += Duration::from_millis(self.rng.below(200) as u64);
        let any = BrokerId(self.rng.below(BROKERS) as i32);
        let leader = cluster.controller.stored().leader.unwrap_or(any);
        // Most of what only leaders do is tried with the leader, and some with those that may believe to lead.
        let is_for_leader = matches!(
            action,
            Action::Write | Action::CompleteWrites | Action::Propose | Action::CheckLag
        );
        let broker = match is_for_leader && self.rng.percent(60) {
            true => leader,
            false => any,
        };
        if cluster.steps == Steps::Printed && !matches!(action, Action::Deliver) {
            println!("{action:?} {broker}");
        }
        match action {
            Action::Deliver => {
                let message = cluster.network.take_any(self.rng.below(usize::MAX));
                let next = message.and_then(|message| cluster.deliver(message));
                self.send(next);
            }
            Action::Fetch => self.fetch(broker),
            Action::Copy => self.copy(broker),
            Action::Write => {
                let acks_all = self.rng.percent(70);
                let _ = cluster.write(broker, acks_all);
            }
            Action::Propose => self.propose(broker),
            Action::Publish => {
                let message = cluster.publish(broker);
                self.send(message);
            }
            Action::LearnRegistrations if cluster.is_connected(broker) => {
                cluster.learn_registrations(broker);
            }
            Action::LearnRegistrations => {}
            Action::CompleteWrites => {
                cluster.complete_writes(broker);
            }
            Action::CheckLag => cluster.check_lag(broker),
            Action::Read => {
                let log = cluster.broker(broker).log.range();
                let start = log.start + self.rng.below((log.end - log.start) as usize + 1) as i64;
                let message = cluster.read(broker, start, 4);
                self.send(message);
            }
            Action::Flush => cluster.broker(broker).flush(),
            Action::Start => cluster.start(broker),
            Action::EndSession if cluster.broker(broker).process.is_none() => {
                cluster.end_session(broker);
            }
            Action::EndSession => {}
            Action::RegisterAgain => cluster.register_again(broker),
            Action::FinishShutdown => cluster.finish_shutdown(broker),
            Action::ReleaseLate => cluster.network.release_late(),
            Action::Heal => cluster.network.heal(),
            Action::Lose => {
                cluster.network.take_any(self.rng.below(usize::MAX));
            }
            Action::CutLink => {
                let other = match self.rng.below(BROKERS + 1) {
                    BROKERS => Node::Controller,
                    other => Node::Broker(BrokerId(other as i32)),
                };
                match self.rng.percent(50) {
                    true => cluster.network.cut(Node::Broker(broker), other),
                    false => cluster.network.cut(other, Node::Broker(broker)),
                }
            }
            Action::Pause => {
                let until = cluster.now + Duration::from_secs(self.rng.below(60) as u64);
                if let Some(process) = &mut cluster.broker(broker).process {
                    process.paused_until = until;
                }
            }
            Action::WaitLong => cluster.now += LAG_MAX / 2,
            Action::Crash => {
                let log = cluster.broker(broker).log.range();
                let lost = self.rng.below((log.end - log.start) as usize + 1) as i64;
                let end = match self.rng.percent(50) {
                    true => log.end,
                    false => log.end - lost,
                };
                cluster.crash(broker, end);
            }
            Action::ExpireSession => cluster.end_session(broker),
            Action::Elect => {
                cluster.controller.elect(Some(broker));
                cluster.note(Event::Elected);
                if self.rng.percent(50) {
                    self.take_over(leader, broker);
                }
            }
            Action::ShutDown => cluster.controller.on_shutdown(broker),
            Action::Reassign => {
                let messages = cluster.reassign(broker);
                messages
                    .into_iter()
                    .for_each(|message| self.send(Some(message)));
                if self.rng.percent(50) {
                    self.cluster.controller.assign_all();
                }
            }
            Action::DeleteRecords => {
                let log = cluster.broker(broker).log.range();
                let count = self.rng.below((log.end - log.start) as usize + 1) as i64;
                cluster.broker(broker).delete_before(log.start + count);
            }
            Action::FailOver => cluster.controller.fail_over(),
            Action::FailWrite => cluster.broker(broker).fail_next_write(),
            Action::ReportFailedDisk => cluster.report_failed_disk(broker),
        }
    }

    /// The real controller does one step, or an earlier one does; rarely all brokers are killed with it.
    fn step_controller(&mut self) {
        let broker = BrokerId(self.rng.below(BROKERS) as i32);
        let work = match self.rng.below(20) {
            0 => Work::Operate(
                [Link::LosesRequest, Link::LosesResponse, Link::Repeats][self.rng.below(3)],
            ),
            1..8 => Work::Operate(Link::Works),
            8..11 => Work::Watch,
            _ => Work::Decide,
        };
        let cluster = &mut self.cluster;
        let sent = match self.rng.below(2_000) {
            0 => {
                cluster.crash(broker, Offset::ZERO);
                cluster
                    .all()
                    .for_each(|broker| cluster.crash(broker, Offset(i64::MAX)));
                return cluster.controller.fail_over();
            }
            1..200 => cluster.work_earlier(work, broker),
            200..600 => {
                let request = cluster.publish(broker);
                return self.complete(request);
            }
            600..700 => return self.catch_up(broker),
            _ => cluster.work(work),
        };
        sent.into_iter()
            .for_each(|message| self.send(Some(message)));
    }

    /// An operator copies ZooKeeper's data or puts it back, and later ends the outage that may follow.
    fn step_zookeeper(&mut self) {
        let step = match (self.cluster.is_without_zookeeper(), self.rng.below(1_000)) {
            (false, 0..10) => Cluster::back_up_zookeeper,
            (false, 10..13) => Cluster::restore_zookeeper,
            (true, 0..10) => Cluster::bring_zookeeper_back,
            (true, 10..20) => Cluster::recover_zookeeper,
            _ => return,
        };
        step(&mut self.cluster);
        if self.cluster.steps == Steps::Printed {
            let is_rejected = self.cluster.is_without_zookeeper();
            println!(
                "ZooKeeper, refused: {is_rejected}, {:?}",
                self.cluster.controller.stored()
            );
        }
    }

    /// An operator copies a broker's files, or puts them back; rarely after stopping all brokers in turn.
    fn step_operator(&mut self) {
        let broker = BrokerId(self.rng.below(BROKERS) as i32);
        match self.rng.below(1_000) {
            0..15 => self.cluster.back_up(broker),
            15..35 => self.restore(broker),
            35 => {
                for turn in 0..BROKERS as i32 {
                    let broker = BrokerId((broker.0 + turn) % BROKERS as i32);
                    self.cluster.controller.on_shutdown(broker);
                    for response in self.cluster.controller.settle() {
                        self.send(Some(response));
                    }
                    self.cluster.crash(broker, Offset(i64::MAX));
                    self.cluster.end_session(broker);
                    self.cluster.check();
                }
                for turn in 1..=1 + self.rng.below(BROKERS - 1) {
                    self.restore(BrokerId(
                        ((broker.0 as usize + BROKERS - turn) % BROKERS) as i32,
                    ));
                }
                self.cluster.controller.fail_over();
            }
            _ => {}
        }
    }

    fn restore(&mut self, broker: BrokerId) {
        let what = [
            Restore::Directory,
            Restore::Directory,
            Restore::Folder,
            Restore::Nothing,
        ];
        let what = what[self.rng.below(what.len())];
        self.cluster.restore(broker, what);
    }

    /// A follower catches up, and the leader's proposal reaches a controller without delay. With all the real
    /// controller's steps in between, replicas would otherwise rarely join before the next fault.
    fn catch_up(&mut self, follower: BrokerId) {
        let Some(leader) = self.cluster.controller.stored().leader else {
            return;
        };
        for broker in [leader, follower, leader, follower] {
            let request = self.cluster.publish(broker);
            self.complete(request);
        }
        for _ in 0..8 {
            let fetch = self.cluster.fetch(follower);
            self.complete(fetch);
        }
        let responding = [Responding::Present, Responding::Earlier][self.rng.below(2)];
        let proposal = self.cluster.propose(leader, responding);
        self.complete(proposal);
        for response in self.cluster.work_earlier(Work::Decide, leader) {
            self.send(Some(response));
        }
    }

    /// The old and the new leader hear of an election at once, and others do not for now.
    fn take_over(&mut self, old: BrokerId, new: BrokerId) {
        for told in [new, old] {
            let message = self.cluster.publish(told);
            self.complete(message);
        }
        for _ in 0..self.rng.below(4) {
            let _ = self.cluster.write(new, false);
            self.cluster.check();
        }
        self.copy(old);
    }

    /// Sends a message, unless the network is full.
    fn send(&mut self, message: Option<Message>) {
        let Some(message) = message else {
            return;
        };
        let network = &mut self.cluster.network;
        if network.is_full() {
            network.take_any(self.rng.below(usize::MAX));
        }
        let late_percent = match &message {
            Message::Planned(..) => self.late_responses_percent,
            Message::Stop(..) => 50,
            _ => self.late_percent,
        };
        match self.rng.percent(late_percent) {
            true => network.send_late(message),
            false => network.send(message),
        }
    }

    fn fetch(&mut self, broker: BrokerId) {
        if self.may_fetch(broker) {
            let message = self.cluster.fetch(broker);
            self.send(message);
        }
    }

    /// A follower fetches several times without any delay.
    fn copy(&mut self, broker: BrokerId) {
        if self.may_fetch(broker) {
            for _ in 0..1 + self.rng.below(4) {
                let message = self.cluster.fetch(broker);
                self.complete(message);
            }
        }
    }

    /// Sometimes a follower does not wait for the response to its last fetch.
    fn may_fetch(&mut self, broker: BrokerId) -> bool {
        let gives_up = self.rng.percent(10);
        let process = self
            .cluster
            .running(broker)
            .and_then(|b| b.process.as_ref());
        process.is_some_and(|process| process.fetching.is_none() || gives_up)
    }

    /// Delivers a message and what is sent because of it, unless a link is cut.
    fn complete(&mut self, message: Option<Message>) {
        let mut next = message;
        while let Some(message) = next {
            next = match self.cluster.network.loses(&message) {
                true => None,
                false => self.cluster.deliver(message),
            };
            self.cluster.check();
        }
    }

    /// A leader sends its proposal, again if the connection was closed.
    fn propose(&mut self, broker: BrokerId) {
        let is_closed = self.rng.percent(20);
        let responding = match self.rng.below(20) {
            0 => Responding::WithoutZooKeepersResponse,
            1..3 => Responding::Earlier,
            _ => Responding::Present,
        };
        let process = self
            .cluster
            .running(broker)
            .and_then(|b| b.process.as_ref());
        if process.is_some_and(|process| process.proposing.is_none() || is_closed) {
            let message = self.cluster.propose(broker, responding);
            self.send(message);
        }
    }
}
