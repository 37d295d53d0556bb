//! Opening a log: cleans up after an interrupted process, truncates damaged data, loads the state.

pub(crate) mod error;
pub(crate) mod leftover_files;
pub(crate) mod load;
pub(crate) mod progress;
pub(crate) mod recover_segments;
pub(crate) mod recovery;
pub(crate) mod replay;
