//! The bare loops do the minimum work of a server for the same load. They get it from the same
//! client and run as separate processes, so that their cost is measured in the same way.
//!
//! - `broker` serves franz-go's loads. It checks batches, assigns offsets, writes each batch to its
//!   partition's file through io_uring, and serves consumers.
//!
//! - `receive` reads Produce requests, computes the CRC-32C of each, appends it to a file, and
//!   responds with only the correlation id. For real clients it counts records and sends whole responses.
//!
//! - `sendfile` serves Fetch requests with parts of files that contain the same batches.
//!
//! The last two have no index, no validation and no offset assignment. The difference to a broker's
//! cost is the cost of these functions.

pub mod broker;
pub mod handshake;
mod listener;
pub mod receive;
pub mod segments;
pub mod sendfile;
