//! Shows: for all APIs, a frame with millions of elements uses at most a small multiple of its size
//! for decoding, processing and the response. All elements get responses, and other connections are
//! served in the meantime.

mod frames;
mod fully_decoded;
mod new_groups;

use std::io;
use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use chiplog_tests::is_full_check;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{API_VERSIONS, Body, FIND_COORDINATOR};
use chiplog_tests::state::{SOON, reach};

use frames::*;
use fully_decoded::Many;

const MIB: u64 = 1024 * 1024;

/// The memory limits of a request, per byte of its frame and in addition: see `docs/limits.md`.
const TIMES_MAX: u64 = 8;
const BEYOND_BYTES: u64 = 24 * MIB;
/// The limit of debug builds.
pub const WITNESS_WAITS_MAX: Duration = Duration::from_secs(8);
/// That limit counts the node's CPU time, and beside other tests a node may get a twentieth of a core.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);

fn assert_bounded(cases: Vec<Case>) -> io::Result<()> {
    let node = Node::start_with(Setup::new().set("num.shards", "1"));
    assert_bounded_on(&node, cases)
}

fn assert_bounded_on(node: &Node, cases: Vec<Case>) -> io::Result<()> {
    if node.target() == Target::Kafka {
        // Kafka returns the same responses, but its memory is not limited.
        return Ok(());
    }
    node.create_topic(TOPIC, 1);
    for case in cases {
        let mut client = node.connect();
        client.set_timeout(RESPONSE_TIMEOUT)?;
        let before = node.reset_peak_bytes();
        let began = Instant::now();
        let (response, waited) = with_concurrent_client(node, || {
            client.send(case.api_key, case.version, &case.body)?;
            client.receive()
        })?;
        let grown = node.peak_bytes().saturating_sub(before);
        let frame = case.body.0.len() as u64;
        println!(
            "{}: frame {} KiB, {:.1} times as much memory, {:.2} of what it may, response {} MiB, {:?}, others waited {waited:?}",
            case.what,
            frame / 1024,
            grown as f64 / frame as f64,
            grown as f64 / (TIMES_MAX * frame + BEYOND_BYTES) as f64,
            response.as_ref().map_or(0, Vec::len) as u64 / MIB,
            began.elapsed(),
        );
        let response = response.unwrap_or_else(|| panic!("{}: no response", case.what));
        if let Some(bytes) = case.response_bytes {
            assert_eq!(response.len(), bytes, "{}", case.what);
        }
        assert!(
            grown <= TIMES_MAX * frame + BEYOND_BYTES,
            "{}: a frame of {frame} bytes took {grown} bytes",
            case.what
        );
        assert!(
            waited < WITNESS_WAITS_MAX,
            "{}: others waited {waited:?}",
            case.what
        );
    }
    Ok(())
}

/// Checks requests that are decoded completely. Accepted ones stay within the limit; a frame of 16
/// MiB is refused and its connection closed before it is decoded.
fn assert_bounded_decoding(all: Vec<Many>) -> io::Result<()> {
    assert_bounded_decoding_on(node_with_coordinators, all)
}

fn assert_bounded_decoding_on(start: fn() -> Node, all: Vec<Many>) -> io::Result<()> {
    for many in all {
        // Uses a new node: memory released by an earlier request would be reused and not counted.
        let node = start();
        let case = Case {
            what: many.what,
            api_key: many.api_key,
            version: many.version,
            body: many.largest_accepted(),
            response_bytes: None,
        };
        let passes = case.body.0.len();
        assert_bounded_on(&node, vec![case])?;
        let body = many.largest_rejected();
        if node.target() == Target::Kafka || body.0.len() == passes {
            continue;
        }
        let mut client = node.connect();
        client.set_timeout(RESPONSE_TIMEOUT)?;
        let before = node.reset_peak_bytes();
        client.send(many.api_key, many.version, &body)?;
        assert_eq!(client.receive()?, None, "{}", many.what);
        let grown = node.peak_bytes().saturating_sub(before);
        let allowed = TIMES_MAX * body.0.len() as u64 + BEYOND_BYTES;
        assert!(grown <= allowed, "{}: {grown} bytes", many.what);
    }
    Ok(())
}

/// Starts a node with the internal topics for groups and transactions, and all their partitions.
fn node_with_coordinators() -> Node {
    let node = Node::start_with(Setup::new().set("num.shards", "1"));
    for (key, kind) in [("g", 0), ("t", 1)] {
        let body = Body::new().string(key).i8(kind);
        reach("a coordinator", SOON, || {
            let mut response = node.connect().ask(FIND_COORDINATOR, 1, &body);
            response.i32();
            (response.i16() == 0).then_some(())
        });
    }
    node
}

