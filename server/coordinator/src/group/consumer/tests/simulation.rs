//! Random schedules of members of both protocols, with lost responses, failed appends, changing topics and reloads.

use test_rng::Rng;

use super::*;

/// How long a successful heartbeat lets a process consume: less than the session timeout and the rebalance timeout.
const VALID_MS: i64 = REBALANCE_TIMEOUT_MS as i64 / 2;
/// Kafka's default of `group.consumer.heartbeat.interval.ms`.
const HEARTBEAT_INTERVAL_MS: i64 = 5_000;

#[derive(Default)]
struct Process {
    client: Client,
    is_classic: bool,
    /// Its request, and when it was sent.
    waiting: Option<(CoordinatorRequestId, i64)>,
    /// A classic member's next request, unless that is a heartbeat.
    next: Option<Request>,
    /// It stops consuming when no heartbeat has succeeded for this long.
    valid_until: i64,
}

struct Run {
    harness: Harness,
    rng: Rng,
    processes: Vec<Process>,
    clock_ms: i64,
    has_faults: bool,
    /// Two processes in three are classic, in some runs.
    is_mixed: bool,
}

#[test]
fn no_partition_has_two_owners_and_all_get_one() {
    for_each_seed(60, 1_000, |seed| Run::new(seed).run());
}

impl Run {
    fn new(seed: u64) -> Self {
        let (mut harness, mut rng) = (Harness::new(), Rng::scrambled(seed));
        if seed % 4 > 1 {
            harness.hand_out_assignments();
        }
        harness
            .topics
            .assignment_interval_ms
            .set(rng.one_of(&[0, 1000]));
        let mut run = Self {
            harness,
            rng,
            processes: Vec::new(),
            clock_ms: 0,
            has_faults: true,
            is_mixed: seed % 2 == 1,
        };
        run.processes = (0..5).map(|at| run.start(at)).collect();
        run
    }

    fn start(&mut self, at: usize) -> Process {
        let is_classic = self.is_mixed && (at > 1 || self.has_faults) && !self.rng.one_in(3);
        let id = if is_classic {
            String::new()
        } else {
            self.rng.bits().to_string()
        };
        let client = Client {
            instance: (at == 0 && !is_classic).then(|| "static".into()),
            assignor: self.rng.one_of(&[None, None, Some("range")]),
            expression: if is_classic {
                ""
            } else {
                self.rng.one_of(&["", "", "bc"])
            }
            .into(),
            ..Client::new(
                &id,
                if is_classic {
                    "a"
                } else {
                    self.rng.one_of(&["a", "ab", "ac"])
                },
            )
        };
        Process {
            next: is_classic.then(|| client.join(self.rng.bits(), None)),
            client,
            is_classic,
            ..Process::default()
        }
    }

    fn run(mut self) {
        for _ in 0..1500 {
            self.step();
        }
        self.has_faults = false;
        self.processes[1] = self.start(1);
        for _ in 0..4000 {
            self.step();
        }
        let (group, topics) = (self.harness.group(), &self.harness.topics);
        assert_eq!(
            (group.state(), group.len()),
            (State::Stable, self.processes.len())
        );
        let partitions = topics.partitions.borrow();
        let total: i32 = partitions
            .iter()
            .filter(|it| group.kind.subscribes(it.0))
            .map(|it| it.1)
            .sum();
        assert_eq!(
            self.processes
                .iter()
                .map(|it| it.client.owned.len())
                .sum::<usize>(),
            total as usize
        );
        assert_kafka_loads::<Consumer>(&compacted(
            &self.harness.log,
            self.rng.below(self.harness.log.len()),
        ));
    }

