//! Opens the store that a broker's file names, and finds and downloads its segments.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use chrono::{DateTime, SecondsFormat};
use clap::Args;
use config::tiering::StoreConfig;
use remote::inventory::Stored;
use remote::{Store, block_on};
use tempfile::TempDir;

use crate::tool_error::{ToolError, ToolResult};

#[derive(Args)]
pub struct BucketOption {
    /// A broker's properties file, or any with its rsm.config.* keys.
    #[arg(long, value_name = "FILE")]
    pub store_config: PathBuf,
}

pub struct Bucket {
    pub store: Store,
    prefix: String,
}

/// The files of a segment under their local names. They are deleted when this is dropped.
pub struct Download {
    pub log: PathBuf,
    pub indexes: Vec<PathBuf>,
    _directory: TempDir,
}

impl Bucket {
    pub fn open(config: &Path) -> ToolResult<Bucket> {
        let config = StoreConfig::read(config).map_err(ToolError::message_of)?;
        Ok(Bucket {
            store: Store::open(&config)?,
            prefix: config.prefix,
        })
    }

    /// Sorted by key, so that those of a topic id, and of a partition, are adjacent.
    pub fn segments(&self) -> ToolResult<Vec<Stored>> {
        Ok(Stored::group(block_on(self.store.list(""))?))
    }

    /// The uploaded segments of a topic or, if `place` has a slash, those with a key that begins with it. Never empty.
    pub fn segments_at(&self, place: &str) -> ToolResult<Vec<Stored>> {
        let start = place.strip_prefix(&self.prefix).unwrap_or(place);
        let folder = start.rsplit_once('/').map(|it| it.0);
        let mut segments = Stored::group(block_on(self.store.list(folder.unwrap_or(place)))?);
        let start = format!("{}{start}", self.prefix);
        segments.retain(|it| match folder {
            Some(_) => it.objects.iter().any(|it| it.key.starts_with(&start)),
            None => it.name.topic == place,
        });
        segments.retain(Stored::is_uploaded);
        match segments.is_empty() {
            true => Err(self.lacks(&format!("segment of {place}"))),
            false => Ok(segments),
        }
    }

    pub fn lacks(&self, what: &str) -> ToolError {
        ToolError::message(format!(
            "Found no {what} in {} under the prefix '{}'.",
            self.store, self.prefix
        ))
    }

    pub fn download(&self, stored: &Stored) -> ToolResult<Download> {
        let segment = block_on(stored.inspect(&self.store))?.map_err(ToolError::Message)?;
        let directory = TempDir::with_prefix("chiplog-segment-")?;
        let folder = directory
            .path()
            .join(format!("remote-{}", stored.name.partition));
        fs::create_dir(&folder)?;
        let path = |offset: i64, suffix: &str| folder.join(format!("{offset:020}.{suffix}"));
        let log = path(segment.start.0, "log");
        block_on(self.store.download(&segment, File::create(&log)?))?;
        let (all, mut indexes) = (block_on(self.store.indexes(&segment))?, Vec::new());
        for (path, bytes) in [
            (path(segment.start.0, "index"), Some(all.offset)),
            (path(segment.start.0, "timeindex"), Some(all.time)),
            (path(segment.start.0, "txnindex"), all.transactions),
            (path(segment.end.0, "snapshot"), Some(all.snapshot)),
        ] {
            if let Some(bytes) = bytes {
                fs::write(&path, bytes)?;
                indexes.push(path);
            }
        }
        Ok(Download {
            log,
            indexes,
            _directory: directory,
        })
    }
}

pub fn by_topic(segments: &[Stored]) -> impl Iterator<Item = &[Stored]> {
    segments.chunk_by(|a, b| (a.name.topic_id, &a.name.topic) == (b.name.topic_id, &b.name.topic))
}

pub fn by_partition(topic: &[Stored]) -> impl Iterator<Item = &[Stored]> {
    topic.chunk_by(|a, b| a.name.partition == b.name.partition)
}

pub fn last_upload(segments: &[Stored]) -> String {
    let time = segments
        .iter()
        .map(Stored::modified_ms)
        .max()
        .and_then(DateTime::from_timestamp_millis);
    time.unwrap_or_default()
        .to_rfc3339_opts(SecondsFormat::Secs, true)
}
