//! Finds the segments in a partition's directory, in a log directory, or among records that were set aside.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use engine::{PartitionDirectoryKind, TopicPartition, set_aside};

/// The files of one log.
pub struct LocalLog {
    /// `None` if the name of its directory does not tell.
    pub name: Option<TopicPartition>,
    /// Set if the log is all segments of this directory.
    pub directory: Option<PathBuf>,
    /// Oldest first.
    pub segments: Vec<PathBuf>,
}

/// What a directory has.
#[derive(Default)]
pub struct Listing {
    /// Oldest first.
    pub segments: Vec<PathBuf>,
    /// Whether compaction is replacing segments, so that some may be missing.
    pub has_swap: bool,
    partitions: Vec<(TopicPartition, PathBuf)>,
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
            directory: None,
            segments: vec![file.path],
        };
        return Ok(aside.into_iter().map(log).collect());
    }
    let Listing {
        segments,
        has_swap,
        partitions,
    } = list(directory)?;
    if !segments.is_empty() || has_swap {
        return Ok(vec![LocalLog {
            name: name_of(directory),
            directory: Some(directory.to_owned()),
            segments,
        }]);
    }
    if partitions.is_empty() && !directory.join("meta.properties").exists() {
        return Err(io::Error::other(
            "no segment and no partition is in this directory",
        ));
    }
    let mut logs = Vec::new();
    for (name, path) in partitions.into_iter().filter(|it| is_wanted(&it.0)) {
        match list(&path) {
            Ok(listing) => logs.push(LocalLog {
                name: Some(name),
                directory: Some(path),
                segments: listing.segments,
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

pub fn list(directory: &Path) -> io::Result<Listing> {
    let mut listing = Listing::default();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = super::file_name(&path);
        match TopicPartition::from_directory_name(name) {
            Some((name, PartitionDirectoryKind::Current)) if path.is_dir() => {
                listing.partitions.push((name, path))
            }
            _ if base_of(&path).is_some() => listing.segments.push(path),
            _ => listing.has_swap |= name.ends_with(".log.swap"),
        }
    }
    listing.segments.sort_by_cached_key(|it| base_of(it));
    (listing.partitions).sort_by_cached_key(|(name, _)| (name.topic.clone(), name.partition));
    Ok(listing)
}
