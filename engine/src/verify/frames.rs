//! Cuts a file into batches with a valid CRC, and the invalid bytes between them.
//!
//! After damage it looks for a batch at every position. Only messages of formats 0 and 1 are in memory as a whole.

use super::window::Window;
use crate::append::record_rules::transaction_end;
use protocol::batch::control::EndTransactionMarker;
use protocol::batch::{
    BATCH_OVERHEAD, BatchError, BatchHeader, BatchView, CRC_COVERS_FROM, LEADER_EPOCH_AT,
    LENGTH_AT, LOG_OVERHEAD, MAGIC_AT,
};
use protocol::checksum::{crc32c, crc32c_append};
use protocol::ids::Offset;
use protocol::log_entry::BatchOrLegacyMessage;
use std::io;
use std::ops::Range;

pub(super) const DECOMPRESSED_BYTES_MAX: usize = 32 << 20;

/// A batch, or a message of format 0 or 1, whose records are intact.
#[derive(Clone, Copy, Debug)]
pub struct Batch {
    /// Its position in the file.
    pub position: u64,
    /// Its header as it should be.
    pub header: BatchHeader,
    /// The field that is different in the file.
    pub(crate) wrong_field: Option<&'static str>,
    pub(crate) is_legacy: bool,
    /// Its record, if it ends a transaction.
    pub marker: Option<EndTransactionMarker>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Cause {
    #[error("the CRC is wrong")]
    Crc,
    #[error("a batch reaches beyond the end of the file")]
    Incomplete,
    #[error("no batch begins here")]
    NoHeader,
    #[error("only zeroes")]
    Zeroes,
    #[error("the device cannot read them")]
    Unreadable,
    #[error("a batch is repeated, or has offsets that do not belong here")]
    Misplaced,
    #[error("the batches go on beyond the offset in the next segment's name")]
    Overlap,
}

#[derive(Clone, Debug)]
pub(super) struct Invalid {
    pub(super) bytes: Range<u64>,
    pub(super) cause: Cause,
    /// The offsets in the header at their start, if that looks intact.
    pub(super) claimed: Option<Range<Offset>>,
}

pub(super) type Frame = Result<Batch, Invalid>;

#[derive(Debug)]
pub(super) struct Frames {
    pub(super) window: Window,
    pub(super) position: u64,
    /// After damage, only batches with these offsets are looked for.
    offsets: Range<Offset>,
}

impl Batch {
    /// The offsets that it covers.
    pub fn offsets(&self) -> Range<Offset> {
        self.header.base_offset..self.header.next_offset()
    }

    pub(crate) fn bytes(&self) -> Range<u64> {
        self.position..self.position + self.header.size() as u64
    }

    pub(super) fn describe_wrong(&self, field: &str) -> String {
        let offset = self.header.base_offset;
        format!("the batch at offset {offset} has a wrong {field}; its records are intact")
    }

    /// Whether compaction has rewritten it. An empty batch without a producer may also come from a repair.
    pub(crate) fn is_compacted(&self) -> bool {
        let header = &self.header;
        let lacks_records = header.records_count <= header.last_offset_delta
            && (header.records_count > 0 || header.has_producer());
        !self.is_legacy && (lacks_records || header.attributes.has_delete_horizon())
    }

    pub(crate) fn new(position: u64, header: BatchHeader) -> Self {
        Self {
            position,
            header,
            wrong_field: None,
            is_legacy: false,
            marker: None,
        }
    }

    /// Writes the fields that the CRC does not cover.
    pub(crate) fn write_front(&self, bytes: &mut [u8]) {
        let header = &self.header;
        let offset = if self.is_legacy {
            header.last_offset()
        } else {
            header.base_offset
        };
        bytes[..LENGTH_AT].copy_from_slice(&offset.0.to_be_bytes());
        if !self.is_legacy {
            bytes[LENGTH_AT..LEADER_EPOCH_AT].copy_from_slice(&header.length.to_be_bytes());
            bytes[LEADER_EPOCH_AT..MAGIC_AT].copy_from_slice(&header.leader_epoch.0.to_be_bytes());
            bytes[MAGIC_AT] = 2;
        }
    }
}

impl Frames {
    pub(super) fn new(window: Window, offsets: Range<Offset>) -> Self {
        Self {
            window,
            position: 0,
            offsets,
        }
    }

