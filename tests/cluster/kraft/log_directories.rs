//! Shows: under a controller a log moves to another directory, and a leader that cannot write its log hands the
//! partition over and can lead it again later. A broker says which logs it has lost, and has their records when they
//! are back.

mod long {
    use std::{fs, io};

    use chiplog_tests::cluster::{
        BrokerKind, Cluster, ClusterOptions, KraftQuorumOptions, METADATA_LOG, POLL,
    };
    use chiplog_tests::raw::{Body, batch, produce_to};
    use chiplog_tests::records::{count_missing, write};
    use chiplog_tests::state::{SOON, reach_in_steps};
    use rustix::process::{Pid, Resource, Rlimit, prlimit};

    const ALTER_REPLICA_LOG_DIRS: i16 = 34;
    const TOPIC: &str = "t";

    /// Starts chiplog brokers with two log directories, and creates a topic with five records that broker 1 leads.
    fn start(ids: &[i32]) -> Cluster {
        let brokers = BrokerKind::Chiplog.with_ids(ids.iter().copied());
        let cluster = Cluster::start(ClusterOptions {
            settings: &[
                ("log.dirs", "{directory}/data,{directory}/more-data"),
                ("replica.lag.time.max.ms", "4000"),
            ],
            ..crate::kraft::under(KraftQuorumOptions::default(), brokers)
        });
        cluster.create_topic_on(TOPIC, ids, 1);
        write(&cluster[1], TOPIC, 0..5);
        cluster
    }

    #[test]
    fn a_log_moves_to_another_directory_and_leads_without_the_first() {
        let mut cluster = start(&[1]);
        let (first, before) = (cluster[1].log_directory(), cluster.log(1, "t-0"));
        let target = match before.starts_with(&first) {
            true => first.with_file_name("more-data"),
            false => first,
        };
        let (after, target) = (target.join("t-0"), target.display().to_string());
        begin_move(&cluster, TOPIC, &target);
        write(&cluster[1], TOPIC, 5..10);
        // The copy replaces the log only when the controller has recorded its directory.
        reach_in_steps(POLL, "the log is moved", SOON, || {
            (after.exists() && !before.exists()).then_some(())
        });
        write(&cluster[1], TOPIC, 10..15);

        cluster[1].stop();
        cluster[1].set("log.dirs", &target);
        cluster[1].start_again();
        assert_eq!(count_missing(&cluster[1], TOPIC, 15), 0);
    }

    /// Asks broker 1 to move partition 0 of a topic to a directory.
    fn begin_move(cluster: &Cluster, topic: &str, target: &str) {
        let request = Body::new().i32(1).string(target).i32(1).string(topic);
        let request = request.i32(1).i32(0);
        let mut client = cluster[1].connect();
        let mut response = client.ask(ALTER_REPLICA_LOG_DIRS, 1, &request);
        response.i32(); // throttle time
        response.i32(); // topics
        response.string(); // name
        response.i64(); // partitions, index
        assert_eq!(response.i16(), 0);
    }

    fn assert_has_no_leader(cluster: &Cluster) {
        let described = cluster[1].describe().expect("the broker responds");
        assert!(described.first_of(TOPIC).is_some());
        assert_eq!(described.leader(TOPIC, 0), None);
    }

    #[test]
    fn a_dropped_directory_is_reported_and_returns_with_its_records() {
        let mut cluster = start(&[1, 2]);
        cluster.create_topic_on("alone", &[1], 1);
        write(&cluster[1], "alone", 0..5);
        let first = cluster[1].log_directory();
        let second = first.with_file_name("more-data");
        for topic in [TOPIC, "alone"] {
            begin_move(&cluster, topic, &second.display().to_string());
            let name = format!("{topic}-0");
            reach_in_steps(POLL, "the log is moved", SOON, || {
                second.join(&name).exists().then_some(())
            });
        }
        cluster[2].stop();
        cluster.wait_for_isr(&[1], TOPIC, 1, &[1]);
        cluster[1].stop();
        cluster[1].start_again_with("log.dirs", &first.display().to_string());
        cluster[1].wait_for_line(&["alone-0", "no longer has", "records are lost"]);
        cluster[1].wait_for_line(&["t-0", "Start the broker with that directory"]);
        assert_has_no_leader(&cluster);

        cluster[1].stop();
        let segment = first.join(METADATA_LOG).join("00000000000000000000.log");
        let mut bytes = fs::read(&segment).expect("it exists");
        bytes[400..416].fill(0x55);
        fs::write(segment, bytes).expect("it is writable");
        let both = format!("{},{}", first.display(), second.display());
        cluster[1].start_again_with("log.dirs", &both);
        cluster[1].wait_for_line(&["t-0", "removed the one without records"]);
        for topic in [TOPIC, "alone"] {
            assert_eq!(count_missing(&cluster[1], topic, 5), 0, "{topic}");
        }
    }

