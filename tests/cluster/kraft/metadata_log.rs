//! Shows: a broker's copy of the metadata log has the controller's bytes, also if it begins with a snapshot, and a
//! Kafka broker starts from that copy and from the snapshots that chiplog has written.

mod long {
    use std::collections::BTreeSet;
    use std::ffi::OsString;
    use std::fs;
    use std::path::Path;

    use chiplog_tests::cluster::{
        BrokerKind, Cluster, KraftQuorumOptions, KraftVoterSource, METADATA_LOG, POLL,
        stored_batches,
    };
    use chiplog_tests::java::{Tool, run};
    use chiplog_tests::records::{count_missing, write};
    use chiplog_tests::state::{SOON, reach_in_steps};

    const SNAPSHOT_AFTER_BYTES: &str = "metadata.log.max.record.bytes.between.snapshots";
    /// The snapshot with which a dynamic quorum is formatted.
    const BOOTSTRAP_SNAPSHOT: &str = "00000000000000000000-0000000000.checkpoint";

    #[test]
    fn a_new_broker_starts_from_a_snapshot_of_kafka_3() {
        assert_snapshots_are_exchanged(KraftQuorumOptions::default());
    }

    #[test]
    fn a_new_broker_starts_from_a_snapshot_with_voters_of_kafka_4() {
        assert_snapshots_are_exchanged(KraftQuorumOptions::three_dynamic_of_kafka_4());
    }

    fn assert_snapshots_are_exchanged(mut quorum: KraftQuorumOptions) {
        let is_dynamic = quorum.voters == KraftVoterSource::Dynamic;
        quorum.properties = format!("{SNAPSHOT_AFTER_BYTES}=4096\n");
        let first = BrokerKind::Chiplog.with_ids([1]);
        let mut cluster = Cluster::start(crate::kraft::under(quorum, first));
        let create_many = |cluster: &Cluster, topic: &str| {
            let create = format!("topics --create --topic {topic} --partitions 100");
            cluster.run(1, &create).succeeded();
        };
        create_many(&cluster, "early");
        let original = cluster.quorum().metadata_log(cluster.quorum().active());
        wait_for_snapshot_after(&original, &BTreeSet::new());

        cluster.add(vec![(2, cluster.setup(2, BrokerKind::Chiplog))]);
        let copy = cluster[2].log_directory().join(METADATA_LOG);
        let fetched = snapshots(&copy);
        assert_eq!(fetched.len(), 1, "the broker has fetched one snapshot");
        for name in &fetched {
            let [copied, written] = [&copy, &original].map(|log| fs::read(log.join(name)));
            assert!(copied.expect("it exists") == written.expect("it exists"));
        }
        cluster.assert_metadata_logs_are_equal();
        assert_ne!(stored_batches(&copy)[0], stored_batches(&original)[0]);

        cluster[2].stop();
        cluster[2].set(SNAPSHOT_AFTER_BYTES, "4096");
        cluster[2].start_again();
        cluster.create_topic_on("t", &[2], 1);
        write(&cluster[2], "t", 0..3);
        create_many(&cluster, "late");
        let own = copy.join(wait_for_snapshot_after(&copy, &fetched));
        let own = own.display().to_string();
        let dump = ["--cluster-metadata-decoder", "--files", own.as_str()];
        let dumped = run(Tool::DumpLog, &dump).succeeded();
        assert!(dumped.contains(r#""name":"early""#), "{dumped}");
        assert_eq!(dumped.contains("KRaftVoters"), is_dynamic, "{dumped}");

        for kind in [BrokerKind::Chiplog, BrokerKind::Kafka, BrokerKind::Chiplog] {
            cluster[2].stop();
            cluster.replace(2, kind);
            cluster.wait_until_all_say("all topics are known", |it| it.partitions.len() == 201);
            assert_eq!(count_missing(&cluster[2], "t", 3), 0, "{kind:?}");
            cluster.assert_metadata_logs_are_equal();
        }
    }

    /// Returns the name of a snapshot that is not `known`.
    fn wait_for_snapshot_after(log: &Path, known: &BTreeSet<OsString>) -> OsString {
        reach_in_steps(POLL, "a snapshot is written", SOON, || {
            snapshots(log).difference(known).next().cloned()
        })
    }

    fn snapshots(log: &Path) -> BTreeSet<OsString> {
        let files = fs::read_dir(log).expect("the log exists").flatten();
        let names = files.map(|file| file.file_name());
        let is_snapshot = |name: &OsString| {
            name.to_string_lossy().ends_with(".checkpoint") && name != BOOTSTRAP_SNAPSHOT
        };
        names.filter(is_snapshot).collect()
    }
}
