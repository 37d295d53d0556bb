//! The benchmarks of chiplog: `bench produce`, `bench consume`, the bare loops that show the limits
//! of the machine, and the parts of the comparison with Kafka.
//!
//! They use only Kafka's protocol, so that all brokers are measured in the same way.

#![forbid(unsafe_code)]

pub mod admin_client;
pub mod batch_template;
pub mod client_properties;
pub mod clock;
mod connection;
pub mod consume;
pub mod driver;
pub mod endpoint;
mod error;
pub mod floor;
mod frames;
pub mod large_group;
pub mod latency;
pub mod login_burst;
mod measurement_window;
pub mod median;
pub mod output;
mod payload;
mod poller;
pub mod process_cost;
pub mod produce;
pub mod rate_search;
pub mod results;
mod schedule;
pub mod small_transactions;
pub mod steadiness;
pub mod target_comparison;
pub mod thread_cpu;
pub mod workload;

pub use error::{BenchError, IoErrorContextExt, Result};