    #[test]
    fn a_deleted_log_of_the_last_in_sync_replica_costs_no_records() {
        let mut cluster = start(&[1, 2]);
        cluster.create_topic_on("new", &[1, 2], 1);
        cluster[2].stop();
        cluster.wait_for_isr(&[1], TOPIC, 1, &[1]);
        cluster[1].stop();
        // Without records it is like a log that the broker has not created before a crash.
        for partition in ["t-0", "new-0"] {
            fs::remove_dir_all(cluster.log(1, partition)).expect("it exists");
        }
        cluster[1].start_again();
        cluster[1].wait_for_line(&["t-0", "has lost its log"]);
        cluster.wait_for_isr(&[1], "new", 1, &[1]);
        assert_has_no_leader(&cluster);
        cluster[1].stop();
        cluster[1].start_again();
        cluster[2].start_again();
        assert_has_no_leader(&cluster);

        let elect = "leader-election --election-type unclean --topic t --partition 0";
        cluster.run(2, elect).succeeded();
        cluster.wait_for_isr(&[1, 2], TOPIC, 2, &[1, 2]);
        cluster[2].stop();
        assert_eq!(count_missing(&cluster[1], TOPIC, 5), 0);
    }

    #[test]
    fn a_deleted_log_is_not_elected_beside_damaged_checkpoints() {
        let mut cluster = start(&[1, 2]);
        cluster[2].stop();
        cluster.wait_for_isr(&[1], TOPIC, 1, &[1]);
        cluster[1].stop();
        let log = cluster.log(1, "t-0");
        fs::remove_dir_all(&log).expect("it exists");
        for name in ["recovery-point", "replication"] {
            let checkpoint = log.with_file_name(format!("{name}-offset-checkpoint"));
            fs::write(checkpoint, "damaged").expect("it is writable");
        }
        cluster[1].start_again();
        cluster[1].wait_for_line(&["t-0", "is unreadable"]);
        assert_has_no_leader(&cluster);
    }

    #[test]
    fn an_unwritable_leader_hands_over_and_can_lead_again() -> io::Result<()> {
        const FILE_BYTES_MAX: usize = 2 << 20;
        let mut cluster = start(&[1, 2]);
        // Only the partition's segment is larger than the limit.
        let filler = vec![0_u8; FILE_BYTES_MAX / 4];
        for _ in 0..5 {
            cluster.produce(1, TOPIC, &[filler.as_slice()]);
        }
        cluster.wait_for_isr(&[1, 2], TOPIC, 1, &[1, 2]);
        let process = i32::try_from(cluster[1].process_id()).expect("process ids are small");
        let limit_files = |current: Option<u64>| {
            let maximum = None;
            let limit = Rlimit { current, maximum };
            prlimit(Pid::from_raw(process), Resource::Fsize, limit)
        };

        limit_files(Some(FILE_BYTES_MAX as u64))?;
        let (mut client, records) = (cluster[1].connect(), batch(&[b"rejected"]));
        reach_in_steps(POLL, "broker 2 leads", 2 * SOON, || {
            let (error, _) = produce_to(&mut client, TOPIC, &records).expect("the broker responds");
            assert_ne!(error, 0, "nothing can be written");
            (cluster[2].describe()?.leader(TOPIC, 0) == Some(2)).then_some(())
        });
        write(&cluster[2], TOPIC, 5..10);
        cluster.wait_for_isr(&[1, 2], TOPIC, 2, &[2]);

        limit_files(None)?;
        cluster.wait_for_isr(&[1, 2], TOPIC, 2, &[1, 2]);
        cluster[2].stop();
        assert_eq!(count_missing(&cluster[1], TOPIC, 10), 0);
        Ok(())
    }
}
