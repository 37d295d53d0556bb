//! The servers and clients that only `bench-compare` runs: the bare loops that show the limits of the machine, and
//! the loads that the load generator does not have.

#![deny(unsafe_code)]

pub mod floor;
pub mod large_group;
pub mod login_burst;
pub mod small_transactions;
pub mod thread_cpu;
