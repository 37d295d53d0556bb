//! Shows: after each mistake of an operator a broker is refused or serves, and when the mistake is undone it has all
//! records again.
//!
//! Each test prints what the broker did. `CHIPLOG_TEST_TARGET=kafka` runs them with Kafka brokers, for which a loss
//! is printed and is no failure.

mod long {
    mod running_backups;

    use std::fs;
    use std::net::TcpListener;
    use std::path::{Path, PathBuf};
    use std::process::Command;
    use std::time::{Duration, Instant};

    use chiplog_tests::cluster::{
        BrokerKind, Cluster, KraftQuorum, KraftQuorumOptions, METADATA_LOG, POLL,
    };
    use chiplog_tests::node::Node;
    use chiplog_tests::raw::end_offset;
    use chiplog_tests::records::{count_missing, write};
    use chiplog_tests::state::{SOON, reach_in_steps};
    use rustix::process::Signal;

    /// The broker that the mistakes concern. Broker 1 is the other one.
    const BROKER: i32 = 2;
    const CONTROLLER: i32 = 101;
    /// The topic with a replica on each broker, which broker 1 leads.
    const SHARED: &str = "shared";
    /// The topic whose only replica is on [`BROKER`].
    const UNREPLICATED: &str = "unreplicated";
    const RECORDS: usize = 10;
    const REGISTRATION_TIMEOUT: &str = "initial.broker.registration.timeout.ms";

