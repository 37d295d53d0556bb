//! The file `chiplog.committed` in the metadata log's directory: an offset below which a broker's copy of
//! the log is known to be committed. No leader of its quorum can lack those records. Kafka ignores the file.
//!
//! It is not synced, since an older offset is true as well. Blocking.

use crate::disk::atomic_file::{self, Properties};
use protocol::ids::Offset;
use std::io;
use std::path::Path;

const FILE: &str = "chiplog.committed";

/// The offset in the file; `None` if the file is missing, or a crash has left it incomplete.
pub fn read(directory: &Path) -> io::Result<Option<Offset>> {
    read_offset(&directory.join(FILE))
}

/// Reads any file of this form.
pub(super) fn read_offset(path: &Path) -> io::Result<Option<Offset>> {
    Ok(Properties::read(path)?.and_then(|it| it.get("offset").map(Offset)))
}

/// Replaces the file.
pub fn write(directory: &Path, offset: Offset) -> io::Result<()> {
    let text = format!("version=1\noffset={offset}\n");
    atomic_file::replace_derived(&directory.join(FILE), text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_offset_is_read_as_written_and_an_incomplete_file_has_none() {
        let directory = tempfile::tempdir().unwrap();
        let at = directory.path();
        assert_eq!(read(at).unwrap(), None);
        write(at, Offset(42)).unwrap();
        assert_eq!(read(at).unwrap(), Some(Offset(42)));
        for left in [&[][..], &[0; 20][..]] {
            std::fs::write(at.join(FILE), left).unwrap();
            assert_eq!(read(at).unwrap(), None);
        }
    }
}
