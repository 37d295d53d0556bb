//! Finds the partitions and segments that a path names, and what each segment must contain.

use super::Journals;
use super::log_dir::LogDir;
use super::{Finding, listed};
use crate::compact::batch_list::Section;
use crate::directory::partition_files;
use crate::disk::error::if_found;
use crate::index::entry::RELATIVE_OFFSET_MAX;
use crate::journal::format::Marker;
use crate::segment::file_name::{self, SegmentFileKind, SegmentFileName, SegmentFileStage};
use crate::segment::sealed::modified;
use crate::{PartitionDirectoryKind, TopicPartition, disk};
use protocol::ids::{Offset, Uuid};
use protocol::topic_name::{CLUSTER_METADATA, CONSUMER_OFFSETS, TRANSACTION_STATE};
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// What a path names: a log directory, a partition, or one file of a segment.
#[derive(Debug)]
pub struct Selection {
    /// Sorted by name. One that cannot be listed is an error.
    pub partitions: Vec<io::Result<Partition>>,
    /// The faults of a log directory's own files.
    pub findings: Vec<Finding>,
}

/// The files of a partition at one moment.
#[derive(Clone, Debug)]
pub struct Partition {
    /// Its directory.
    pub path: PathBuf,
    /// Oldest first.
    pub segments: Vec<Segment>,
    /// The only segment to check, with its indexes.
    pub(crate) only: Option<PathBuf>,
    /// The end of that segment, if it was downloaded from the store of tiered storage.
    pub(crate) uploaded_end: Option<Offset>,
    pub(crate) snapshots: Vec<Offset>,
    pub(crate) metadata_snapshots: Vec<PathBuf>,
    /// Compaction is replacing segments, or was at a crash.
    pub(crate) has_swap: bool,
    /// The last segment may lack batches that a journal has.
    pub(crate) marker: Option<Marker>,
    /// `None` unless it is a current log.
    pub(crate) name: Option<TopicPartition>,
    pub(crate) log_dir: Arc<LogDir>,
    /// The damage of the cleaner's list of batches.
    pub(super) findings: Vec<Finding>,
}

/// A file of batches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Segment {
    /// The path of the file.
    pub path: PathBuf,
    /// Its size; `None` if only an index is left.
    pub bytes: Option<u64>,
    pub(crate) base: Offset,
    /// The base of the next segment.
    pub(crate) next: Option<Offset>,
    /// The log has certainly reached this offset.
    pub(crate) end: Offset,
    /// Its indexes must be complete, since no start recovers it.
    pub(crate) is_closed: bool,
    pub(crate) may_be_written: bool,
    pub(crate) is_compacted: bool,
    /// The log's first compaction has replaced it, and the cleaner's checkpoint did not have the log yet.
    pub(super) is_newly_cleaned: bool,
    /// The parts of the cleaner's list for its offsets.
    pub(super) sections: Vec<Section>,
    /// Kafka may have removed batches since they were listed.
    pub(super) may_be_rewritten: bool,
}

impl Selection {
    /// An error if the path has no log.
    pub fn of(path: &Path) -> io::Result<Self> {
        Self::among(path, Arc::new(Journals::in_all(&[path.to_owned()])))
    }