/// Runs `work` while another connection sends requests. Also returns how long that one waited at
/// most, without the time in which other processes used the processors.
pub fn with_concurrent_client<T>(
    node: &Node,
    work: impl FnOnce() -> io::Result<T>,
) -> io::Result<(T, Duration)> {
    let over = AtomicBool::new(false);
    let longest_us = AtomicU64::new(0);
    let mut witness = node.connect();
    witness.set_timeout(RESPONSE_TIMEOUT)?;
    let worked = thread::scope(|scope| {
        scope.spawn(|| {
            reach("the work is over", Duration::MAX, || {
                let (asked, worked) = (Instant::now(), node.processor_time());
                assert_eq!(witness.ask(API_VERSIONS, 0, &Body::new()).i16(), 0);
                let worked = node.processor_time() - worked;
                let waited = asked.elapsed().min(worked);
                longest_us.fetch_max(waited.as_micros() as u64, Ordering::Relaxed);
                over.load(Ordering::Relaxed).then_some(())
            });
        });
        // The other connection must also end after a panic.
        let worked = panic::catch_unwind(AssertUnwindSafe(work));
        over.store(true, Ordering::Relaxed);
        worked.unwrap_or_else(|cause| panic::resume_unwind(cause))
    })?;
    Ok((worked, Duration::from_micros(longest_us.into_inner())))
}

#[test]
fn produce_to_millions_of_partitions() -> io::Result<()> {
    assert_bounded(vec![produce("unknown"), produce(TOPIC)])
}

#[test]
fn fetch_of_millions_of_partitions() -> io::Result<()> {
    assert_bounded(vec![
        fetch(0, "unknown"),
        fetch(4, "unknown"),
        fetch(4, TOPIC),
        fetch_session(),
    ])
}

#[test]
fn metadata_of_millions_of_topics() -> io::Result<()> {
    assert_bounded(vec![
        metadata_of_names(),
        metadata_of_one_name(),
        metadata_of_ids(),
    ])
}

#[test]
fn coordinators_of_millions_of_groups() -> io::Result<()> {
    assert_bounded(vec![find_coordinator(true), find_coordinator(false)])
}

#[test]
fn a_commit_of_100_000_partitions_gets_a_response() -> io::Result<()> {
    const PARTITIONS: i32 = 100_000;
    let node = node_with_coordinators();
    node.create_topic(TOPIC, 1);
    let head = Body::new().string("g").i32(-1).string("").i64(-1);
    let head = head.i32(1).string(TOPIC).i32(PARTITIONS);
    let each = many(PARTITIONS as usize, |body, n| body.i32(n).i64(5).string(""));
    let mut client = node.connect();
    let mut response = client.ask(8, 2, &head.raw(&each.0));
    assert_eq!(
        (response.i32(), response.string()),
        (1, Some(TOPIC.to_owned()))
    );
    assert_eq!(response.i32(), PARTITIONS);
    let mut codes: Vec<_> = (0..PARTITIONS)
        .map(|_| (response.i32(), response.i16()))
        .collect();
    codes.sort_unstable();
    let unknown = (1..PARTITIONS).map(|n| (n, 3));
    let expected: Vec<_> = [(0, 0)].into_iter().chain(unknown).collect();
    assert!(codes == expected, "{:?}", &codes[..5]);
    Ok(())
}

#[test]
fn large_commits_are_atomic() {
    const INVALID_COMMIT_OFFSET_SIZE: i16 = 28;
    let node = node_with_coordinators();
    if node.target() == Target::Kafka {
        return; // Kafka treats repeated partitions as one.
    }
    node.create_topic(TOPIC, 1);
    let mut client = node.connect();
    // The first commit fits into a batch of 1 MiB, the second one does not.
    for (count, from, expected) in [(10_000, 0, 0), (30_000, 50_000, INVALID_COMMIT_OFFSET_SIZE)] {
        let head = Body::new().string("g").i32(-1).string("").i64(-1);
        let head = head.i32(1).string(TOPIC).i32(count);
        let each = (0..count).fold(head, |body, n| {
            body.i32(0).i64((from + n).into()).string("")
        });
        let mut response = client.ask(8, 2, &each);
        assert_eq!(
            (response.i32(), response.string()),
            (1, Some(TOPIC.to_owned()))
        );
        assert_eq!(response.i32(), count);
        for n in 0..count {
            assert_eq!(
                (response.i32(), response.i16()),
                (0, expected),
                "{n} of {count}"
            );
        }
        let fetch = Body::new().string("g").i32(1).string(TOPIC).i32(1).i32(0);
        let mut response = client.ask(9, 1, &fetch);
        assert_eq!(
            (response.i32(), response.string()),
            (1, Some(TOPIC.to_owned()))
        );
        assert_eq!((response.i32(), response.i32()), (1, 0), "one partition, 0");
        assert_eq!(response.i64(), 9_999, "the last one applies");
    }
}

