//! Records of a journal whose entries take several copies, compared with a log that has no journal.

use super::*;
use crate::append::copies::CHUNK_BYTES;
use crate::config::MessageTimestampType;
use crate::journal::sender::BATCHES_BYTES_MAX;

/// Between two stored batches are a duplicate and one that is rejected.
fn mixed(round: i32) -> [AppendRequest; 4] {
    let records = 100 + 150 * (round as usize % 4);
    let first = idempotent(round.into(), 0, 0, records);
    let out_of_order = idempotent(round.into(), 0, 5000, 3);
    [first.clone(), first, out_of_order, batch(records, 7)].map(of_client)
}

/// The largest entry, which fills a copy.
fn largest(_round: i32) -> [AppendRequest; 1] {
    let of = |value_bytes| {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(&NewRecord {
            value: Some(&vec![7; value_bytes]),
            ..NewRecord::default()
        });
        Bytes::from(builder.finish())
    };
    let overhead = of(BATCHES_BYTES_MAX).len() - BATCHES_BYTES_MAX;
    let batch = of(BATCHES_BYTES_MAX - overhead);
    assert_eq!(batch.len(), BATCHES_BYTES_MAX);
    [of_client(batch)]
}

fn assert_equal_to_a_plain_log<const N: usize>(
    (config, rounds): (LogConfig, i32),
    appends: fn(i32) -> [AppendRequest; N],
) {
    let (place, mut world) = (TestLog::new(config.clone()), World::new());
    let mut plain = place.open(Shutdown::Closed);
    let mut shard = Shard::start(&mut world, &["synced", "written", "large"]).unwrap();
    shard.remove_journals(&mut world).unwrap();
    append(&mut plain, batch(1, 0)).unwrap();
    let logs = &mut shard.logs;
    (logs.iter_mut()).for_each(|it| it.set_config(config.clone().into()));
    let journal = Open::create(&logs[0], Limits::of(kind_of(&logs[0]), 0, 0)).unwrap();
    let mut record_bytes = 0;
    for round in 0..rounds {
        let (before, from) = (plain.size_bytes(), plain.log_end_offset());
        append_all(&mut plain, appends(round));
        let plan = |(at, log): (usize, &mut Log)| {
            appends(round)
                .into_iter()
                .try_for_each(|it| log.enqueue(it))
                .unwrap();
            log.plan_write(NOW, journal.way_for(at, log)).unwrap()
        };
        let writes = Vec::from_iter(logs.iter_mut().enumerate().map(plan));
        for (log, write) in logs.iter_mut().zip(writes) {
            log.finish_write(run_beside(Some(&journal), write), &mut Vec::new());
            let range = LogReadRange {
                offset: from,
                upper_bound: log.log_end_offset(),
                bytes_max: 1 << 20,
                min_one_batch: true,
            };
            let tail = log
                .read_tail(&range)
                .map(|it| Vec::from_iter(it.into_pieces()).concat());
            assert!(
                round < 2 || tail == Some(read(&plain, range)),
                "round {round}"
            );
        }
        record_bytes = record_bytes.max((plain.size_bytes() - before) * logs.len() as u64);
    }
    assert!(record_bytes > CHUNK_BYTES as u64);
    drop((shard, journal));
    assert!(
        crate::journal::replay::preview(world.root.path(), &[])
            .unwrap()
            .is_empty()
    );
    world.open().unwrap();
    for log in world.load().unwrap() {
        let all = |log| read_bytes(log, Offset(1), 4 << 20);
        assert!(all(&log) == all(&plain));
    }
}

#[test]
fn readers_and_the_replay_get_the_batches_of_a_written_journal() {
    assert_equal_to_a_plain_log((LogConfig::default(), 12), mixed);
}

/// They fill more than one of the parts that a replay reads.
#[test]
fn readers_and_the_replay_get_entries_of_the_largest_size() {
    assert_equal_to_a_plain_log((LogConfig::default(), 30), largest);
}

#[test]
fn readers_and_the_replay_get_the_batches_of_a_synced_journal() {
    let config = LogConfig {
        flush_records: 1,
        timestamp_type: MessageTimestampType::LogAppendTime,
        ..LogConfig::default()
    };
    assert_equal_to_a_plain_log((config, 12), mixed);
}
