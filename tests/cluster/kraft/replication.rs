//! Shows: three brokers under a controller lose no record of idempotent and transactional producers while one is
//! stopped and another is killed, a stopped leader stores exactly what it acknowledges, and a failed log directory
//! gives up its leaderships.

use chiplog_tests::cluster::{BrokerKind, KraftQuorumOptions};
use chiplog_tests::load::{Acks, Load, LoadOptions, LoadPace};

#[test]
fn stops_and_kills_lose_no_record() {
    let kinds = [BrokerKind::selected(); 3];
    let mut cluster = super::start_replicated(KraftQuorumOptions::default(), kinds);
    let options = LoadOptions {
        acks: Acks::All,
        short_timeouts: false,
        frequent_metadata: false,
        consumer_group: false,
        copiers: None,
        streams: false,
    };
    let mut load = Load::start_with(&cluster, options, LoadPace::of_this_check(), &[]);
    let stopped = load.measure(|| {
        cluster[1].stop();
        cluster.wait_until_gone(1);
        cluster[1].start_again();
        cluster.wait_until_settled();
    });
    let killed = load.measure(|| {
        cluster[2].kill();
        cluster[2].start_again();
        cluster.wait_until_settled();
    });
    println!("stopped: {stopped}\nkilled: {killed}");
    load.finish(&cluster);
    cluster.assert_metadata_logs_are_equal();
}

mod long {
    use std::{fs, thread};

    use chiplog_tests::cluster::{Cluster, ClusterOptions};
    use chiplog_tests::raw::{Connection, PRODUCE, batch, end_offset, produce};
    use chiplog_tests::records::{count_missing, write};

    use super::*;

    #[test]
    fn a_stopped_leader_stores_exactly_what_it_acknowledges() {
        assert_stop_stores_what_is_acknowledged(true);
    }

    #[test]
    fn a_leader_that_stops_without_a_controller_leaves_its_records_to_the_follower() {
        assert_stop_stores_what_is_acknowledged(false);
    }

    fn assert_stop_stores_what_is_acknowledged(has_controller: bool) {
        const TOPICS: [(&str, i16); 2] = [("leader", 1), ("all", -1)];
        let brokers = vec![(1, BrokerKind::selected()), (2, BrokerKind::selected())];
        let mut cluster = Cluster::start(crate::kraft::under(Default::default(), brokers));
        for (topic, _) in TOPICS {
            cluster.create_topic_on(topic, &[1, 2], 1);
        }
        let writers = TOPICS.map(|(topic, acks)| {
            let connection = cluster[1].connect();
            thread::spawn(move || write_until_rejected(connection, topic, acks))
        });
        cluster.wait_until_says(1, "records are committed", |_| {
            (TOPICS.iter()).all(|(topic, _)| end_offset(&mut cluster[1].connect(), topic) > 100)
        });
        let is_kafka = BrokerKind::selected() == BrokerKind::Kafka;
        // Kafka would wait for five minutes.
        if has_controller || is_kafka {
            cluster[1].stop();
        } else {
            cluster.quorum_mut().kill();
            cluster[1].stop();
            cluster.quorum_mut().start_again();
        }
        let output = cluster[1].output();
        let is_late = output.contains("with uncommitted records")
            || (has_controller && output.contains("accepting appends again"));
        for ((topic, _), writer) in TOPICS.into_iter().zip(writers) {
            let acknowledged = writer.join().expect("the writer ends");
            cluster.wait_for_isr(&[2], topic, 2, &[2]);
            let stored = end_offset(&mut cluster[2].connect(), topic);
            println!("{topic}: {acknowledged} acknowledged, {stored} stored; late: {is_late}");
            assert!(stored == acknowledged || is_late || is_kafka);
        }
    }

    /// Returns the number of acknowledged records.
    fn write_until_rejected(mut leader: Connection, topic: &str, acks: i16) -> i64 {
        let request = produce(topic, acks, &batch(&[b"record"]));
        let is_acknowledged = |_: &i64| {
            leader.try_ask(PRODUCE, 3, &request).is_ok_and(|mut it| {
                it.i32(); // topics
                it.string(); // name
                it.i64(); // partitions, index
                it.i16() == 0
            })
        };
        (1..).take_while(is_acknowledged).last().unwrap_or(0)
    }

    #[test]
    fn a_failed_directory_gives_up_its_leaderships_until_a_restart() {
        let brokers = vec![(1, BrokerKind::Chiplog), (2, BrokerKind::Chiplog)];
        let mut cluster = Cluster::start(ClusterOptions {
            settings: &[
                ("log.dirs", "{directory}/data,{directory}/more-data"),
                // The failure of that directory would end the broker.
                ("metadata.log.dir", "{directory}/metadata"),
                // A directory that was renamed goes offline after some of these intervals.
                ("replica.high.watermark.checkpoint.interval.ms", "500"),
            ],
            ..crate::kraft::under(KraftQuorumOptions::default(), brokers)
        });
        for topic in ["failing", "healthy"] {
            cluster.create_topic_on(topic, &[1, 2], 1);
            write(&cluster[1], topic, 0..5);
        }
        let [directory, other] = ["failing-0", "healthy-0"].map(|it| cluster.log(1, it));
        assert_ne!(directory.parent(), other.parent());
        let directory = directory.parent().expect("a log is in a log directory");
        let removed = directory.with_file_name("removed");

        fs::rename(directory, &removed).expect("the directory exists");
        cluster.wait_for_isr(&[1, 2], "failing", 2, &[2]);
        write(&cluster[2], "failing", 5..10);
        assert_eq!(count_missing(&cluster[1], "healthy", 5), 0);

        cluster[1].stop();
        fs::rename(&removed, directory).expect("nothing has taken its place");
        cluster[1].start_again();
        cluster.wait_for_isr(&[1, 2], "failing", 2, &[1, 2]);
        cluster[2].stop();
        assert_eq!(count_missing(&cluster[1], "failing", 10), 0);
    }
}
