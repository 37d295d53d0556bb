//! The file `chiplog.zookeeper`: what the owner of a log directory last saw in its ZooKeeper. Kafka ignores it.
//!
//! Blocking.

use crate::directory::LogDirectory;
use crate::disk::atomic_file::{self, Properties};
use protocol::ids::BrokerId;
use std::io;
use std::path::Path;

/// The content of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZkBrokerChangeCountCheckpoint {
    /// The id of the cluster.
    pub cluster_id: String,
    /// The id of the broker.
    pub broker: BrokerId,
    /// The broker's change count, which ZooKeeper has confirmed.
    pub change_count: i64,
}

impl ZkBrokerChangeCountCheckpoint {
    /// The name of the file.
    pub const FILE: &str = "chiplog.zookeeper";

    /// Reads the file of a directory; `None` if it has none.
    pub fn read(directory: &Path) -> io::Result<Option<Self>> {
        let Some(values) = Properties::read(&directory.join(Self::FILE))? else {
            return Ok(None);
        };
        let damaged = || io::Error::new(io::ErrorKind::InvalidData, "it is damaged");
        Self::parse(&values).map(Some).ok_or_else(damaged)
    }

    fn parse(values: &Properties) -> Option<Self> {
        Some(Self {
            cluster_id: values.get("cluster.id")?,
            broker: BrokerId(values.get("broker.id")?),
            change_count: values.get("change.count")?,
        })
    }
}

impl LogDirectory {
    /// Replaces the file, durably.
    pub fn write_zookeeper_checkpoint(
        &self,
        checkpoint: &ZkBrokerChangeCountCheckpoint,
    ) -> io::Result<()> {
        let text = format!(
            "version=1\ncluster.id={}\nbroker.id={}\nchange.count={}\n",
            checkpoint.cluster_id, checkpoint.broker, checkpoint.change_count
        );
        let path = self.path().join(ZkBrokerChangeCountCheckpoint::FILE);
        atomic_file::replace(&path, text.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checkpoint_is_read_as_written() {
        let place = tempfile::tempdir().unwrap();
        let read =
            || ZkBrokerChangeCountCheckpoint::read(place.path()).map_err(|error| error.kind());
        assert_eq!(read(), Ok(None));
        let checkpoint = ZkBrokerChangeCountCheckpoint {
            cluster_id: "a-b_c".into(),
            broker: BrokerId(3),
            change_count: 12,
        };
        let directory = LogDirectory::open(place.path()).unwrap();
        directory.write_zookeeper_checkpoint(&checkpoint).unwrap();
        assert_eq!(read(), Ok(Some(checkpoint)));
        std::fs::write(
            place.path().join(ZkBrokerChangeCountCheckpoint::FILE),
            "version=1\n",
        )
        .unwrap();
        assert_eq!(read(), Err(io::ErrorKind::InvalidData));
    }
}
