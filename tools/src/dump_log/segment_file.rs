//! Reads the batches of a segment, in any format.
//!
//! It decodes only the size and the format of a batch, and has one batch in memory. Invariant:
//! returned batches are complete.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::fatal_error::{DumpLogFatalError, DumpResult};

/// The size of the fields up to the format byte.
const HEAD_BYTES: u64 = 17;
/// The size of offset and length, which the length does not include.
const LENGTH_OVERHEAD: u64 = 12;
/// The minimum length of a message of the oldest format.
const LENGTH_MIN: i32 = 14;

/// A `.log` or `.checkpoint` file that is read batch by batch.
pub struct DumpedSegmentFile {
    path: PathBuf,
    file: File,
    len: u64,
}

/// An encoded batch, or message of a format before Kafka 0.11.
pub struct DumpLogRawBatch {
    /// Its position in the file.
    pub position: u64,
    pub bytes: Vec<u8>,
    /// Its format (magic).
    pub magic: i8,
}

impl DumpedSegmentFile {
    pub fn open(path: &Path) -> DumpResult<Self> {
        let unreadable = |error| DumpLogFatalError::file(path, &error);
        let file = File::open(path).map_err(unreadable)?;
        let len = file.metadata().map_err(unreadable)?.len();
        Ok(Self {
            path: path.to_owned(),
            file,
            len,
        })
    }

    /// Returns the size of the file in bytes.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Checks that a position from an index is within the file.
    pub fn check_position(&self, position: i32) -> DumpResult<u64> {
        let reject = |text| Err(DumpLogFatalError::illegal_argument(text));
        let name = format!(
            "FileRecords(size={}, file={}, start=0, end={})",
            self.len,
            self.path.display(),
            i32::MAX
        );
        match u64::try_from(position) {
            Err(_) => reject(format!("Invalid position: {position} in read from {name}")),
            Ok(beyond) if beyond > self.len => reject(format!(
                "Slice from position {position} exceeds end position of {name}"
            )),
            Ok(position) => Ok(position),
        }
    }

    /// Returns the batch at `position`, if it is complete before `end`. Returns `None` if only
    /// zeros follow: the log of a node that is running or was killed is padded with zeros.
    pub fn batch_at(&self, position: u64, end: u64) -> DumpResult<Option<DumpLogRawBatch>> {
        let end = end.min(self.len);
        if position + HEAD_BYTES >= end {
            return Ok(None);
        }
        let mut head = [0; HEAD_BYTES as usize];
        self.read(&mut head, position)?;
        if head == [0; HEAD_BYTES as usize] {
            if self.is_zero_from(position)? {
                return Ok(None);
            }
            // A running node may have written the batch in the meantime.
            self.read(&mut head, position)?;
        }
        let length = i32::from_be_bytes([head[8], head[9], head[10], head[11]]);
        if length < LENGTH_MIN {
            return Err(DumpLogFatalError::corrupt_record(format!(
                "Found record size {length} smaller than minimum record overhead ({LENGTH_MIN}) \
                 in file {}.",
                self.path.display()
            )));
        }
        let size = LENGTH_OVERHEAD + length as u64;
        if position + size > end {
            return Ok(None);
        }
        let mut bytes = vec![0; size as usize];
        self.read(&mut bytes, position)?;
        Ok(Some(DumpLogRawBatch {
            position,
            bytes,
            magic: head[16] as i8,
        }))
    }

    /// Returns all complete batches between `position` and `end`.
    pub fn batches(
        &self,
        mut position: u64,
        end: u64,
    ) -> impl Iterator<Item = DumpResult<DumpLogRawBatch>> + '_ {
        let mut failed = false;
        std::iter::from_fn(move || {
            if failed {
                return None;
            }
            let batch = self.batch_at(position, end).transpose()?;
            match &batch {
                Ok(batch) => position += batch.bytes.len() as u64,
                Err(_) => failed = true,
            }
            Some(batch)
        })
    }

    fn is_zero_from(&self, mut position: u64) -> DumpResult<bool> {
        let mut piece = vec![0; 64 * 1024];
        while position < self.len {
            piece.truncate((self.len - position).min(piece.len() as u64) as usize);
            match self.file.read_exact_at(&mut piece, position) {
                // The node has closed the segment and truncated the padding.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(true),
                read => read.map_err(|error| DumpLogFatalError::file(&self.path, &error))?,
            }
            if piece.iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
            position += piece.len() as u64;
        }
        Ok(true)
    }

    fn read(&self, into: &mut [u8], position: u64) -> DumpResult {
        let read = self.file.read_exact_at(into, position);
        read.map_err(|error| DumpLogFatalError::file(&self.path, &error))
    }
}
