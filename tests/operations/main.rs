//! What operators use: metrics, alerts, probes, the console, the tools that move replicas, and packages.

mod bench_commands;
mod bench_outputs;
mod browser;
mod console_api;
mod counters;
mod health;
mod http;
mod kraft;
mod metrics_page;
mod monitoring;
mod node_limits;
mod node_metrics;
mod package;
mod prometheus;
mod schema_registry;
mod search_segments;
mod set_aside;
mod tiered;
mod tools;
