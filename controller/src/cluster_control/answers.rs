//! Responses that wait for writes to ZooKeeper: AlterPartition, ElectLeaders, reassignments, ControlledShutdown.

use std::collections::{BTreeMap, BTreeSet};

use protocol::error::ErrorCode;
use protocol::ids::BrokerId;

use super::event::{Action, RequestId, Stored, TopicPartition};
use super::partition::Ended;
use crate::decision::Refusal;

/// The position of a result in the response to a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub request: RequestId,
    pub position: usize,
}

/// The position of a result in the response to an AlterPartition request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket {
    pub place: Place,
    /// The request names topics, and so has an old version without [`ErrorCode::IneligibleReplica`].
    pub is_by_name: bool,
}

pub(super) type AlterResult = Result<Stored, ErrorCode>;

/// The elected leader.
pub(super) type ElectionResult = Result<BrokerId, ErrorCode>;

/// The requests that wait. The caller limits their number.
#[derive(Debug, Default)]
pub(super) struct Answers {
    alterations: BTreeMap<RequestId, Results<AlterResult>>,
    elections: BTreeMap<RequestId, (Vec<TopicPartition>, Results<ElectionResult>)>,
    reassignments: BTreeMap<RequestId, Results<Result<(), Refusal>>>,
    shutdowns: Vec<Shutdown>,
}

/// The results of a request, which is complete when none is missing.
#[derive(Debug)]
struct Results<R> {
    results: Vec<Option<R>>,
    missing: usize,
}

#[derive(Debug)]
struct Shutdown {
    request: RequestId,
    broker: BrokerId,
    /// Partitions that may still be written.
    busy: BTreeSet<TopicPartition>,
}

impl<R> Results<R> {
    fn new(count: usize) -> Self {
        Self {
            results: (0..count).map(|_| None).collect(),
            missing: count,
        }
    }

    fn record(&mut self, position: usize, result: R) {
        if self.results[position].replace(result).is_none() {
            self.missing -= 1;
        }
    }

    /// All results. Returns nothing while some are missing.
    fn take(&mut self) -> Option<Vec<R>> {
        let is_complete = self.missing == 0;
        is_complete.then(|| self.results.drain(..).flatten().collect())
    }
}

impl Answers {
    /// Begins the response to an AlterPartition request for this number of partitions.
    pub fn begin_alteration(&mut self, request: RequestId, partitions: usize) -> Option<Action> {
        self.alterations.insert(request, Results::new(partitions));
        self.complete_alteration(request)
    }

    /// Adds a result. Returns the response once it is complete.
    pub fn record(&mut self, ticket: Ticket, result: AlterResult) -> Option<Action> {
        let result = result.map_err(|code| match code {
            ErrorCode::IneligibleReplica if ticket.is_by_name => ErrorCode::OperationNotAttempted,
            code => code,
        });
        let Place { request, position } = ticket.place;
        let results = self.alterations.get_mut(&request)?;
        results.record(position, result);
        self.complete_alteration(request)
    }

    fn complete_alteration(&mut self, request: RequestId) -> Option<Action> {
        let results = self.alterations.get_mut(&request)?.take()?;
        self.alterations.remove(&request);
        Some(Action::AnswerAlterPartition(request, Ok(results)))
    }

    /// Begins the response to an ElectLeaders request for these partitions.
    pub fn begin_elections(
        &mut self,
        request: RequestId,
        partitions: Vec<TopicPartition>,
    ) -> Option<Action> {
        let results = Results::new(partitions.len());
        self.elections.insert(request, (partitions, results));
        self.complete_elections(request)
    }

    /// Adds the result of an election. Returns the response once it is complete.
    pub fn record_election(&mut self, place: Place, result: ElectionResult) -> Option<Action> {
        let (_, results) = self.elections.get_mut(&place.request)?;
        results.record(place.position, result);
        self.complete_elections(place.request)
    }

    fn complete_elections(&mut self, request: RequestId) -> Option<Action> {
        let results = self.elections.get_mut(&request)?.1.take()?;
        let (partitions, _) = self.elections.remove(&request)?;
        let results = partitions.into_iter().zip(results).collect();
        Some(Action::AnswerElectLeaders(request, results))
    }

    /// Begins the response to an AlterPartitionReassignments request for this number of partitions.
    pub fn begin_reassignments(&mut self, request: RequestId, partitions: usize) -> Option<Action> {
        self.reassignments.insert(request, Results::new(partitions));
        self.complete_reassignments(request)
    }

    /// Adds the result of a reassignment. Returns the response once it is complete.
    pub fn record_reassignment(
        &mut self,
        place: Place,
        result: Result<(), Refusal>,
    ) -> Option<Action> {
        let results = self.reassignments.get_mut(&place.request)?;
        results.record(place.position, result);
        self.complete_reassignments(place.request)
    }

    fn complete_reassignments(&mut self, request: RequestId) -> Option<Action> {
        let results = self.reassignments.get_mut(&request)?.take()?;
        self.reassignments.remove(&request);
        Some(Action::AnswerReassign(request, results))
    }

    /// Adds the errors of requests that concern a deleted topic.
    pub fn end(&mut self, ended: Ended) -> Vec<Action> {
        let mut actions = Vec::new();
        for ticket in ended.proposals {
            actions.extend(self.record(ticket, Err(ErrorCode::UnknownTopicOrPartition)));
        }
        for place in ended.elections {
            let unknown = Err(ErrorCode::UnknownTopicOrPartition);
            actions.extend(self.record_election(place, unknown));
        }
        actions
    }

    /// Delays the response to a ControlledShutdown request until all these partitions are written.
    pub fn begin_shutdown(
        &mut self,
        request: RequestId,
        broker: BrokerId,
        busy: BTreeSet<TopicPartition>,
    ) {
        self.shutdowns.push(Shutdown {
            request,
            broker,
            busy,
        });
    }

    /// Nothing remains to be written for a partition.
    pub fn on_rest(&mut self, partition: &TopicPartition) {
        for shutdown in &mut self.shutdowns {
            shutdown.busy.remove(partition);
        }
    }

    /// Removes the ControlledShutdown requests that no longer wait for a write.
    pub fn take_finished(&mut self) -> Vec<(RequestId, BrokerId)> {
        let finished = self
            .shutdowns
            .extract_if(.., |shutdown| shutdown.busy.is_empty());
        finished.map(|it| (it.request, it.broker)).collect()
    }
}
