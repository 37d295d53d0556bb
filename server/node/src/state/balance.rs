//! What a broker's heartbeats report to the controller's balancer, and the status that their responses bring. The thread
//! `kraft` and the metadata shard share it.

use std::sync::{Mutex, MutexGuard};

use config::BalanceSettings;
use protocol::balancer::Status;
use protocol::messages::broker_heartbeat::ChiplogDisk;

#[derive(Default)]
pub struct BalanceStatus(Mutex<Exchanged>);

#[derive(Default)]
struct Exchanged {
    settings: Option<BalanceSettings>,
    unsent: Vec<ChiplogDisk>,
    balancer: Status,
}

impl BalanceStatus {
    /// `None` unless this broker enables the balancer.
    pub fn settings(&self) -> Option<BalanceSettings> {
        self.locked().settings
    }

    pub fn set_settings(&self, settings: Option<BalanceSettings>) {
        self.locked().settings = settings;
    }

    /// A measurement is sent once. If that fails, the controller gets the next.
    pub fn take_disks(&self) -> Vec<ChiplogDisk> {
        std::mem::take(&mut self.locked().unsent)
    }

    pub fn set_disks(&self, disks: Vec<ChiplogDisk>) {
        self.locked().unsent = disks;
    }

    /// That of the controller's last response.
    pub fn balancer(&self) -> Status {
        self.locked().balancer
    }

    pub fn set_balancer(&self, status: Status) {
        self.locked().balancer = status;
    }

    fn locked(&self) -> MutexGuard<'_, Exchanged> {
        self.0.lock().expect("lock poisoned")
    }
}
