//! The listening sockets, their advertised addresses, and accepting connections.

pub(crate) mod accept;
mod address_throttle;
pub(crate) mod advertised;
pub(crate) mod reconfigure;
