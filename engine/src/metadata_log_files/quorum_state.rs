//! `quorum-state` in the metadata log's directory: the latest KRaft leader epoch that this node
//! knows, and its vote. The next leader uses a higher epoch, so the file must be durable before the
//! first record of an epoch.
//!
//! One line of JSON, which Kafka writes with a fixed set of keys. Version 0 is used by a static
//! quorum (`controller.quorum.voters`), version 1 by one with kraft.version 1 (KIP-853).

use crate::disk::atomic_file;
use protocol::ids::{BrokerId, LeaderEpoch, Uuid};
use std::io;
use std::path::Path;

pub(super) const FILE: &str = "quorum-state";

/// The state of KRaft elections that a node stores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumStateFileContents {
    /// Version of the file's format.
    pub version: u8,
    /// The leader, if known.
    pub leader: Option<BrokerId>,
    /// The latest epoch.
    pub leader_epoch: LeaderEpoch,
    /// The candidate that the node has voted for in that epoch. Version 0 does not have its directory.
    pub voted: Option<(BrokerId, Uuid)>,
    /// The voters; version 1 does not list them.
    pub voters: Vec<BrokerId>,
}

impl QuorumStateFileContents {
    /// Reads the file of the metadata log's directory; `None` if it does not exist.
    pub fn read(directory: &Path) -> io::Result<Option<Self>> {
        let path = directory.join(FILE);
        let Some(text) = atomic_file::read(&path)? else {
            return Ok(None);
        };
        Self::parse(&text).map(Some).ok_or_else(|| {
            let what = format!("{} is damaged: {text:?}", path.display());
            io::Error::new(io::ErrorKind::InvalidData, what)
        })
    }

    /// Replaces the file, durably.
    pub fn write(&self, directory: &Path) -> io::Result<()> {
        atomic_file::replace(&directory.join(FILE), self.print().as_bytes())
    }

    fn parse(text: &str) -> Option<Self> {
        let version: i32 = *numbers(text, "data_version").first()?;
        let leader = *numbers(text, "leaderId").first()?;
        let voters = numbers(text, "voterId").into_iter();
        let voted = numbers(text, "votedId")
            .first()
            .copied()
            .filter(|id| *id >= 0);
        let directory = text
            .split_once("\"votedDirectoryId\"")
            .and_then(|(_, rest)| rest.split('"').nth(1));
        let directory = directory.map_or(Some(Uuid::ZERO), |it| it.parse().ok())?;
        Some(Self {
            voted: voted.map(|id| (BrokerId(id), directory)),
            version: u8::try_from(version).ok().filter(|v| *v <= 1)?,
            leader: (leader >= 0).then_some(BrokerId(leader)),
            leader_epoch: LeaderEpoch(*numbers(text, "leaderEpoch").first()?),
            voters: voters.map(BrokerId).collect(),
        })
    }

    fn print(&self) -> String {
        let leader = self.leader.map_or(-1, |leader| leader.0);
        let epoch = self.leader_epoch;
        let (voted, directory) = self
            .voted
            .map_or((-1, Uuid::ZERO), |(id, directory)| (id.0, directory));
        if self.version > 0 {
            return format!(
                "{{\"leaderId\":{leader},\"leaderEpoch\":{epoch},\"votedId\":{voted},\
                 \"votedDirectoryId\":\"{directory}\",\"data_version\":{}}}",
                self.version
            );
        }
        let voters: Vec<String> = self
            .voters
            .iter()
            .map(|voter| format!("{{\"voterId\":{voter}}}"))
            .collect();
        format!(
            "{{\"clusterId\":\"\",\"leaderId\":{leader},\"leaderEpoch\":{epoch},\"votedId\":{voted},\
             \"appliedOffset\":0,\"currentVoters\":[{}],\"data_version\":0}}",
            voters.join(",")
        )
    }
}

/// The numbers after each occurrence of a key in JSON.
pub(crate) fn numbers<T: std::str::FromStr>(text: &str, key: &str) -> Vec<T> {
    let key = format!("\"{key}\"");
    let behind = text.split(&key).skip(1).filter_map(|rest| {
        let value = rest.trim_start().strip_prefix(':')?.trim_start();
        let end = value.find(|c: char| c != '-' && !c.is_ascii_digit());
        value[..end.unwrap_or(value.len())].parse().ok()
    });
    behind.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_have_kafkas_format() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(
            QuorumStateFileContents::read(directory.path()).unwrap(),
            None
        );
        let text = "{\"clusterId\":\"\",\"leaderId\":1,\"leaderEpoch\":7,\"votedId\":-1,\
                    \"appliedOffset\":0,\"currentVoters\":[{\"voterId\":1}],\"data_version\":0}";
        let state = QuorumStateFileContents {
            voted: None,
            version: 0,
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch(7),
            voters: vec![BrokerId(1)],
        };
        assert_eq!(QuorumStateFileContents::parse(text), Some(state.clone()));
        state.write(directory.path()).unwrap();
        let written = std::fs::read_to_string(directory.path().join(FILE)).unwrap();
        assert_eq!(written, text);
        assert_eq!(
            QuorumStateFileContents::read(directory.path()).unwrap(),
            Some(state)
        );
    }

    #[test]
    fn a_dynamic_quorum_has_version_1() {
        let text = "{\"leaderId\":-1,\"leaderEpoch\":2,\"votedId\":1,\
                    \"votedDirectoryId\":\"J8aAPcfLQt2bqs1JT_rMgQ\",\"data_version\":1}";
        let state = QuorumStateFileContents::parse(text).unwrap();
        assert_eq!((state.version, state.leader), (1, None));
        assert_eq!(state.leader_epoch, LeaderEpoch(2));
        assert_eq!(QuorumStateFileContents::parse(&state.print()), Some(state));
        for bad in [
            "",
            "{}",
            "{\"leaderId\":1,\"leaderEpoch\":2,\"data_version\":2}",
        ] {
            assert_eq!(QuorumStateFileContents::parse(bad), None, "{bad}");
        }
    }
}
