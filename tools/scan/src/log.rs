//! The input of a search: the segments of one partition.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use engine::TopicPartition;

use crate::Bounds;

/// Opens the segment with an index. It returns `None` for one that is gone, or that has nothing within the bounds.
type Open<'a> = dyn Fn(usize, &Bounds) -> io::Result<Option<Arc<SegmentFiles>>> + Sync + 'a;

/// The segments of one partition.
pub struct Log<'a> {
    /// `None` if the name of its directory does not tell.
    pub name: Option<TopicPartition>,
    /// Oldest first.
    pub segments: Vec<Segment>,
    /// Opens one of them.
    pub open: Box<Open<'a>>,
}

/// What is known of a segment before it is opened.
#[derive(Clone, Debug)]
pub struct Segment {
    /// Its name in the output.
    pub path: PathBuf,
    /// The offset to which those in its indexes are relative; -1 if its name has none.
    pub base: i64,
    /// It has no other offsets of the log.
    pub offsets: Range<i64>,
    /// Its size.
    pub bytes: u64,
}

/// An open segment.
pub struct SegmentFiles {
    pub(crate) log: File,
    pub(crate) offset_index: Option<File>,
    pub(crate) time_index: Option<File>,
    /// Batches that end at other offsets are ignored, since another segment has or replaces them.
    pub kept: Range<i64>,
}

impl Log<'_> {
    /// The size of its segments.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|it| it.bytes).sum()
    }
}

impl SegmentFiles {
    /// Takes the `.log` file of `path`, and opens the indexes beside it if they can be read.
    pub fn new(log: File, path: &Path) -> Self {
        Self {
            log,
            offset_index: File::open(path.with_extension("index")).ok(),
            time_index: File::open(path.with_extension("timeindex")).ok(),
            kept: i64::MIN..i64::MAX,
        }
    }
}

impl Segment {
    /// Adds the segment's name to an error.
    pub(crate) fn failed(&self, error: io::Error) -> io::Error {
        io::Error::new(error.kind(), format!("{}: {error}", self.path.display()))
    }
}
