//! Shows: if the active controller is killed while it has appended a creation, a deletion or a reassignment and not
//! committed it, no broker acts on that record, and the request is completed by the next controller.
//!
//! The other two controllers are paused, so that the record cannot be committed. Brokers copy it nevertheless, and
//! have to truncate it unless a paused controller had a fetch waiting.

mod long {
    use std::path::Path;
    use std::thread;

    use chiplog_tests::batch::FetchedBatch;
    use chiplog_tests::cluster::{
        BrokerKind, Cluster, KraftQuorumOptions, METADATA_LOG, POLL, stored_batches,
    };
    use chiplog_tests::command_line::chiplog;
    use chiplog_tests::node::ClusterDescription;
    use chiplog_tests::records::{count_missing, write};
    use chiplog_tests::state::{SOON, reach_in_steps};
    use rustix::process::Signal;

    /// The size of a batch with the NoOpRecord that an idle controller appends.
    const NO_OP_BATCH_BYTES: usize = 72;
    const RECORDS: usize = 10;

    #[test]
    fn the_next_controller_of_kafka_3_completes_the_requests() {
        assert_requests_are_completed(KraftQuorumOptions {
            controllers: 3,
            ..KraftQuorumOptions::default()
        });
    }

    #[test]
    fn the_next_controller_of_kafka_4_completes_the_requests() {
        assert_requests_are_completed(KraftQuorumOptions::three_dynamic_of_kafka_4());
    }

    #[test]
    fn the_next_controller_of_chiplog_completes_the_requests() {
        assert_requests_are_completed(KraftQuorumOptions {
            kinds: vec![BrokerKind::Chiplog],
            controllers: 3,
            ..KraftQuorumOptions::default()
        });
    }

    fn assert_requests_are_completed(mut quorum: KraftQuorumOptions) {
        // A leader resigns after 1.5 times this without its followers, and must append the record before.
        quorum.properties = "controller.quorum.fetch.timeout.ms=10000\n\
                             broker.session.timeout.ms=60000\n"
            .into();
        if quorum.kinds.contains(&BrokerKind::Chiplog) {
            // It appends one change at a time, so the request would wait behind an uncommitted NoOpRecord.
            quorum.properties += "metadata.max.idle.interval.ms=0\n";
        }
        let mut cluster = crate::kraft::start_replicated(quorum, [BrokerKind::selected(); 3]);
        cluster.create_topic_on("deleted", &[1, 2, 3], 2);
        cluster.create_topic_on("moved", &[1, 2], 2);
        write(&cluster[1], "moved", 0..RECORDS);
        let logs = [1, 2, 3].map(|id| cluster.log(id, "deleted-0"));

        let create = "topics --create --topic created --replica-assignment 2:3:1";
        kill_during(&mut cluster, create, |it| it.first_of("created").is_some());
        let leader = cluster.leader_in_sync("created");
        write(&cluster[leader], "created", 0..RECORDS);

        let delete = "topics --delete --topic deleted";
        kill_during(&mut cluster, delete, |it| it.first_of("deleted").is_none());
        reach_in_steps(POLL, "the logs are deleted", SOON, || {
            logs.iter().all(|log| !log.exists()).then_some(())
        });

        let plan = cluster[1].log_directory().with_file_name("plan.json");
        let moved = r#"{"topic":"moved","partition":0,"replicas":[3,2]}"#;
        let json = format!(r#"{{"version":1,"partitions":[{moved}]}}"#);
        std::fs::write(&plan, json).expect("the directory is writable");
        let reassign = format!(
            "reassign-partitions --execute --reassignment-json-file {}",
            plan.display()
        );
        kill_during(&mut cluster, &reassign, |described| {
            let partition = described.first_of("moved");
            partition.is_some_and(|it| it.replicas.contains(&3))
        });
        cluster.wait_for_isr(&[1, 2, 3], "moved", 3, &[2, 3]);
        assert_eq!(count_missing(&cluster[3], "moved", RECORDS), 0);
    }

    /// Runs a tool of chiplog, and kills the active controller when all brokers have its uncommitted record. Returns
    /// when all brokers say that the change `is_applied`, and all controllers run again.
    fn kill_during(
        cluster: &mut Cluster,
        command: &str,
        is_applied: fn(&ClusterDescription) -> bool,
    ) {
        cluster.assert_metadata_logs_are_equal();
        let active = cluster.quorum().active();
        let mut followers = cluster.quorum().ids();
        followers.retain(|id| *id != active);
        let before = last_change(&cluster.quorum().metadata_log(active));
        let line = format!("{command} --bootstrap-server {}", cluster.bootstrap());
        let words: Vec<_> = line.split(' ').collect();
        thread::scope(|scope| {
            followers
                .iter()
                .for_each(|id| cluster.quorum()[*id].pause());
            // The repeated request may meet its first attempt, so only the cluster's state tells the outcome.
            scope.spawn(|| println!("{command}: {:?}", chiplog(&words)));
            for broker in cluster.brokers() {
                let copy = broker.log_directory().join(METADATA_LOG);
                reach_in_steps(POLL, "a broker has copied the record", SOON, || {
                    (last_change(&copy) > before).then_some(())
                });
            }
            for broker in cluster.brokers() {
                let described = broker.describe().expect("the broker responds");
                assert!(!is_applied(&described), "{command}: {described:?}");
            }
            cluster.quorum_mut()[active].kill();
            for id in &followers {
                cluster.quorum()[*id].signal(Signal::CONT);
            }
        });
        cluster.wait_until_all_say(command, is_applied);
        start_killed_controller(cluster);
        cluster.assert_metadata_logs_are_equal();
    }

    /// Returns when its registration is committed. Otherwise the next request could wait behind that record.
    fn start_killed_controller(cluster: &mut Cluster) {
        let copy = cluster[1].log_directory().join(METADATA_LOG);
        let before = last_change(&copy);
        cluster.quorum_mut().start_again();
        let listener = b"CONTROLLER";
        let offset = reach_in_steps(POLL, "the controller has registered", SOON, || {
            let mut batches = stored_batches(&copy);
            batches.retain(|it| it.windows(listener.len()).any(|it| it == listener));
            let bytes = batches.concat();
            let changes = FetchedBatch::all(&bytes).filter(|it| !it.is_control());
            changes
                .map(|it| it.base_offset())
                .find(|it| Some(*it) > before)
        });
        // The response to a later change shows that.
        cluster.create_topic_on(&format!("after-{offset}"), &[1], 1);
    }

    /// The offset of the last batch that changes metadata.
    fn last_change(log: &Path) -> Option<i64> {
        let bytes = stored_batches(log).concat();
        let changes = FetchedBatch::all(&bytes)
            .filter(|batch| !batch.is_control() && batch.size() > NO_OP_BATCH_BYTES);
        changes.map(|batch| batch.base_offset()).max()
    }
}
