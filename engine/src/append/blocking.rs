//! An append that is written and synced on the calling thread, for the few records of start-up.

use crate::append::{AppendError, AppendRequest};
use crate::log::Log;
use protocol::ids::TimestampMs;

impl Log {
    /// Appends the batches and syncs them.
    ///
    /// # Panics
    /// Panics if a write or a flush is in flight.
    pub fn append_durably_blocking(
        &mut self,
        append: AppendRequest,
        now: TimestampMs,
    ) -> Result<(), AppendError> {
        self.enqueue(append)?;
        let write = self.start_write(now).expect("an append is queued");
        let written = write.run_blocking();
        let mut done = Vec::new();
        self.finish_write(written, &mut done);
        for (_, result) in done {
            result?;
        }
        self.flush_blocking()
    }
}
