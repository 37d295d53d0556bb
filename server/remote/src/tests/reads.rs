//! Reads a directory: every layout, damaged objects, and many consumers with little memory.

use std::fs;

use config::tiering::Rates;
use test_rng::Rng;
use tiering::Span;

use super::*;

const COMPRESSED: &str = "compression.enabled=true chunk.size=700000";
const SMALL_CACHE: &str = "fetch.chunk.cache.size=16777216";

#[test]
fn every_offset_and_time_is_found() {
    let mut without_index = Local::new(10, 120, 100_000);
    without_index.indexes.offsets.clear();
    let segments = [
        Local::new(10, 3, 100),
        Local::new(10, 70, 50_000),
        Local::new(10, 3, 3 * MIB),
        without_index,
    ];
    for (local, settings) in segments.iter().flat_map(|it| [(it, ""), (it, COMPRESSED)]) {
        let Fixture { store, .. } = &Fixture::new(settings, &[local]);
        let Segment { start, end, .. } = *local.segment;
        for offset in (start.0..end.0).rev() {
            let batches = block_on(local.read(store, offset, 1)).unwrap();
            assert_eq!(batches.bytes[..8], (offset & !1).to_be_bytes());
            assert_eq!(batches.end.0, (offset | 1) + 1);
            for (time, from) in [(offset, 0), (0, offset)] {
                let found =
                    block_on(store.find_time(&local.segment, TimestampMs(time), Offset(from)));
                assert_eq!(found.unwrap().unwrap().offset.0, offset);
            }
        }
        for bytes_max in [200_000, usize::MAX] {
            assert!(local.consume(store, bytes_max) == (local.log.clone(), None));
        }
        let mut copy = Vec::new();
        block_on(store.download(&local.segment, &mut copy)).unwrap();
        assert!(copy == local.log);
    }
}

#[test]
fn a_read_passes_empty_segments_and_loads_the_next_one_ahead() {
    let [mut empty, first, second] =
        [(0, 0), (10, 5), (20, 5)].map(|(start, batches)| Local::new(start, batches, 50_000));
    Arc::make_mut(&mut empty.segment).end = Offset(10);
    let all = [&empty, &first, &second];
    let Fixture { store, .. } = &Fixture::new("", &all);
    wait_until("all is downloaded", || {
        let segments = all.map(|it| it.segment.clone()).into();
        let batches = block_on(store.read(ReadRequest {
            segments,
            offset: Offset(0),
            bytes_max: MIB,
        }));
        assert_eq!(batches.unwrap().end, Offset(20));
        let now = store.statistics();
        now.downloaded_bytes > 500_000 && now.downloads + now.reads_waiting == 0
    });
    assert!(
        second
            .read(store, 20, MIB)
            .now_or_never()
            .unwrap()
            .unwrap()
            .bytes
            == second.log
    );
}

#[test]
fn aborts_are_found_in_later_segments_up_to_the_end_of_their_span() {
    let (first, mut second) = (Local::new(0, 5, 10), Local::new(10, 5, 10));
    // Producer, first offset, marker, last stable offset.
    let entry = |fields: [i64; 4]| [vec![0, 0], fields.map(i64::to_be_bytes).concat()].concat();
    second.indexes.transactions = Some([entry([7, 2, 12, 4]), entry([8, 4, 16, 17])].concat());
    let fixture = Fixture::new("", &[&first, &second]);
    let search = |store: &Store, end: i64| {
        let span = |local: &Local, end| Span {
            segment: local.segment.clone(),
            start: local.segment.start,
            end: Offset(end),
        };
        let found = block_on(store.aborted(
            &[span(&first, 10), span(&second, end)],
            Offset(0),
            Offset(10),
        ));
        found
            .map(|it| (it.transactions.len(), it.is_complete))
            .map_err(|it| it.kind)
    };
    assert_eq!(search(&fixture.store, 20), Ok((2, true)));
    assert_eq!(search(&fixture.store, 16), Ok((1, false)));
    fs::remove_file(fixture.path(&second, Suffix::Indexes)).unwrap();
    assert_eq!(
        search(&Store::open(&fixture.config).unwrap(), 20),
        Err(ErrorKind::Missing)
    );
}

