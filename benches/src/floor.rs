//! The bare loops do the minimum work of a server for the same load. They use the same load
//! generator and run as separate processes, so that their cost is measured in the same way.
//!
//! - `receive` reads Produce requests, computes the CRC-32C of each, appends it to a file, and
//!   responds with only the correlation id. For real clients it counts records and sends whole responses.
//!
//! - `sendfile` serves Fetch requests with parts of files that contain the same batches.
//!
//! They have no index, no validation and no offset assignment. The difference to a broker's cost is
//! the cost of these functions.

pub mod handshake;
mod listener;
pub mod receive;
pub mod segments;
pub mod sendfile;
