//! The quorum, the broker and the network between them.

use test_rng::Rng;

use crate::broker::SimulatedObserverBroker;
use crate::quorum::{ModelQuorum, ModelQuorumKind};
use crate::responses::{ModelVoterResponse, respond};

/// Without faults, the broker needs fewer requests than this to reach the leader's log.
const REQUESTS_TO_CONVERGE_MAX: usize = 100;

pub struct SimulatedKraftCluster {
    pub quorum: ModelQuorum,
    pub broker: SimulatedObserverBroker,
    pub rng: Rng,
    /// The voter at which each `exchange` fails.
    pub unreachable: Option<usize>,
    prints_requests: bool,
}

impl SimulatedKraftCluster {
    pub fn new(seed: u64) -> SimulatedKraftCluster {
        let mut rng = Rng::scrambled(seed);
        let kind = rng.one_of(&[ModelQuorumKind::Static, ModelQuorumKind::Dynamic]);
        SimulatedKraftCluster {
            rng,
            ..Self::of_kind(kind)
        }
    }

    pub fn of_kind(kind: ModelQuorumKind) -> SimulatedKraftCluster {
        SimulatedKraftCluster {
            quorum: ModelQuorum::new(kind),
            broker: SimulatedObserverBroker::new(kind),
            rng: Rng::new(0),
            unreachable: None,
            prints_requests: test_rng::replayed_seed().is_some(),
        }
    }

    pub fn play_with_faults(&mut self, rounds: usize) {
        for _ in 0..rounds {
            // Now and then the broker is away for long enough to need a snapshot.
            let steps_max = if self.rng.one_in(40) { 150 } else { 3 };
            self.step_quorum(steps_max);
            let bytes_max = self.rng.one_of(&[30, 100, 250, usize::MAX]);
            let response = self.response(bytes_max);
            self.step_quorum(3);
            match self.rng.below(100) {
                0..8 => self.broker.observer.on_request_failed(),
                8..10 => self.broker.restart(self.rng.below(4)),
                10..13 => self
                    .broker
                    .receive(&response, &self.quorum, self.rng.below(4)),
                _ => self.deliver(&response),
            }
            match self.rng.below(100) {
                0..3 => self.broker.write_snapshot(&self.quorum),
                3..6 => self.broker.checkpoint_high_watermark(),
                _ => {}
            }
        }
    }

    /// Ends all faults, and checks that the broker applies the whole log of the leader.
    pub fn converge(&mut self) {
        let leader = self.quorum.settle();
        self.catch_up_with(leader);
    }

    /// Checks that the broker applies the whole log of `leader` while the voters stay as they are.
    pub fn catch_up_with(&mut self, leader: usize) {
        let end = self.quorum.voters[leader].end();
        for _ in 0..REQUESTS_TO_CONVERGE_MAX {
            self.exchange();
            let followed = self.broker.observer.leader().map(|it| it.id.0 as usize);
            if (self.broker.applied, followed) == (Some(end.offset), Some(leader)) {
                assert!(self.quorum.committed.ends_with(&self.broker.disk.log));
                assert_eq!(self.broker.disk.quorum_state.epoch, end.epoch);
                return;
            }
        }
        panic!(
            "the broker does not reach {end}: {:#?}",
            self.broker.observer
        );
    }

    /// Commits two more batches, which the broker then has in its log. Returns the leader.
    pub fn append_and_converge(&mut self) -> usize {
        let leader = self.quorum.settle();
        for _ in 0..2 {
            self.quorum.append(leader, 1);
            self.converge();
        }
        leader
    }

    /// Puts other controllers at the same addresses, and returns the former ones.
    pub fn replace_quorum(&mut self, quorum: ModelQuorum) -> ModelQuorum {
        self.broker.observer.on_request_failed();
        std::mem::replace(&mut self.quorum, quorum)
    }

    /// One request with its response.
    pub fn exchange(&mut self) {
        let destination = self.broker.observer.next_request().destination;
        if self.unreachable == Some(usize::from(destination.port)) {
            return self.broker.observer.on_request_failed();
        }
        let response = self.response(usize::MAX);
        self.deliver(&response);
    }

    /// The response to the broker's next request.
    pub fn response(&mut self, bytes_max: usize) -> ModelVoterResponse {
        let request = self.broker.observer.next_request();
        let mut versions: Vec<i16> = request.versions().collect();
        if self.quorum.kind == ModelQuorumKind::Dynamic {
            // Controllers with dynamic quorums have the latest versions.
            versions = vec![*request.versions().end()];
        }
        let voter = &self.quorum.voters[usize::from(request.destination.port)];
        let response = respond(voter, &request, self.rng.one_of(&versions), bytes_max);
        if self.prints_requests {
            println!("{request:?}\n    {response:?}");
        }
        response
    }

    pub fn deliver(&mut self, response: &ModelVoterResponse) {
        self.broker.receive(response, &self.quorum, usize::MAX);
    }

    fn step_quorum(&mut self, steps_max: usize) {
        for _ in 0..self.rng.below(steps_max + 1) {
            self.quorum.step(&mut self.rng);
        }
    }
}
