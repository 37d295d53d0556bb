//! Logs that bypass the page cache: what their readers get, and the way that each of their writes takes.

use super::*;
use crate::ReaderId;
use crate::journal::Senders;
use test_rng::Rng;

fn range(log: &Log, offset: Offset, rng: &mut Rng) -> LogReadRange {
    LogReadRange {
        offset,
        upper_bound: offset + rng.below(log.log_end_offset() - offset) + 1,
        bytes_max: rng.one_of(&[1, 5000, 1 << 20]),
        min_one_batch: true,
    }
}

/// The files have the same bytes, but a read of them ends with its segment.
#[test]
fn readers_that_keep_up_get_all_from_memory_across_rolls_and_truncations() {
    for seed in test_rng::seeds(10, 300) {
        let (world, mut rng) = (&mut World::new(), Rng::scrambled(seed));
        let mut shard = Shard::start(world, &["direct"]).unwrap();
        let mut offsets = [shard.logs[0].log_end_offset(); 2];
        for _ in 0..60 {
            for (reader, offset) in offsets.iter().enumerate() {
                shard.logs[0].on_read(ReaderId::of(reader), *offset, NOW);
            }
            shard.turn(world, |_| !rng.one_in(5)).unwrap();
            shard.pass(world, Written).unwrap();
            let (log, offset) = (&mut shard.logs[0], &mut offsets[rng.below(2_usize)]);
            let from = range(log, *offset, &mut rng);
            let slice = log.read_tail(&from).expect("it was not read yet");
            *offset = slice.batches().last().unwrap().last_offset.next();
            let bytes = Vec::from_iter(slice.into_pieces()).concat();
            let in_file = run(log.read(from).unwrap().run()).unwrap();
            let stored = run(in_file.bytes()).unwrap();
            assert!(*offset <= from.upper_bound && bytes.starts_with(&stored));
            if rng.one_in(20) {
                log.truncate_to(from.offset, NOW).unwrap();
                assert!(!log.direct.has_tail());
                offsets = [from.offset; 2];
            }
        }
        let log = &shard.logs[0];
        (0..2_usize).for_each(|it| log.on_read(ReaderId::of(it), log.log_end_offset(), NOW));
        assert!(!log.direct.has_tail());
    }
}

#[test]
fn the_entries_of_a_turn_may_exceed_a_record() {
    let world = &mut World::new();
    let mut shard = Shard::start(world, &["direct", "large", "busy"]).unwrap();
    shard.turns(world, 1).unwrap();
    let (journal, waker) = (shard.journals[0].clone(), std::task::Waker::noop());
    let plan = |log: &mut Log| {
        log.enqueue(keyed_with(1, NOW.0, 3000)).unwrap();
        log.plan_write(NOW, journal.way_for(0, log)).unwrap()
    };
    let writes = Vec::from_iter(shard.logs.iter_mut().map(plan));
    assert!(writes.iter().all(|it| it.journal().is_some()));
    journal.senders[0].submit(waker);
    for (log, write) in shard.logs.iter_mut().zip(writes) {
        log.finish_write(run_beside(Some(&journal), write), &mut Vec::new());
    }
    drop((shard, journal));
    world.open().unwrap();
    let ends = world
        .load()
        .unwrap()
        .into_iter()
        .map(|it| it.log_end_offset().0);
    assert_eq!(Vec::from_iter(ends), [3; 3]);
}

/// With syncs, writes of this size need no journal.
#[test]
fn a_log_uses_the_cache_while_it_is_slow_or_a_reader_lags() {
    let (world, senders) = (&mut World::new(), Senders::default());
    let mut log = Shard::start(world, &["fast"]).unwrap().logs.remove(0);
    let append = keyed_with(1, NOW.0, 1_000_000);
    let mut ways = |ms: i64, count: usize, is_read: bool| {
        let now = TimestampMs(NOW.0 + ms);
        let write = |_| {
            if is_read {
                log.on_read(ReaderId::of(1), log.log_end_offset(), now);
            }
            log.enqueue(append.clone()).unwrap();
            let way = senders.choose(&mut log, Synced, now);
            let (bypass, write) = (way.bypass, log.plan_write(now, way).unwrap());
            log.finish_write(run(write.run()), &mut Vec::new());
            if bypass == Bypass::Now { 'd' } else { 'c' }
        };
        String::from_iter((0..count).map(write))
    };
    assert_eq!(ways(0, 14, true), "cccccccccccddd");
    assert_eq!(ways(1000, 16, false), "dddddddddddddccc");
    assert_eq!(ways(9000, 12, true), "cccccccccccc");
    assert_eq!(ways(11_000, 2, true), "dd");
}
