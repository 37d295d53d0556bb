//! Runs a session against a model of its parts, with messages that take any time, and checks single cases of the store.

use std::collections::VecDeque;
use std::rc::Rc;

use replication::fetch_linger::LINGER_TIME;
use test_rng::Rng;

use super::*;
use crate::partition::changes::{Changes, Watch};

const STORE_WAIT: Duration = Duration::from_millis(300);

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn demand(min_bytes: u64, deadline: Instant) -> Demand {
    Demand {
        min_bytes,
        deadline,
        is_follower: false,
        is_urgent: false,
        store_wait: STORE_WAIT,
    }
}

enum Message {
    Read(PartRead),
    News(News),
}

/// A part on its shard, and the messages to and from it.
struct ModelPart {
    /// The bytes that the client has not got.
    bytes: u64,
    has_error: bool,
    changes: Rc<Changes>,
    orders: VecDeque<Order>,
    messages: VecDeque<Message>,
    /// Its bytes when the fetch began, and in the results of the present round.
    at_begin: u64,
    in_round: u64,
    /// The last response had all its records.
    is_taken: bool,
    /// Nothing has happened to it since a read that found nothing.
    is_idle: bool,
}

struct Model {
    wait: Wait,
    parts: Vec<ModelPart>,
    is_follower: bool,
    now: Instant,
    /// With the last step of the fetch, and when it began.
    fetch: Option<(Demand, Step, Instant)>,
    has_read_error: bool,
    /// The responses with at least `min.bytes`, and those with less.
    responses: [usize; 2],
}

impl ModelPart {
    fn new() -> ModelPart {
        let changes = Changes::new(|_| ());
        changes.end_watch();
        ModelPart {
            bytes: 0,
            has_error: false,
            changes,
            orders: VecDeque::new(),
            messages: VecDeque::new(),
            at_begin: 0,
            in_round: 0,
            is_taken: false,
            is_idle: false,
        }
    }

    fn change(&mut self, news: News) {
        self.is_idle = false;
        self.changes.add(news);
    }

    /// Reports, or else obeys an order. Returns whether it had anything to do.
    fn work(&mut self, may_report: bool) -> bool {
        if may_report && self.changes.is_due() {
            let news = self.changes.end_watch();
            self.messages.push_back(Message::News(news));
            self.is_idle = false;
            return true;
        }
        match self.orders.pop_front() {
            Some(Order::Watch(_, bytes)) => self.changes.watch(Watch::BytesAbove(bytes)),
            Some(Order::Read(_)) => {
                let found = Found {
                    bytes: self.bytes,
                    is_urgent: self.has_error,
                    ..Found::default()
                };
                self.is_idle = found == Found::default();
                self.messages.push_back(Message::Read(PartRead {
                    found,
                    is_settled: self.is_idle,
                    appends: self.changes.end_watch().appends,
                }));
                self.changes.watch(Watch::AnyChange);
            }
            None => return false,
        }
        true
    }
}

impl Model {
    fn begin(&mut self, rng: &mut Rng) {
        let mut demand = demand(
            rng.one_of(&[0, 1, 1, 1, 100, 1000]),
            self.now + ms(rng.one_of(&[0, 1, 20, 500])),
        );
        demand.is_follower = self.is_follower;
        for (index, part) in self.parts.iter_mut().enumerate() {
            part.at_begin = part.bytes;
            let is_taken = std::mem::take(&mut part.is_taken) && !self.is_follower;
            if index == self.wait.parts.len() || rng.one_in(10) {
                self.wait.on_named(index);
                part.is_idle = false;
            } else if is_taken {
                self.wait.on_taken(index);
            }
        }
        self.wait.begin(demand);
        self.fetch = Some((demand, Step::Read, self.now));
        self.advance();
    }

    /// Returns whether the part had sent anything.
    fn receive(&mut self, index: usize) -> bool {
        match self.parts[index].messages.pop_front() {
            Some(Message::News(news)) => self.wait.on_news(index, news),
            Some(Message::Read(read)) => {
                self.parts[index].in_round = read.found.bytes;
                self.has_read_error |= read.found.is_urgent;
                self.wait.on_read(index, read);
            }
            None => return false,
        }
        self.advance();
        true
    }

