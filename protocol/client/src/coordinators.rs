//! Sends a request to all coordinators of groups or of transactions, for a list of all they have.

use protocol::error::ErrorCode;

use super::backoff::ExponentialBackoff;
use super::{ClientResult, CoordinatorType, ToolClientError, ToolClusterClient};
use crate::join::join;

/// What the brokers returned.
pub struct PartialResultsByBroker<T> {
    /// The results by broker.
    pub found: Vec<(i32, T)>,
    /// Each part of the cluster that is not in the results, with the reason.
    pub lacking: Vec<(String, ToolClientError)>,
}

impl CoordinatorType {
    fn topic(self) -> &'static str {
        match self {
            CoordinatorType::Group => "__consumer_offsets",
            CoordinatorType::Transaction => "__transaction_state",
        }
    }
}

impl ToolClusterClient {
    /// Calls `send` for each broker. A broker lists only what is in the partitions that it leads, so
    /// after a failure the request is sent to all again: one of them may have taken over.
    pub(super) fn send_to_coordinators<T>(
        &mut self,
        of: CoordinatorType,
        mut send: impl FnMut(&mut ToolClusterClient, i32) -> ClientResult<T>,
    ) -> ClientResult<PartialResultsByBroker<T>> {
        let deadline = self.deadline();
        let mut backoff = ExponentialBackoff::new(&self.settings);
        loop {
            let mut listing = PartialResultsByBroker {
                found: Vec::new(),
                lacking: self.retry(|client| client.without_coordinator(of))?,
            };
            let mut may_change = !listing.lacking.is_empty() && self.may_wait_for_election();
            for broker in self.broker_ids() {
                match send(self, broker) {
                    Ok(found) => listing.found.push((broker, found)),
                    Err(error) if error.is_retriable() => {
                        listing.lacking.push((format!("broker {broker}"), error));
                        may_change = true;
                    }
                    Err(error) => return Err(error),
                }
            }
            if !may_change || !backoff.pause_before(deadline) {
                return Ok(listing);
            }
        }
    }

    /// Updates the known brokers, and returns the internal topic's partitions that have no leader.
    fn without_coordinator(
        &mut self,
        of: CoordinatorType,
    ) -> ClientResult<Vec<(String, ToolClientError)>> {
        let topic = match self.topic(of.topic()) {
            // The topic is not created yet, or this client may not describe it.
            Err(ToolClientError::Rejected { .. }) => return Ok(Vec::new()),
            topic => topic?,
        };
        let offline = topic.partitions.iter().filter(|it| it.leader.is_none());
        let offline = join(offline.map(|it| it.index), ",");
        if offline.is_empty() {
            return Ok(Vec::new());
        }
        let part = format!("partitions {offline} of {}", topic.name);
        let error = ToolClientError::of(ErrorCode::CoordinatorNotAvailable);
        Ok(vec![(part, error)])
    }
}