#[test]
fn damaged_objects_never_give_wrong_records() {
    let local = Local::new(1000, 9, 250_000);
    for settings in ["", COMPRESSED] {
        let fixture = Fixture::new(
            &format!("{settings} fetch.chunk.cache.prefetch.max.size=0"),
            &[&local],
        );
        for seed in 0..150 {
            let mut rng = Rng::scrambled(seed);
            let path = fixture.path(&local, rng.one_of(&Suffix::ALL));
            let intact = fs::read(&path).unwrap();
            let mut bytes = intact.clone();
            if bytes == local.log && rng.one_in(2) {
                // A base offset or a length, which no CRC covers.
                bytes[rng.below(9) * local.log.len() / 9 + rng.one_of(&[0, 7, 7, 7, 11])] ^=
                    1 << rng.below(3u8);
            } else {
                rng.damage(&mut bytes);
            }
            fs::write(&path, bytes).unwrap();
            let (read, error) = local.consume(&Store::open(&fixture.config).unwrap(), MIB);
            assert!(local.log.starts_with(&read), "seed {seed}");
            assert_eq!(
                error,
                (read != local.log).then_some(ErrorKind::Damaged),
                "seed {seed}"
            );
            fs::write(&path, intact).unwrap();
        }
    }
}

#[test]
fn a_failure_is_neither_kept_nor_repeated_at_once() {
    let local = Local::new(0, 5, 1000);
    let fixture = Fixture::new("", &[&local]);
    let (path, start) = (fixture.path(&local, Suffix::Log), Instant::now());
    fs::remove_file(&path).unwrap();
    assert_eq!(
        local.consume(&fixture.store, MIB).1,
        Some(ErrorKind::Missing)
    );
    let mut damaged = local.log.clone();
    damaged[local.log.len() - 9] ^= 1;
    fs::write(&path, damaged).unwrap();
    let (read, error) = local.consume(&fixture.store, MIB);
    assert_eq!(
        (read.len(), error),
        (local.log.len() / 5 * 4, Some(ErrorKind::Damaged))
    );
    fs::write(&path, &local.log).unwrap();
    assert!(local.consume(&fixture.store, MIB) == (local.log, None));
    assert!(start.elapsed() >= Duration::from_millis(500));
}

#[test]
fn more_consumers_than_blocks_in_memory_do_not_thrash() {
    let all = Vec::from_iter((0..32).map(|number| Local::new(number * 100, 40, 50_000)));
    let Fixture { store, .. } = &Fixture::new(SMALL_CACHE, &Vec::from_iter(&all));
    // Two consumers of each segment share its downloads.
    let consumers = all.iter().chain(&all).map(|local| async move {
        let mut offset = local.segment.start;
        while offset < local.segment.end {
            offset = local.read(store, offset.0, 120_000).await.unwrap().end;
            assert!(store.statistics().cache_bytes <= 16 * MIB as u64);
            tokio::task::yield_now().await;
        }
    });
    block_on(futures_util::future::join_all(consumers));
    let done = store.statistics();
    assert!(
        done.downloaded_bytes < done.uploaded_bytes * 3 / 2,
        "{done:?}"
    );
}

#[test]
fn a_consumer_that_overtakes_the_worker_downloads_each_block_once() {
    let local = Local::new(0, 40, 1_000_000);
    let settings = format!("{SMALL_CACHE} fetch.chunk.cache.prefetch.max.size=30000000");
    let Fixture { store, .. } = &Fixture::new(&settings, &[&local]);
    for offset in (0..80).step_by(2) {
        block_on(local.read(store, offset, MIB)).unwrap();
    }
    assert!(store.statistics().downloaded_bytes < 41_000_000);
}

#[test]
fn responses_count_until_they_are_dropped() {
    let local = Local::new(0, 12, 1_000_000);
    let Fixture { store, .. } = &Fixture::new(SMALL_CACHE, &[&local]);
    let held = Vec::from_iter((0..11).map(|it| block_on(local.read(store, it * 2, MIB)).unwrap()));
    assert!(local.read(store, 22, MIB).now_or_never().is_none());
    // A new replica does not wait in that line.
    block_on(store.log_state(&local.segment)).unwrap();
    assert_eq!(store.statistics().reads_waiting, 1);
    wait_until("memory is awaited", || store.statistics().is_memory_awaited);
    drop(held);
    wait_until("the download outlives its read", || {
        store.statistics().downloaded_bytes > 12_000_000
    });
}

#[test]
fn a_download_waits_for_the_quota_until_that_is_raised() {
    let local = Local::new(0, 2, 1_000_000);
    let Fixture { store, .. } = &Fixture::new("", &[&local]);
    let set_rate = |rate| {
        store.set_rates(Rates {
            copy_bytes_per_second: None,
            fetch_bytes_per_second: rate,
        })
    };
    set_rate(1);
    // A first read could not use up the quota reliably, since the download ahead of it may get there first.
    store.download_throttle().count(MIB as i64);
    wait_until("the read waits", || {
        assert!(local.read(store, 2, MIB).now_or_never().is_none());
        block_on(store.probe()).unwrap();
        store.statistics().reads_waiting == 1
    });
    assert!(store.statistics().downloaded_bytes < 500_000);
    assert!(!store.statistics().is_memory_awaited);
    set_rate(u64::MAX);
    assert_eq!(kind(local.read(store, 2, MIB)), None);
}