    fn advance(&mut self) {
        let Some((demand, step, began)) = &mut self.fetch else {
            return;
        };
        let waits = demand.min_bytes > 0 && self.now < demand.deadline;
        *step = self.wait.next(self.now, |order| {
            let (Order::Read(index) | Order::Watch(index, _)) = order;
            let part = &mut self.parts[index];
            assert!(
                !(part.is_idle && part.messages.is_empty() && waits && !demand.is_follower),
                "{order:?} for a part without changes"
            );
            part.orders.push_back(order);
        });
        match *step {
            Step::Read => {}
            Step::Sleep(until) => {
                assert!(self.now < until && until <= demand.deadline && !self.has_read_error);
                assert!(until == demand.deadline || until <= *began + LINGER_TIME);
                self.parts.iter_mut().for_each(|it| it.in_round = 0);
            }
            Step::Respond { .. } => self.respond(),
        }
    }

    fn respond(&mut self) {
        let (demand, ..) = self.fetch.take().unwrap();
        let bytes: u64 = self.parts.iter().map(|it| it.in_round).sum();
        let is_short = bytes < demand.min_bytes.max(1);
        if is_short && !self.has_read_error {
            assert!(demand.min_bytes == 0 || self.now >= demand.deadline);
            assert!(self.parts.iter().all(|it| it.in_round >= it.at_begin));
        }
        self.responses[usize::from(is_short)] += 1;
        for part in &mut self.parts {
            part.is_taken = part.in_round > 0 && !part.has_error && !self.has_read_error;
            part.bytes -= std::mem::take(&mut part.in_round);
            part.has_error &= !self.has_read_error;
        }
        self.has_read_error = false;
    }

    /// Delivers all messages. A fetch may then only sleep if it has a reason. Returns the number of steps.
    fn settle(&mut self) -> usize {
        let mut steps = 0;
        while (0..self.parts.len()).any(|it| self.parts[it].work(true) || self.receive(it)) {
            steps += 1;
            assert!(steps < 100 * self.parts.len(), "the messages do not end");
        }
        let Some((demand, step, _)) = self.fetch else {
            return steps;
        };
        let Step::Sleep(until) = step else {
            panic!("no result is on its way, but the step is {step:?}");
        };
        let bytes: u64 = self.parts.iter().map(|it| it.bytes).sum();
        let lingers = demand.is_follower && until <= self.now + LINGER_TIME;
        assert!(bytes < demand.min_bytes || lingers, "{bytes} bytes wait");
        assert!(self.parts.iter().all(|it| !it.has_error));
        steps
    }

    fn step(&mut self, rng: &mut Rng) {
        let index = rng.below(self.parts.len());
        let part = &mut self.parts[index];
        match rng.below(100) {
            0..10 => {
                let added = rng.one_of(&[1, 30, 400]);
                let bytes = if rng.one_in(5) { UNKNOWN_BYTES } else { added };
                part.bytes += added;
                part.change(News { bytes, appends: 1 });
            }
            10..13 => part.change(News::default()),
            13 => {
                part.has_error = true;
                part.change(News::UNKNOWN);
            }
            14..45 => _ = part.work(rng.one_in(2)),
            45..75 => _ = self.receive(index),
            75..85 if self.fetch.is_none() => self.begin(rng),
            75..92 => _ = self.settle(),
            _ => {
                self.now += Duration::from_micros(rng.one_of(&[100, 100, 2_000, 200_000]));
                self.advance();
            }
        }
    }
}

#[test]
fn a_fetch_misses_no_record_and_responds_neither_early_nor_late() {
    for seed in test_rng::seeds(200, 20_000) {
        test_rng::with_seed(seed, |seed| {
            let mut rng = Rng::scrambled(seed);
            let mut model = Model {
                wait: Wait::default(),
                parts: Vec::from_iter((0..rng.one_of(&[1, 2, 5, 64])).map(|_| ModelPart::new())),
                is_follower: rng.one_in(3),
                now: Instant::now(),
                fetch: None,
                has_read_error: false,
                responses: [0; 2],
            };
            (0..2_000).for_each(|_| model.step(&mut rng));
            assert!(model.responses[0] > 0, "{:?}", model.responses);
        });
    }
}