    fn step(&mut self) {
        let at = self.rng.below(self.processes.len());
        match self.rng.below(1000) {
            0..450 => self.act(at),
            450..720 => drop(self.harness.finish(Ok(()))),
            720..750 => drop(self.harness.compute()),
            750..900 => {
                let ms = self.rng.below(600);
                self.clock_ms += ms;
                self.harness.pass(ms);
                if !self.has_faults {
                    self.run_overdue_processes();
                }
            }
            _ if !self.has_faults => {}
            900..915 => drop(
                self.harness.finish(Err(self
                    .rng
                    .one_of(&[ErrorCode::NotEnoughReplicas, ErrorCode::RequestTimedOut]))),
            ),
            915..935 => self.processes[at].waiting = None,
            935..939 => self.harness.reload(),
            939..943 => self
                .harness
                .topics
                .set(self.rng.one_of(&["b", "c"]), self.rng.below(5)),
            943..951 => self.restart(at),
            951..955 if !self.processes[at].is_classic => {
                self.processes[at].client.names = vec![self.rng.one_of(&["a", "b"]).into()];
            }
            _ => {}
        }
        self.assert_one_owner();
    }

    /// Random steps can leave out a process, or the append that it waits for, until it gives up its partitions. Such a pause
    /// is a fault. Without faults, a process whose heartbeat is due takes a step whenever time passes.
    fn run_overdue_processes(&mut self) {
        for at in 0..self.processes.len() {
            let sent_at = self.processes[at].valid_until - VALID_MS;
            if self.clock_ms - sent_at >= HEARTBEAT_INTERVAL_MS {
                self.harness.store();
                self.act(at);
                self.assert_one_owner();
            }
        }
    }

    fn restart(&mut self, at: usize) {
        let new = self.start(at);
        let Process {
            mut client,
            is_classic,
            ..
        } = std::mem::replace(&mut self.processes[at], new);
        if !is_classic && !self.rng.one_in(4) {
            client.epoch = if client.instance.is_some() { -2 } else { -1 };
            self.harness.send(client.request());
        }
    }

    fn act(&mut self, at: usize) {
        let (process, harness) = (&mut self.processes[at], &mut self.harness);
        let client = &mut process.client;
        if process.valid_until <= self.clock_ms && !client.owned.is_empty() {
            client.owned.clear();
            // Only a join tells a classic member its partitions again.
            if process.is_classic {
                process.next = Some(client.join(self.rng.bits(), None));
            }
        }
        let Some((token, sent_at)) = process.waiting else {
            if let Some(Request::Join(join)) = &mut process.next {
                join.random_id = Uuid(u128::from(self.rng.bits()).to_be_bytes());
            }
            let request = match process.is_classic {
                true => process
                    .next
                    .clone()
                    .unwrap_or_else(|| client.classic_heartbeat()),
                false => client.request(),
            };
            process.waiting = Some((harness.send(request), self.clock_ms));
            return;
        };
        let Some(response) = harness.responses.remove(&token) else {
            return;
        };
        process.waiting = None;
        let error = match response {
            Response::ConsumerHeartbeat(outcome) => {
                harness.resolve(outcome.unresolved);
                client.follow(&outcome.response);
                0
            }
            Response::Refused(refusal) => refusal.0.code(),
            Response::Join(joined) if joined.error_code == 0 => {
                process.next = Some(client.sync(&joined, &harness.topics));
                return;
            }
            Response::Join(joined) => joined.error_code,
            Response::Sync(synced) if synced.error_code == 0 => {
                client.take(&synced.assignment, &harness.topics);
                process.next = None;
                0
            }
            Response::Sync(synced) => synced.error_code,
            Response::Heartbeat(error) => error.code(),
            other => panic!("{other:?}"),
        };
        match ErrorCode::from_code(error).unwrap() {
            ErrorCode::None => process.valid_until = sent_at + VALID_MS,
            ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator => {}
            error => {
                client.owned.clear();
                client.epoch = 0;
                if process.is_classic {
                    if error == ErrorCode::UnknownMemberId {
                        client.id.clear();
                    }
                    process.next = Some(client.join(self.rng.bits(), None));
                }
            }
        }
    }

    /// The owners are the clients, as they see it.
    fn assert_one_owner(&self) {
        let mut owned = HashSet::new();
        for process in self
            .processes
            .iter()
            .filter(|it| it.valid_until > self.clock_ms)
        {
            for partition in &process.client.owned {
                assert!(
                    owned.insert(partition),
                    "{partition:?} has two owners at {} ms",
                    self.clock_ms
                );
            }
        }
    }
}
