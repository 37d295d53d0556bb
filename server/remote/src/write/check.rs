//! Checks a segment's batches and its offset index while it is read in pieces of any size.
//!
//! Every replica deletes its copy after the upload, so this must refuse what `read/block` would refuse. The CRCs of
//! formats 0 and 1 are the exception.

use std::ops::Range;

use protocol::batch::{
    BATCH_OVERHEAD, CRC_AT, CRC_COVERS_FROM, LAST_OFFSET_DELTA_AT, LENGTH_AT, LOG_OVERHEAD,
    MAGIC_AT,
};
use protocol::checksum::{crc32c, crc32c_append};
use protocol::ids::Offset;
use tiering::Segment;

use crate::format::next_offset;
use crate::format::offset_index::{self, Entry};

pub(super) struct Check {
    /// The offsets that later batches may have.
    allowed: Range<Offset>,
    /// The entries of the index whose offsets were not found yet, the next one last.
    index: Vec<Entry>,
    /// Where the current batch begins.
    position: usize,
    /// What has been read of its header.
    header: Vec<u8>,
    /// Once that is complete: the bytes that follow, and the CRC so far.
    remaining: usize,
    crc: u32,
}

impl Check {
    pub fn new(segment: &Segment, index: &[u8]) -> Check {
        let mut index = Vec::from_iter(offset_index::entries(index, segment.start));
        index.reverse();
        Check {
            allowed: segment.start..segment.end,
            index,
            position: 0,
            header: Vec::new(),
            remaining: 0,
            crc: 0,
        }
    }

    pub fn feed(&mut self, mut bytes: &[u8]) -> Result<(), String> {
        while !bytes.is_empty() {
            let taken = self
                .step(bytes)
                .map_err(|cause| format!("the batch at byte {} {cause}", self.position))?;
            bytes = &bytes[taken..];
        }
        Ok(())
    }

    pub fn finish(&self) -> Result<(), String> {
        if !self.header.is_empty() {
            return Err(format!("the batch at byte {} is incomplete", self.position));
        }
        match self.index.last() {
            Some(entry) => Err(format!(
                "no batch has offset {} of the offset index",
                entry.offset
            )),
            None => Ok(()),
        }
    }

    /// Takes some of `bytes`, and returns how many.
    fn step(&mut self, bytes: &[u8]) -> Result<usize, &'static str> {
        let missing = self.header_bytes() - self.header.len();
        let taken = &bytes[..bytes
            .len()
            .min(if missing > 0 { missing } else { self.remaining })];
        if missing > 0 {
            self.header.extend_from_slice(taken);
            if self.header.len() < self.header_bytes() {
                return Ok(taken.len());
            }
            self.remaining = self
                .size()
                .checked_sub(self.header.len())
                .ok_or("has an invalid length")?;
            self.crc = crc32c(self.header.get(CRC_COVERS_FROM..).unwrap_or_default());
        } else {
            self.remaining -= taken.len();
            self.crc = crc32c_append(self.crc, taken);
        }
        if self.remaining == 0 {
            self.end_batch()?;
        }
        Ok(taken.len())
    }

    fn end_batch(&mut self) -> Result<(), &'static str> {
        let base = Offset(i64::from_be_bytes(self.field(0)));
        let (first, last_delta) = match self.header[MAGIC_AT] {
            // A wrapper states only its last offset.
            0 | 1 => (self.allowed.start, 0),
            2 if self.crc.to_be_bytes() == self.field(CRC_AT) => {
                (base, i32::from_be_bytes(self.field(LAST_OFFSET_DELTA_AT)))
            }
            2 => return Err("has a wrong CRC"),
            _ => return Err("has an unknown format"),
        };
        let next = next_offset(base, last_delta, self.allowed.clone())
            .ok_or("has offsets that are out of order")?;
        let end = self.position + self.size();
        let mut reached = self.index.iter().rev().take_while(|it| it.position < end);
        if let Some(entry) = reached.next() {
            if entry.position > self.position || entry.offset < first || reached.next().is_some() {
                return Err("contradicts the offset index");
            }
            self.index.pop_if(|entry| entry.offset < next);
        }
        (self.allowed.start, self.position) = (next, end);
        self.header.clear();
        Ok(())
    }

    fn header_bytes(&self) -> usize {
        match self.header.get(MAGIC_AT) {
            Some(2) => BATCH_OVERHEAD,
            _ => MAGIC_AT + 1,
        }
    }

    fn size(&self) -> usize {
        LOG_OVERHEAD + u32::from_be_bytes(self.field(LENGTH_AT)) as usize
    }

    fn field<const BYTES: usize>(&self, at: usize) -> [u8; BYTES] {
        *self.header[at..]
            .first_chunk()
            .expect("the header is complete")
    }
}
