//! What a log directory says about its partitions: checkpoints, and the topics' ids in its metadata log.

use super::layout::{Partition, Segment, list};
use super::{Finding, Journals, Kind, Reader, spacing};
use crate::directory::meta_properties::{self, MetaProperties};
use crate::directory::preview::metadata_log;
use crate::directory::{
    CLEAN_SHUTDOWN, CLEANED, HIGH_WATERMARKS, LOG_STARTS, RECOVERY_POINTS, checkpoint,
};
use crate::segment::sealed::modified;
use crate::{TopicPartition, disk};
use protocol::batch::BatchView;
use protocol::ids::{Offset, TimestampMs, Uuid};
use protocol::records::metadata::TopicRecord;
use protocol::wire::WireDecoder;
use std::collections::{BTreeSet, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

type Offsets = HashMap<TopicPartition, Offset>;

/// Empty for a partition that was copied to another place.
#[derive(Debug, Default)]
pub(crate) struct LogDir {
    pub(crate) path: PathBuf,
    pub(crate) is_formatted: bool,
    pub(crate) is_clean: bool,
    pub(super) recovery_points: Offsets,
    pub(super) high_watermarks: Offsets,
    pub(super) high_watermarks_at: Option<TimestampMs>,
    pub(super) log_starts: Offsets,
    pub(super) cleaned: Offsets,
    pub(super) findings: Vec<Finding>,
    topic_ids: OnceLock<HashMap<String, Uuid>>,
    pub(super) journals: Arc<Journals>,
}

impl LogDir {
    pub(super) fn read(path: &Path, journals: Arc<Journals>) -> io::Result<Self> {
        let mut findings = Vec::new();
        let mut offsets = |name| {
            let file = path.join(name);
            let read = checkpoint::read_offsets(&file);
            // Only a note, since a node writes these files again.
            if read.is_ok()
                && let Some(cause) = spacing::of_checkpoint(&file)?
            {
                findings.push(Finding::new(Kind::Note, file.clone(), cause));
            }
            unless_invalid(read, Kind::Checkpoint, &file, &mut findings)
        };
        let identity = path.join(meta_properties::FILE);
        let found = Self {
            path: path.to_owned(),
            is_formatted: disk::exists(&identity)?,
            is_clean: disk::exists(&path.join(CLEAN_SHUTDOWN))?,
            high_watermarks_at: modified(&path.join(HIGH_WATERMARKS)).ok(),
            recovery_points: offsets(RECOVERY_POINTS)?,
            high_watermarks: offsets(HIGH_WATERMARKS)?,
            log_starts: offsets(LOG_STARTS)?,
            cleaned: offsets(CLEANED)?,
            journals,
            ..Self::default()
        };
        unless_invalid(
            MetaProperties::read(path),
            Kind::Checkpoint,
            &identity,
            &mut findings,
        )?;
        Ok(Self { findings, ..found })
    }

    /// Notes on the partitions that had records at a clean shutdown, and are gone.
    pub(super) fn absent_partitions(&self) -> io::Result<Vec<Finding>> {
        let present = list(&self.path)?;
        let used = self
            .recovery_points
            .iter()
            .filter(|(_, end)| self.is_clean && end.0 > 0);
        let paths: BTreeSet<_> = used
            .map(|(name, _)| self.path.join(name.to_string()))
            .collect();
        let absent = paths
            .into_iter()
            .filter(|it| present.binary_search(it).is_err());
        Ok(absent
            .map(|it| {
                Finding::new(
                    Kind::Note,
                    it,
                    "a checkpoint has this partition; it is lost unless it was moved or deleted",
                )
            })
            .collect())
    }

    /// `None` also without a readable metadata log, which has its own check.
    pub(super) fn topic_id(&self, topic: &str) -> Option<Uuid> {
        self.topic_ids
            .get_or_init(|| self.read_topic_ids().unwrap_or_default())
            .get(topic)
            .copied()
    }

    fn read_topic_ids(&self) -> io::Result<HashMap<String, Uuid>> {
        /// The version of the frame, the type of the record and its version.
        const TOPIC_RECORD: [u8; 3] = [1, 2, 0];
        let log = Partition::read(&metadata_log(&self.path), Default::default())?;
        let snapshot = log
            .metadata_snapshots
            .last()
            .map(|path| Segment::alone(path))
            .transpose()?;
        let mut ids = HashMap::new();
        for segment in snapshot.iter().chain(&log.segments) {
            let mut reader = Reader::new(segment)?;
            while let Some(batch) = reader.next_batch(&mut drop)? {
                let bytes = reader.bytes_of(&batch)?;
                let records = BatchView::first_of(&bytes).and_then(|it| it.records());
                for record in records.into_iter().flatten().map_while(Result::ok) {
                    if let Some(body) = record.value.and_then(|it| it.strip_prefix(&TOPIC_RECORD))
                        && let Ok(topic) = TopicRecord::decode(&mut WireDecoder::new(body), 0)
                    {
                        ids.insert(topic.name.to_string(), topic.topic_id);
                    }
                }
            }
        }
        Ok(ids)
    }
}

/// Turns the error about a malformed file into a finding.
pub(super) fn unless_invalid<T: Default>(
    read: io::Result<T>,
    kind: Kind,
    file: &Path,
    findings: &mut Vec<Finding>,
) -> io::Result<T> {
    match read {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            let text = error.to_string();
            let cause = text
                .rsplit(&format!("{}: ", file.display()))
                .next()
                .unwrap_or(&text);
            findings.push(Finding::new(
                kind,
                file.to_owned(),
                cause.chars().take(200).collect::<String>(),
            ));
            Ok(T::default())
        }
        read => read,
    }
}

/// Whether two ids are the same but for damage. Those of different topics are random.
pub(crate) fn is_same_topic(one: Uuid, other: Uuid) -> bool {
    one.0.iter().zip(other.0).filter(|(a, b)| **a == *b).count() >= 8
}
