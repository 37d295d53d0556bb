//! Unused blocks by their size, up to a number of bytes.

use super::CLASS_BYTES;
use super::pool::PooledBufferBlock;

/// Boxed, since blocks move between lists, buffers and operations.
pub(super) type Block = Box<PooledBufferBlock>;

#[derive(Default)]
pub(super) struct FreeBlocks {
    classes: [Vec<Block>; CLASS_BYTES.len()],
    pub(super) bytes: usize,
}

impl FreeBlocks {
    pub(super) fn take(&mut self, capacity: usize) -> Option<Block> {
        let block = self.classes[class_index(capacity)?].pop()?;
        self.bytes -= capacity;
        Some(block)
    }

    /// Above `bytes_max` it gives blocks of the class that has most bytes to `surplus`. Otherwise those of a burst of
    /// large frames would stay forever, and every later buffer would be new.
    pub(super) fn keep(&mut self, block: Block, bytes_max: usize, mut surplus: impl FnMut(Block)) {
        let Some(class) = class_index(block.memory.len()) else {
            return surplus(block);
        };
        self.bytes += block.memory.len();
        self.classes[class].push(block);
        while self.bytes > bytes_max {
            let classes = self.classes.iter_mut().zip(CLASS_BYTES);
            let fullest = classes.max_by_key(|(blocks, bytes)| blocks.len() * bytes);
            let (blocks, bytes) = fullest.expect("there are classes");
            self.bytes -= bytes;
            surplus(blocks.pop().expect("bytes are counted"));
        }
    }

    pub(super) fn has(&self, capacity: usize) -> bool {
        class_index(capacity).is_some_and(|class| !self.classes[class].is_empty())
    }
}

impl std::fmt::Debug for FreeBlocks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "FreeBlocks({} bytes)", self.bytes)
    }
}

pub(super) fn class_index(capacity: usize) -> Option<usize> {
    CLASS_BYTES.iter().position(|&class| class == capacity)
}
