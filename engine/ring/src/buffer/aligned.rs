//! Memory for writes that bypass the page cache. It consists of huge pages where the system has them, since the kernel pins
//! and maps each page of such a write, and a device takes only some hundred pages in one request.

use memmap2::{Advice, MmapMut};
use std::io;

/// Memory that begins at a page. Only the part that is used is resident.
pub type AlignedBuffer = MmapMut;

/// A new buffer of this size.
pub fn aligned(bytes: usize) -> io::Result<AlignedBuffer> {
    let memory = MmapMut::map_anon(bytes)?;
    // A kernel without huge pages refuses.
    let _ = memory.advise(Advice::HugePage);
    Ok(memory)
}
