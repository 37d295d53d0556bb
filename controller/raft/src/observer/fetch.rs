//! Processes the response to a Fetch: records and the high watermark, a divergence, or the id of a snapshot.

use std::time::Duration;

use protocol::batch::{BatchError, BatchIter, BatchView};
use protocol::ids::{BrokerId, LeaderEpoch, Offset, Uuid};
use protocol::messages::fetch::{FetchResponse, PartitionData};
use protocol::wire::Records;

use super::find_leader::{RaftResponseLeadership, error_of};
use super::{
    RaftLogConflict, RaftObserver, RaftObserverAction, RaftObserverReport, RaftReplicationStep,
};
use crate::log_summary::{RaftBatchError, RaftBatchIdentity, RaftOffsetAndEpoch};
use crate::quorum_state::RaftLeader;
use crate::voter_set::RaftEndpoint;

/// A leader does not end a waiting fetch when only its high watermark moves. So while records are uncommitted,
/// the observer polls: after 2 ms, then after twice as long each time, for about a second.
const COMMIT_POLL_DELAY_FIRST: Duration = Duration::from_millis(2);
const COMMIT_POLLS_MAX: u32 = 9;

impl RaftObserver {
    /// Processes the response to a Fetch from `next_request`.
    pub fn on_fetch_response<'a>(
        &mut self,
        response: &'a FetchResponse<'_>,
    ) -> Vec<RaftObserverAction<'a>> {
        let mut out = Vec::new();
        if self.fail_if_refused(response.error_code, &mut out) {
            return out;
        }
        let Some(partition) = metadata_partition(response) else {
            self.fail_as_invalid("it lacks the metadata partition", &mut out);
            return out;
        };
        if let Some(leader) = self.check_leadership(leadership(response, partition), &mut out) {
            self.on_leaders_partition(leader, partition, &mut out);
        }
        out
    }

    /// The delay before a fetch that only asks for the high watermark; `None` if the fetch should wait for records.
    pub(super) fn commit_poll_delay(&self) -> Option<Duration> {
        let is_polling = self.polls_for_commits
            && self.log.committed() != self.log.end()
            && self.step == RaftReplicationStep::FetchRecords
            && self.idle_fetches <= COMMIT_POLLS_MAX;
        is_polling.then(|| match self.idle_fetches.checked_sub(1) {
            None => Duration::ZERO,
            Some(doublings) => COMMIT_POLL_DELAY_FIRST * (1 << doublings),
        })
    }

    fn on_leaders_partition<'a>(
        &mut self,
        leader: RaftLeader,
        partition: &'a PartitionData<'_>,
        out: &mut Vec<RaftObserverAction<'a>>,
    ) {
        let end = |offset, epoch| RaftOffsetAndEpoch {
            offset: Offset(offset),
            epoch: LeaderEpoch(epoch),
        };
        let (diverging, snapshot) = (&partition.diverging_epoch, &partition.snapshot_id);
        if diverging.epoch >= 0 && diverging.end_offset >= 0 {
            return self.on_divergence(leader, end(diverging.end_offset, diverging.epoch), out);
        }
        if snapshot.epoch >= 0 && snapshot.end_offset >= 0 {
            if self.batch_to_compare().is_some() {
                // The leader has deleted that batch, but may still have the next one.
                self.step = RaftReplicationStep::FetchRecords;
                return;
            }
            return self.on_snapshot_id(leader, end(snapshot.end_offset, snapshot.epoch), out);
        }
        if [diverging.epoch, snapshot.epoch].iter().any(|it| *it >= 0) || snapshot.end_offset >= 0 {
            return self.fail_as_invalid("it has an epoch or an offset without the other", out);
        }
        let records = partition.records.as_ref().and_then(Records::bytes);
        let mut records = records.unwrap_or_default();
        if let Some(own) = self.batch_to_compare() {
            match self.compare_last_batch(&leader, own, records, out) {
                Some(rest) => records = rest,
                None => return,
            }
        }
        self.on_records(leader, records, Offset(partition.high_watermark), out);
    }

    /// Returns the records after the first batch if that one is `own`. Otherwise the response is fully processed.
    fn compare_last_batch<'a>(
        &mut self,
        leader: &RaftLeader,
        own: RaftBatchIdentity,
        records: &'a [u8],
        out: &mut Vec<RaftObserverAction<'a>>,
    ) -> Option<&'a [u8]> {
        if records.is_empty() {
            // The leader's log ends before the batch. Its next append shows whether it may.
            self.back_off();
            return None;
        }
        let first = BatchView::first_of(records).and_then(|it| it.validate_relaxed().map(|()| it));
        let first = match first {
            Ok(first) => first,
            Err(source) => {
                let offset = own.base_offset;
                self.fail_at_batch(leader, RaftBatchError::Damaged { offset, source }, out);
                return None;
            }
        };
        let leaders = RaftBatchIdentity::of(&first.header);
        if leaders == own {
            let rest = records.get(first.bytes.len()..)?;
            // Only the first batch of a response is sent whole whatever its size.
            let is_cut = matches!(BatchView::first_of(rest), Err(BatchError::Truncated { .. }));
            return Some(if is_cut { &[] } else { rest });
        }
        // The leader has confirmed the batch's epoch up to this offset, except at 0, where it checks nothing.
        let is_divergence = leaders.base_offset == own.base_offset
            && leaders.end.epoch != own.end.epoch
            && (leaders.end.epoch > own.end.epoch || own.base_offset == Offset::ZERO);
        if leaders.end.epoch > leader.epoch {
            self.on_request_failed();
        } else if is_divergence {
            let shared = RaftOffsetAndEpoch {
                offset: own.base_offset,
                epoch: own.end.epoch,
            };
            self.on_divergence(leader.clone(), shared, out);
        } else {
            let conflict = RaftLogConflict::DifferentRecords(own.base_offset);
            self.refuse(leader.clone(), conflict, out);
        }
        None
    }

    fn on_divergence(
        &mut self,
        leader: RaftLeader,
        leaders: RaftOffsetAndEpoch,
        out: &mut Vec<RaftObserverAction<'_>>,
    ) {
        let local = self.log.end();
        // A log that ends in the leader's own epoch is a prefix of the leader's.
        let offset = self.log.truncation_offset(leaders);
        let Some(offset) = offset.filter(|_| local.epoch < leader.epoch) else {
            return self.refuse(
                leader,
                RaftLogConflict::MissingRecords { leaders, local },
                out,
            );
        };
        if offset >= local.offset {
            return self.fail_as_invalid("it reports a divergence beyond the fetch offset", out);
        }
        self.accept(&leader, out);
        self.discard_download(out);
        self.log.truncate_to(offset);
        self.step = RaftReplicationStep::CompareLastBatch;
        out.push(RaftObserverAction::Truncate(self.log.end().offset));
    }

    fn on_records<'a>(
        &mut self,
        leader: RaftLeader,
        records: &'a [u8],
        high_watermark: Offset,
        out: &mut Vec<RaftObserverAction<'a>>,
    ) {
        self.accept(&leader, out);
        self.discard_download(out);
        self.step = RaftReplicationStep::FetchRecords;
        let before = (self.log.end(), self.log.committed());
        let (appended, error) = self.append_valid_batches(records);
        if !appended.is_empty() {
            out.push(RaftObserverAction::Append(appended));
        }
        // It is -1 until the leader has committed a record of its own epoch.
        if high_watermark >= Offset::ZERO {
            self.log.commit_to(high_watermark);
            if self.leader_high_watermark.is_none() || self.log.committed() != before.1 {
                out.push(RaftObserverAction::Commit(self.log.committed().offset));
            }
            self.leader_high_watermark = self.leader_high_watermark.max(Some(high_watermark));
        }
        if let Some(error) = error {
            return self.fail_at_batch(&leader, error, out);
        }
        if appended.is_empty() && !records.is_empty() {
            // Its first batch is of a later epoch, so it no longer leads.
            return self.on_request_failed();
        }
        self.failures = 0;
        self.idle_fetches = match before == (self.log.end(), self.log.committed()) {
            true => self.idle_fetches.saturating_add(1),
            false => 0,
        };
        self.delay = self.commit_poll_delay().unwrap_or_default();
    }

    /// Adds batches to the summary up to the first that is not valid. Returns their bytes, and why the rest is not.
    fn append_valid_batches<'a>(
        &mut self,
        records: &'a [u8],
    ) -> (&'a [u8], Option<RaftBatchError>) {
        let (mut len, mut error) = (0, None);
        for batch in BatchIter::new(records) {
            let offset = self.log.end().offset;
            let result = match batch.and_then(|it| it.validate_relaxed().map(|()| it)) {
                // The limit of a response's size cuts its last batch.
                Err(BatchError::Truncated { .. }) if len > 0 => break,
                Err(source) => Err(RaftBatchError::Damaged { offset, source }),
                // The sender has followed a new leader between building and sending the response (KAFKA-18723).
                Ok(batch) if batch.header.leader_epoch > self.epoch => break,
                Ok(batch) => self.log.append_at_end(&batch).map(|()| batch.bytes.len()),
            };
            match result {
                Ok(bytes) => len += bytes,
                Err(found) => {
                    error = Some(found);
                    break;
                }
            }
        }
        (&records[..len], error)
    }

    fn fail_at_batch(
        &mut self,
        leader: &RaftLeader,
        source: RaftBatchError,
        out: &mut Vec<RaftObserverAction<'_>>,
    ) {
        let endpoint = leader.endpoint.clone();
        self.fail(RaftObserverReport::InvalidBatch { endpoint, source }, out);
    }
}

fn metadata_partition<'a, 'b>(response: &'a FetchResponse<'b>) -> Option<&'a PartitionData<'b>> {
    let mut topics = response.responses.iter();
    let topic = topics.find(|topic| topic.topic_id == Uuid::METADATA_TOPIC)?;
    topic.partitions.iter().find(|it| it.partition_index == 0)
}

fn leadership(
    response: &FetchResponse<'_>,
    partition: &PartitionData<'_>,
) -> RaftResponseLeadership {
    let leader = &partition.current_leader;
    let mut nodes = response.node_endpoints.iter();
    let node = nodes.find(|node| node.node_id == leader.leader_id && !node.host.is_empty());
    RaftResponseLeadership {
        error: error_of(partition.error_code),
        epoch: LeaderEpoch(leader.leader_epoch),
        leader_id: BrokerId(leader.leader_id),
        leader_endpoint: node.and_then(|node| {
            Some(RaftEndpoint {
                host: node.host.to_string(),
                port: u16::try_from(node.port).ok()?,
            })
        }),
    }
}
