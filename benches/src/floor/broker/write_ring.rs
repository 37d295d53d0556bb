//! Writes to files through io_uring with one submission, and waits until the kernel has completed all writes.

use std::fs::File;
use std::io::{self, ErrorKind, IoSlice};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;

use io_uring::{IoUring, opcode, types};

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
        if let Err(error) = ring.submit_and_wait(count)
            && error.kind() != ErrorKind::Interrupted
        {
            // A return or a panic would release memory that the kernel may still read.
            eprintln!("waiting for io_uring: {error}");
            std::process::abort();
        }
        for completion in ring.completion() {
            count -= 1;
            match u64::try_from(completion.result()) {
                Ok(written) if written == completion.user_data() => {}
                Ok(_) => outcome = Err(ErrorKind::WriteZero.into()),
                Err(_) => outcome = Err(io::Error::from_raw_os_error(-completion.result())),
            }
        }
    }
    outcome
}