    /// The same for one of the paths that `journals` was made from.
    pub fn among(path: &Path, journals: Arc<Journals>) -> io::Result<Self> {
        disk::metadata(path)?;
        if !disk::is_directory(path)? {
            let is_index = path
                .extension()
                .is_some_and(|it| it.to_string_lossy().ends_with("index"));
            let log = if is_index {
                path.with_extension("log")
            } else {
                path.to_owned()
            };
            if !name_of(&log).contains(".log") && !name_of(&log).ends_with(".checkpoint") {
                return Err(refusal(
                    path,
                    "not a segment or an index; name its directory",
                ));
            }
            let partition = Partition::in_parent(&parent(path))?.restricted_to(&log)?;
            return Ok(Self {
                partitions: vec![Ok(partition)],
                findings: Vec::new(),
            });
        }
        let log_dir = Arc::new(LogDir::read(path, journals)?);
        let mut partitions: Vec<_> = partitions_in(path)?
            .iter()
            .filter_map(|it| if_found(Partition::read(it, log_dir.clone())).transpose())
            .collect();
        let of_journals = log_dir.journals.of_directory(path).unwrap_or_else(|error| {
            partitions.push(Err(error));
            Vec::new()
        });
        match log_dir.is_formatted || !partitions.is_empty() {
            true => Ok(Self {
                partitions,
                findings: [
                    log_dir.findings.clone(),
                    log_dir.absent_partitions()?,
                    of_journals,
                ]
                .concat(),
            }),
            false => Ok(Self {
                partitions: vec![Ok(Partition::at(path)?)],
                findings: Vec::new(),
            }),
        }
    }
}

impl Partition {
    /// An error if the directory has no segment.
    pub fn at(path: &Path) -> io::Result<Self> {
        let found = Self::in_parent(path)?;
        match found.segments.is_empty() {
            true => Err(refusal(path, "no segment is in this directory")),
            false => Ok(found),
        }
    }

    /// A segment that was downloaded from the store of tiered storage, and that ends at `end`.
    pub fn uploaded(log: &Path, end: Offset) -> io::Result<Self> {
        let mut found = Self::read(&parent(log), Arc::default())?.restricted_to(log)?;
        (found.segments[0].next, found.segments[0].end) = (Some(end), end);
        found.uploaded_end = Some(end);
        Ok(found)
    }

    /// Says that its last records may be only in a journal, or why a replay would not add them.
    pub fn journal_finding(&self) -> Option<Finding> {
        let LogDir { journals, path, .. } = &*self.log_dir;
        Some(journals.of_partition(path, &self.path, self.marker?))
    }