#[test]
fn a_large_min_bytes_costs_few_messages() {
    const APPENDS: usize = 10_000;
    for (parts, messages_max) in [(1, 100), (16, 2_000), (64, 6_000)] {
        let now = Instant::now();
        let demand = demand(100 * APPENDS as u64, now + ms(500));
        let mut model = Model {
            wait: Wait::default(),
            parts: Vec::from_iter((0..parts).map(|_| ModelPart::new())),
            is_follower: false,
            now,
            fetch: Some((demand, Step::Read, now)),
            has_read_error: false,
            responses: [0; 2],
        };
        (0..parts).for_each(|it| model.wait.on_named(it));
        model.wait.begin(demand);
        model.advance();
        let mut messages = 0;
        for append in 0..APPENDS {
            let part = &mut model.parts[append % parts];
            part.bytes += 100;
            part.change(News::of_bytes(100));
            if append == 0 || part.changes.is_due() {
                messages += model.settle();
            }
        }
        assert_eq!(model.responses, [1, 0]);
        assert!(messages <= messages_max, "{messages} with {parts} parts");
    }
}

/// The milliseconds after which a consumer with `min.bytes=1` responds if each read finds the same, and whether it has
/// missed a download.
fn response_with(max_wait_ms: u64, found: impl Fn(Instant) -> Found) -> (u128, bool) {
    let (mut wait, began) = (Wait::default(), Instant::now());
    let mut now = began;
    wait.on_named(0);
    wait.begin(demand(1, began + ms(max_wait_ms)));
    loop {
        match wait.next(now, |_| {}) {
            Step::Read => {
                let read = PartRead {
                    found: found(began),
                    ..PartRead::default()
                };
                wait.on_read(0, read);
            }
            Step::Sleep(until) => now = until,
            Step::Respond {
                has_missed_download,
            } => return ((now - began).as_millis(), has_missed_download),
        }
    }
}

#[test]
fn a_fetch_waits_for_the_store_only_without_records_or_for_a_repeated_download() {
    let downloading = |bytes| Found {
        bytes,
        is_downloading: true,
        ..Found::default()
    };
    assert_eq!(response_with(0, |_| downloading(0)), (300, true));
    assert_eq!(response_with(900, |_| downloading(0)), (900, true));
    assert_eq!(response_with(900, |_| downloading(1)), (0, false));
    let again = |began| Found {
        bytes: 1,
        downloading_again_since: Some(began),
        ..Found::default()
    };
    assert_eq!(response_with(900, again), (300, false));
    let failed = |_| Found {
        has_failed_download: true,
        ..Found::default()
    };
    for max_wait_ms in [0, 900] {
        let delay = ERROR_DELAY.as_millis();
        assert_eq!(response_with(max_wait_ms, failed), (delay, false));
    }
}

#[test]
fn a_part_whose_records_were_taken_gets_no_order_until_it_reports() {
    let (mut wait, now) = (Wait::default(), Instant::now());
    let (mut with_records, mut orders) = (PartRead::default(), Vec::new());
    with_records.found.bytes = 1;
    (0..2).for_each(|part| wait.on_named(part));
    wait.begin(demand(1, now + ms(500)));
    wait.next(now, |_| {});
    (0..2).for_each(|part| wait.on_read(part, with_records));
    assert!(matches!(wait.next(now, |_| {}), Step::Respond { .. }));

    (0..2).for_each(|part| wait.on_taken(part));
    wait.begin(demand(1, now + ms(500)));
    assert_eq!(
        wait.next(now, |it| orders.push(it)),
        Step::Sleep(now + ms(500))
    );
    wait.on_news(1, News::of_bytes(1));
    wait.next(now, |it| orders.push(it));
    assert_eq!(orders, [Order::Read(1)]);
}

#[test]
fn a_stop_ends_the_wait_after_one_round_of_all_parts() {
    let (mut wait, now) = (Wait::default(), Instant::now());
    let settled = PartRead {
        is_settled: true,
        ..PartRead::default()
    };
    (0..2).for_each(|part| wait.on_named(part));
    wait.begin(demand(1, now + ms(500)));
    let round = |wait: &mut Wait| {
        let mut orders = Vec::new();
        assert_eq!(wait.next(now, |it| orders.push(it)), Step::Read);
        assert_eq!(orders, [Order::Read(0), Order::Read(1)]);
        (0..2).for_each(|part| wait.on_read(part, settled));
        wait.next(now, |order| panic!("{order:?}"))
    };
    assert_eq!(round(&mut wait), Step::Sleep(now + ms(500)));
    wait.on_stop();
    assert!(matches!(round(&mut wait), Step::Respond { .. }));
}
