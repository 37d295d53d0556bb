//! A broker's disk that fails a write. The replica is offline from then on, until the broker starts again.

use protocol::error::ErrorCode;
use protocol::ids::Offset;
use replication::ReplicaRole;

use crate::broker::Broker;
use crate::fault::Fault;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskHealth {
    Works,
    FailsNextWrite,
    /// A failed write left part of a record at this offset. Later writes succeed, but the next start ends the log
    /// there.
    TornAt(Offset),
}

impl Broker {
    pub fn fail_next_write(&mut self) {
        if self.disk == DiskHealth::Works {
            self.disk = DiskHealth::FailsNextWrite;
        }
    }

    /// Comes before each append to the log.
    pub fn write_to_disk(&mut self) -> Result<(), ErrorCode> {
        if self.disk != DiskHealth::FailsNextWrite {
            return Ok(());
        }
        self.disk = DiskHealth::TornAt(self.log.end());
        if !self.lacks(Fault::AppendsAfterFailedWrite) {
            self.go_offline();
        }
        Err(ErrorCode::KafkaStorageError)
    }

    pub fn go_offline(&mut self) {
        if !self.is_offline()
            && let Some(process) = &mut self.process
        {
            process.change_role(ReplicaRole::retire);
        }
    }

    /// What the next process finds of the log.
    pub fn recover_log(&mut self) {
        if let DiskHealth::TornAt(end) = std::mem::replace(&mut self.disk, DiskHealth::Works)
            && end < self.log.end()
        {
            self.log.truncate(end);
        }
    }

    pub fn has_failed_disk(&self) -> bool {
        matches!(self.disk, DiskHealth::TornAt(_))
    }

    pub fn is_offline(&self) -> bool {
        let role = self.process.as_ref().map(|process| &process.role);
        matches!(role, Some(ReplicaRole::Retired { .. }))
    }
}