    /// The size of its segments.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().filter_map(|it| it.bytes).sum()
    }

    pub(super) fn read(path: &Path, log_dir: Arc<LogDir>) -> io::Result<Self> {
        let name = TopicPartition::from_directory_name(name_of(path));
        let name = name
            .filter(|(_, kind)| *kind == PartitionDirectoryKind::Current)
            .map(|(name, _)| name);
        Self::read_as(path, name, log_dir)
    }

    pub(crate) fn read_as(
        path: &Path,
        name: Option<TopicPartition>,
        log_dir: Arc<LogDir>,
    ) -> io::Result<Self> {
        let mut paths = list(path)?;
        let files: Vec<_> = paths
            .iter()
            .filter_map(|it| SegmentFileName::parse(name_of(it)))
            .collect();
        let marker = paths
            .iter()
            .filter_map(|it| Marker::parse(name_of(it)))
            .max_by_key(|it| it.segment);
        paths.retain(|it| name_of(it).ends_with(".checkpoint"));
        let (mut sizes, mut snapshots) = (BTreeMap::new(), Vec::new());
        for file in files
            .iter()
            .filter(|it| it.stage == SegmentFileStage::Current)
        {
            match file.kind {
                SegmentFileKind::Snapshot => snapshots.push(file.base_offset),
                SegmentFileKind::Log => {
                    sizes.insert(file.base_offset, size_of(&file.within(path))?);
                }
                _ => drop(sizes.entry(file.base_offset).or_default()),
            }
        }
        // The files of a segment are not renamed all at once.
        for file in files
            .iter()
            .filter(|it| it.stage != SegmentFileStage::Current)
        {
            if sizes.get(&file.base_offset) == Some(&None) {
                sizes.remove(&file.base_offset);
            }
        }
        let mut found = Self {
            path: path.to_owned(),
            segments: Vec::new(),
            only: None,
            uploaded_end: None,
            snapshots,
            metadata_snapshots: paths,
            has_swap: files.iter().any(|it| it.stage == SegmentFileStage::Swap),
            marker,
            name,
            log_dir,
            findings: Vec::new(),
        };
        let nexts = sizes.keys().skip(1).map(|it| Some(*it)).chain([None]);
        found.segments = sizes
            .iter()
            .zip(nexts)
            .map(|((base, bytes), next)| found.segment(*base, next, *bytes))
            .collect();
        found.find_first_compaction(&files);
        if let Some(cleaned_to) = found.entry(&found.log_dir.cleaned)
            && !found.has_swap
        {
            listed::assign(path, cleaned_to, &mut found.segments, &mut found.findings)?;
        }
        Ok(found)
    }

    /// Kafka keeps a replaced segment beside the new one for `file.delete.delay.ms`.
    fn find_first_compaction(&mut self, files: &[SegmentFileName]) {
        if self.log_dir.is_clean || self.entry(&self.log_dir.cleaned).is_some() {
            return;
        }
        for file in files {
            if let (SegmentFileKind::Log, SegmentFileStage::Deleted(_)) = (file.kind, file.stage)
                && let Ok(at) =
                    (self.segments).binary_search_by_key(&file.base_offset, |it| it.base)
            {
                self.segments[at].is_newly_cleaned = self.segments[at].next.is_some();
            }
        }
    }

    /// The files as they are now.
    pub(super) fn listed_again(&self) -> io::Result<Self> {
        if self.uploaded_end.is_some() {
            return Ok(self.clone());
        }
        let found = Self::read_as(&self.path, self.name.clone(), self.log_dir.clone())?;
        match &self.only {
            Some(file) => found.restricted_to(file),
            None => Ok(found),
        }
    }

    /// Whether the log starts before its first segment, as a tiered one does.
    pub(super) fn has_remote_part(&self) -> bool {
        self.only.is_none()
            && self
                .entry(&self.log_dir.log_starts)
                .is_some_and(|it| it < self.start())
    }

    /// Whether the checkpoint lists its start although that is not within a segment, as it does for every tiered log.
    pub fn looks_tiered(&self) -> bool {
        let base = self.segments.first().map(|it| it.base);
        self.entry(&self.log_dir.log_starts)
            .is_some_and(|it| Some(it) <= base)
    }

    /// The first offset that a reader can get from these files.
    pub(crate) fn start(&self) -> Offset {
        let base = self.segments.first().map(|it| it.base);
        self.entry(&self.log_dir.log_starts)
            .max(base)
            .unwrap_or_default()
    }

    /// The highest offset in the checkpoints, which may be outdated.
    pub(super) fn checkpointed_end(&self) -> Offset {
        self.entry(&self.log_dir.recovery_points)
            .max(self.entry(&self.log_dir.high_watermarks))
            .unwrap_or_default()
    }

    /// This broker has not compacted the log from here on.
    pub(super) fn cleaned_to(&self) -> Offset {
        match self.log_dir.is_formatted && !self.has_swap {
            true => self.entry(&self.log_dir.cleaned).unwrap_or_default(),
            false => Offset(i64::MAX),
        }
    }

    /// The topic's id in the metadata log.
    pub(crate) fn expected_topic_id(&self) -> Option<Uuid> {
        self.log_dir.topic_id(&self.name.as_ref()?.topic)
    }

    fn in_parent(path: &Path) -> io::Result<Self> {
        // A symbolic link belongs to the log directory that has the link.
        let resolved = disk::resolve(path)?;
        let is_named = TopicPartition::from_directory_name(name_of(path)).is_some();
        let path = if is_named { path } else { &resolved };
        let journals = Arc::new(Journals::in_all(&[parent(path)]));
        Self::read(path, Arc::new(LogDir::read(&parent(path), journals)?))
    }

    fn restricted_to(mut self, file: &Path) -> io::Result<Self> {
        self.segments
            .retain(|it| it.path.file_name() == file.file_name());
        if self.segments.is_empty() {
            self.segments.push(Segment::alone(file)?);
        }
        self.only = Some(file.to_owned());
        Ok(self)
    }

    fn segment(&self, base: Offset, next: Option<Offset>, bytes: Option<u64>) -> Segment {
        let log_dir = &self.log_dir;
        let synced = self.entry(&log_dir.recovery_points);
        // Kafka writes to its metadata log before it removes the marker.
        let is_clean = log_dir.is_clean
            && self
                .name
                .as_ref()
                .is_some_and(|it| &*it.topic != CLUSTER_METADATA);
        let may_run = log_dir.is_formatted && !is_clean;
        let end = next.or_else(|| match may_run {
            _ if self.marker.is_some() => None,
            true => {
                // An older checkpoint is that of an earlier log with this name.
                let created = modified(&self.path.join(partition_files::METADATA)).ok();
                self.entry(&log_dir.high_watermarks)
                    .filter(|_| created < log_dir.high_watermarks_at)
            }
            false => synced.max(self.snapshots.last().copied()),
        });
        let is_internal = self
            .name
            .as_ref()
            .is_some_and(|it| [CONSUMER_OFFSETS, TRANSACTION_STATE].contains(&&*it.topic));
        Segment {
            path: file_name::path(&self.path, base, SegmentFileKind::Log),
            bytes,
            base,
            next,
            end: end.unwrap_or(base),
            is_closed: is_clean || next.is_some() && (!may_run || next < synced),
            may_be_written: may_run && next.is_none(),
            is_compacted: is_internal || self.has_swap || self.entry(&log_dir.cleaned).is_some(),
            is_newly_cleaned: false,
            sections: Vec::new(),
            may_be_rewritten: false,
        }
    }

    fn entry(&self, checkpoint: &HashMap<TopicPartition, Offset>) -> Option<Offset> {
        checkpoint.get(self.name.as_ref()?).copied()
    }
}

