//! Log levels that can be changed at run time, limits on repeated log lines, and text from clients.

pub mod levels;
pub mod rate_limit;
pub mod repeated;
pub mod text;
