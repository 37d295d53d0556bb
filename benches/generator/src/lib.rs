//! The load generator of `chiplog bench`, with its workloads and reports.
//!
//! It uses only Kafka's protocol, so that all brokers are measured in the same way.

#![forbid(unsafe_code)]

pub mod admin_client;
mod batch_template;
pub mod broker_metrics;
pub mod client_properties;
pub mod clock;
mod connection;
pub mod consume;
pub mod driver;
mod endpoint;
mod error;
pub mod frames;
pub mod latency;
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
pub mod steadiness;
pub mod target_comparison;
pub mod workload;

pub use error::{BenchError, IoErrorContextExt, Result};
