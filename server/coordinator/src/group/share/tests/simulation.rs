//! Random schedules of members and administrators, with lost responses, failed appends and calls, growing topics and reloads.

use test_rng::Rng;

use super::*;
use crate::state_machine::CoordinatorRequestId;

struct Run {
    harness: Harness,
    rng: Rng,
    states: States,
    /// Each with the request that it waits for.
    clients: Vec<(Client, Option<CoordinatorRequestId>)>,
    sent: Vec<CoordinatorRequestId>,
}

#[test]
fn assigned_partitions_keep_their_state() {
    for_each_seed(40, 600, |seed| {
        let run = Run {
            harness: Harness::new(),
            rng: Rng::scrambled(seed),
            states: States::default(),
            clients: Vec::new(),
            sent: Vec::new(),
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
        for _ in 0..1500 {
            self.step();
            self.disturb();
        }
        self.clients.push((Client::new("last", "ab"), None));
        (0..1500).for_each(|_| self.step());
        self.harness.store();
        assert!(
            self.sent
                .iter()
                .all(|it| self.harness.responses.contains_key(it))
        );
        assert_eq!(self.harness.group().len(), self.clients.len());
        let owned: BTreeSet<_> = self.clients.iter().flat_map(|it| &it.0.owned).collect();
        let total: i32 = self.harness.topics.partitions.borrow().values().sum();
        assert!(
            owned.len() == total as usize && self.clients.iter().all(|it| !it.0.owned.is_empty())
        );
        let log = &self.harness.log;
        assert_kafka_loads::<Share>(&compacted(log, self.rng.below(log.len())));
    }

    fn step(&mut self) {
        match self.rng.below(10) {
            0..4 if !self.clients.is_empty() => self.act(),
            4..7 => drop(self.harness.finish(Ok(()))),
            7 => self.harness.end_call(&mut self.states, |_| true),
            8 => self.harness.pass(self.rng.below(1500)),
            9 if self.rng.one_in(2) => drop(self.harness.compute()),
            _ => {}
        }
        let group = self.harness.groups.find::<Share>(GROUP).into_iter();
        for partition in group
            .flat_map(|it| it.members.values())
            .flat_map(|it| it.current.held())
        {
            let is_changing = self.harness.call.as_ref().is_some_and(|it| match it {
                StateChange::Initialize { starts, .. } => starts.contains_key(partition),
                StateChange::Delete(partitions) => partitions.contains(partition),
            });
            assert!(self.states.0.contains_key(partition) && !is_changing);
        }
    }

    fn disturb(&mut self) {
        let (harness, rng) = (&mut self.harness, &mut self.rng);
        match rng.below(300) {
            0..5 => drop(harness.finish(Err(
                rng.one_of(&[ErrorCode::NotEnoughReplicas, ErrorCode::RequestTimedOut]),
            ))),
            5..20 => harness.end_call(&mut self.states, |_| rng.one_in(2)),
            20..22 => {
                if let Some(change) = harness.call.take() {
                    self.states.apply(change, |_| rng.one_in(2));
                }
                harness.reload();
            }
            22 => {
                let count = harness.topics.partitions.borrow()["b"];
                harness.topics.set("b", count + 1);
            }
            23..27 if self.clients.len() < 5 => self
                .clients
                .push((Client::new(rng.bits(), rng.one_of(&["a", "b", "ab"])), None)),
            27..33 => {
                if let Some((client, _)) = self.clients.pop() {
                    self.sent.push(
                        harness.send(
                            Client {
                                epoch: -1,
                                ..client
                            }
                            .request(),
                        ),
                    );
                }
            }
            33..36 => self.clients.iter_mut().for_each(|it| it.1 = None),
            36..39 => self.sent.push(harness.send(alter("b", rng.below(3), 7))),
            39..42 => self.sent.push(harness.send(delete_offsets("b"))),
            42..45 => self.sent.push(harness.send(delete())),
            _ => {}
        }
    }

    fn act(&mut self) {
        let at = self.rng.below(self.clients.len());
        let (client, waiting) = &mut self.clients[at];
        let Some(token) = waiting else {
            *waiting = Some(self.harness.send(client.request()));
            return self.sent.extend(*waiting);
        };
        match self.harness.responses.get(token).cloned() {
            None => return,
            Some(Response::ShareHeartbeat(response)) => client.follow(response),
            Some(Response::Refused(it))
                if matches!(
                    it.0,
                    ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator
                ) => {}
            Some(_) => *client = Client::new(&client.id, client.names),
        }
        *waiting = None;
    }
}
