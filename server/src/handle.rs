//! The request handlers, one in each file, and the table that assigns them to APIs. The crate `broker` has the
//! handlers of Produce and Fetch.

// A handler that ignores its `RequestAuthorizer` must not compile.
#![deny(unused_variables)]

mod apis;
pub(crate) mod audit;
pub(crate) mod authorized_operations;
mod change_chunks;
mod cluster;
mod configs;
mod controller;
mod duplicates;
mod enabled_apis;
mod error_fields;
mod error_responses;
mod for_data_path;
mod forward;
mod groups;
pub(crate) mod records;
mod security;
mod share;
pub mod topics;
mod transactions;

#[cfg(test)]
mod tests;

pub use for_data_path::ServerHandlers;
