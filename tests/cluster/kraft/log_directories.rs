//! Shows: under a controller a log moves to another directory, and a leader that cannot write its log hands the
//! partition over and can lead it again later.

mod long {
    use std::io;

    use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions, KraftQuorumOptions, POLL};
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
        let request = Body::new().i32(1).string(&target).i32(1).string(TOPIC);
        let request = request.i32(1).i32(0);
        let mut client = cluster[1].connect();
        let mut response = client.ask(ALTER_REPLICA_LOG_DIRS, 1, &request);
        response.i32(); // throttle time
        response.i32(); // topics
        response.string(); // name
        response.i64(); // partitions, index
        assert_eq!(response.i16(), 0);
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
