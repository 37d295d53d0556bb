//! The names of a segment's files: twenty digits of base offset, a suffix for the kind of file, and
//! a suffix for its state.
//!
//! Pure: uses no files.

use protocol::ids::Offset;
use std::path::{Path, PathBuf};

/// The kinds of files of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SegmentFileKind {
    /// Record batches.
    Log,
    /// Maps offsets to positions.
    OffsetIndex,
    /// Maps timestamps to offsets.
    TimeIndex,
    /// Aborted transactions.
    TxnIndex,
    /// Producer states just before the offset in the name.
    Snapshot,
}

/// The state of a file, given by its last suffix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SegmentFileStage {
    /// In use.
    Current,
    /// Deleted, but not removed yet. The number distinguishes files of the same name.
    Deleted(u32),
    /// Written by compaction, not valid yet.
    Cleaned,
    /// Valid, about to replace the segments it was built from.
    Swap,
}

impl SegmentFileKind {
    /// The files that are created, renamed and removed together.
    pub(crate) const OF_SEGMENT: [Self; 4] = [
        Self::Log,
        Self::OffsetIndex,
        Self::TimeIndex,
        Self::TxnIndex,
    ];

    pub(crate) const ALL: [Self; 5] = [
        Self::Log,
        Self::OffsetIndex,
        Self::TimeIndex,
        Self::TxnIndex,
        Self::Snapshot,
    ];

    pub(crate) const fn suffix(self) -> &'static str {
        match self {
            Self::Log => ".log",
            Self::OffsetIndex => ".index",
            Self::TimeIndex => ".timeindex",
            Self::TxnIndex => ".txnindex",
            Self::Snapshot => ".snapshot",
        }
    }
}

impl SegmentFileStage {
    pub(crate) const fn suffix(self) -> &'static str {
        match self {
            Self::Current => "",
            Self::Deleted(_) => ".deleted",
            Self::Cleaned => ".cleaned",
            Self::Swap => ".swap",
        }
    }
}

/// The name of a segment's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentFileName {
    pub(crate) base_offset: Offset,
    pub(crate) kind: SegmentFileKind,
    pub(crate) stage: SegmentFileStage,
}

impl SegmentFileName {
    /// Parses a name; `None` if it is not the name of a segment's file.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let staged = [
            SegmentFileStage::Deleted(0),
            SegmentFileStage::Cleaned,
            SegmentFileStage::Swap,
        ]
        .into_iter()
        .find_map(|stage| Some((name.strip_suffix(stage.suffix())?, stage)));
        let (name, stage) = match staged {
            Some((name, SegmentFileStage::Deleted(_))) => numbered(name),
            staged => staged.unwrap_or((name, SegmentFileStage::Current)),
        };
        let (digits, kind) = SegmentFileKind::ALL
            .into_iter()
            .find_map(|kind| Some((name.strip_suffix(kind.suffix())?, kind)))?;
        if digits.len() != 20 || !digits.bytes().all(|b| b.is_ascii_digit()) {
            return None;
        }
        Some(Self {
            base_offset: Offset(digits.parse().ok()?),
            kind,
            stage,
        })
    }

    /// Whether this is the file of batches of a segment that is in use.
    pub(crate) fn is_segment(self) -> bool {
        self.kind == SegmentFileKind::Log && self.stage == SegmentFileStage::Current
    }

    /// The file's path in a partition's directory.
    pub(crate) fn within(self, directory: &Path) -> PathBuf {
        let number = match self.stage {
            SegmentFileStage::Deleted(number @ 1..) => format!(".{number}"),
            _ => String::new(),
        };
        let (kind, stage) = (self.kind.suffix(), self.stage.suffix());
        directory.join(format!("{:020}{kind}{number}{stage}", self.base_offset.0))
    }
}

/// Splits a name without `.deleted` into its base and an optional number, which the second file of
/// that name has.
fn numbered(name: &str) -> (&str, SegmentFileStage) {
    let number = name.rsplit_once('.').and_then(|(name, number)| {
        let plain = number.bytes().all(|b| b.is_ascii_digit());
        Some((name, number.parse().ok().filter(|_| plain)?))
    });
    let (name, number) = number.unwrap_or((name, 0));
    (name, SegmentFileStage::Deleted(number))
}

/// The path of a segment's file in use.
pub(crate) fn path(directory: &Path, base_offset: Offset, kind: SegmentFileKind) -> PathBuf {
    path_at_stage(directory, base_offset, kind, SegmentFileStage::Current)
}

pub(crate) fn path_at_stage(
    directory: &Path,
    base_offset: Offset,
    kind: SegmentFileKind,
    stage: SegmentFileStage,
) -> PathBuf {
    let name = SegmentFileName {
        base_offset,
        kind,
        stage,
    };
    name.within(directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_written_and_read_back() {
        for kind in SegmentFileKind::ALL {
            for stage in [
                SegmentFileStage::Current,
                SegmentFileStage::Deleted(0),
                SegmentFileStage::Deleted(12),
                SegmentFileStage::Cleaned,
                SegmentFileStage::Swap,
            ] {
                let name = SegmentFileName {
                    base_offset: Offset(1234567),
                    kind,
                    stage,
                };
                let path = name.within(Path::new("/d"));
                let text = path.file_name().unwrap().to_str().unwrap();
                assert_eq!(SegmentFileName::parse(text), Some(name), "{text}");
            }
        }
        let log = path(Path::new("/d"), Offset(0), SegmentFileKind::Log);
        assert_eq!(log, Path::new("/d/00000000000000000000.log"));
    }

    #[test]
    fn other_files_are_not_parsed() {
        let others = [
            "leader-epoch-checkpoint",
            "partition.metadata",
            "quorum-state",
            "0.log",
            "00000000000000000000.log.1",
            "00000000000000000000.log.+1.deleted",
            "00000000000000000000.logx",
            "0000000000000000000x.log",
            "00000000000000000000-0000000001.checkpoint.deleted",
            "00000000000000000000.kafka_kraft_version.index2",
        ];
        for other in others {
            assert_eq!(SegmentFileName::parse(other), None, "{other}");
        }
    }
}
