//! The benchmarks of chiplog: `bench produce`, `bench consume`, the bare loops that show the limits
//! of the machine, and the parts of the comparison with Kafka.
//!
//! They use only Kafka's protocol, so that all brokers are measured in the same way.

#![forbid(unsafe_code)]

pub mod acknowledged_offsets;
pub mod batch_template;
pub mod clock;
pub mod cluster;
pub mod connection;
pub mod consume;
mod error;
pub mod floor;
mod frames;
pub mod latency;
pub mod measurement_window;
pub mod payload;
pub mod poller;
pub mod process_cost;
pub mod produce;
pub mod schedule;

pub use error::BenchError;
