//! `meta.properties`: the owner of a log directory.
//!
//! Version 1 (KRaft and standalone) has `node.id`, version 0 (ZooKeeper) `broker.id`; both have
//! `cluster.id` and `directory.id`. Unknown keys are preserved.
//!
//! While the node has a journal, the version has a suffix. Kafka and earlier releases refuse such a directory.

use crate::disk::atomic_file::{self, Properties};
use crate::disk::error::invalid_file;
use protocol::ids::{BrokerId, Uuid};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use text::properties;

pub(crate) const FILE: &str = "meta.properties";
/// Follows a mark. Other brokers print the version, and earlier releases then advise removing the file.
const JOURNAL_ADVICE: &str = "(run `chiplog segments replay` with the newer chiplog; editing, removing or restoring this file loses records)";

/// Where the node has journals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JournalMark {
    Here,
    /// Perhaps in its other log directories.
    Elsewhere,
}

/// Where a node stores its metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetaPropertiesVersion {
    /// Version 0, with `broker.id`: the metadata is in ZooKeeper.
    V0,
    /// In a metadata log.
    V1,
}

/// The content of `meta.properties`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    /// Decides whether the node's id is stored as `broker.id` or `node.id`.
    pub version: MetaPropertiesVersion,
    /// The node's id; absent only in version 0 before the first start.
    pub node_id: Option<BrokerId>,
    /// The cluster's id, as text: Kafka does not require a UUID.
    pub cluster_id: Option<String>,
    /// The id of this directory.
    pub directory_id: Option<Uuid>,
    /// All other keys.
    pub others: BTreeMap<String, String>,
}

impl JournalMark {
    /// The suffix of the version, with the version of the journal's format.
    const fn suffix(self) -> &'static str {
        match self {
            Self::Here => "+chiplog-journal-1",
            Self::Elsewhere => "+chiplog-journal-1-elsewhere",
        }
    }

    /// The number and the mark of a version that has one.
    fn split(version: &str) -> Option<(&str, Self)> {
        let word = version.split_whitespace().next()?;
        let mut all = [Self::Here, Self::Elsewhere].into_iter();
        all.find_map(|mark| Some((word.strip_suffix(mark.suffix())?, mark)))
    }
}

impl MetaPropertiesVersion {
    const fn number(self) -> &'static str {
        match self {
            Self::V0 => "0",
            Self::V1 => "1",
        }
    }

    const fn id_key(self) -> &'static str {
        match self {
            Self::V0 => "broker.id",
            Self::V1 => "node.id",
        }
    }
}

impl MetaProperties {
    /// Reads a directory's file; `None` if it has none.
    pub fn read(directory: &Path) -> io::Result<Option<Self>> {
        let path = directory.join(FILE);
        let Some(bytes) = atomic_file::read_bytes(&path)? else {
            return Ok(None);
        };
        let parsed = Self::parse(&bytes).map_err(|what| invalid_file(&path, what))?;
        Ok(Some(parsed))
    }

    /// Writes a directory's file.
    pub(crate) fn write(&self, directory: &Path) -> io::Result<()> {
        atomic_file::replace(&directory.join(FILE), self.print().as_bytes())
    }

    pub(crate) fn mark(directory: &Path) -> io::Result<Option<JournalMark>> {
        let values = Properties::read(&directory.join(FILE))?;
        Ok(values.and_then(|it| Some(JournalMark::split(&it.get::<String>("version")?)?.1)))
    }

