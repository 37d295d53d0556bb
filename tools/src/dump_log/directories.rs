//! Finds the segments in a partition's directory, in a log directory, or among records that were set aside.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use engine::{PartitionDirectoryKind, TopicPartition, set_aside};

/// The files of one log.
pub struct LocalLog {
    /// `None` if the name of its directory does not tell.
    pub name: Option<TopicPartition>,
    /// Oldest first.
    pub segments: Vec<PathBuf>,
}

/// The logs in a directory, by topic and partition. Of a log directory only the current logs are listed that
/// `is_wanted` accepts.
pub fn logs_in(
    directory: &Path,
    is_wanted: &dyn Fn(&TopicPartition) -> bool,
) -> io::Result<Vec<LocalLog>> {
    let aside = set_aside::list(directory)?;
    if !aside.is_empty() {
        // These files may overlap, so each is a log of its own.
        let log = |file: set_aside::SetAsideFile| LocalLog {
            name: name_of(directory),
            segments: vec![file.path],
        };
        return Ok(aside.into_iter().map(log).collect());
    }
    let (own, partitions) = list(directory)?;
    if !own.segments.is_empty() {
        return Ok(vec![own]);
    }
    if partitions.is_empty() && !directory.join("meta.properties").exists() {
        return Err(io::Error::other(
            "no segment and no partition is in this directory",
        ));
    }
    let mut logs = Vec::new();
    for (name, path) in partitions.into_iter().filter(|it| is_wanted(&it.0)) {
        match list(&path) {
            Ok((log, _)) => logs.push(LocalLog {
                name: Some(name),
                ..log
            }),
            // A node has deleted or moved it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(io::Error::other(format!("{name}: {error}"))),
        }
    }
    Ok(logs)
}

/// The partition whose segments are in a directory, which may be given as `.`.
pub fn name_of(directory: &Path) -> Option<TopicPartition> {
    let parse = |path: &Path| {
        let is_set_aside = path.ends_with(set_aside::DIRECTORY);
        let path = if is_set_aside { path.parent()? } else { path };
        Some(TopicPartition::from_directory_name(super::file_name(path))?.0)
    };
    parse(directory).or_else(|| parse(&Path::new(".").join(directory).canonicalize().ok()?))
}

/// The offset in the name of a segment.
pub fn base_of(segment: &Path) -> Option<i64> {
    let digits = super::file_name(segment).strip_suffix(".log")?;
    digits.parse().ok().filter(|base| *base >= 0)
}

/// The segments of a directory, and the partitions in it.
fn list(directory: &Path) -> io::Result<(LocalLog, Vec<(TopicPartition, PathBuf)>)> {
    let (mut segments, mut partitions) = (Vec::new(), Vec::new());
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        match TopicPartition::from_directory_name(super::file_name(&path)) {
            Some((name, PartitionDirectoryKind::Current)) if path.is_dir() => {
                partitions.push((name, path))
            }
            _ if base_of(&path).is_some() => segments.push(path),
            _ => {}
        }
    }
    segments.sort_by_cached_key(|it| base_of(it));
    partitions.sort_by_cached_key(|(name, _)| (name.topic.clone(), name.partition));
    let log = LocalLog {
        name: name_of(directory),
        segments,
    };
    Ok((log, partitions))
}
