//! The object store of tiered storage: a directory or an S3 bucket with the objects of Aiven's plugin.
//!
//! [`Store`] is the interface. `format` has keys and manifests, `backend` moves bytes, `read` serves consumers from a
//! cache, and `write` uploads and deletes. Reading and writing each have a `worker`, a `throttle` and
//! their own `memory`.
//!
//! Must not know which segments belong to a log, or their states. Invariant: a batch is uploaded or served only
//! if its CRC and its offsets were checked.

mod backend;
mod error;
mod format;
pub mod inventory;
mod memory;
mod read;
pub mod restore;
mod store;
#[cfg(test)]
mod tests;
mod throttle;
mod worker;
mod write;

use std::sync::{Mutex, MutexGuard};

pub use backend::Object;
pub use error::{Error, ErrorKind, Result};
pub use format::key::{ObjectName, Suffix};
pub use format::manifest::{Indexes, Manifest};
pub use read::{Aborted, Batches, ReadRequest, SEGMENTS_AHEAD};
pub use ring::block_on;
pub use store::{LogState, Statistics, Store};
pub use worker::in_parallel;
pub use write::pace::Demand;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("lock poisoned")
}
