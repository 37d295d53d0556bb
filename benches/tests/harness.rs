//! Tests the load generator with a broker in this process and with the bare broker: it must send and
//! count the requested records, and detect an incorrect broker.

mod fake_broker;

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::thread;

use benches::floor::broker;
use benches::floor::segments::Retention;
use clap::{Args, Command};
use fake_broker::{FakeBroker, Fault};
use generator::admin_client::{BenchAdminClient, BenchOffsetSpec};
use generator::{BenchError, consume, produce};

const PARTITIONS: usize = 3;

/// The options of a command without arguments.
fn defaults<T: Args>() -> T {
    let matches = T::augment_args(Command::new("bench")).get_matches_from(["bench"]);
    T::from_arg_matches(&matches).expect("no option is required")
}

fn run_produce(
    options: produce::ProduceBenchOptions,
) -> Result<produce::ProduceBenchReport, BenchError> {
    produce::run(options, None)
}

fn run_consume(
    options: consume::ConsumeBenchOptions,
) -> Result<consume::ConsumeBenchReport, BenchError> {
    consume::run(options, None)
}

fn produce_to(broker: &FakeBroker) -> produce::ProduceBenchOptions {
    produce::ProduceBenchOptions {
        bootstrap_server: broker.address().to_string(),
        batch_bytes: 4096,
        record_size: 100,
        verify_offsets: true,
        ..defaults()
    }
}

fn consume_from(broker: &FakeBroker) -> consume::ConsumeBenchOptions {
    consume::ConsumeBenchOptions {
        bootstrap_server: broker.address().to_string(),
        check_crc: true,
        ..defaults()
    }
}

#[test]
fn produced_records_are_consumed() {
    let broker = FakeBroker::start(PARTITIONS, Fault::None);
    let report = run_produce(produce::ProduceBenchOptions {
        connections: 4,
        threads: 2,
        records: Some(20_000),
        broker_pid: vec![std::process::id()],
        ..produce_to(&broker)
    })
    .expect("produce");
    assert_eq!((report.records, report.payload_bytes), (20_000, 2_000_000));
    assert!(report.broker.is_some() && report.batches >= 20_000 / 40);
    for (fetch_session, connections, max_bytes) in [
        (false, 1, 50_000_000),
        (true, 2, 50_000_000),
        (true, 1, 5_000),
    ] {
        let report = run_consume(consume::ConsumeBenchOptions {
            fetch_session,
            connections,
            max_bytes,
            passes: 2,
            ..consume_from(&broker)
        })
        .expect("consume");
        assert_eq!(report.records, 40_000);
    }
}

#[test]
fn bootstrap_servers_may_have_a_protocol_and_blanks() {
    let broker = FakeBroker::start(PARTITIONS, Fault::None);
    let options = produce::ProduceBenchOptions {
        bootstrap_server: format!(
            "no-port, PLAINTEXT://{0} , PLAINTEXT://{0},",
            broker.address()
        ),
        records: Some(10),
        ..produce_to(&broker)
    };
    assert_eq!(run_produce(options).expect("produce").records, 10);
}

#[test]
fn the_checksum_depends_only_on_the_records() {
    let checksum = |seed| {
        let broker = FakeBroker::start(PARTITIONS, Fault::None);
        let options = produce::ProduceBenchOptions {
            seed,
            records: Some(1_000),
            ..produce_to(&broker)
        };
        run_produce(options).expect("produce").checksum
    };
    assert_eq!(checksum(1), checksum(1));
    assert_ne!(checksum(1), checksum(2));
}

#[test]
fn batches_and_checksums_are_those_of_earlier_releases() {
    let broker = FakeBroker::start(6, Fault::None);
    let report = run_produce(produce::ProduceBenchOptions {
        bootstrap_server: broker.address().to_string(),
        connections: 3,
        records: Some(20_001),
        ..defaults()
    })
    .expect("produce");
    assert_eq!(report.batches, 156);
    assert_eq!(report.checksum, "13d8dab26ca7bb38");
}

#[test]
fn one_record_is_in_flight_on_each_connection() {
    let broker = FakeBroker::start(PARTITIONS, Fault::None);
    let report = run_produce(produce::ProduceBenchOptions {
        connections: 8,
        records: Some(800),
        one_record_in_flight: true,
        ..produce_to(&broker)
    })
    .expect("produce");
    assert_eq!(
        (report.records, report.requests, report.batches),
        (800, 800, 800)
    );
    assert_eq!(report.latency_from_sent.count, 800);
}

