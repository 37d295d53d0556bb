//! Log levels that can be changed at run time, limits on repeated log lines, text from clients, and the output.

pub mod feature_off;
pub mod levels;
pub mod module_names;
pub mod output;
pub mod rate_limit;
pub mod repeated;
pub mod text;
