//! Starts the writeback of the active segment in small steps, behind the appends.
//!
//! Otherwise a whole segment reaches the device when it is closed, and whatever has to read the device or write its
//! journal waits behind that. Makes nothing durable.

use crate::disk;
use ring::file::File;
use std::ops::Range;
use std::sync::Arc;

/// A multiple of the page cache's largest folio, so that no append changes one that is being written.
pub(crate) const STEP_BYTES: u64 = 2 << 20;

/// How far the writeback of one file was started.
#[derive(Debug)]
pub(crate) struct WriteBack {
    started_to: u64,
    /// Shared with the step in progress. A disk that falls behind gets larger steps, not more of them.
    running: Arc<()>,
}

/// A range that is due.
#[derive(Debug)]
pub(crate) struct Step {
    range: Range<u64>,
    _running: Arc<()>,
}

impl WriteBack {
    pub(crate) fn new(end: u64) -> Self {
        Self {
            started_to: end,
            running: Arc::default(),
        }
    }

    /// The step to run once the file ends at `end`.
    pub(crate) fn due(&mut self, end: u64) -> Option<Step> {
        let to = end - end % STEP_BYTES;
        (to > self.started_to && Arc::strong_count(&self.running) == 1).then(|| Step {
            range: std::mem::replace(&mut self.started_to, to)..to,
            _running: self.running.clone(),
        })
    }
}

impl Step {
    pub(crate) async fn run(self, file: File) {
        // It does not wait for the result, so the next sync still gets a failed write's error.
        if let Err(error) = disk::write_back_async(&file, self.range.clone()).await {
            tracing::debug!(%error, "writeback is left to the kernel");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_step_runs_at_a_time_and_none_is_left_out() {
        let mut write_back = WriteBack::new(5);
        assert!(write_back.due(STEP_BYTES - 1).is_none());
        let first = write_back.due(STEP_BYTES + 1).unwrap();
        assert_eq!(first.range, 5..STEP_BYTES);
        assert!(write_back.due(2 * STEP_BYTES).is_none());
        drop(first);
        assert_eq!(
            write_back.due(3 * STEP_BYTES).unwrap().range,
            STEP_BYTES..3 * STEP_BYTES
        );
    }
}
