//! Deletes a partition's old segments: those that exceed the topic's retention limits, and those
//! below the log start offset.
//!
//! A partition has one such task at a time. Files are read and renamed on a helper thread; the log's
//! state changes on the shard.

use std::rc::Rc;

use node::clock;
use ring::{DiskCallKind, MountedFileSystem};

use super::Partition;
use super::task_states::Cleaner;

impl Partition {
    /// Deletes the segments that are due. Errors are logged; the next check tries again. `checkpoint` makes the log
    /// start durable, and is run only if that is needed.
    pub async fn drop_expired(self: &Rc<Self>, checkpoint: impl Future<Output = ()>) {
        // A tiered log keeps its unflushed segments, and a quiet one may have some since a crash.
        self.flush_if_due();
        let (check, disk) = {
            let mut state = self.state.borrow_mut();
            let Some(log) = state.log.get().filter(|_| state.cleaner.is_idle()) else {
                return;
            };
            let check = log.check_retention(state.role.high_watermark());
            let Some(check) = check.filter(|it| !it.is_needless(clock::now_ms())) else {
                return;
            };
            let disk = log.disk();
            state.cleaner = Cleaner::Busy;
            (check, disk)
        };
        let check = move || check.run_blocking(clock::now_ms());
        match disk.offload(DiskCallKind::Read, check).await {
            Ok(Some(expired)) => self.drop_segments(expired, disk, checkpoint).await,
            Ok(None) => {}
            Err(error) => self.warn("check", &error),
        }
        self.state.borrow_mut().cleaner = Cleaner::Idle;
        self.changed.notify();
    }

    async fn drop_segments(
        self: &Rc<Self>,
        expired: engine::ExpiredSegmentRange,
        disk: MountedFileSystem,
        checkpoint: impl Future<Output = ()>,
    ) {
        if expired.takes_active() {
            self.roll().await;
        }
        let retired = self.update(|state, completed| {
            state.fetches.mark_changed();
            let retired = state.log.in_use().drop_expired(expired);
            state.on_records_removed(completed);
            retired
        });
        let Some(retired) = retired else { return };
        // With an earlier log start, a tiered log would look for these records in the store after a crash.
        if self.log().is_ok_and(|log| {
            log.config().tiering.is_some() && log.tiered_end() < Some(log.first_segment_offset())
        }) {
            checkpoint.await;
        }
        let rename = move || retired.run_blocking();
        match disk.offload(DiskCallKind::Change, rename).await {
            Ok(removal) => ring::spawn(removal.run()),
            Err(error) => self.warn("rename", &error),
        }
    }

    /// Closes the active segment.
    async fn roll(self: &Rc<Self>) {
        self.wait_until(|state| state.writer.try_begin()).await;
        let now = clock::now_ms();
        let write = self.state.borrow_mut().log.in_use().start_roll(now);
        match write {
            Some(write) => self.run_write(write).await,
            None => self.write_queued(),
        }
    }

    fn warn(&self, operation: &str, error: &std::io::Error) {
        let partition = self.name();
        tracing::warn!(%partition, %error, "could not {operation} old segments; retrying later");
    }
}
