//! The keys and the contents of a segment's three objects, as Aiven's plugin writes them.
//!
//! Must do no I/O. Every input may be damaged: nothing here panics, or allocates by an unchecked number.

pub(crate) mod chunks;
pub(crate) mod key;
pub(crate) mod manifest;
pub(crate) mod offset_index;
#[cfg(test)]
mod tests;

use std::ops::Range;

use protocol::ids::Offset;

/// The offset after a batch, if all its offsets are `allowed`.
pub(crate) fn next_offset(base: Offset, last_delta: i32, allowed: Range<Offset>) -> Option<Offset> {
    let last = Offset(base.0.checked_add(u32::try_from(last_delta).ok()?.into())?);
    (allowed.start <= base && last < allowed.end).then(|| last.next())
}