    #[inline]
    pub(super) fn next(&mut self) -> io::Result<Option<Frame>> {
        if self.position >= self.window.end {
            return Ok(None);
        }
        let frame = match self.batch_at(self.position)? {
            Ok(batch) => Ok(batch),
            Err(_) => self.after_damage(self.position)?,
        };
        self.position = frame
            .as_ref()
            .map_or_else(|it| it.bytes.end, |it| it.bytes().end);
        Ok(Some(frame))
    }

    pub(super) fn bytes_of(&mut self, batch: &Batch) -> io::Result<Vec<u8>> {
        let size = batch.header.size();
        let mut bytes = self.window.read(batch.position, size)?[..size].to_vec();
        batch.write_front(&mut bytes);
        Ok(bytes)
    }

    #[cold]
    fn after_damage(&mut self, start: u64) -> io::Result<Frame> {
        let header = BatchHeader::parse(self.window.read(start, BATCH_OVERHEAD)?).ok();
        let header = header.filter(is_plausible);
        let end = match header {
            // No search then, which could take a record's value for a batch.
            Some(header) if self.is_continued(start, &header)? => start + header.size() as u64,
            _ => self.search(start + 1)?,
        };
        // A running broker may have written the batch meanwhile.
        self.window.clear();
        let mut cause = match self.batch_at(start)? {
            Ok(batch) => return Ok(Ok(batch)),
            Err(cause) => cause,
        };
        if let Some(batch) = self.with_other_length(start..end)? {
            return Ok(Ok(batch));
        }
        if self.fold(start..end, true, |all, part| {
            all && part.iter().all(|byte| *byte == 0)
        })? {
            cause = Cause::Zeroes;
        }
        if self
            .window
            .unreadable
            .is_some_and(|at| (start..end).contains(&at))
        {
            cause = Cause::Unreadable;
        }
        let claimed = header.filter(|it| it.records_count - 1 == it.last_offset_delta);
        Ok(Err(Invalid {
            bytes: start..end,
            cause,
            claimed: claimed.map(|it| it.base_offset..it.next_offset()),
        }))
    }

    /// Whether the batch with the next offset is where `header` ends.
    fn is_continued(&mut self, position: u64, header: &BatchHeader) -> io::Result<bool> {
        let end = position + header.size() as u64;
        Ok(end < self.window.end
            && self
                .batch_at(end)?
                .is_ok_and(|it| it.header.base_offset == header.next_offset()))
    }

    /// The position of the next valid batch, or the end.
    fn search(&mut self, mut position: u64) -> io::Result<u64> {
        const FRONT_BYTES: usize = MAGIC_AT + 1;
        while position + FRONT_BYTES as u64 <= self.window.end {
            let mut fronts = self
                .window
                .read(position, FRONT_BYTES)?
                .windows(FRONT_BYTES);
            let count = fronts.len();
            let found = fronts.position(|front| {
                let offset = Offset(i64::from_be_bytes(*front.first_chunk().expect("17 bytes")));
                front[MAGIC_AT] <= 2
                    && front[LENGTH_AT..LOG_OVERHEAD] != [0; 4]
                    && self.offsets.contains(&offset)
            });
            position += found.unwrap_or(count) as u64;
            if found.is_some() {
                if self.batch_at(position)?.is_ok() {
                    return Ok(position);
                }
                position += 1;
            }
        }
        Ok(self.window.end)
    }

    /// The batch that fills `bytes`, if only its length or its format is wrong.
    fn with_other_length(&mut self, bytes: Range<u64>) -> io::Result<Option<Batch>> {
        let front = self
            .window
            .read(bytes.start, BATCH_OVERHEAD)?
            .first_chunk::<BATCH_OVERHEAD>();
        let (Some(mut front), Ok(size)) = (front.copied(), i32::try_from(bytes.end - bytes.start))
        else {
            return Ok(None);
        };
        let wrong_field = Some(if front[MAGIC_AT] == 2 {
            "length"
        } else {
            "format"
        });
        front[LENGTH_AT..LOG_OVERHEAD].copy_from_slice(&(size - LOG_OVERHEAD as i32).to_be_bytes());
        front[MAGIC_AT] = 2;
        let Ok(header) = BatchHeader::parse(&front) else {
            return Ok(None);
        };
        Ok(self
            .check(bytes.start, header)?
            .ok()
            .map(|it| Batch { wrong_field, ..it }))
    }

