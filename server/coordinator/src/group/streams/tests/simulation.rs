//! Random schedules of five threads in three processes, with lost responses, failed appends, deleted topics and reloads.

use test_rng::Rng;

use super::*;
use crate::state_machine::CoordinatorRequestId;

#[derive(Default)]
struct Thread {
    client: Client,
    /// Its request, and when it was sent.
    waiting: Option<(CoordinatorRequestId, i64)>,
    /// It closes its tasks when no heartbeat has succeeded for this long.
    valid_until: i64,
}

struct Run {
    harness: Harness,
    rng: Rng,
    threads: [Thread; 5],
}

#[test]
fn no_task_has_two_owners_and_all_get_one() {
    for_each_seed(12, 150, |seed| {
        let run = Run {
            harness: Harness::new(),
            rng: Rng::scrambled(seed),
            threads: Default::default(),
        };
        run.run();
    });
}

impl Run {
    fn run(mut self) {
        if self.rng.one_in(2) {
            self.harness.hand_out_assignments();
        }
        self.harness
            .topics
            .assignment_interval_ms
            .set(self.rng.one_of(&[0, 1000]));
        (0..self.threads.len()).for_each(|at| drop(self.restart(at)));
        for _ in 0..2500 {
            self.step();
            self.disturb();
        }
        self.harness.set_options(1, 0);
        (0..2500).for_each(|_| self.step());
        let count = |role| {
            self.threads
                .iter()
                .map(|it| it.client.count(role))
                .sum::<usize>()
        };
        assert_eq!(
            (self.harness.group().state(), ROLES.map(count)),
            (State::Stable, [12, 6, 0])
        );
        let log = &self.harness.log;
        assert_kafka_loads::<Streams>(&compacted(log, self.rng.below(log.len())));
    }

    fn step(&mut self) {
        match self.rng.below(10) {
            at @ 0..5 => self.act(at),
            5 if self.rng.one_in(3) => drop(self.harness.compute()),
            5..8 => drop(self.harness.finish(Ok(()))),
            _ => self.harness.pass(self.rng.below(400)),
        }
    }

    fn disturb(&mut self) {
        let (at, rng) = (self.rng.below(self.threads.len()), &mut self.rng);
        match rng.below(1000) {
            0..15 => drop(self.harness.finish(Err(
                rng.one_of(&[ErrorCode::NotEnoughReplicas, ErrorCode::RequestTimedOut]),
            ))),
            15..35 => self.threads[at].waiting = None,
            35..38 => self.harness.reload(),
            38 => self.harness.topics.set(rng.one_of(&["r", "s"]), 0),
            39..45 => self
                .harness
                .set_options(rng.below(3), rng.one_of(&[0, 3000])),
            45 => drop(self.restart(at)),
            46..53 => {
                let mut former = self.restart(at);
                former.fields.member_epoch = -1;
                self.harness.send(former.request());
            }
            _ => {}
        }
    }

    fn restart(&mut self, at: usize) -> Client {
        let new = Thread {
            client: Client::new(self.rng.bits(), at / 2),
            ..Thread::default()
        };
        std::mem::replace(&mut self.threads[at], new).client
    }

    fn act(&mut self, at: usize) {
        let (thread, harness) = (&mut self.threads[at], &mut self.harness);
        let (client, now) = (&mut thread.client, harness.now.wall.0);
        if thread.valid_until <= now {
            client.owned.clear();
        }
        let Some((token, sent_at)) = thread.waiting else {
            thread.waiting = Some((harness.send(client.request()), now));
            return;
        };
        match harness.responses.remove(&token) {
            None => return,
            Some(Response::StreamsHeartbeat(outcome)) => {
                client.follow(*outcome, &harness.topics);
                thread.valid_until = sent_at + i64::from(REBALANCE_TIMEOUT_MS / 2);
            }
            Some(Response::Refused(it))
                if matches!(
                    it.0,
                    ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator
                ) => {}
            Some(_) => *client = Client::new(&client.fields.member_id, at / 2),
        }
        thread.waiting = None;
        self.assert_one_owner(now);
    }

    /// The owners are the threads, as they see it.
    fn assert_one_owner(&self, now: i64) {
        let (mut active, mut in_process) = (BTreeSet::new(), BTreeSet::new());
        for Thread { client, .. } in self.threads.iter().filter(|it| it.valid_until > now) {
            for ((role, id), index) in &client.owned {
                assert!(
                    *role != Role::Active || active.insert((id, index)),
                    "{id}_{index} is active twice"
                );
                assert!(
                    in_process.insert((&client.fields.process_id, id, index)),
                    "a process has {id}_{index} twice"
                );
            }
        }
    }
}