impl Segment {
    /// A snapshot of metadata, or a segment under another name.
    pub(super) fn alone(path: &Path) -> io::Result<Self> {
        let mut first_offset = [0; 8];
        disk::read_at(disk::open_to_read(path)?, &mut first_offset, 0)?;
        let named = name_of(path)
            .split('.')
            .next()
            .and_then(|it| it.parse().ok());
        let base = Offset(named.unwrap_or(i64::from_be_bytes(first_offset)).max(0));
        Ok(Self {
            path: path.to_owned(),
            bytes: size_of(path)?,
            base,
            ..Self::default()
        })
    }

    /// The offsets that it can hold.
    pub(crate) fn offsets(&self) -> Range<Offset> {
        let limit = Offset(self.base.0.saturating_add(RELATIVE_OFFSET_MAX + 1));
        self.base..self.next.map_or(limit, |next| next.min(limit))
    }

    /// The path of one of its other files.
    pub(crate) fn file(&self, kind: SegmentFileKind) -> PathBuf {
        self.path.with_extension(&kind.suffix()[1..])
    }
}

/// The directories of all logs that are not deleted.
pub fn partitions_in(log_dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = list(log_dir)?;
    paths.retain(|path| {
        let name = TopicPartition::from_directory_name(name_of(path));
        name.is_some_and(|(_, kind)| kind != PartitionDirectoryKind::Deleted)
            && disk::is_directory(path).unwrap_or(true)
    });
    Ok(paths)
}

/// Sorted by name.
pub(crate) fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = disk::list(directory)?;
    let mut paths: Vec<_> = entries.iter().map(std::fs::DirEntry::path).collect();
    paths.sort();
    Ok(paths)
}

pub(crate) fn name_of(path: &Path) -> &str {
    path.file_name()
        .and_then(|it| it.to_str())
        .unwrap_or_default()
}

pub(crate) fn refusal(path: &Path, why: &str) -> io::Error {
    io::Error::other(format!("{}: {why}", path.display()))
}

fn size_of(path: &Path) -> io::Result<Option<u64>> {
    Ok(if_found(disk::metadata(path))?.map(|it| it.len()))
}

fn parent(path: &Path) -> PathBuf {
    path.parent()
        .filter(|it| !it.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
        .to_owned()
}
