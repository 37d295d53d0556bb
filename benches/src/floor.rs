//! The floor of a comparison: a broker that does the minimum work for the same load. It gets that load from the same
//! client and runs as a separate process, so that its cost is measured in the same way.

pub mod broker;
pub mod handshake;
pub mod segments;
