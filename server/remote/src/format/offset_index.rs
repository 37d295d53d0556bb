//! Lists the entries of a segment's offset index.

use protocol::ids::Offset;

/// A batch begins at `position`. It has `offset`, or a later one before the next entry has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub offset: Offset,
    pub position: usize,
}

/// The entries that point beyond the first batch. This leaves out the zeros of an index that was not trimmed.
pub(crate) fn entries(index: &[u8], base: Offset) -> impl Iterator<Item = Entry> {
    let numbers = index
        .as_chunks::<8>()
        .0
        .iter()
        .map(|it| u64::from_be_bytes(*it));
    let entries = numbers.map(move |both| Entry {
        offset: Offset(base.0.saturating_add((both >> 32) as i64)),
        position: both as u32 as usize,
    });
    entries.filter(|entry| entry.position > 0)
}