#[test]
fn paced_records_are_timed_and_received() {
    let broker = FakeBroker::start(PARTITIONS, Fault::None);
    let report = run_produce(produce::ProduceBenchOptions {
        connections: 2,
        records: Some(400),
        rate: Some(10_000),
        linger_ms: 1.0,
        end_to_end: true,
        ..produce_to(&broker)
    })
    .expect("produce");
    let intended = report.latency_from_intended.expect("a rate was given");
    let received = report.latency_end_to_end.expect("it was asked for");
    assert_eq!(
        (report.records, intended.count, received.count),
        (400, 400, 400)
    );
}

#[test]
fn incorrect_brokers_are_detected() {
    let outcome = |fault| {
        let broker = FakeBroker::start(PARTITIONS, fault);
        run_produce(produce::ProduceBenchOptions {
            records: Some(1_000),
            ..produce_to(&broker)
        })
    };
    assert!(matches!(
        outcome(Fault::Reject(7)),
        Err(BenchError::Rejected { code: 7, .. })
    ));
    assert!(matches!(
        outcome(Fault::SameOffsetTwice),
        Err(BenchError::Broken(_))
    ));
    assert!(matches!(
        outcome(Fault::SkipOffset),
        Err(BenchError::Broken(_))
    ));
    assert!(matches!(
        outcome(Fault::LeaveOut),
        Err(BenchError::Broken(_))
    ));
    assert!(matches!(
        outcome(Fault::HangUp),
        Err(BenchError::Broken(_) | BenchError::Io { .. })
    ));
}

/// Starts a bare broker, and sends it `records` of 100 bytes.
fn filled_bare_broker(dir: &Path, options: broker::Options, records: u64) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bind");
    let (address, path) = (listener.local_addr().expect("address"), dir.to_owned());
    thread::spawn(move || broker::serve(listener, &path, options).expect("bare broker"));
    let report = run_produce(produce::ProduceBenchOptions {
        bootstrap_server: address.to_string(),
        connections: 3,
        records: Some(records),
        batch_bytes: 4096,
        record_size: 100,
        verify_offsets: true,
        ..defaults()
    });
    assert_eq!(report.expect("produce").records, records);
    address
}

#[test]
fn the_bare_broker_serves_every_record_that_retention_has_kept() {
    let segments = |retention_bytes| Retention {
        segment_bytes: 20_000,
        retention_bytes,
    };
    // All in memory; most in one file; most in several segments; the oldest deleted; the last two with a journal.
    for (memory_bytes, retention, journal) in [
        (1 << 20, None, None),
        (30_000, None, None),
        (30_000, Some(segments(u64::MAX)), None),
        (30_000, Some(segments(40_000)), None),
        (
            30_000,
            Some(segments(u64::MAX)),
            Some(broker::JournalKind::Written),
        ),
        (
            30_000,
            Some(segments(40_000)),
            Some(broker::JournalKind::Synced),
        ),
    ] {
        let dir = tempfile::tempdir().expect("directory");
        let options = broker::Options {
            partitions: PARTITIONS,
            memory_bytes,
            retention,
            journal,
            direct: None,
        };
        let address = filled_bare_broker(dir.path(), options, 5_000);
        let mut admin = BenchAdminClient::connect_to(address).expect("connection");
        let topic = admin.topic("any").expect("topic");
        let starts = BenchAdminClient::offsets(&topic, BenchOffsetSpec::Earliest);
        let deleted = starts.expect("offsets").iter().sum::<i64>() as u64;
        assert_eq!(
            deleted > 0,
            retention.is_some_and(|it| it.retention_bytes < u64::MAX)
        );
        for partition_max_bytes in [1_000, 10_000, 1_000_000] {
            let report = run_consume(consume::ConsumeBenchOptions {
                bootstrap_server: address.to_string(),
                check_crc: true,
                partition_max_bytes,
                ..defaults()
            });
            assert_eq!(
                report.expect("consume").records,
                5_000 - deleted,
                "{options:?}"
            );
        }
    }
}

/// More than a tail has, so the first records are read from several files.
#[test]
fn the_bare_broker_serves_the_records_that_it_has_written_directly() {
    for mode in [broker::DirectMode::Behind, broker::DirectMode::Synced] {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("directory");
        let options = broker::Options {
            partitions: 1,
            memory_bytes: 0,
            retention: Some(Retention {
                segment_bytes: 8 << 20,
                retention_bytes: u64::MAX,
            }),
            journal: None,
            direct: Some(mode),
        };
        let address = filled_bare_broker(dir.path(), options, 200_000);
        let report = run_consume(consume::ConsumeBenchOptions {
            bootstrap_server: address.to_string(),
            check_crc: true,
            ..defaults()
        });
        assert_eq!(report.expect("consume").records, 200_000, "{mode:?}");
    }
}
