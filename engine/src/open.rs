//! Opening a log: cleans up after an interrupted process, truncates damaged data, loads the state.

pub(crate) mod active_segment;
pub(crate) mod error;
pub(crate) mod find_lost_end;
pub(crate) mod leftover_files;
pub(crate) mod load;
pub(crate) mod read_whole_log;
pub(crate) mod recover_one_segment;
pub(crate) mod select_segments_to_recover;
