//! The decision for each combination of directory contents.

use super::*;
use protocol::ids::Uuid;

/// The contents of a directory as a list of words: `lock` (it was used), `id` and `zk` (its
/// identity in a KRaft or ZooKeeper cluster), `node-2` and `cluster-d` (the identity of another
/// node or cluster), `damaged` (an invalid identity), `begun` and `metadata` (an empty or used
/// metadata log), `cut` (a damaged one), and names of partitions. An empty text is an empty
/// directory.
fn found(words: &str) -> Result<Option<LogDirectoryContentsSummary>, String> {
    let mut contents = LogDirectoryContentsSummary {
        real_path: PathBuf::new(),
        identity: None,
        was_used: false,
        metadata_log: MetadataLogPresenceOnDisk::None,
        partitions: Vec::new(),
    };
    let identity = |version, node, cluster: &str| {
        Some(Ok(MetaProperties {
            version,
            node_id: Some(BrokerId(node)),
            cluster_id: Some(cluster.to_owned()),
            directory_id: Some(Uuid([7; 16])),
            others: Default::default(),
        }))
    };
    for word in words.split(' ').filter(|word| !word.is_empty()) {
        match word {
            "absent" => return Ok(None),
            "unreadable" => return Err("I/O error".to_owned()),
            "lock" => contents.was_used = true,
            "id" => contents.identity = identity(MetaPropertiesVersion::V1, 1, "c"),
            "zk" => contents.identity = identity(MetaPropertiesVersion::V0, 1, "c"),
            "node-2" => contents.identity = identity(MetaPropertiesVersion::V1, 2, "c"),
            "cluster-d" => contents.identity = identity(MetaPropertiesVersion::V1, 1, "d"),
            "damaged" => contents.identity = Some(Err("/a/meta.properties: no version".to_owned())),
            "begun" => contents.metadata_log = MetadataLogPresenceOnDisk::Empty,
            "metadata" => contents.metadata_log = MetadataLogPresenceOnDisk::Used,
            "cut" => {
                contents.metadata_log =
                    MetadataLogPresenceOnDisk::Damaged("it ends at offset 7".to_owned());
            }
            partition => contents.partitions.push(partition.to_owned()),
        }
    }
    Ok(Some(contents))
}

/// Directories `/a`, `/b` and so on, with these contents.
pub fn survey(directories: &[&str]) -> LogDirsScanResult {
    let directory = |(n, words): (usize, &&str)| {
        let path = PathBuf::from(format!("/{}", char::from(b'a' + n as u8)));
        let mut contents = found(words);
        if let Ok(Some(found)) = &mut contents {
            found.real_path.clone_from(&path);
        }
        ScannedLogDir { path, contents }
    };
    LogDirsScanResult {
        node: BrokerId(1),
        directories: directories.iter().enumerate().map(directory).collect(),
        log_dirs: directories.len(),
        metadata_log_dir: None,
    }
}