#[test]
fn concurrent_large_requests_wait_for_memory() -> io::Result<()> {
    const CONNECTIONS: usize = 40;
    const LIMIT_BYTES: u64 = 32 * MIB;
    // The size of the buffers that the node keeps for later requests.
    const KEPT_BYTES: u64 = 64 * MIB;
    let limit = LIMIT_BYTES.to_string();
    let setup = Setup::new().set("num.shards", "1");
    let setup = setup.set("socket.request.max.bytes", "16000000");
    let node = Node::start_with(setup.set("queued.max.request.bytes", &limit));
    if node.target() == Target::Kafka {
        return Ok(());
    }
    // Frames of 4 MiB. With long names they have a sixteenth of the partitions.
    let frame = match is_full_check() {
        true => fetch_within(FRAME_BYTES / 4, 0, "unknown"),
        false => fetch_of_long_names(FRAME_BYTES / 4),
    };
    let body = &frame.body;
    let before = node.reset_peak_bytes();
    let (responded, waited) = with_concurrent_client(&node, || {
        thread::scope(|scope| {
            let asked: Vec<_> = (0..CONNECTIONS)
                .map(|_| {
                    scope.spawn(|| {
                        let mut client = node.connect();
                        client.set_timeout(RESPONSE_TIMEOUT)?;
                        client.send(frame.api_key, frame.version, body)?;
                        Ok::<_, io::Error>(client.receive()?.map(|response| response.len()))
                    })
                })
                .collect();
            let responses = asked
                .into_iter()
                .map(|asked| asked.join().expect("it ends"));
            responses.collect::<io::Result<Vec<_>>>()
        })
    })?;
    let whole = frame.response_bytes;
    assert!(
        responded.iter().all(|bytes| *bytes == whole),
        "{responded:?}"
    );
    let grown = node.peak_bytes().saturating_sub(before);
    let all = (CONNECTIONS * body.0.len()) as u64;
    println!(
        "{CONNECTIONS} frames, {} MiB in all: {} MiB of memory, others waited {waited:?}",
        all / MIB,
        grown / MIB
    );
    let one = TIMES_MAX * body.0.len() as u64;
    assert!(
        grown <= LIMIT_BYTES + KEPT_BYTES + one + BEYOND_BYTES,
        "{all} bytes at a time took {grown} bytes"
    );
    Ok(())
}

/// More requests that are decoded completely, under the same limit as the commits of offsets.
mod long {
    use super::*;

    #[test]
    fn many_groups_and_members() -> io::Result<()> {
        assert_bounded_decoding(fully_decoded::groups())
    }

    #[test]
    fn large_requests_of_share_sessions() -> io::Result<()> {
        new_groups::assert_bounded(new_groups::sessions)
    }

    #[test]
    fn large_requests_of_share_states() -> io::Result<()> {
        new_groups::assert_bounded(new_groups::states)
    }

    #[test]
    fn large_requests_of_share_and_streams_groups() -> io::Result<()> {
        new_groups::assert_bounded(new_groups::groups)
    }

    #[test]
    fn many_transactions_and_their_partitions() -> io::Result<()> {
        assert_bounded_decoding(fully_decoded::transactions())
    }

    #[test]
    fn administration_of_many_resources() -> io::Result<()> {
        assert_bounded_decoding(fully_decoded::administration())
    }

    #[test]
    fn many_acls_with_an_authorizer() -> io::Result<()> {
        let start = || {
            let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
            let setup = Setup::new().set("num.shards", "1");
            let setup = setup.set("authorizer.class.name", class);
            Node::start_with(setup.set("super.users", "User:ANONYMOUS"))
        };
        assert_bounded_decoding_on(start, fully_decoded::acls())
    }

    #[test]
    fn changes_of_millions_of_topics() -> io::Result<()> {
        assert_bounded(vec![
            create_topics(),
            create_topics_with_settings(),
            delete_topics(),
            create_partitions(),
            alter_configs(ALTER_CONFIGS),
            alter_configs(INCREMENTAL_ALTER_CONFIGS),
            alter_configs_of_keys(),
        ])
    }

    #[test]
    fn committed_offsets_of_many_partitions() -> io::Result<()> {
        assert_bounded_decoding(fully_decoded::offsets())
    }

    #[test]
    fn configs_of_millions_of_resources() -> io::Result<()> {
        assert_bounded(vec![
            describe_configs(TOPIC),
            describe_configs("!"),
            describe_configs("u"),
            describe_configs_of_keys(),
        ])
    }

    #[test]
    fn offsets_of_millions_of_partitions() -> io::Result<()> {
        assert_bounded(vec![
            list_offsets("unknown"),
            list_offsets(TOPIC),
            offset_for_leader_epoch("unknown"),
            offset_for_leader_epoch(TOPIC),
            delete_records("unknown"),
            delete_records(TOPIC),
        ])
    }
}
