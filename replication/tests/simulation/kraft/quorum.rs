//! The simulated quorum of the crate `raft`, with its network, its disks and its invariants.

#![allow(dead_code, reason = "some steps are only for the schedules of `raft`")]

#[path = "../../../../controller/raft/tests/quorum_simulation/broker.rs"]
pub mod broker;
#[path = "../../../../controller/raft/tests/quorum_simulation/cluster.rs"]
pub mod cluster;
#[path = "../../../../controller/raft/tests/quorum_simulation/coverage.rs"]
pub mod coverage;
#[path = "../../../../controller/raft/tests/quorum_simulation/disk.rs"]
pub mod disk;
#[path = "../../../../controller/raft/tests/quorum_simulation/faults.rs"]
pub mod faults;
#[path = "../../../../controller/raft/tests/quorum_simulation/invariants.rs"]
pub mod invariants;
#[path = "../../../../controller/raft/tests/quorum_simulation/lost_records.rs"]
pub mod lost_records;
#[path = "../../../../controller/raft/tests/quorum_simulation/network.rs"]
pub mod network;
#[path = "../../../../controller/raft/tests/quorum_simulation/node.rs"]
pub mod node;
