//! A partition's name and the names of its directory, in Kafka's format:
//! `orders-7`, `orders-7.<32 hex>-delete`, `orders-7.<32 hex>-future`, `orders-7.<32 hex>-stray`.
//!
//! Pure: uses no files.

use PartitionDirectoryKind::{Deleted, Future, Stray};
use protocol::ids::PartitionIndex;
use std::fmt;
use std::sync::Arc;

/// Maximum length of a file name in common file systems.
const NAME_BYTES_MAX: usize = 255;

/// One partition of one topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// Name of the topic.
    pub topic: Arc<str>,
    /// Index of the partition.
    pub partition: PartitionIndex,
}

/// The purpose of a partition's directory, given by its suffix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionDirectoryKind {
    /// The log in use.
    Current,
    /// A deleted log that will be removed.
    Deleted,
    /// A copy that will replace the current log in another log directory.
    Future,
    /// A log that the cluster metadata does not assign to this node.
    Stray,
}

impl PartitionDirectoryKind {
    const fn suffix(self) -> &'static str {
        match self {
            Self::Current => "",
            Self::Deleted => "-delete",
            Self::Future => "-future",
            Self::Stray => "-stray",
        }
    }
}

impl TopicPartition {
    /// The partition `partition` of `topic`.
    pub fn new(topic: &str, partition: PartitionIndex) -> Self {
        Self {
            topic: topic.into(),
            partition,
        }
    }

    /// Parses a directory's name; `None` if it is not the name of a partition's directory.
    ///
    /// `a-b-7` is partition 7 of topic `a-b`.
    #[must_use]
    pub fn from_directory_name(name: &str) -> Option<(Self, PartitionDirectoryKind)> {
        let marked = [Deleted, Future, Stray];
        let kind = marked.into_iter().find(|s| name.ends_with(s.suffix()));
        let (name, kind) = match kind {
            Some(kind) => (name.rsplit_once('.')?.0, kind),
            None => (name, PartitionDirectoryKind::Current),
        };
        let (topic, partition) = name.rsplit_once('-')?;
        let digits = !partition.is_empty() && partition.bytes().all(|b| b.is_ascii_digit());
        if topic.is_empty() || topic.contains(char::is_whitespace) || !digits {
            return None;
        }
        let partition = PartitionIndex(partition.parse().ok()?);
        Some((Self::new(topic, partition), kind))
    }

    /// A new, random name for the directory as one of this kind.
    pub(crate) fn new_directory_name(&self, kind: PartitionDirectoryKind) -> String {
        self.directory_name_as(kind, crate::random::unique())
    }

    /// The directory's name when it is no longer the current log. Long topic names are truncated.
    pub(crate) fn directory_name_as(
        &self,
        kind: PartitionDirectoryKind,
        unique: [u8; 16],
    ) -> String {
        let unique = u128::from_be_bytes(unique);
        let tail = format!("-{}.{unique:032x}{}", self.partition, kind.suffix());
        let kept = self.topic.len().min(NAME_BYTES_MAX - tail.len());
        format!("{}{tail}", &self.topic[..kept])
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(name: &str) -> Option<(String, PartitionDirectoryKind)> {
        TopicPartition::from_directory_name(name).map(|(tp, s)| (tp.to_string(), s))
    }

    #[test]
    fn directory_names_are_parsed_like_kafkas() {
        assert_eq!(
            parsed("a-b-7"),
            Some(("a-b-7".into(), PartitionDirectoryKind::Current))
        );
        let deleted = "t-0.0f0e0d0c0b0a09080706050403020100-delete";
        assert_eq!(
            parsed(deleted),
            Some(("t-0".into(), PartitionDirectoryKind::Deleted))
        );
        assert_eq!(
            parsed("t-0.x-future"),
            Some(("t-0".into(), PartitionDirectoryKind::Future))
        );
        assert_eq!(
            parsed("t.u-1.x-stray"),
            Some(("t.u-1".into(), PartitionDirectoryKind::Stray))
        );
        for not in [
            "lost+found",
            "t",
            "-0",
            "t-",
            "t-x",
            "t-0-delete",
            "t-99999999999",
            "t--1x",
        ] {
            assert_eq!(parsed(not), None, "{not}");
        }
    }

    #[test]
    fn names_of_deleted_directories_fit_and_contain_the_partition() {
        let long = TopicPartition::new(&"x".repeat(249), PartitionIndex(12));
        let name = long.directory_name_as(PartitionDirectoryKind::Deleted, [0xab; 16]);
        assert_eq!(name.len(), NAME_BYTES_MAX);
        assert!(
            name.ends_with(&format!("-12.{}-delete", "ab".repeat(16))),
            "{name}"
        );
        let short = TopicPartition::new("t", PartitionIndex(0));
        assert_eq!(
            parsed(&short.directory_name_as(PartitionDirectoryKind::Stray, [1; 16])),
            Some(("t-0".into(), PartitionDirectoryKind::Stray))
        );
    }
}
