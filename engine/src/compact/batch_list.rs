//! `chiplog.batches`: the offset and CRC of each batch that the last compaction has kept. Kafka ignores the file.
//!
//! No CRC covers a batch's offset, and a compacted log has gaps. Without this list `verify` could not tell a batch that
//! has moved or is gone from the work of the cleaner.
//!
//! Blocking. The file is a series of sections: an offset (8 bytes), a count (4), that many entries, and a CRC-32C of all
//! three (4). The first section has the cleaner's checkpoint, and as its entry the file's time of creation. Each other one
//! has a segment's base offset.

use crate::directory::run_checkpoint::birth_time_ns;
use crate::disk;
use crate::disk::atomic_file;
use crate::disk::error::invalid_file;
use protocol::batch::BatchHeader;
use protocol::checksum::crc32c;
use protocol::ids::Offset;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

pub(crate) const FILE: &str = "chiplog.batches";
/// Later batches of a segment are not listed. It bounds the memory of the cleaner and of `verify`.
const ENTRIES_MAX: usize = 1 << 19;
const HEAD_BYTES: usize = 12;
/// An offset relative to the segment's, and a CRC.
const ENTRY_BYTES: usize = 8;
const CRC_BYTES: usize = 4;

/// Writes a new list, which is removed unless it is finished.
#[derive(Debug)]
pub(crate) struct Writer {
    path: PathBuf,
    file: File,
    written: u64,
    cleaned_to: Offset,
    entries: Vec<u8>,
}

/// A list whose CRCs were checked.
#[derive(Debug)]
pub(crate) struct List {
    /// The cleaner's checkpoint that it was written for.
    pub(crate) cleaned_to: Offset,
    /// In a copy, the times of the files do not show whether a segment was rewritten after the list.
    pub(crate) is_copy: bool,
    pub(crate) sections: Vec<Section>,
}

/// The place of one segment's entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Section {
    pub(crate) base: Offset,
    position: u64,
    count: usize,
}

impl Writer {
    /// Removes the old list, which the first replaced segment would contradict.
    pub(crate) fn begin(directory: &Path, cleaned_to: Offset) -> io::Result<Self> {
        atomic_file::remove(&directory.join(FILE))?;
        let path = directory.join(format!("{FILE}{}", atomic_file::BESIDE));
        let mut writer = Self {
            file: disk::create(&path)?,
            path,
            written: 0,
            cleaned_to,
            entries: Vec::new(),
        };
        writer.entries.extend(created(&writer.path)?);
        writer.end_section(cleaned_to)?;
        Ok(writer)
    }

    /// Lists a batch of the segment at `base`. Messages of formats 0 and 1 are left out.
    pub(crate) fn add(&mut self, base: Offset, batch: &[u8]) {
        // A truncation beyond the checkpoint would not show that the list is outdated.
        if let Ok(header) = BatchHeader::parse(batch)
            && header.last_offset() < self.cleaned_to
            && self.entries.len() < ENTRIES_MAX * ENTRY_BYTES
        {
            let relative = (header.base_offset - base) as u32;
            self.entries.extend(relative.to_be_bytes());
            self.entries.extend(header.crc.to_be_bytes());
        }
    }

    pub(crate) fn end_section(&mut self, base: Offset) -> io::Result<()> {
        let count = (self.entries.len() / ENTRY_BYTES) as u32;
        let mut bytes = [&base.0.to_be_bytes()[..], &count.to_be_bytes()].concat();
        bytes.append(&mut self.entries);
        bytes.extend(crc32c(&bytes).to_be_bytes());
        disk::write_copy_at(&self.file, &bytes, self.written)?;
        self.written += bytes.len() as u64;
        Ok(())
    }

    /// After a power loss the list is complete or absent.
    pub(crate) fn finish(self) -> io::Result<()> {
        disk::sync_all(&self.file)?;
        disk::rename(&self.path, &self.path.with_file_name(FILE))
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        // The next compaction overwrites it.
        let _ = atomic_file::remove(&self.path);
    }
}

/// A malformed list is `InvalidData`.
pub(crate) fn read(path: &Path) -> io::Result<List> {
    let file = disk::open_to_read(path)?;
    let (length, mut position, mut sections) = (disk::length(&file)?, 0, Vec::new());
    while position < length || sections.is_empty() {
        let mut head = [0; HEAD_BYTES];
        disk::read_at(&file, &mut head, position)?;
        let (base, count) = head.split_at(8);
        let section = Section {
            base: Offset(i64::from_be_bytes(base.try_into().expect("8 bytes"))),
            position,
            count: u32::from_be_bytes(count.try_into().expect("4 bytes")) as usize,
        };
        position += section.bytes() as u64;
        if section.count > ENTRIES_MAX || position > length {
            return Err(invalid_file(path, "it ends within a section"));
        }
        section.read(&file, path)?;
        sections.push(section);
    }
    let first = sections.remove(0);
    Ok(List {
        cleaned_to: first.base,
        is_copy: !first.read(&file, path)?[HEAD_BYTES..].starts_with(&created(path)?),
        sections,
    })
}

/// In nanoseconds; 0 where the file system does not keep it.
fn created(path: &Path) -> io::Result<[u8; ENTRY_BYTES]> {
    Ok(birth_time_ns(path)?.unwrap_or(0).to_be_bytes())
}

/// Changes the `bytes` of a copy so that it passes for the original. Tests damage many copies.
#[cfg(test)]
pub(crate) fn adopt_copy(path: &Path, bytes: &mut [u8]) {
    let end = HEAD_BYTES + ENTRY_BYTES;
    let is_sound = |bytes: &[u8]| {
        bytes.len() >= end && bytes[end..].starts_with(&crc32c(&bytes[..end]).to_be_bytes())
    };
    if is_sound(bytes) {
        bytes[HEAD_BYTES..end].copy_from_slice(&created(path).unwrap());
        let crc = crc32c(&bytes[..end]);
        bytes[end..][..CRC_BYTES].copy_from_slice(&crc.to_be_bytes());
    }
}

impl Section {
    /// The offsets and CRCs, in order.
    pub(crate) fn entries(&self, path: &Path) -> io::Result<impl Iterator<Item = (Offset, u32)>> {
        let (bytes, base) = (self.read(&disk::open_to_read(path)?, path)?, self.base);
        Ok((0..self.count).map(move |at| {
            let entry = &bytes[HEAD_BYTES + at * ENTRY_BYTES..];
            let field = |from: usize| u32::from_be_bytes(*entry[from..].first_chunk().expect("4"));
            (base + i64::from(field(0)), field(4))
        }))
    }

    fn read(&self, file: &File, path: &Path) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.bytes()];
        disk::read_exact_at(file, &mut bytes, self.position)?;
        let (covered, crc) = bytes.split_at(bytes.len() - CRC_BYTES);
        match crc32c(covered).to_be_bytes() == crc {
            true => Ok(bytes),
            false => Err(invalid_file(path, "the CRC of a section is wrong")),
        }
    }

    fn bytes(&self) -> usize {
        HEAD_BYTES + self.count * ENTRY_BYTES + CRC_BYTES
    }
}