    #[inline]
    fn batch_at(&mut self, position: u64) -> io::Result<Result<Batch, Cause>> {
        match BatchHeader::parse(self.window.read(position, BATCH_OVERHEAD)?) {
            Ok(header) => self.check(position, header),
            Err(BatchError::OtherMagic(magic @ (0 | 1))) => self.legacy_at(position, magic),
            Err(BatchError::Truncated { .. }) => Ok(Err(Cause::Incomplete)),
            Err(_) => Ok(Err(Cause::NoHeader)),
        }
    }

    #[inline]
    fn check(&mut self, position: u64, header: BatchHeader) -> io::Result<Result<Batch, Cause>> {
        let mut batch = Batch::new(position, header);
        if !is_plausible(&header) {
            return Ok(Err(Cause::NoHeader));
        }
        if batch.bytes().end > self.window.end {
            return Ok(Err(Cause::Incomplete));
        }
        let covered = position + CRC_COVERS_FROM as u64..batch.bytes().end;
        let add = |crc: Option<u32>, part: &[u8]| {
            Some(crc.map_or_else(|| crc32c(part), |crc| crc32c_append(crc, part)))
        };
        if self.fold(covered, None, add)? != Some(header.crc) {
            return Ok(Err(Cause::Crc));
        }
        if header.attributes.is_control() && header.has_producer() {
            let bytes = &self.window.read(position, header.size())?[..header.size()];
            batch.marker = transaction_end(&BatchView { header, bytes }).ok().flatten();
        }
        Ok(Ok(batch))
    }

    fn legacy_at(&mut self, position: u64, magic: i8) -> io::Result<Result<Batch, Cause>> {
        let Some(end) = self
            .end_of_field(position + LENGTH_AT as u64)?
            .filter(|end| *end <= self.window.end)
        else {
            return Ok(Err(Cause::Incomplete));
        };
        // Key and value must fill the message before any memory is taken for it.
        let key_at = position + MAGIC_AT as u64 + 2 + 8 * magic as u64;
        match self.end_of_field(key_at)? {
            Some(value_at) if value_at < end && self.end_of_field(value_at)? == Some(end) => {}
            _ => return Ok(Err(Cause::NoHeader)),
        }
        let bytes = self.window.read(position, (end - position) as usize)?;
        let Ok(entry @ BatchOrLegacyMessage::Message(message)) =
            BatchOrLegacyMessage::first_of(bytes)
        else {
            return Ok(Err(Cause::NoHeader));
        };
        if message.check_crc().is_err() {
            return Ok(Err(Cause::Crc));
        }
        let mut header = message.header();
        if entry.is_wrapper() && self.offsets.contains(&header.base_offset) {
            let first = entry
                .first_offset(DECOMPRESSED_BYTES_MAX)
                .max(self.offsets.start);
            header.last_offset_delta = (header.base_offset - first) as i32;
            header.base_offset = first;
        }
        Ok(Ok(Batch {
            is_legacy: true,
            ..Batch::new(position, header)
        }))
    }

    /// The end of the bytes whose length is stored at `position`.
    fn end_of_field(&mut self, position: u64) -> io::Result<Option<u64>> {
        let length = self
            .window
            .read(position.min(self.window.end), 4)?
            .first_chunk();
        Ok(length.map(|it| position + 4 + i32::from_be_bytes(*it).max(0) as u64))
    }

    #[inline]
    pub(super) fn fold<T>(
        &mut self,
        mut bytes: Range<u64>,
        mut value: T,
        add: impl Fn(T, &[u8]) -> T,
    ) -> io::Result<T> {
        while !bytes.is_empty() {
            let part = self.window.read(bytes.start, 1)?;
            let part = &part[..part.len().min((bytes.end - bytes.start) as usize)];
            value = add(value, part);
            bytes.start += part.len() as u64;
        }
        Ok(value)
    }
}

fn is_plausible(header: &BatchHeader) -> bool {
    header.attributes.compression().is_ok()
        && header.last_offset_delta >= 0
        && header.records_count >= 0
        && header.records_count - 1 <= header.last_offset_delta
}