    pub(crate) fn set_mark(directory: &Path, mark: Option<JournalMark>) -> io::Result<()> {
        if Self::mark(directory)? == mark {
            return Ok(());
        }
        let path = directory.join(FILE);
        let found = Self::read(directory)?.ok_or_else(|| invalid_file(&path, "it is missing"))?;
        let line = format!("\nversion={}", found.version.number());
        let suffix = mark.map_or_else(String::new, |it| {
            format!("{} {JOURNAL_ADVICE}", it.suffix())
        });
        let text = (found.print()).replacen(&line, &format!("{line}{suffix}"), 1);
        atomic_file::replace(&path, text.as_bytes())
    }

    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let mut values = properties::parse(bytes)?;
        // Without both keys it is not a file written by Kafka: a file system crash emptied or
        // truncated it.
        if !values.contains_key("version") && !values.contains_key("broker.id") {
            return Err("it is empty or truncated: it has no version".to_owned());
        }
        let mut take = |key| values.remove(key).map(|value| value.trim().to_owned());
        let version = take("version");
        let version = match version
            .as_deref()
            .map(|it| JournalMark::split(it).map_or(it, |it| it.0))
        {
            None | Some("0") => MetaPropertiesVersion::V0,
            Some("1") => MetaPropertiesVersion::V1,
            Some(other) => return Err(format!("unknown version {other:?}")),
        };
        let node_id = match take(version.id_key()) {
            None => None,
            Some(id) => Some(id.parse().map_err(|_| format!("bad node id {id:?}"))?),
        };
        let directory_id = match take("directory.id") {
            None => None,
            Some(id) => Some(id.parse().map_err(|_| format!("bad directory.id {id:?}"))?),
        };
        let cluster_id = take("cluster.id");
        if cluster_id.as_deref() == Some("") {
            return Err("cluster.id is empty: the file is truncated".to_owned());
        }
        if version == MetaPropertiesVersion::V1 && (node_id.is_none() || cluster_id.is_none()) {
            return Err("node.id or cluster.id is missing".to_owned());
        }
        Ok(Self {
            version,
            node_id: node_id.map(BrokerId),
            cluster_id,
            directory_id,
            others: values,
        })
    }

    /// The file's text, with the keys in Kafka's order.
    fn print(&self) -> String {
        let id = self.node_id.map(|id| id.to_string());
        let directory_id = self.directory_id.map(|id| id.to_string());
        let known = [
            (self.version.id_key(), id),
            ("directory.id", directory_id),
            ("version", Some(self.version.number().to_owned())),
            ("cluster.id", self.cluster_id.clone()),
        ];
        let known = known
            .iter()
            .filter_map(|(key, value)| Some((*key, value.as_ref()?)));
        let others = self.others.iter().map(|(key, value)| (key.as_str(), value));
        let mut text = String::from("#\n");
        for (key, value) in known.chain(others) {
            text += &format!(
                "{}={}\n",
                properties::escape(key),
                properties::escape(value)
            );
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafkas_files_are_read() {
        let text = "#\n#Sun Nov 22 17:00:00 UTC 2026\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\n\
                    directory.id=ASNFZ4mrze_-3LqYdlQyEA\nnode.id=1\nversion=1\n";
        let read = MetaProperties::parse(text.as_bytes()).unwrap();
        assert_eq!(read.version, MetaPropertiesVersion::V1);
        assert_eq!(read.node_id, Some(BrokerId(1)));
        assert_eq!(read.cluster_id.as_deref(), Some("MkU3OEVBNTcwNTJENDM2Qg"));
        assert_eq!(
            read.directory_id.unwrap().to_string(),
            "ASNFZ4mrze_-3LqYdlQyEA"
        );
        let text = "broker.id=7\nversion=0\ncluster.id=a\\:b\nother = x\n";
        let read = MetaProperties::parse(text.as_bytes()).unwrap();
        assert_eq!(
            (read.version, read.node_id),
            (MetaPropertiesVersion::V0, Some(BrokerId(7)))
        );
        assert_eq!(read.cluster_id.as_deref(), Some("a:b"));
        assert_eq!(read.others["other"], "x");
        for bad in [
            "",
            "#\nnode.id=3\ndirectory.id=CQkJ",
            "node.id=3\nversion=1\ncluster.id=",
            "version=2",
            "version=1\nnode.id=1",
            "version=1\nnode.id=x\ncluster.id=c",
        ] {
            assert!(MetaProperties::parse(bad.as_bytes()).is_err(), "{bad}");
        }
    }

    #[test]
    fn written_properties_are_read_back() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(MetaProperties::read(directory.path()).unwrap(), None);
        let properties = MetaProperties {
            version: MetaPropertiesVersion::V1,
            node_id: Some(BrokerId(3)),
            cluster_id: Some("a=b#cé".to_owned()),
            directory_id: Some(Uuid([9; 16])),
            others: [("k:1".to_owned(), "v\\".to_owned())].into(),
        };
        properties.write(directory.path()).unwrap();
        assert_eq!(
            MetaProperties::read(directory.path()).unwrap(),
            Some(properties)
        );
    }
}
