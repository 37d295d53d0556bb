//! Journal 1: the names of journals and markers, and the bytes of records. docs/on_disk_format.md has the layout. Pure.

use super::Durability;
use bytes::{Buf, BufMut};
use protocol::checksum::{crc32c, crc32c_append};
use protocol::ids::{Offset, Position, Uuid};
use std::fmt;

const PREFIX: &str = "chiplog.journal.";
pub(crate) const RELEASED: u8 = 1;
pub(super) const VERSION: u16 = 1;
pub(crate) const HEADER_BYTES: usize = 40;
pub(crate) const ENTRY_HEADER_BYTES: usize = 12;
/// A bit in the length of an entry.
const AWAITS_FLUSH: u32 = 1 << 31;
/// The id and the CRC come first.
const COVERED_FROM: usize = 12;
pub(crate) const PAGE_BYTES: u64 = 4096;
const ALIGNMENT_MIN: usize = 8;
/// The starts of a marker's last two lines.
const TOPIC_ID: &str = "topic_id=";
const REACHED: &str = "position=";

/// A random number. Each record begins with it, so no client can send bytes that look like a record.
/// It prints as the name of the journal's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JournalId(pub(crate) u64);

/// The name of a file in a partition's directory, which says that a journal's entries with a number belong to a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Marker {
    pub(crate) journal: JournalId,
    pub(crate) number: u32,
    pub(crate) segment: Offset,
}

/// Positions count all bytes that the journal has ever had.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Header {
    pub(crate) durability: Durability,
    pub(crate) file_bytes: u32,
    pub(crate) position: u64,
    /// The segments have the entries of all records before this position.
    pub(crate) checkpoint: u64,
}

/// Whole batches, and their place in the segment of the marker with `number`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry<'a> {
    pub(crate) number: u32,
    pub(crate) position: Position,
    pub(crate) batches: &'a [u8],
    /// The journal is synced, but earlier batches or the marker were not yet. The entry was acknowledged only after their
    /// flush, so a power loss that has taken them has cost nothing.
    pub(crate) awaits_flush: bool,
}

pub(super) struct Record<'a> {
    pub(super) version: u16,
    pub(super) header: Header,
    entries: &'a [u8],
}

/// Finds the intact records in a part of a journal's file, each with its place there.
pub(super) struct Scan<'a> {
    id: JournalId,
    bytes: &'a [u8],
    /// No record that begins here or later is returned.
    limit: usize,
    /// Where the next record may begin.
    pub(super) at: usize,
}

impl JournalId {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let id = Self(u64::from_str_radix(name.strip_prefix(PREFIX)?, 16).ok()?);
        (id.to_string() == name).then_some(id)
    }
}

impl fmt::Display for JournalId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{:016x}", self.0)
    }
}

impl Marker {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let mut parts = name.rsplitn(3, '.');
        let marker = Self {
            segment: Offset(parts.next()?.parse().ok()?),
            number: parts.next()?.parse().ok()?,
            journal: JournalId::parse(parts.next()?)?,
        };
        (marker.to_string() == name).then_some(marker)
    }

    /// The content of a marker whose journal has reached this position. Its size does not depend on that.
    pub(crate) fn text(topic_id: Option<Uuid>, position: u64) -> String {
        let topic = topic_id.map_or_else(String::new, |id| format!("{TOPIC_ID}{id}\n"));
        format!(
            "The last records of this partition may be only in a journal of its log directory.\n\
             Do not delete this file. A start of the node, or `chiplog segments replay`, completes the segment.\n\
             {topic}{REACHED}{position:020}\n"
        )
    }

    pub(crate) fn topic_id_in(text: &str) -> Option<Uuid> {
        text.lines()
            .find_map(|it| it.strip_prefix(TOPIC_ID)?.parse().ok())
    }

    pub(crate) fn position_in(text: &str) -> Option<u64> {
        text.lines()
            .find_map(|it| it.strip_prefix(REACHED)?.parse().ok())
    }
}

impl fmt::Display for Marker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.journal, self.number, self.segment)
    }
}

