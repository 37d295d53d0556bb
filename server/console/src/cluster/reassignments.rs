//! The reassignments in progress, which only the controller knows.

use client::{ClientResult, ToolClientError};
use protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, OngoingTopicReassignment,
};

use super::{BROKER_TIMEOUT_MS, WebConsoleClusterAccessContext};

impl WebConsoleClusterAccessContext<'_> {
    /// Those of all topics, also of those that the user may not describe.
    pub fn reassignments(&self) -> ClientResult<Vec<OngoingTopicReassignment<'static>>> {
        let request = ListPartitionReassignmentsRequest {
            timeout_ms: BROKER_TIMEOUT_MS,
            topics: None,
        };
        let response = self.send(self.controller()?, &request)?;
        ToolClientError::check(response.error_code, response.error_message)?;
        Ok(response.topics)
    }
}