    /// What becomes of a broker's start.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum BrokerStartOutcome {
        Serves,
        Exits,
        /// It does neither within the time that the test gives it.
        Waits,
    }

    /// Two brokers with records, of which [`BROKER`] is stopped.
    struct ClusterWithStoppedBroker {
        cluster: Cluster,
        /// The records that each topic must have in the end.
        records: usize,
    }

    #[test]
    fn a_directory_that_is_not_formatted_is_refused() {
        let mut trial = ClusterWithStoppedBroker::start();
        let identity = trial.directory().join("meta.properties");
        let aside = move_aside(&identity);
        trial.assert_start_is_refused("not formatted");
        assert!(!identity.exists());
        fs::rename(aside, identity).expect("it exists");
        trial.assert_nothing_is_lost();
    }

    #[test]
    fn a_directory_of_another_cluster_is_refused() {
        let mut trial = ClusterWithStoppedBroker::start();
        let identity = trial.directory().join("meta.properties");
        let right = fs::read_to_string(&identity).expect("it exists");
        let wrong = right.replace(
            trial.cluster.quorum().cluster_id(),
            "another00000000000000A",
        );
        fs::write(&identity, wrong).expect("it is writable");
        trial.assert_start_is_refused("formatted for another cluster");
        fs::write(&identity, right).expect("it is writable");
        trial.assert_nothing_is_lost();
    }

    #[test]
    fn a_directory_that_is_not_mounted_is_refused() {
        let mut trial = ClusterWithStoppedBroker::start();
        let directory = trial.directory();
        let disk = move_aside(&directory);
        trial.assert_start_is_refused("not mounted");
        put_back(&disk, &directory);
        trial.assert_nothing_is_lost();
    }

    /// The entry points of containers format an empty directory at every start.
    #[test]
    fn a_formatted_mount_point_replicates_and_leaves_the_disk_usable() {
        let mut trial = ClusterWithStoppedBroker::start();
        let directory = trial.directory();
        let disk = move_aside(&directory);
        trial.cluster[BROKER].format_again();
        let outcome = trial.attempt_start("not mounted, and formatted again");
        assert_eq!(outcome, BrokerStartOutcome::Serves);
        trial
            .cluster
            .wait_for_isr(&[1, BROKER], SHARED, 1, &[1, BROKER]);
        trial.cluster[BROKER].stop();
        put_back(&disk, &directory);
        trial.assert_nothing_is_lost();
    }

    #[test]
    fn a_restored_directory_catches_up_and_leaves_the_newer_one_usable() {
        let mut trial = ClusterWithStoppedBroker::start();
        let directory = trial.directory();
        let backup = back_up(&directory);
        trial.write_more_and_create_a_topic();
        let newer = move_aside(&directory);
        put_back(&backup, &directory);
        let outcome = trial.attempt_start("restored from a backup");
        assert_eq!(outcome, BrokerStartOutcome::Serves);
        trial
            .cluster
            .wait_for_isr(&[1, BROKER], SHARED, 1, &[1, BROKER]);
        trial.cluster[BROKER].stop();
        put_back(&newer, &directory);
        trial.assert_nothing_is_lost();
    }

    #[test]
    fn a_restored_last_in_sync_replica_does_not_truncate_its_follower() {
        let mut trial = ClusterWithStoppedBroker::start();
        let newer = trial.restore_as_last_in_sync();
        for _ in 0..2 {
            let outcome = trial.attempt_start("restored as the last in-sync replica");
            if !refuses_backups() {
                trial.cluster.leader_in_sync(SHARED);
                trial.cluster[BROKER].stop();
                break;
            }
            assert_eq!(outcome, BrokerStartOutcome::Exits);
            let output = trial.cluster[BROKER].output();
            assert!(output.contains("of 1 partitions (shared-0)"), "{output}");
        }
        put_back(&newer, &trial.directory());
        trial.assert_nothing_is_lost();
    }

    #[test]
    fn a_restored_last_in_sync_replica_follows_after_an_election() {
        let mut trial = ClusterWithStoppedBroker::start();
        trial.restore_as_last_in_sync();
        let elect =
            format!("leader-election --election-type unclean --topic {SHARED} --partition 0");
        trial.cluster.run(1, &elect).succeeded();
        let outcome = trial.attempt_start("restored, after an election");
        assert_eq!(outcome, BrokerStartOutcome::Serves);
        let cluster = &mut trial.cluster;
        cluster.wait_for_isr(&[1, BROKER], SHARED, 1, &[1, BROKER]);
        cluster[1].stop();
        assert_eq!(count_missing(&cluster[BROKER], SHARED, trial.records), 0);
        if BrokerKind::selected() != BrokerKind::Kafka {
            let output = cluster[BROKER].output();
            assert!(output.contains("unreplicated-0 have no other"), "{output}");
        }
    }

    #[test]
    fn a_quorum_that_was_formatted_again_destroys_nothing() {
        let mut trial = ClusterWithStoppedBroker::start();
        trial.cluster.quorum_mut().kill();
        let right = move_aside(&trial.controller_directory());
        trial.cluster.quorum()[CONTROLLER].format_again();
        trial.run_under_wrong_quorum("a quorum that was formatted again", &right);
    }

    #[test]
    fn a_quorum_that_was_restored_destroys_nothing() {
        let mut trial = ClusterWithStoppedBroker::start();
        let directory = trial.controller_directory();
        trial.cluster.quorum_mut().kill();
        let backup = back_up(&directory);
        trial.cluster.quorum_mut().start_again();
        trial.write_more_and_create_a_topic();
        trial.cluster.quorum_mut().kill();
        let right = move_aside(&directory);
        put_back(&backup, &directory);
        trial.run_under_wrong_quorum("a quorum that was restored from a backup", &right);
    }

    #[test]
    fn logs_return_with_their_quorum_after_another_one_was_joined() {
        let mut trial = ClusterWithStoppedBroker::start();
        let copy = trial.directory().join(METADATA_LOG);
        trial.cluster[1].stop();
        trial.cluster.quorum_mut().kill();
        let right = move_aside(&trial.controller_directory());
        trial.cluster.quorum()[CONTROLLER].format_again();
        trial.cluster.quorum_mut().start_again();
        fs::remove_dir_all(&copy).expect("it exists");
        let outcome = trial.attempt_start("joined a quorum that was formatted again");
        assert_eq!(outcome, BrokerStartOutcome::Serves);
        let create = format!("topics --create --topic {UNREPLICATED}");
        trial.cluster.run(BROKER, &create).succeeded();
        write(&trial.cluster[BROKER], UNREPLICATED, 100..103);
        trial.cluster[BROKER].stop();

        trial.cluster.quorum_mut().kill();
        put_back(&right, &trial.controller_directory());
        trial.cluster.quorum_mut().start_again();
        fs::remove_dir_all(&copy).expect("it exists");
        trial.assert_nothing_is_lost();
    }

    #[test]
    fn wrong_voters_are_refused() {
        let mut trial = ClusterWithStoppedBroker::start();
        let (key, right) = trial.cluster.quorum().address_setting();
        let silent = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let address = silent.local_addr().expect("it is bound");
        trial.cluster[BROKER].set(key, &format!("{CONTROLLER}@{address}"));
        trial.assert_start_is_refused("voters that do not respond");
        let other = KraftQuorum::start(KraftQuorumOptions::default());
        trial.cluster[BROKER].set(key, &other.address_setting().1);
        trial.assert_start_is_refused("the voters of another cluster");
        trial.cluster[BROKER].set(key, &right);
        trial.assert_nothing_is_lost();
    }

    #[test]
    fn a_second_broker_with_the_same_id_is_refused() {
        let mut trial = ClusterWithStoppedBroker::start();
        let setup = trial.cluster.setup(1, BrokerKind::selected());
        let second = Node::try_start_with(setup.set(REGISTRATION_TIMEOUT, "30000"));
        let failed = second.expect_err("the second broker is refused");
        report(
            "an id used twice",
            BrokerStartOutcome::Exits,
            &failed.output,
        );
        assert_eq!(count_missing(&trial.cluster[1], SHARED, RECORDS), 0);
        trial.assert_nothing_is_lost();
    }

    #[test]
    fn a_topic_that_was_created_again_has_none_of_its_old_records() {
        let mut trial = ClusterWithStoppedBroker::start();
        let create = format!("topics --create --topic {SHARED} --replica-assignment 1:{BROKER}");
        for command in [format!("topics --delete --topic {SHARED}"), create] {
            trial.cluster.run(1, &command).succeeded();
        }
        // A Kafka broker responds before it knows of the deletion.
        trial
            .cluster
            .run(1, "topics --create --topic marker")
            .succeeded();
        trial
            .cluster
            .wait_until_says(1, "the last topic exists", |it| {
                it.first_of("marker").is_some()
            });
        write(&trial.cluster[1], SHARED, 100..103);
        let outcome = trial.attempt_start("a topic deleted and created again");
        assert_eq!(outcome, BrokerStartOutcome::Serves);
        let cluster = &mut trial.cluster;
        cluster.wait_for_isr(&[1, BROKER], SHARED, 1, &[1, BROKER]);
        cluster[1].stop();
        let missing = count_missing(&cluster[BROKER], SHARED, RECORDS);
        assert_eq!(missing, RECORDS, "no old record is served");
        assert_eq!(end_offset(&mut cluster[BROKER].connect(), SHARED), 4);
    }

    impl ClusterWithStoppedBroker {
        fn start() -> ClusterWithStoppedBroker {
            let brokers = BrokerKind::selected().with_ids([1, BROKER]);
            let options = crate::kraft::under(KraftQuorumOptions::default(), brokers);
            let mut cluster = Cluster::start(options);
            for (topic, replicas) in [(SHARED, &[1, BROKER][..]), (UNREPLICATED, &[BROKER])] {
                cluster.create_topic_on(topic, replicas, 1);
                write(&cluster[replicas[0]], topic, 0..RECORDS);
            }
            cluster[BROKER].stop();
            ClusterWithStoppedBroker {
                cluster,
                records: RECORDS,
            }
        }

        fn directory(&self) -> PathBuf {
            self.cluster[BROKER].log_directory()
        }

        fn controller_directory(&self) -> PathBuf {
            self.cluster.quorum()[CONTROLLER].log_directory()
        }

        /// Runs the broker for changes that a backup from before does not have.
        fn write_more_and_create_a_topic(&mut self) {
            self.cluster[BROKER].start_again();
            self.write_more_while_running();
            self.cluster[BROKER].stop();
        }

        fn write_more_while_running(&mut self) {
            self.cluster.create_topic_on("later", &[BROKER], 1);
            self.records = 2 * RECORDS;
            write(&self.cluster[BROKER], "later", 0..self.records);
            for topic in [SHARED, UNREPLICATED] {
                let leader = self.cluster.leader_in_sync(topic);
                write(&self.cluster[leader], topic, RECORDS..self.records);
            }
        }

        /// Lets the broker stop last, and replaces its directory with a backup from an earlier run. Broker 1 runs
        /// again. Returns the newer directory.
        fn restore_as_last_in_sync(&mut self) -> PathBuf {
            let directory = self.directory();
            let backup = back_up(&directory);
            self.write_more_and_create_a_topic();
            let cluster = &mut self.cluster;
            cluster[BROKER].start_again();
            cluster.leader_in_sync(SHARED);
            cluster[1].stop();
            cluster.wait_for_isr(&[BROKER], SHARED, BROKER, &[BROKER]);
            cluster[BROKER].stop();
            let newer = move_aside(&directory);
            put_back(&backup, &directory);
            cluster[1].start_again();
            newer
        }

        /// Broker 1 meets the wrong quorum while it runs, and the other one at its start. Then the controller gets
        /// its `right` directory back.
        fn run_under_wrong_quorum(mut self, mistake: &str, right: &Path) {
            let known_bytes = self.cluster[1].output().len();
            self.cluster.quorum_mut().start_again();
            let started = self.attempt_start(mistake);
            let outcome = match self.cluster[1].is_running() {
                true => BrokerStartOutcome::Serves,
                false => BrokerStartOutcome::Exits,
            };
            let output = self.cluster[1].output();
            report(
                "the broker that was running",
                outcome,
                &output[known_bytes..],
            );
            if BrokerKind::selected() == BrokerKind::Chiplog {
                assert_ne!(started, BrokerStartOutcome::Serves);
                assert_eq!(outcome, BrokerStartOutcome::Serves);
            }
            self.cluster.stop_all_by(Signal::KILL);
            self.cluster.quorum_mut().kill();
            put_back(right, &self.controller_directory());
            self.cluster.quorum_mut().start_again();
            self.assert_nothing_is_lost();
        }

        fn assert_start_is_refused(&mut self, mistake: &str) {
            assert_eq!(self.attempt_start(mistake), BrokerStartOutcome::Exits);
        }

        fn attempt_start(&mut self, mistake: &str) -> BrokerStartOutcome {
            let broker = &mut self.cluster[BROKER];
            let known_bytes = broker.output().len();
            broker.set(REGISTRATION_TIMEOUT, "30000");
            let outcome = observe_start(broker, 2 * SOON);
            broker.set(REGISTRATION_TIMEOUT, "150000");
            report(mistake, outcome, &broker.output()[known_bytes..]);
            outcome
        }

        /// Starts the brokers that do not run, and reads all topics at [`BROKER`] alone.
        fn assert_nothing_is_lost(&mut self) {
            let may_lose = BrokerKind::selected() == BrokerKind::Kafka;
            for id in [1, BROKER] {
                let broker = &mut self.cluster[id];
                if !broker.is_running() {
                    let outcome = observe_start(broker, 3 * SOON);
                    if outcome != BrokerStartOutcome::Serves {
                        assert!(may_lose, "broker {id}: {outcome:?}");
                        return report("after it was undone", outcome, &broker.output());
                    }
                }
            }
            self.cluster.leader_in_sync(SHARED);
            self.cluster[1].stop();
            let broker = &self.cluster[BROKER];
            let described = broker.describe().expect("the broker responds");
            let later = (self.records > RECORDS).then_some("later");
            for topic in [SHARED, UNREPLICATED].into_iter().chain(later) {
                assert!(described.first_of(topic).is_some(), "{topic} exists");
                let missing = count_missing(broker, topic, self.records);
                println!(
                    "after it was undone, {topic} lacks {missing} of {} records",
                    self.records
                );
                assert!(missing == 0 || may_lose, "{topic} lacks {missing} records");
            }
        }
    }

    /// Kafka's broker does not look for them, and chiplog's controller compares the logs instead.
    fn refuses_backups() -> bool {
        let is_compared =
            KraftQuorumOptions::selected().is_some_and(|it| it.kinds == [BrokerKind::Chiplog]);
        BrokerKind::selected() == BrokerKind::Chiplog && !is_compared
    }

    fn observe_start(broker: &mut Node, patience: Duration) -> BrokerStartOutcome {
        let begin = Instant::now();
        broker.spawn_again();
        reach_in_steps(POLL, "the start has an outcome", Duration::MAX, || {
            let brokers = broker.describe().map_or(0, |it| it.brokers.len());
            match (broker.is_running(), brokers) {
                (false, _) => Some(BrokerStartOutcome::Exits),
                (true, 0) => (begin.elapsed() > patience).then_some(BrokerStartOutcome::Waits),
                (true, _) => Some(BrokerStartOutcome::Serves),
            }
        })
    }

    /// Prints an outcome with the last lines of the log that are not of a stack trace.
    fn report(mistake: &str, outcome: BrokerStartOutcome, log: &str) {
        println!("{:?}, {mistake}: {outcome:?}", BrokerKind::selected());
        let lines: Vec<_> = log.lines().filter(|it| !it.starts_with('\t')).collect();
        for line in &lines[lines.len().saturating_sub(4)..] {
            println!("    {line}");
        }
    }

    /// Returns the new path. In the place of a directory an empty one remains, like a mount point.
    fn move_aside(path: &Path) -> PathBuf {
        let aside = path.with_extension("aside");
        fs::rename(path, &aside).expect("it exists");
        if aside.is_dir() {
            fs::create_dir(path).expect("the parent is writable");
        }
        aside
    }

    /// Replaces `directory` and all that it has.
    fn put_back(saved: &Path, directory: &Path) {
        fs::remove_dir_all(directory).expect("no process uses it");
        fs::rename(saved, directory).expect("it exists");
    }

    fn back_up(directory: &Path) -> PathBuf {
        let backup = directory.with_extension("backup");
        let status = Command::new("cp")
            .arg("-a")
            .arg(directory)
            .arg(&backup)
            .status();
        assert!(status.expect("cp can be started").success());
        backup
    }
}
