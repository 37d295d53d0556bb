//! Kafka's checkpoint files: a version, a count, and one line per entry. They hold offsets of
//! partitions (`recovery-point-offset-checkpoint` and others) or leader epochs.
//!
//! Blocking system calls: for start-up and `ring::offload`.

use crate::directory::partition_files;
use crate::directory::partition_name::TopicPartition;
use crate::disk;
use crate::disk::atomic_file;
use crate::disk::error::{if_found, invalid_file};
use protocol::ids::{LeaderEpoch, Offset, PartitionIndex};
use std::collections::HashMap;
use std::fmt::Write;
use std::io;
use std::path::Path;

const VERSION: &str = "0";

/// The first offset of a leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EpochStart {
    pub(crate) epoch: LeaderEpoch,
    pub(crate) start_offset: Offset,
}

/// Reads offsets of partitions; none if the file is missing or empty.
pub(crate) fn read_offsets(path: &Path) -> io::Result<HashMap<TopicPartition, Offset>> {
    read_entries(path, |words| match words {
        [topic, partition, offset] => {
            let partition = PartitionIndex(partition.parse().ok()?);
            let offset = Offset(offset.parse().ok()?);
            Some((TopicPartition::new(topic, partition), offset))
        }
        _ => None,
    })
    .map(|entries| entries.into_iter().collect())
}

/// Replaces a file of offsets of partitions.
pub(crate) fn write_offsets(path: &Path, offsets: &[(TopicPartition, Offset)]) -> io::Result<()> {
    let mut text = head(offsets.len());
    for (TopicPartition { topic, partition }, offset) in offsets {
        writeln!(text, "{topic} {partition} {offset}").expect("writing to a string succeeds");
    }
    atomic_file::replace(path, text.as_bytes())
}

/// Reads a `leader-epoch-checkpoint`.
pub(crate) fn read_epochs(path: &Path) -> io::Result<Vec<EpochStart>> {
    read_entries(path, parse_epoch)
}

/// Parses the text of a `leader-epoch-checkpoint`, or returns what is wrong with it.
pub(crate) fn decode_epochs(text: &str) -> Result<Vec<EpochStart>, String> {
    parse_entries(text, parse_epoch)
}

fn parse_epoch(words: &[&str]) -> Option<EpochStart> {
    match words {
        [epoch, offset] => Some(EpochStart {
            epoch: LeaderEpoch(epoch.parse().ok()?),
            start_offset: Offset(offset.parse().ok()?),
        }),
        _ => None,
    }
}

/// The entries of a `leader-epoch-checkpoint`; `None` if it is damaged, or empty after a crash. The
/// epochs can then be read from the batches.
pub(crate) fn read_sound_epochs(path: &Path) -> io::Result<Option<Vec<EpochStart>>> {
    match read_epochs(path) {
        // No warning: Kafka leaves the file empty for a follower without records.
        Ok(entries) if entries.is_empty() => {
            let found = if_found(disk::metadata(path))?;
            Ok(found.is_none_or(|it| it.len() > 0).then_some(entries))
        }
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            tracing::warn!(file = %path.display(), why = error.to_string(), "rebuilding a damaged leader epoch checkpoint from the batches");
            Ok(None)
        }
        read => read.map(Some),
    }
}

/// Replaces a `leader-epoch-checkpoint` without a sync: the next flush syncs it together with the
/// batches.
pub(crate) fn write_epochs(path: &Path, epochs: &[EpochStart]) -> io::Result<()> {
    atomic_file::replace_derived(path, &encode_epochs(epochs))
}

/// The next content of a log's `leader-epoch-checkpoint`.
#[derive(Debug)]
pub(crate) struct EpochsToStore {
    pub(crate) entries: Vec<EpochStart>,
    /// No local batch has the epochs of remote records, so a power loss must not damage the file.
    pub(crate) has_remote_part: bool,
}

impl EpochsToStore {
    pub(crate) fn store(&self, directory: &Path) -> io::Result<()> {
        let path = directory.join(partition_files::EPOCHS);
        match self.has_remote_part {
            true => atomic_file::replace(&path, &encode_epochs(&self.entries)),
            false => write_epochs(&path, &self.entries),
        }
    }
}

pub(crate) fn encode_epochs(epochs: &[EpochStart]) -> Vec<u8> {
    let mut text = head(epochs.len());
    for entry in epochs {
        text += &format!("{} {}\n", entry.epoch, entry.start_offset);
    }
    text.into_bytes()
}

fn head(count: usize) -> String {
    format!("{VERSION}\n{count}\n")
}

fn read_entries<T>(path: &Path, parse: impl Fn(&[&str]) -> Option<T>) -> io::Result<Vec<T>> {
    let Some(text) = atomic_file::read(path)? else {
        return Ok(Vec::new());
    };
    parse_entries(&text, parse).map_err(|what| invalid_file(path, what))
}

fn parse_entries<T>(text: &str, parse: impl Fn(&[&str]) -> Option<T>) -> Result<Vec<T>, String> {
    let mut lines = text.trim_end().lines().map(str::trim_end);
    match lines.next() {
        None => return Ok(Vec::new()),
        Some(VERSION) => {}
        Some(other) => return Err(format!("unknown checkpoint version {other:?}")),
    }
    let Some(count) = lines.next() else {
        return Ok(Vec::new());
    };
    let count: usize = count
        .parse()
        .map_err(|_| format!("malformed count {count:?}"))?;
    let mut entries = Vec::new();
    for line in lines {
        let words: Vec<&str> = line.split_whitespace().collect();
        entries.push(parse(&words).ok_or_else(|| format!("malformed line {line:?}"))?);
    }
    let found = entries.len();
    if found != count {
        return Err(format!("expected {count} entries, found {found}"));
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn offsets_are_written_in_kafkas_format_and_read_back() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("recovery-point-offset-checkpoint");
        assert!(read_offsets(&path).unwrap().is_empty());
        let entries = [("a-b", 0, 17), ("c", 12, i64::MAX)].map(|(topic, partition, offset)| {
            (
                TopicPartition::new(topic, PartitionIndex(partition)),
                Offset(offset),
            )
        });
        write_offsets(&path, &entries).unwrap();
        let text = fs::read_to_string(&path).unwrap();
        assert_eq!(text, "0\n2\na-b 0 17\nc 12 9223372036854775807\n");
        assert_eq!(read_offsets(&path).unwrap(), entries.into_iter().collect());
        assert_eq!(
            fs::read_dir(directory.path()).unwrap().count(),
            1,
            "no temporary file is left"
        );
    }

    #[test]
    fn errors_name_the_damaged_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("leader-epoch-checkpoint");
        for bad in [
            "1\n0\n",
            "x",
            "0\nmany\n",
            "0\n2\n0 0\n",
            "0\n1\n0\n",
            "0\n1\n0 x\n",
        ] {
            fs::write(&path, bad).unwrap();
            let error = read_epochs(&path).unwrap_err().to_string();
            assert!(
                error.contains("leader-epoch-checkpoint"),
                "{bad:?}: {error}"
            );
        }
        for empty in ["", "0\n", "0\n0\n"] {
            fs::write(&path, empty).unwrap();
            assert_eq!(read_epochs(&path).unwrap(), []);
        }
    }
}
