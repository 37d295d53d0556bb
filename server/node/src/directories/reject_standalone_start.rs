//! Prevents a standalone start of a node that is meant to be a broker of a ZooKeeper cluster. It would
//! acknowledge records that the cluster never gets.
//!
//! The directories of the only broker of a cluster may be taken over, and Kafka's files do not say how many
//! brokers there are. So only hints of a mistake or of other brokers count. Blocks on the disk.

use std::collections::{BTreeMap, BTreeSet};

use config::zk_mode_hints::SettingsSuggestingZkMode;
use engine::{PartitionDirectoryKind, TopicPartition, ZkBrokerChangeCountCheckpoint};

use super::locate_metadata_log::{
    LogDirLayoutError, LogDirsScanResult, MetadataLogLocation, ScannedLogDir,
};

impl LogDirsScanResult {
    /// Returns an error if the settings or the directories are those of a broker in ZooKeeper mode.
    pub(super) fn reject_zk_broker(
        &self,
        decision: &MetadataLogLocation,
        signs: &SettingsSuggestingZkMode,
    ) -> Result<(), LogDirLayoutError> {
        let of_zookeeper = self.directories.iter().find(|it| it.is_of_zookeeper());
        let sign = match (&signs.misspelt_key, of_zookeeper) {
            _ if signs.are_overruled => None,
            // A node that never was in a cluster has its only topics here.
            (Some(_), None) if !decision.is_new => None,
            (Some(key), _) => Some(format!("the unknown key '{key}' seems to be meant for it")),
            (None, Some(directory)) if decision.is_new => {
                let (path, hint) = (directory.name(), self.hint_of_other_brokers(signs));
                hint.map(|it| format!("{path} belongs to a broker with ZooKeeper, and {it}"))
            }
            (None, None) if decision.is_new && signs.is_key_empty => {
                let setting = signs.replicas.as_ref();
                setting.map(|it| {
                    format!("it is there with an empty value, and {it} needs other brokers")
                })
            }
            (None, _) => None,
        };
        sign.map_or(Ok(()), |sign| Err(LogDirLayoutError::MeantAsMember(sign)))
    }

    fn hint_of_other_brokers(&self, signs: &SettingsSuggestingZkMode) -> Option<String> {
        let (mut directories, file) =
            (self.directories.iter(), ZkBrokerChangeCountCheckpoint::FILE);
        if directories.any(|one| one.path.join(file).exists()) {
            return Some(format!("chiplog has used it as a member ({file})"));
        }
        if let Some(setting) = &signs.replicas {
            return Some(format!("{setting} needs other brokers"));
        }
        let elsewhere = self.partition_elsewhere()?;
        Some(format!("{elsewhere} is on other brokers"))
    }

    /// A partition without a log here, although a later one of its topic has one.
    fn partition_elsewhere(&self) -> Option<String> {
        let found = self.directories.iter().filter_map(ScannedLogDir::found);
        let names = found.flat_map(|found| &found.partitions);
        let mut topics: BTreeMap<_, BTreeSet<i32>> = BTreeMap::new();
        for (log, kind) in names.filter_map(|name| TopicPartition::from_directory_name(name)) {
            if kind != PartitionDirectoryKind::Stray {
                topics.entry(log.topic).or_default().insert(log.partition.0);
            }
        }
        topics.into_iter().find_map(|(topic, indexes)| {
            let (_, missing) = indexes.into_iter().zip(0..).find(|(index, n)| index != n)?;
            Some(format!("{topic}-{missing}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::locate_metadata_log::tests::survey;
    use super::*;

    #[test]
    fn only_signs_of_a_mistake_or_of_other_brokers_are_refused() {
        let none = SettingsSuggestingZkMode::default();
        let misspelt = SettingsSuggestingZkMode {
            misspelt_key: Some("zookeeper.conect".into()),
            ..none.clone()
        };
        let replicas = SettingsSuggestingZkMode {
            replicas: Some("min.insync.replicas=2".into()),
            ..none.clone()
        };
        let empty = SettingsSuggestingZkMode {
            is_key_empty: true,
            ..replicas.clone()
        };
        let overruled = SettingsSuggestingZkMode {
            are_overruled: true,
            ..misspelt.clone()
        };
        let cases: [(&[&str], _, _); 11] = [
            (&[""], &empty, Some("with an empty value")),
            (&[""], &misspelt, Some("'zookeeper.conect'")),
            (&["zk t-0"], &misspelt, Some("'zookeeper.conect'")),
            (&["zk metadata t-0"], &misspelt, Some("'zookeeper.conect'")),
            (&["id metadata t-0"], &misspelt, None),
            (&["zk t-1"], &overruled, None),
            (&["zk t-0"], &replicas, Some("replicas=2 needs other")),
            (&[""], &replicas, None),
            (&["zk metadata t-1"], &replicas, None),
            (&["zk t-0", "zk t-2"], &none, Some("t-1 is on other")),
            (&["zk t-0 t-2", "zk t-1 u-3.9a-stray"], &none, None),
        ];
        for (directories, signs, expected) in cases {
            let survey = survey(directories);
            let rejection = survey.reject_zk_broker(&survey.decide().unwrap(), signs);
            let text = rejection.err().map(|rejection| rejection.to_string());
            match (&text, expected) {
                (Some(text), Some(expected)) => assert!(text.contains(expected), "{text}"),
                _ => assert_eq!(text.as_deref(), expected, "{directories:?}"),
            }
        }
    }
}
