//! Turns results into text, a page, plots and the formats of other tools. It opens no file.
//!
//! `columns` pools the rounds of each target. `tables`, `plots` and `rate_searches` choose and word the figures
//! once, and `text` and `page` lay them out. Names and messages are escaped where they are laid out.

mod columns;
mod interval_log;
mod markup;
mod numbers;
mod page;
mod plots;
mod producer_perf;
mod progress_lines;
mod rate_searches;
pub mod svg;
mod tables;
mod text;
mod time_windows;

pub use columns::BenchResultsView;
pub use progress_lines::{BenchProgressLines, progress_label};
