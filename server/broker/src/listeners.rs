//! The listening sockets, their advertised addresses, and accepting connections.
//!
//! One shard accepts, and gives connections to all in turn. SO_REUSEPORT spreads few connections unevenly, and lets a
//! second process share the port unnoticed.

pub mod accept;
mod address_throttle;
pub mod advertised;
