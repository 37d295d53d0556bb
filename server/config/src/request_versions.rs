//! The versions of the requests that this node sends to other brokers.
//!
//! `inter.broker.protocol.version` is what all brokers of the cluster know: less than their release while
//! they are upgraded. In a KRaft cluster the level of `metadata.version` says the same. Some APIs have the same
//! version since 2.8, the oldest supported protocol. For AlterPartition, AddPartitionsToTxn and WriteTxnMarkers the
//! version is negotiated with ApiVersions.

use std::ops::RangeInclusive;

use protocol::metadata_version::MetadataVersion;

pub const CONTROLLED_SHUTDOWN: i16 = 3;
pub const ALLOCATE_PRODUCER_IDS: i16 = 0;
pub const ASSIGN_REPLICAS_TO_DIRS: i16 = 0;
/// Version 2 tells the leader whether the marker must have a new epoch.
pub const WRITE_TXN_MARKERS: RangeInclusive<i16> = 1..=2;
/// The newest version of AlterPartition. Older controllers get an older one.
pub const ALTER_PARTITION_MAX: i16 = 3;
/// The version of AddPartitionsToTxn, the first one for brokers. It is not sent to older coordinators.
pub const ADD_PARTITIONS_TO_TXN: i16 = 4;

/// The versions that depend on `inter.broker.protocol.version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaFetcherRequestVersions {
    /// The version of Fetch. Before 13 it names topics, after that it has their ids.
    pub fetch: i16,
    pub list_offsets: i16,
}

/// Each with the protocol that begins to use it, and its level of `metadata.version`; 0 if it has none.
const SINCE: [(&str, i16, ReplicaFetcherRequestVersions); 10] = [
    ("2.8-IV0", 0, versions(12, 6)),
    ("3.0-IV1", 1, versions(12, 7)),
    ("3.1-IV0", 2, versions(13, 7)),
    ("3.5-IV0", 9, versions(14, 8)),
    ("3.5-IV1", 10, versions(15, 8)),
    ("3.7-IV4", 19, versions(16, 8)),
    ("3.9-IV0", 21, ReplicaFetcherRequestVersions::newest()),
    ("4.0-IV3", 25, versions(17, 10)),
    ("4.1-IV1", 27, versions(18, 10)),
    ("4.2-IV1", 29, versions(18, 11)),
];

const fn versions(fetch: i16, list_offsets: i16) -> ReplicaFetcherRequestVersions {
    ReplicaFetcherRequestVersions {
        fetch,
        list_offsets,
    }
}

impl ReplicaFetcherRequestVersions {
    /// The versions in a cluster with this `inter.broker.protocol.version`; `None` if it is too old.
    pub fn of(protocol: &str) -> Option<Self> {
        let protocol = MetadataVersion::parse(protocol)?;
        let known = |since: &str| MetadataVersion::parse(since).is_some_and(|it| it <= protocol);
        let newest = SINCE.iter().rev().find(|(since, ..)| known(since));
        newest.map(|(.., versions)| *versions)
    }

    /// The versions in a KRaft cluster with this level of `metadata.version`.
    pub fn of_level(level: i16) -> Self {
        let newest = SINCE.iter().rev().find(|(_, since, _)| *since <= level);
        newest.unwrap_or(&SINCE[0]).2
    }

    /// Those that brokers of Kafka 3.9 use by default.
    pub const fn newest() -> Self {
        versions(17, 9)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What Kafka 3.9.1 returns for all its protocols since 2.8 (`fetchRequestVersion` and
    /// `listOffsetRequestVersion` of `MetadataVersion`).
    const OF_KAFKA: [(&str, i16, i16); 24] = [
        ("2.8-IV0", 12, 6),
        ("2.8-IV1", 12, 6),
        ("3.0-IV0", 12, 6),
        ("3.0-IV1", 12, 7),
        ("3.1-IV0", 13, 7),
        ("3.2-IV0", 13, 7),
        ("3.3-IV0", 13, 7),
        ("3.3-IV1", 13, 7),
        ("3.3-IV2", 13, 7),
        ("3.3-IV3", 13, 7),
        ("3.4-IV0", 13, 7),
        ("3.5-IV0", 14, 8),
        ("3.5-IV1", 15, 8),
        ("3.5-IV2", 15, 8),
        ("3.6-IV0", 15, 8),
        ("3.6-IV1", 15, 8),
        ("3.6-IV2", 15, 8),
        ("3.7-IV0", 15, 8),
        ("3.7-IV1", 15, 8),
        ("3.7-IV2", 15, 8),
        ("3.7-IV3", 15, 8),
        ("3.7-IV4", 16, 8),
        ("3.8-IV0", 16, 8),
        ("3.9-IV0", 17, 9),
    ];

    #[test]
    fn versions_are_those_of_kafka() {
        for (protocol, fetch, list_offsets) in OF_KAFKA {
            let expected = Some(versions(fetch, list_offsets));
            assert_eq!(
                ReplicaFetcherRequestVersions::of(protocol),
                expected,
                "{protocol}"
            );
        }
        assert_eq!(
            ReplicaFetcherRequestVersions::of("3.9"),
            Some(ReplicaFetcherRequestVersions::newest())
        );
        for too_old in ["0.10.2", "2.7", "2.7-IV2"] {
            assert_eq!(
                ReplicaFetcherRequestVersions::of(too_old),
                None,
                "{too_old}"
            );
        }
    }

    #[test]
    fn followers_fetch_in_the_version_of_the_level() {
        let fetch = |level| ReplicaFetcherRequestVersions::of_level(level).fetch;
        let levels = [7, 8, 9, 10, 18, 19, 20, 21];
        assert_eq!(levels.map(fetch), [13, 13, 14, 15, 15, 16, 16, 17]);
        assert_eq!([26, 27, 30].map(fetch), [17, 18, 18]);
        let list_offsets = |level| ReplicaFetcherRequestVersions::of_level(level).list_offsets;
        assert_eq!([24, 25, 28, 29].map(list_offsets), [9, 10, 10, 11]);
    }
}
