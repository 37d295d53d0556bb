//! Keeps the page cache full, as it is on a node that has run for a while.
//!
//! There each new page replaces an old one. Free memory would spare a broker that work, and on a virtual machine it can cost
//! several times as much as an append, since the hypervisor has to allocate it. So the harness holds all memory but
//! [`CACHE_BYTES`], which is less than retention keeps, and fills the rest before each run.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use generator::{IoErrorContextExt, Result};

use crate::machine::memory_kib;

const CACHE_BYTES: u64 = 2500 << 20;
/// For three JVMs.
const START_BYTES: u64 = 6 << 30;
/// The size of an allocation.
const CHUNK_BYTES: usize = 64 << 20;

/// The memory that the harness holds.
#[derive(Default)]
pub struct PageCache(Vec<Vec<u8>>);

impl PageCache {
    /// Leaves enough memory for servers that start.
    pub fn make_room(&mut self) {
        self.release_until(START_BYTES);
    }

    /// Fills it with the holes of a file in `dir`, which takes no disk.
    pub fn fill(&mut self, dir: &Path) -> Result<()> {
        self.release_until(CACHE_BYTES);
        while available_bytes() > CACHE_BYTES + 2 * CHUNK_BYTES as u64 {
            self.0.push(std::hint::black_box(vec![1; CHUNK_BYTES]));
        }
        let path = dir.join("holes");
        let read = || {
            File::create(&path)?.set_len(memory_kib("MemFree") * 1024)?;
            io::copy(
                &mut io::BufReader::with_capacity(1 << 20, File::open(&path)?),
                &mut io::sink(),
            )
        };
        // The pages of the last run's file become free.
        let _ = fs::remove_file(&path);
        read().map(drop).context("filling the page cache")
    }

    fn release_until(&mut self, available: u64) {
        let missing = available.saturating_sub(available_bytes());
        let chunks = (missing as usize).div_ceil(CHUNK_BYTES);
        self.0.truncate(self.0.len().saturating_sub(chunks));
    }
}

fn available_bytes() -> u64 {
    memory_kib("MemAvailable") * 1024
}
