//! Reads a journal's file in parts, so that a replay needs less memory than the node had. Blocking.

use crate::disk;
use crate::disk::error::invalid_file;
use crate::journal::format::{
    Entry, Header, JournalId, PAGE_BYTES, RELEASED, Record, Scan, VERSION,
};
use crate::journal::{Durability, RECORD_BYTES_MAX};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;

/// Records that begin within this many bytes are read together.
const PART_BYTES: u64 = 4 << 20;

/// Where the intact records of a journal are.
#[derive(Debug)]
pub(crate) struct Contents {
    id: JournalId,
    file: File,
    /// Those that end after the checkpoint, oldest first.
    parts: Vec<Part>,
    checkpoint: u64,
    /// The position after its newest record.
    pub(super) end: u64,
    /// The size that it was created with; 0 if it has no record.
    pub(super) file_bytes: u64,
    pub(super) is_synced: bool,
    /// Records other than the last one may be missing.
    pub(crate) is_damaged: bool,
}

/// Consecutive records.
#[derive(Debug)]
struct Part {
    positions: Range<u64>,
    bytes: Range<u64>,
}

/// The entries of a part by the numbers of their markers, oldest first.
pub(crate) type ByNumber<'a> = BTreeMap<u32, Vec<Entry<'a>>>;

impl Contents {
    /// Finds the records anywhere in the file.
    pub(crate) fn read(path: &Path, id: JournalId) -> io::Result<Self> {
        let file = disk::open_to_read(path)?;
        let length = disk::length(&file)?;
        let (mut parts, mut newest, mut is_damaged) = (Vec::new(), None::<Header>, false);
        let (mut window, mut start) = (Vec::new(), 0);
        while start < length {
            window.resize(
                (length - start).min(PART_BYTES + RECORD_BYTES_MAX) as usize,
                0,
            );
            disk::read_exact_at(&file, &mut window, start)?;
            let mut scan = Scan::new(id, &window, PART_BYTES as usize);
            for (at, record) in &mut scan {
                if record.version != VERSION {
                    let what = format!(
                        "a later release has written this journal, with version {}",
                        record.version
                    );
                    return Err(invalid_file(path, what));
                }
                is_damaged |= !record.has_whole_entries();
                if newest.is_none_or(|it| it.position < record.header.position) {
                    newest = Some(record.header);
                }
                add_to(&mut parts, start + at as u64, &record);
            }
            start += scan.at as u64;
        }
        let checkpoint = newest.map_or(0, |it| it.checkpoint);
        parts.retain(|it| it.positions.end > checkpoint);
        parts.sort_by_key(|it| it.positions.start);
        let mut end = checkpoint;
        for part in &parts {
            is_damaged |= part.positions.start.max(checkpoint) != end;
            end = part.positions.end;
        }
        let file_bytes = newest.map_or(0, |it| it.file_bytes.into());
        Ok(Self {
            id,
            file,
            parts,
            checkpoint,
            end,
            file_bytes,
            is_synced: newest.is_some_and(|it| it.durability == Durability::Synced),
            // A journal is created with a record.
            is_damaged: is_damaged || newest.is_none() || length < file_bytes,
        })
    }

    /// Passes the entries from the checkpoint on to `call`, oldest first.
    pub(crate) fn for_each_part(
        &self,
        mut call: impl FnMut(&ByNumber<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut bytes = Vec::new();
        for part in &self.parts {
            bytes.resize((part.bytes.end - part.bytes.start) as usize, 0);
            disk::read_exact_at(&self.file, &mut bytes, part.bytes.start)?;
            let mut by_number = ByNumber::new();
            let records = Scan::new(self.id, &bytes, bytes.len()).map(|it| it.1);
            let needed = records.filter(|it| it.header.position >= self.checkpoint);
            for entry in needed.flat_map(|it| it.entries()) {
                by_number.entry(entry.number).or_default().push(entry);
            }
            call(&by_number)?;
        }
        Ok(())
    }

    /// Whether the node itself may have removed the marker with this number.
    pub(super) fn is_released(&self, number: u32) -> io::Result<bool> {
        let mut byte = [0];
        disk::read_at(&self.file, &mut byte, self.file_bytes + u64::from(number))?;
        Ok(byte == [RELEASED])
    }
}

/// The record begins at the byte `at` of the file.
fn add_to(parts: &mut Vec<Part>, at: u64, record: &Record<'_>) {
    let positions = record.header.position..record.header.next(record.bytes());
    let bytes = at..at + record.bytes() as u64;
    match parts.last_mut() {
        Some(last)
            if last.positions.end == positions.start
                && at < (last.bytes.end + PAGE_BYTES).min(last.bytes.start + PART_BYTES) =>
        {
            (last.positions.end, last.bytes.end) = (positions.end, bytes.end);
        }
        _ => parts.push(Part { positions, bytes }),
    }
}
