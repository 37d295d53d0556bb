//! Responses that wait for writes to ZooKeeper: AlterPartition, ElectLeaders, reassignments, ControlledShutdown.

use std::collections::{BTreeMap, BTreeSet};

use protocol::error::ErrorCode;
use protocol::ids::BrokerId;

use super::event::{
    ControllerAction, PendingControllerRequestId, VersionedPartitionState, ZkTopicPartition,
};
use super::partition::AbortedPartitionRequests;
use crate::decision::ApiError;

/// The position of a result in the response to a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct PartitionResultPosition {
    pub request: PendingControllerRequestId,
    pub position: usize,
}

/// The position of a result in the response to an AlterPartition request.
#[derive(Clone, Copy, Debug)]
pub(super) struct AlterPartitionResultPosition {
    pub place: PartitionResultPosition,
    /// The request names topics, and so has an old version without [`ErrorCode::IneligibleReplica`].
    pub is_by_name: bool,
}

pub(super) type AlterPartitionResult = Result<VersionedPartitionState, ErrorCode>;

/// The elected leader.
pub(super) type ElectionResult = Result<BrokerId, ErrorCode>;

/// The requests that wait. The caller limits their number.
#[derive(Debug, Default)]
pub(super) struct PendingControllerResponses {
    alterations:
        BTreeMap<PendingControllerRequestId, PartialPartitionResults<AlterPartitionResult>>,
    elections: BTreeMap<
        PendingControllerRequestId,
        (
            Vec<ZkTopicPartition>,
            PartialPartitionResults<ElectionResult>,
        ),
    >,
    reassignments:
        BTreeMap<PendingControllerRequestId, PartialPartitionResults<Result<(), ApiError>>>,
    shutdowns: Vec<PendingControlledShutdown>,
}

/// The results of a request, which is complete when none is missing.
#[derive(Debug)]
struct PartialPartitionResults<R> {
    results: Vec<Option<R>>,
    missing: usize,
}

#[derive(Debug)]
struct PendingControlledShutdown {
    request: PendingControllerRequestId,
    broker: BrokerId,
    /// Partitions that may still be written.
    busy: BTreeSet<ZkTopicPartition>,
}

impl<R> PartialPartitionResults<R> {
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

impl PendingControllerResponses {
    /// Begins the response to an AlterPartition request for this number of partitions.
    pub fn begin_alteration(
        &mut self,
        request: PendingControllerRequestId,
        partitions: usize,
    ) -> Option<ControllerAction> {
        self.alterations
            .insert(request, PartialPartitionResults::new(partitions));
        self.complete_alteration(request)
    }

    /// Adds a result. Returns the response once it is complete.
    pub fn record(
        &mut self,
        result_position: AlterPartitionResultPosition,
        result: AlterPartitionResult,
    ) -> Option<ControllerAction> {
        let result = result.map_err(|code| match code {
            ErrorCode::IneligibleReplica if result_position.is_by_name => {
                ErrorCode::OperationNotAttempted
            }
            code => code,
        });
        let PartitionResultPosition { request, position } = result_position.place;
        let results = self.alterations.get_mut(&request)?;
        results.record(position, result);
        self.complete_alteration(request)
    }

    fn complete_alteration(
        &mut self,
        request: PendingControllerRequestId,
    ) -> Option<ControllerAction> {
        let results = self.alterations.get_mut(&request)?.take()?;
        self.alterations.remove(&request);
        Some(ControllerAction::AlterPartitionResponse(
            request,
            Ok(results),
        ))
    }

    /// Begins the response to an ElectLeaders request for these partitions.
    pub fn begin_elections(
        &mut self,
        request: PendingControllerRequestId,
        partitions: Vec<ZkTopicPartition>,
    ) -> Option<ControllerAction> {
        let results = PartialPartitionResults::new(partitions.len());
        self.elections.insert(request, (partitions, results));
        self.complete_elections(request)
    }

    /// Adds the result of an election. Returns the response once it is complete.
    pub fn record_election(
        &mut self,
        place: PartitionResultPosition,
        result: ElectionResult,
    ) -> Option<ControllerAction> {
        let (_, results) = self.elections.get_mut(&place.request)?;
        results.record(place.position, result);
        self.complete_elections(place.request)
    }

    fn complete_elections(
        &mut self,
        request: PendingControllerRequestId,
    ) -> Option<ControllerAction> {
        let results = self.elections.get_mut(&request)?.1.take()?;
        let (partitions, _) = self.elections.remove(&request)?;
        let results = partitions.into_iter().zip(results).collect();
        Some(ControllerAction::ElectLeadersResponse(request, results))
    }

    /// Begins the response to an AlterPartitionReassignments request for this number of partitions.
    pub fn begin_reassignments(
        &mut self,
        request: PendingControllerRequestId,
        partitions: usize,
    ) -> Option<ControllerAction> {
        self.reassignments
            .insert(request, PartialPartitionResults::new(partitions));
        self.complete_reassignments(request)
    }

    /// Adds the result of a reassignment. Returns the response once it is complete.
    pub fn record_reassignment(
        &mut self,
        place: PartitionResultPosition,
        result: Result<(), ApiError>,
    ) -> Option<ControllerAction> {
        let results = self.reassignments.get_mut(&place.request)?;
        results.record(place.position, result);
        self.complete_reassignments(place.request)
    }

    fn complete_reassignments(
        &mut self,
        request: PendingControllerRequestId,
    ) -> Option<ControllerAction> {
        let results = self.reassignments.get_mut(&request)?.take()?;
        self.reassignments.remove(&request);
        Some(ControllerAction::ReassignResponse(request, results))
    }

    /// Adds the errors of requests that concern a deleted topic.
    pub fn end(&mut self, ended: AbortedPartitionRequests) -> Vec<ControllerAction> {
        let mut actions = Vec::new();
        for result_position in ended.proposals {
            actions.extend(self.record(result_position, Err(ErrorCode::UnknownTopicOrPartition)));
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
        request: PendingControllerRequestId,
        broker: BrokerId,
        busy: BTreeSet<ZkTopicPartition>,
    ) {
        self.shutdowns.push(PendingControlledShutdown {
            request,
            broker,
            busy,
        });
    }

    /// Nothing remains to be written for a partition.
    pub fn on_idle(&mut self, partition: &ZkTopicPartition) {
        for shutdown in &mut self.shutdowns {
            shutdown.busy.remove(partition);
        }
    }

    /// Removes the ControlledShutdown requests that no longer wait for a write.
    pub fn take_finished(&mut self) -> Vec<(PendingControllerRequestId, BrokerId)> {
        let finished = self
            .shutdowns
            .extract_if(.., |shutdown| shutdown.busy.is_empty());
        finished.map(|it| (it.request, it.broker)).collect()
    }
}