impl Header {
    /// The first bytes of a record that continues with `entries`.
    pub(crate) fn encode<'a>(
        &self,
        id: JournalId,
        entries: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> [u8; HEADER_BYTES] {
        let bytes = (HEADER_BYTES + entries.clone().map(<[u8]>::len).sum::<usize>()) as u32;
        let mut header = [0; HEADER_BYTES];
        let (mut first, covered) = header.split_at_mut(COVERED_FROM);
        let mut fields = &mut *covered;
        fields.put_u32(bytes);
        fields.put_u16(VERSION);
        fields.put_u16((self.durability == Durability::Synced).into());
        fields.put_u32(self.file_bytes);
        fields.put_u64(self.position);
        fields.put_u64(self.checkpoint);
        first.put_u64(id.0);
        first.put_u32(entries.fold(crc32c(covered), crc32c_append));
        header
    }

    /// The position of the record after this one, which has `bytes`. A synced record shares no page with the next,
    /// whose torn write could otherwise damage it.
    pub(crate) fn next(&self, bytes: usize) -> u64 {
        let alignment = match self.durability {
            Durability::Written => ALIGNMENT_MIN as u64,
            Durability::Synced => PAGE_BYTES,
        };
        (self.position).saturating_add((bytes as u64).next_multiple_of(alignment))
    }
}

impl<'a> Entry<'a> {
    /// The bytes before the batches of an entry, which take `bytes`.
    pub(crate) fn header(
        number: u32,
        position: Position,
        bytes: usize,
        awaits_flush: bool,
    ) -> [[u8; 4]; 3] {
        let length = bytes as u32 | if awaits_flush { AWAITS_FLUSH } else { 0 };
        [number, position.0, length].map(u32::to_be_bytes)
    }

    fn split_off(rest: &mut &'a [u8]) -> Option<Self> {
        let (mut header, after) = rest.split_at_checked(ENTRY_HEADER_BYTES)?;
        let (number, position) = (header.get_u32(), Position(header.get_u32()));
        let length = header.get_u32();
        let batches;
        (batches, *rest) = after.split_at_checked((length & !AWAITS_FLUSH) as usize)?;
        Some(Self {
            number,
            position,
            batches,
            awaits_flush: length & AWAITS_FLUSH != 0,
        })
    }
}

impl<'a> Scan<'a> {
    pub(super) fn new(id: JournalId, bytes: &'a [u8], limit: usize) -> Self {
        let limit = limit.min(bytes.len());
        Self {
            id,
            bytes,
            limit,
            at: 0,
        }
    }
}

impl<'a> Iterator for Scan<'a> {
    type Item = (usize, Record<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        while self.at < self.limit {
            let (at, rest) = (self.at, &self.bytes[self.at..]);
            if let Some(record) = Record::parse(self.id, rest) {
                self.at += record.bytes().next_multiple_of(ALIGNMENT_MIN);
                return Some((at, record));
            }
            // Most of a young journal, and the padding of synced records.
            self.at += if rest.starts_with(&[0; 256]) {
                256
            } else {
                ALIGNMENT_MIN
            };
        }
        None
    }
}

impl<'a> Record<'a> {
    fn parse(id: JournalId, bytes: &'a [u8]) -> Option<Self> {
        let mut fields = bytes
            .get(..HEADER_BYTES)?
            .strip_prefix(&id.0.to_be_bytes())?;
        let (crc, end) = (fields.get_u32(), fields.get_u32() as usize);
        let entries = bytes.get(HEADER_BYTES..end)?;
        (crc32c(&bytes[COVERED_FROM..end]) == crc).then(|| Self {
            version: fields.get_u16(),
            header: Header {
                durability: match fields.get_u16() {
                    0 => Durability::Written,
                    _ => Durability::Synced,
                },
                file_bytes: fields.get_u32(),
                position: fields.get_u64(),
                checkpoint: fields.get_u64(),
            },
            entries,
        })
    }

    pub(super) fn bytes(&self) -> usize {
        HEADER_BYTES + self.entries.len()
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Entry<'a>> + use<'a> {
        let mut rest = self.entries;
        std::iter::from_fn(move || Entry::split_off(&mut rest))
    }

    pub(super) fn has_whole_entries(&self) -> bool {
        let sizes = self
            .entries()
            .map(|it| ENTRY_HEADER_BYTES + it.batches.len());
        sizes.sum::<usize>() == self.entries.len()
    }
}
