//! Vectored writes to files: through the ring, or inline as `file_system` decides.
//!
//! An inline write blocks the thread while the page cache is throttled. This cannot be predicted,
//! but lasts for a while when the disk does not keep up. So after a slow inline write, the thread
//! uses the ring for the duration [`RING_TIME`], and is blocked at most about once in that time;
//! otherwise only the writer of that file waits.

use crate::driver::{IoOperationFuture, Syscall};
use crate::file::{File, RingOrInlineWriteMode, position_for_call};
use crate::in_flight::{IoOperationResources, VectoredBuffers};
use bytes::Bytes;
use std::cell::Cell;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

/// Maximum size of one write call in Linux.
const BYTES_PER_CALL_MAX: usize = 0x7fff_f000;
/// Maximum number of bytes that one file writes inline before other tasks run.
const BYTES_PER_POLL: usize = 1 << 20;
/// An inline write that takes longer was blocked by the page cache. Being preempted by another
/// thread takes less time.
const STALL: Duration = Duration::from_millis(5);
/// How long the ring is used after a slow inline write.
const RING_TIME: Duration = Duration::from_millis(100);

thread_local! {
    /// Until when this thread uses the ring.
    static RING_UNTIL: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// A write of all its pieces. Dropping it before its end leaves an unknown part of them written.
#[must_use]
pub struct FileWrite {
    file: File,
    /// Where the rest goes.
    position: u64,
    was_cancelled: bool,
    /// `None` after the end.
    state: Option<WriteState>,
}

enum WriteState {
    InRing(IoOperationFuture),
    /// The next poll continues.
    Paused(Box<VectoredBuffers>),
}

impl File {
    /// Begins to write all `pieces` consecutively, starting at `position`. After an error, an unknown part
    /// of them was written.
    ///
    /// A write through the ring is submitted at the end of this turn even if it is not polled, and allocates nothing.
    pub fn write_vectored_all_at(
        self,
        pieces: impl IntoIterator<Item = Bytes>,
        position: u64,
    ) -> FileWrite {
        let gather = VectoredBuffers::reuse(pieces);
        FileWrite {
            state: Some(self.begin_write(gather, position)),
            file: self,
            was_cancelled: false,
            position,
        }
    }

    fn begin_write(&self, mut gather: Box<VectoredBuffers>, position: u64) -> WriteState {
        if gather.is_done() || self.writes_inline() {
            return WriteState::Paused(gather);
        }
        let (vectors, count) = gather.prepare(BYTES_PER_CALL_MAX);
        let write = Syscall::Write {
            vectors,
            count,
            position,
        };
        let held = IoOperationResources::Gather(self.descriptor.clone(), gather);
        // SAFETY: vectors and pieces are on the heap behind the gather that is held.
        WriteState::InRing(unsafe { IoOperationFuture::start(write, held) })
    }

    fn writes_inline(&self) -> bool {
        self.access.write_path == RingOrInlineWriteMode::Inline && may_write_inline()
    }

    fn write_inline(&self, gather: &mut VectoredBuffers, position: u64) -> io::Result<usize> {
        let (vectors, count) = gather.prepare(BYTES_PER_POLL);
        let (count, position) = (count as libc::c_int, position_for_call(position)?);
        let began = Instant::now();
        // SAFETY: vectors and pieces are behind `gather`, which is borrowed through the call.
        let written = unsafe { libc::pwritev(self.descriptor.raw(), vectors, count, position) };
        let result = usize::try_from(written).map_err(|_| io::Error::last_os_error());
        let took = crate::timer::read_clock() - began;
        if took > STALL {
            RING_UNTIL.set(Some(began + took + RING_TIME));
        }
        result
    }
}

impl FileWrite {
    /// The file that is written.
    #[inline]
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Completes one call, and returns its result with what is left.
    fn poll_call(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<(io::Result<usize>, Box<VectoredBuffers>)> {
        let mut state = self.state.take().expect("polled after the end");
        if !self.was_cancelled
            && let WriteState::Paused(gather) = state
        {
            state = self.file.begin_write(gather, self.position);
        }
        let mut call = match state {
            WriteState::InRing(call) => call,
            WriteState::Paused(gather) if gather.is_done() => return Poll::Ready((Ok(0), gather)),
            WriteState::Paused(mut gather) => {
                return Poll::Ready((self.file.write_inline(&mut gather, self.position), gather));
            }
        };
        let Poll::Ready(done) = Pin::new(&mut call).poll(cx) else {
            self.state = Some(WriteState::InRing(call));
            return Poll::Pending;
        };
        let written = done.result().map(|bytes| bytes as usize);
        let IoOperationResources::Gather(_, gather) = done.held else {
            unreachable!("a vectored write")
        };
        Poll::Ready((written, gather))
    }
}

impl Future for FileWrite {
    type Output = io::Result<()>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let (written, mut gather) = ready!(self.poll_call(cx));
        match written {
            Ok(0) if !gather.is_done() => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
            Ok(bytes) => {
                gather.advance(bytes);
                self.position += bytes as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            // The kernel cancels a whole chain if it cannot accept one of its operations, or cannot start a worker.
            // That may last, so the rest does without the ring.
            Err(error) if error.raw_os_error() == Some(libc::ECANCELED) => {
                self.was_cancelled = true
            }
            Err(error) => return Poll::Ready(Err(error)),
        }
        if gather.is_done() {
            gather.recycle();
            return Poll::Ready(Ok(()));
        }
        // Other tasks run first.
        self.state = Some(WriteState::Paused(gather));
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

fn may_write_inline() -> bool {
    match RING_UNTIL.get() {
        Some(until) if Instant::now() < until => false,
        Some(_) => {
            RING_UNTIL.set(None);
            true
        }
        None => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Runtime, RuntimeOptions};

    #[test]
    fn inline_writes_pause_after_a_stall() {
        let file = tempfile::tempfile().expect("a file");
        let written = File::from_std(file.try_clone().expect("the same"));
        let written = written.with_write_path(RingOrInlineWriteMode::Inline);
        Runtime::new(RuntimeOptions::default())
            .expect("a ring")
            .block_on(async {
                let began = Instant::now();
                for (position, ring_until) in [
                    (0, None),
                    (3, Some(began + Duration::from_secs(3600))),
                    (6, Some(began)),
                ] {
                    RING_UNTIL.set(ring_until);
                    let pieces = vec![Bytes::from_static(b"on"), Bytes::from_static(b"e")];
                    written
                        .clone()
                        .write_vectored_all_at(pieces, position)
                        .await
                        .expect("room");
                }
            });
        let mut contents = [0; 9];
        std::os::unix::fs::FileExt::read_exact_at(&file, &mut contents, 0).expect("nine bytes");
        assert_eq!(&contents, b"oneoneone");
    }
}
