//! Moves a log to another log directory (KIP-113): the copy, and the exchange of log and copy.

pub(crate) mod exchange;
pub(crate) mod future_log;
