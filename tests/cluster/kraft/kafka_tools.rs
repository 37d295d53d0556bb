//! Shows: `kafka-dump-log` and `kafka-metadata-shell` read the log and the snapshots that chiplog's voters write, and
//! `kafka-metadata-quorum` and `kafka-features` work through combined nodes. Changes of the voters with Kafka's tool
//! are in `controller_listener`.

mod long {
    use std::fs;
    use std::path::{Path, PathBuf};

    use chiplog_tests::cluster::{
        BrokerKind, Cluster, KraftQuorumOptions, KraftRoles, KraftVoterSource, METADATA_LOG, POLL,
    };
    use chiplog_tests::java::{self, Tool};
    use chiplog_tests::state::{SOON, reach_in_steps};
    use rustix::process::Signal;

    use crate::ask;
    use crate::kraft::start_replicated;

    #[test]
    fn tools_read_a_static_quorum() {
        assert_tools_read(KraftVoterSource::Static);
    }

    #[test]
    fn tools_read_a_dynamic_quorum() {
        assert_tools_read(KraftVoterSource::Dynamic);
    }

    fn assert_tools_read(voters: KraftVoterSource) {
        let quorum = KraftQuorumOptions {
            properties: "metadata.log.max.record.bytes.between.snapshots=4096\n".into(),
            ..KraftQuorumOptions::three_of_chiplog(KraftRoles::Combined, voters)
        };
        let mut cluster = start_replicated(quorum, [BrokerKind::Chiplog; 3]);
        for command in [
            "topics --create --topic orders --replica-assignment 3:1:2 --config retention.ms=777000",
            "configs --alter --client c --add-config producer_byte_rate=1000",
            "configs --alter --user u --add-config SCRAM-SHA-256=[password=secret]",
            "topics --create --topic large --partitions 100",
        ] {
            cluster.run(1, command).succeeded();
        }
        let active = cluster.active_controller();
        assert_quorum_is_described(&cluster, active);

        let log = cluster[active].log_directory().join(METADATA_LOG);
        let snapshot = reach_in_steps(POLL, "a snapshot has all topics", SOON, || {
            newest_snapshot(&log).filter(|it| dump(it).contains(r#""name":"large""#))
        });
        // The shell locks the log directory.
        cluster.stop_all_by(Signal::KILL);
        for file in [log.join("00000000000000000000.log"), snapshot] {
            assert_is_dumped(&file, voters);
            let table = [
                ("ls /image/topics/byName", "large\norders\n"),
                ("ls /image/cluster/brokers", "1\n2\n3\n"),
                ("cat /image/topics/byName/orders/0", "replicas=[3, 1, 2]"),
                ("cat /image/configs/TOPIC:orders/retention.ms", "777000"),
                ("cat /image/features/metadataVersion", "3.9-IV0"),
            ];
            let outputs = java::run_metadata_shell(&file, &table.map(|it| it.0));
            for ((command, expected), printed) in table.into_iter().zip(outputs) {
                assert!(printed.contains(expected), "{file:?} {command}: {printed}");
            }
        }
    }

    fn assert_quorum_is_described(cluster: &Cluster, active: i32) {
        let follower = &cluster[active % 3 + 1];
        let status = ask(Tool::MetadataQuorum, follower, &["describe", "--status"]);
        let leader = status.lines().find_map(|it| it.strip_prefix("LeaderId:"));
        assert_eq!(
            leader.map(str::trim),
            Some(&*active.to_string()),
            "{status}"
        );
        let arguments = ["describe", "--replication", "--human-readable"];
        let table = ask(Tool::MetadataQuorum, follower, &arguments);
        let counts = ["Leader", "Follower", "Observer"].map(|it| table.matches(it).count());
        assert_eq!(counts, [1, 2, 0], "{table}");
        let features = ask(Tool::Features, follower, &["describe"]);
        let finalized = "FinalizedVersionLevel: 3.9-IV0";
        assert!(features.contains(finalized), "{features}");
        let arguments = ["upgrade", "--metadata", "3.9", "--dry-run"];
        let checked = ask(Tool::Features, follower, &arguments);
        assert!(checked.contains("can be upgraded to 21"), "{checked}");
    }

    fn assert_is_dumped(file: &Path, voters: KraftVoterSource) {
        let dumped = dump(file);
        let control: &[&str] = match file.extension().is_some_and(|it| it == "log") {
            true => &["LEADER_CHANGE"],
            false => &["SnapshotHeader", "SnapshotFooter"],
        };
        let records = [
            "FEATURE_LEVEL_RECORD",
            "REGISTER_CONTROLLER_RECORD",
            "REGISTER_BROKER_RECORD",
            "PARTITION_RECORD",
            "CONFIG_RECORD",
            "CLIENT_QUOTA_RECORD",
            "USER_SCRAM_CREDENTIAL_RECORD",
        ];
        for expected in control.iter().chain(&records) {
            assert!(dumped.contains(expected), "{expected}: {dumped}");
        }
        for sign in ["isvalid: false", "Error at", "invalid bytes"] {
            assert!(!dumped.contains(sign), "{sign}: {dumped}");
        }
        let is_dynamic = voters == KraftVoterSource::Dynamic;
        assert_eq!(dumped.contains("KRaftVoters"), is_dynamic, "{dumped}");
    }

    fn dump(file: &Path) -> String {
        let file = file.display().to_string();
        let arguments = ["--cluster-metadata-decoder", "--files", &file];
        let dumped = java::run(Tool::DumpLog, &arguments);
        assert_eq!(dumped.errors, "");
        dumped.succeeded()
    }

    fn newest_snapshot(log: &Path) -> Option<PathBuf> {
        let files = fs::read_dir(log).expect("the log exists").flatten();
        let paths = files.map(|it| it.path());
        paths
            .filter(|it| it.extension().is_some_and(|it| it == "checkpoint"))
            .max()
    }
}
