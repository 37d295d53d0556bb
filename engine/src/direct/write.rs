//! Appends to a segment's file with `O_DIRECT`. Blocking, and nothing else may write to the file meanwhile.
//!
//! A direct write has whole blocks, and a segment has no padding. So the last, partial block goes through the page cache,
//! and the next direct write begins with the bytes that it has. The file therefore ends with its last batch, and the device
//! gets what it would get from the cache: only that block is written twice, with the same first bytes.

use super::buffers::with_buffer;
use crate::disk;
use crate::disk::error::errno;
use ring::file::{DIRECT_BLOCK_BYTES, File};
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Writes all `pieces` consecutively from `position`, up to which the file must be complete. After an error, an unknown
/// part of them was written. Without a free descriptor or buffer, the page cache gets them. Otherwise they are added to `total`.
pub(crate) fn write<'a>(
    file: &File,
    pieces: impl Iterator<Item = &'a [u8]> + Clone,
    position: u64,
    total: &AtomicU64,
) -> io::Result<()> {
    let written = disk::open_direct(file)
        .inspect_err(warn_cached)
        .ok()
        .and_then(|direct| {
            with_buffer(|buffer| write_with(file, direct.as_fd(), buffer, pieces.clone(), position))
        });
    match written {
        Some(written) => written.map(|end| _ = total.fetch_add(end - position, Relaxed)),
        None => write_cached(file, pieces, position),
    }
}

/// The same through the page cache.
pub(crate) fn write_cached<'a>(
    file: &File,
    pieces: impl Iterator<Item = &'a [u8]>,
    position: u64,
) -> io::Result<()> {
    let mut slices = Vec::from_iter(pieces.map(IoSlice::new));
    disk::write_vectored_at(file, &mut slices, position)
}

/// Leaves the path out, so that the lines of all logs are identical and the node suppresses the repeated ones.
fn warn_cached(error: &io::Error) {
    let cause = errno(error).map_or_else(|| error.to_string(), |it| it.to_string());
    tracing::warn!(%cause, "cannot open a segment for direct writes, so it is written through the page cache");
}

/// Returns the position after the pieces.
fn write_with<'a>(
    file: &File,
    direct: BorrowedFd<'_>,
    buffer: &mut [u8],
    pieces: impl Iterator<Item = &'a [u8]>,
    position: u64,
) -> io::Result<u64> {
    let write = |to, bytes: &[u8], at| disk::write_vectored_at(to, &mut [IoSlice::new(bytes)], at);
    let mut filled = position as usize % DIRECT_BLOCK_BYTES;
    let mut at = position - filled as u64;
    disk::read_exact_at(file, &mut buffer[..filled], at)?;
    for mut piece in pieces {
        while let Some(fitting) = piece.split_off(..buffer.len() - filled) {
            buffer[filled..].copy_from_slice(fitting);
            write(direct, buffer, at)?;
            (at, filled) = (at + buffer.len() as u64, 0);
        }
        buffer[filled..][..piece.len()].copy_from_slice(piece);
        filled += piece.len();
    }
    let (whole, rest) = buffer[..filled].split_at(filled - filled % DIRECT_BLOCK_BYTES);
    write(direct, whole, at)?;
    write(file.as_fd(), rest, at + whole.len() as u64)?;
    Ok(at + filled as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_rng::Rng;

    #[test]
    fn the_file_has_exactly_the_pieces_after_each_write() {
        let (directory, mut rng) = (tempfile::tempdir().unwrap(), Rng::scrambled(1));
        let path = directory.path().join("segment");
        let file = File::from_std(std::fs::File::create_new(&path).unwrap());
        let pattern = Vec::from_iter((0..9973).map(|_| rng.below(255_u64) as u8 + 1));
        let (all, mut end) = (pattern.repeat(3000), 0);
        for bytes in [100, 3996, 4096, 1, 70_000, 17 << 20, 5, 8 << 20] {
            let pieces = all[end..end + bytes].chunks(rng.below(bytes) + 1);
            write(&file, pieces, end as u64, &AtomicU64::default()).unwrap();
            end += bytes;
            assert!(std::fs::read(&path).unwrap() == all[..end], "{bytes} bytes");
        }
    }
}
