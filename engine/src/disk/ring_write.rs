//! A write on the ring, as a value that a list can hold.

use crate::append::write_buffers::Pieces;
use crate::disk::error::DiskError;
#[cfg(test)]
use crate::disk::fault;
use ring::file::{File, FileWrite};
use std::io;
#[cfg(test)]
use std::panic::Location;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// The future of [`write_in_ring`].
pub(crate) struct RingWrite {
    write: FileWrite,
    #[cfg(test)]
    injected: io::Result<()>,
}

/// Begins to write all of `pieces` consecutively, starting at a position.
#[track_caller]
pub(crate) fn write_in_ring(file: File, pieces: Pieces, position: u64) -> RingWrite {
    #[cfg(test)]
    let (injected, pieces) = match fault::before_write(Location::caller(), &file, &pieces, position)
    {
        Ok(()) => (Ok(()), pieces),
        Err(error) => (Err(error), Pieces::new()),
    };
    RingWrite {
        write: file.write_vectored_all_at(pieces, position),
        #[cfg(test)]
        injected,
    }
}

impl RingWrite {
    pub(crate) fn file(&self) -> &File {
        self.write.file()
    }
}

impl Future for RingWrite {
    type Output = io::Result<()>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let written = ready!(Pin::new(&mut self.write).poll(cx));
        #[cfg(test)]
        let written = std::mem::replace(&mut self.injected, Ok(())).and(written);
        Poll::Ready(written.map_err(DiskError::of("write", self.file())))
    }
}
