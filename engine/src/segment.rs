//! The segments of a log: the active one, sealed ones, their files, and the delayed removal of
//! files.

pub(crate) mod active;
pub(crate) mod active_file;
pub(crate) mod file_name;
pub(crate) mod file_state;
pub(crate) mod last_batch;
pub(crate) mod open_files;
pub(crate) mod record_times;
pub(crate) mod removal;
pub(crate) mod scan;
pub(crate) mod sealed;
