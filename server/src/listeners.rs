//! The listening sockets, their advertised addresses, and accepting connections.

pub(crate) mod accept;
pub(crate) mod advertised;
pub(crate) mod reconfigure;