#[test]
fn a_metadata_log_is_created_only_without_an_earlier_cluster() {
    const USED: &str = "lock id metadata t-0";
    const OTHER: &str = "lock id t-1";
    let new = |metadata, id: Option<&str>| {
        Ok(MetadataLogLocation {
            metadata,
            cluster_id: id.map(str::to_owned),
            is_new: true,
        })
    };
    let existing = |metadata, id: Option<&str>| {
        new(metadata, id).map(|decision| MetadataLogLocation {
            is_new: false,
            ..decision
        })
    };
    let table: &[(&[&str], Result<MetadataLogLocation, &str>)] = &[
        // A first start, also after one that failed, and the result of `kafka-storage format`.
        (&[""], new(0, None)),
        (&["absent", ""], new(0, None)),
        (&["lock", "lock"], new(0, None)),
        (&["", "lock begun"], new(1, None)),
        (&["lock id begun", "lock"], new(0, Some("c"))),
        (&["id", "id"], new(0, Some("c"))),
        (&["unreadable", ""], Err("/a cannot be used: I/O error")),
        // Directories were added, removed or listed in another order.
        (&[USED], existing(0, Some("c"))),
        (&["", USED], existing(1, Some("c"))),
        (&[OTHER, "", USED], existing(2, Some("c"))),
        (&[USED, "unreadable"], existing(0, Some("c"))),
        (&[OTHER], Err("/a has t-1")),
        // A disk is not mounted.
        (&["", OTHER], Err("/a is empty; /b has t-1")),
        (&["lock", "lock id"], Err("/a is empty; /b has no logs")),
        (&["absent", OTHER], Err("/a does not exist; /b has t-1")),
        (
            &["unreadable", OTHER],
            Err("/a cannot be used: I/O error; /b has t-1"),
        ),
        (&["lock begun", OTHER], Err("/b has t-1")),
        // `meta.properties` is missing, damaged, or belongs to another node or cluster.
        (&["lock metadata t-0"], existing(0, None)),
        (
            &["lock metadata t-0", ""],
            Err("the directory with the cluster id may be missing too"),
        ),
        (&["lock metadata t-0", OTHER], existing(0, Some("c"))),
        (&[USED, "lock t-1"], existing(0, Some("c"))),
        (
            &["t-1 u-1 u-2 u-3 u-4"],
            Err("/a has t-1, u-1, u-2 and 2 more, no meta.properties"),
        ),
        (
            &[USED, "damaged t-1"],
            Err("/a/meta.properties: no version"),
        ),
        (
            &["", "node-2 metadata"],
            Err("/b belongs to node 2 of cluster c, not to node 1"),
        ),
        (
            &[USED, "cluster-d"],
            Err("/a belongs to cluster c, /b to cluster d"),
        ),
        (
            &[USED, "id metadata"],
            Err("/a and /b both have a metadata log"),
        ),
        // The metadata log has lost records.
        (&["lock id cut t-0"], Err("is damaged: it ends at offset 7")),
        (
            &["lock id t-1", "id cut"],
            Err("is damaged: it ends at offset 7"),
        ),
        // A ZooKeeper broker has no metadata log, and an identity in every directory.
        (&["lock zk t-0", "lock zk"], new(0, Some("c"))),
        (&["lock zk metadata t-0", ""], existing(0, Some("c"))),
        (&["lock zk t-0", ""], Err("a ZooKeeper broker")),
        (&["lock zk t-0", "unreadable"], Err("a ZooKeeper broker")),
        (
            &["lock zk t-0", OTHER],
            Err("no log directory has the cluster's metadata log"),
        ),
    ];
    for (directories, expected) in table {
        match (survey(directories).decide(), expected) {
            (Ok(decision), Ok(expected)) => assert_eq!(decision, *expected, "{directories:?}"),
            (Err(rejection), Err(expected)) => {
                let text = rejection.to_string();
                assert!(text.contains(expected), "{directories:?}: {text}");
            }
            (decision, _) => panic!("{directories:?}: {decision:?} instead of {expected:?}"),
        }
    }
}

#[test]
fn metadata_log_dir_applies_to_new_metadata_logs() {
    for (directories, metadata, is_new) in [
        (["", "", ""], 2, true),
        (["lock id t-0", "", "id metadata"], 2, false),
        (["lock id metadata t-0", "", ""], 0, false),
        (["zk t-0", "zk", ""], 2, true),
    ] {
        let survey = LogDirsScanResult {
            log_dirs: 2,
            metadata_log_dir: Some(2),
            ..survey(&directories)
        };
        let decision = survey.decide().unwrap();
        assert_eq!((decision.metadata, decision.is_new), (metadata, is_new));
    }
}

#[test]
fn directories_do_not_overlap() {
    let decide = |first: &str, second: &str| {
        let mut survey = survey(&["", ""]);
        for (directory, path) in survey.directories.iter_mut().zip([first, second]) {
            directory.path = path.into();
            directory.contents = Ok(None);
        }
        survey.decide().map_err(|rejection| rejection.to_string())
    };
    assert!(decide("/a", "/a/more").is_ok());
    assert!(decide("/a-1", "/a-1/b").is_ok());
    let text = decide("/a", "/a/./").unwrap_err();
    assert!(text.contains("are the same directory"), "{text}");
    for (first, second) in [("/a", "/a/disk-1"), ("/a/disk-1/logs", "/a")] {
        let text = decide(first, second).unwrap_err();
        assert!(text.contains("its name is that of a partition"), "{text}");
    }
}
