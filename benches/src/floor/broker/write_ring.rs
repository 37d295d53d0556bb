//! Writes to files through io_uring with one submission. A [`WriteRing`] waits until the kernel has completed all writes,
//! and those of a [`DirectRing`] go on meanwhile.

use std::fs::File;
use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;

use io_uring::{IoUring, opcode, types};
use rustix::io::ReadWriteFlags;

use super::wire::Memory;

/// More writes take several submissions.
const ENTRIES: u32 = 4096;
/// The kernel's limit for one write.
const SLICES_MAX: usize = 1024;

/// `None` where the system has no io_uring. Each write is then a system call.
pub struct WriteRing(Option<IoUring>);

pub struct Write<'a> {
    pub file: &'a File,
    pub bytes: &'a [u8],
    pub position: u64,
}

/// Has up to one write in flight for each partition. Without io_uring each write ends at once.
pub struct DirectRing {
    ring: Option<IoUring>,
    /// By partition, with the size of the write.
    in_flight: Vec<Option<(Memory, usize)>>,
}

pub struct DirectWrite<'a> {
    /// It must stay open until the next submission.
    pub file: &'a File,
    /// It must keep its size.
    pub memory: &'a Memory,
    pub bytes: Range<usize>,
    pub position: u64,
    pub is_synced: bool,
}

impl DirectRing {
    pub fn new(partitions: usize) -> Self {
        Self {
            ring: IoUring::new(partitions as u32).ok(),
            in_flight: vec![None; partitions],
        }
    }

    pub fn is_writing(&self, partition: usize) -> bool {
        self.in_flight[partition].is_some()
    }

    pub fn begin(&mut self, partition: usize, write: DirectWrite<'_>) -> io::Result<()> {
        let bytes = &write.memory.borrow()[write.bytes];
        let mut flags = ReadWriteFlags::empty();
        flags.set(ReadWriteFlags::DSYNC, write.is_synced);
        let Some(ring) = &mut self.ring else {
            let written =
                rustix::io::pwritev2(write.file, &[IoSlice::new(bytes)], write.position, flags)?;
            return (written == bytes.len())
                .then_some(())
                .ok_or(ErrorKind::WriteZero.into());
        };
        let entry = opcode::Write::new(
            types::Fd(write.file.as_raw_fd()),
            bytes.as_ptr(),
            bytes.len() as u32,
        );
        let entry = entry.offset(write.position).rw_flags(flags.bits() as _);
        self.in_flight[partition] = Some((write.memory.clone(), bytes.len()));
        // SAFETY: `in_flight` keeps the memory until the completion, for which the drop waits too.
        let pushed = unsafe {
            ring.submission()
                .push(&entry.build().user_data(partition as u64))
        };
        pushed.expect("the queue has an entry for each partition");
        Ok(())
    }

    /// Submits what was begun, and notes the writes that have ended.
    pub fn submit(&mut self) -> io::Result<()> {
        self.submit_and_wait(0)
    }

    pub fn wait_for_all(&mut self) -> io::Result<()> {
        let mut outcome = Ok(());
        while let count @ 1.. = self.in_flight.iter().flatten().count() {
            outcome = outcome.and(self.submit_and_wait(count));
        }
        outcome
    }

    /// A short write is an error.
    fn submit_and_wait(&mut self, count: usize) -> io::Result<()> {
        let Some(ring) = &mut self.ring else {
            return Ok(());
        };
        if count > 0 || !ring.submission().is_empty() {
            enter(ring, count);
        }
        let ended = ring.completion().map(|it| {
            let write = self.in_flight[it.user_data() as usize].take();
            result_of(it.result(), write.expect("it was begun").1 as u64)
        });
        ended.fold(Ok(()), Result::and)
    }
}

impl Drop for DirectRing {
    fn drop(&mut self) {
        let _ = self.wait_for_all();
    }
}

impl WriteRing {
    pub fn new() -> Self {
        Self(IoUring::new(ENTRIES).ok())
    }

    /// Writes `slices` one after another, from `position` on. A short write is an error.
    pub fn write_vectored(
        &mut self,
        file: &File,
        slices: &[IoSlice<'_>],
        mut position: u64,
    ) -> io::Result<()> {
        for slices in slices.chunks(SLICES_MAX) {
            let length: usize = slices.iter().map(|it| it.len()).sum();
            if let Some(ring) = &mut self.0 {
                let entry = opcode::Writev::new(
                    types::Fd(file.as_raw_fd()),
                    slices.as_ptr().cast(),
                    slices.len() as u32,
                );
                let entry = entry.offset(position).build().user_data(length as u64);
                // SAFETY: `IoSlice` has the layout of `iovec`. The file and the slices outlast `complete`.
                unsafe { ring.submission().push(&entry) }.expect("the queue was empty");
                complete(ring, 1)?;
            } else if rustix::io::pwritev(file, slices, position)? < length {
                return Err(ErrorKind::WriteZero.into());
            }
            position += length as u64;
        }
        Ok(())
    }

    /// A short write is an error.
    pub fn write_all<'a>(&mut self, mut writes: impl Iterator<Item = Write<'a>>) -> io::Result<()> {
        let Some(ring) = &mut self.0 else {
            return writes.try_for_each(|it| it.file.write_all_at(it.bytes, it.position));
        };
        loop {
            let mut queue = ring.submission();
            assert!(queue.is_empty(), "an earlier call has left entries");
            for write in writes.by_ref().take(ENTRIES as usize) {
                let (file, length) = (types::Fd(write.file.as_raw_fd()), write.bytes.len() as u32);
                let entry = opcode::Write::new(file, write.bytes.as_ptr(), length);
                let entry = entry.offset(write.position).build();
                // SAFETY: The file and the bytes are borrowed for 'a, which outlasts this call. The call does not
                // return before `complete` has seen the completion of every entry.
                let pushed = unsafe { queue.push(&entry.user_data(length.into())) };
                pushed.expect("the queue was empty");
            }
            let count = queue.len();
            drop(queue);
            if count == 0 {
                return Ok(());
            }
            complete(ring, count)?;
        }
    }
}

/// Submits the queue, and returns only when its `count` entries are complete.
fn complete(ring: &mut IoUring, mut count: usize) -> io::Result<()> {
    let mut outcome = Ok(());
    while count > 0 {
        enter(ring, count);
        for completion in ring.completion() {
            count -= 1;
            outcome = outcome.and(result_of(completion.result(), completion.user_data()));
        }
    }
    outcome
}

/// Submits the queue, and waits for `count` completions or a signal.
fn enter(ring: &IoUring, count: usize) {
    if let Err(error) = ring.submit_and_wait(count)
        && error.kind() != ErrorKind::Interrupted
    {
        // A return or a panic would release memory that the kernel may still read.
        eprintln!("waiting for io_uring: {error}");
        std::process::abort();
    }
}

fn result_of(returned: i32, bytes: u64) -> io::Result<()> {
    match u64::try_from(returned) {
        Ok(written) if written == bytes => Ok(()),
        Ok(_) => Err(ErrorKind::WriteZero.into()),
        Err(_) => Err(io::Error::from_raw_os_error(-returned)),
    }
}
