//! What readers, tools and operators see of a journal.

use super::*;
use crate::ListOffsetsQuery;
use crate::directory::{LogDirectory, LogDirectoryError};
use crate::disk::fault::{self, InjectedDiskCallFault};
use crate::verify::{Partition, verify};
use std::fs;

pub(super) const SEGMENT: &str = "00000000000000000000.log";

/// The segment has the offsets 0 and 1, and the journal 2 to 5.
pub(super) fn with_pending(topic: &str) -> (World, Shard) {
    let mut world = World::new();
    let mut shard = Shard::start(&mut world, &[topic]).unwrap();
    shard.turns(&mut world, 5).unwrap();
    assert_eq!(in_file(&world, topic), 2);
    (world, shard)
}

pub(super) fn in_file(world: &World, topic: &str) -> usize {
    let bytes = fs::read(world.path(topic).join(SEGMENT)).unwrap();
    BatchIter::new(&bytes).map_while(Result::ok).count()
}

/// Returns the log after a kill, and the lines of that start.
fn restart(world: &mut World) -> (Log, String) {
    captured_log::during(|| {
        world.open().unwrap();
        world.load().unwrap().remove(0)
    })
}

fn range(offsets: std::ops::Range<i64>, bytes_max: u32) -> LogReadRange {
    LogReadRange {
        offset: Offset(offsets.start),
        upper_bound: Offset(offsets.end),
        bytes_max,
        min_one_batch: true,
    }
}

fn fail_next_call() {
    let full = InjectedDiskCallFault::Error(rustix::io::Errno::NOSPC.raw_os_error());
    fault::watch(Some((0, full)));
}

#[test]
fn a_synced_entry_needs_no_flush() {
    let (mut world, mut shard) = with_pending("synced");
    shard.turn(&mut world, |_| true).unwrap();
    assert_eq!(
        (shard.logs[0].recovery_point(), shard.logs[0].flush_due()),
        (Offset(7), None)
    );
    shard.turn(&mut world, |_| false).unwrap();
    shard.turn(&mut world, |_| true).unwrap();
    assert_eq!(
        shard.logs[0].recovery_point(),
        Offset(7),
        "the large write is not synced"
    );
}

/// Starts a write of one batch through the synced journal, and offers it.
fn offer(world: &mut World, shard: &mut Shard) -> PlannedLogWrite {
    let (journal, log) = (&shard.journals[0], &mut shard.logs[0]);
    // A follower waits at the end.
    assert!(log.read_tail(&range(6..6, 9999)).is_some());
    log.enqueue(keyed(0, world.tick())).unwrap();
    let write = log.plan_write(NOW, journal.way_for(0, log)).unwrap();
    let end = log.offer_write().map(|it| it.end);
    assert_eq!((log.log_end_offset(), end), (Offset(6), Some(Offset(7))));
    write
}

#[test]
fn an_offered_write_is_read_before_it_is_in_the_log() {
    let (mut world, mut shard) = with_pending("synced");
    let write = offer(&mut world, &mut shard);
    let log = &mut shard.logs[0];
    assert!(log.read_offered(9999).is_none(), "its copy is still open");
    shard.journals[0].senders[0].submit(std::task::Waker::noop());
    assert!(log.read_offered(10).is_none());
    let offered = Vec::from_iter(log.read_offered(9999).unwrap().into_pieces()).concat();
    log.finish_write(run_beside(shard.journals.first(), write), &mut Vec::new());
    assert_eq!(offered, read(log, range(6..7, 9999)));
    assert!(log.read_offered(9999).is_none());
}

#[test]
fn no_other_batch_gets_the_offset_of_an_offered_write_that_has_failed() {
    let (mut world, mut shard) = with_pending("synced");
    let write = offer(&mut world, &mut shard);
    let (log, mut done) = (&mut shard.logs[0], Vec::new());
    fail_next_call();
    log.finish_write(run_beside(shard.journals.first(), write), &mut done);
    fault::unwatch();
    assert!(matches!(done[0].1, Err(AppendError::Offline(_))));
    assert!(log.enqueue(keyed(0, world.tick())).is_err());
}

#[test]
fn deleting_unsynced_records_spares_the_next_entry_no_flush() {
    let (mut world, mut shard) = with_pending("synced");
    shard.turn(&mut world, |_| false).unwrap();
    let end = shard.logs[0].log_end_offset();
    assert!(shard.logs[0].advance_log_start(end));
    shard.turn(&mut world, |_| true).unwrap();
    assert_eq!(shard.logs[0].recovery_point(), end);
}

#[test]
fn one_write_takes_the_entries_of_two_shards() {
    let world = &mut World::new();
    let mut shard = Shard::start(world, &["large", "written"]).unwrap();
    shard.remove_journals(world).unwrap();
    (shard.journals).push(Open::create(&shard.logs[0], Limits::of(Kind::Small, 0, 0)).unwrap());
    shard.turns(world, 4).unwrap();
    let totals = &shard.logs[0].health.journals;
    let counts =
        [&totals.writes, &totals.entries].map(|it| it.load(std::sync::atomic::Ordering::Relaxed));
    assert_eq!(counts, [3, 6]);
}

#[test]
fn pending_batches_are_read_from_memory() {
    let (world, shard) = with_pending("large");
    let (log, ranges) = (
        &shard.logs[0],
        [range(2..6, 9999), range(3..5, 9999), range(4..6, 1)],
    );
    let tails = ranges.map(|it| Vec::from_iter(log.read_tail(&it).unwrap().into_pieces()).concat());
    assert_eq!(in_file(&world, "large"), 2);
    assert_eq!(tails, ranges.map(|it| read(log, it)));
}

#[test]
fn a_read_from_the_file_ends_before_bytes_that_cannot_be_written() {
    let (_world, shard) = with_pending("large");
    let batches = || BatchIter::new(&read(&shard.logs[0], range(0..6, 9999))).count();
    fail_next_call();
    assert_eq!([batches(), batches()], [2, 6]);
    fault::unwatch();
}

#[test]
fn a_search_by_time_finds_pending_batches() {
    let (_world, shard) = with_pending("large");
    let found = run(shard.logs[0]
        .offset_for_timestamp(ListOffsetsQuery::MaxTimestamp)
        .run());
    assert_eq!(found.unwrap().unwrap().offset, Offset(5));
}

#[test]
fn a_search_by_time_gives_the_same_results_on_a_full_disk() {
    let (mut world, mut shard) = with_pending("large");
    shard.turns(&mut world, 60).unwrap();
    shard.pass(&mut world, Written).unwrap();
    shard.turns(&mut world, 60).unwrap();
    let (all, last) = (shard.logs[0].log_end_offset().0 as usize, world.tick());
    let queries = (last - 130..=last).map(|it| ListOffsetsQuery::At(TimestampMs(it)));
    let queries = queries.chain([ListOffsetsQuery::MaxTimestamp]);
    let search = |query| {
        shard.logs[0]
            .offset_for_timestamp(query)
            .run_blocking()
            .unwrap()
    };
    let when_full = Vec::from_iter(queries.clone().map(|query| {
        fail_next_call();
        let found = search(query);
        fault::unwatch();
        found
    }));
    assert!(in_file(&world, "large") < all);
    assert_eq!(when_full, Vec::from_iter(queries.map(search)));
    assert_eq!(in_file(&world, "large"), all);
    let is_damaged = &shard.logs[0].segments.active.index_damaged;
    assert!(!is_damaged.load(std::sync::atomic::Ordering::Relaxed));
}

#[test]
fn no_index_points_beyond_its_segment() {
    let (mut world, mut shard) = with_pending("large");
    let index = world.path("large").join(SEGMENT).with_extension("index");
    for turn in (0..).take_while(|_| fs::metadata(&index).unwrap().len() == 0) {
        if turn % 100 == 0 {
            shard.pass(&mut world, Written).unwrap();
        }
        shard.turns(&mut world, 1).unwrap();
    }
    assert!(in_file(&world, "large") > fs::read(&index).unwrap().len() / 8);
    world.check();
}

#[test]
fn a_full_journal_sends_writes_to_their_segments() {
    let (mut world, mut shard) = with_pending("synced");
    shard.turns(&mut world, 4).unwrap();
    assert_eq!(in_file(&world, "synced"), 10);
    shard.pass(&mut world, Synced).unwrap();
    shard.turns(&mut world, 1).unwrap();
    assert_eq!(in_file(&world, "synced"), 10);
    world.check();
}

#[test]
fn a_replay_does_not_undo_a_compaction() {
    let world = &mut World::new();
    let mut shard = Shard::start(world, &["compacted"]).unwrap();
    shard.turns(world, 13).unwrap();
    scenarios::compact_once(world, &mut shard.logs[0]).unwrap();
    let compacted = offsets(&shard.logs[0]);
    assert!(compacted.len() < 10);
    assert_eq!(offsets(&restart(world).0), compacted);
}

#[test]
fn a_torn_end_is_cut() {
    let (mut world, shard) = with_pending("synced");
    flip(&shard.journal_file(), 4 * 4096 + 100);
    let (log, lines) = restart(&mut world);
    assert_eq!(
        (log.log_end_offset(), log.has_lost_journal()),
        (Offset(5), false),
        "{lines}"
    );
}

#[test]
fn damage_is_reported_with_its_offsets_and_remembered() {
    let world = &mut World::new();
    damaged_before(world).unwrap();
    let loss = replay_offline(world.root.path(), &[], &mut |_| {})
        .unwrap()
        .losses
        .remove(0)
        .to_string();
    assert!(
        loss.contains("is damaged; lost here: offsets 3 to 5"),
        "{loss}"
    );
    for _ in 0..2 {
        let log = restart(world).0;
        assert_eq!(
            (log.log_end_offset(), log.has_lost_journal()),
            (Offset(3), true)
        );
    }
    world.directory().health().journals.forget_losses().unwrap();
    assert!(!restart(world).0.has_lost_journal());
}

#[test]
fn only_a_power_loss_lets_the_only_copy_continue_after_a_gap_in_its_journal() {
    for (topic, has_lost_power, expected) in [
        ("large", true, Some(6)),
        ("large", false, None),
        ("synced", true, None),
    ] {
        let (mut world, shard) = with_pending(topic);
        if !has_lost_power {
            world.directory().note_mount().unwrap();
        }
        let journal = fs::read(shard.journal_file()).unwrap();
        let third = shard.logs[0].read_tail(&range(3..4, 9999)).unwrap();
        let third = Vec::from_iter(third.into_pieces()).concat();
        let at = journal.windows(third.len()).position(|it| it == third);
        flip(&shard.journal_file(), at.unwrap() + 70);
        assert_eq!(lost_end::continues_at(&mut world), expected, "{topic}");
        let kept = lost_end::kept(&world.path(topic));
        let kept = BatchIter::new(&kept).map(|it| it.unwrap().header.base_offset.0);
        assert_eq!(Vec::from_iter(kept), [4, 5]);
    }
}

#[test]
fn the_only_copy_does_not_continue_without_its_journal() {
    let (mut world, shard) = with_pending("large");
    fs::remove_file(shard.journal_file()).unwrap();
    assert_eq!(lost_end::continues_at(&mut world), None);
}

#[test]
fn an_older_copy_of_a_journal_is_reported() {
    for topic in ["large", "synced"] {
        let (mut world, mut shard) = with_pending(topic);
        let (path, older) = (world.path(topic), fs::read(shard.journal_file()).unwrap());
        shard.turns(&mut world, 1).unwrap();
        shard.pass(&mut world, Written).unwrap();
        shard.turns(&mut world, 1).unwrap();
        let is_sound = || {
            verify(&Partition::at(&path).unwrap(), &mut drop)
                .unwrap()
                .is_sound()
        };
        assert!(is_sound());
        fs::write(shard.journal_file(), older).unwrap();
        assert!(!is_sound());
        let (log, lines) = restart(&mut world);
        assert!(
            log.has_lost_journal() && lines.contains("are lost here"),
            "{lines}"
        );
    }
}

#[test]
fn a_deleted_journal_is_reported() {
    let (mut world, shard) = with_pending("large");
    fs::remove_file(shard.journal_file()).unwrap();
    assert!(
        !verify(&Partition::at(&world.path("large")).unwrap(), &mut drop)
            .unwrap()
            .is_sound()
    );
    let (log, lines) = restart(&mut world);
    assert!(
        log.has_lost_journal() && lines.contains("is missing; records from offset 2 on"),
        "{lines}"
    );
}

#[test]
fn a_log_whose_marker_was_deleted_is_known_to_be_incomplete() {
    for (deletes_journal, zeroes) in [(false, 0), (false, 4096), (true, 0)] {
        let (mut world, shard) = with_pending("large");
        let segment = world.path("large").join(SEGMENT);
        fs::write(
            &segment,
            [fs::read(&segment).unwrap(), vec![0; zeroes]].concat(),
        )
        .unwrap();
        world.create("written").unwrap();
        remove_marker(&world, &shard);
        if deletes_journal {
            fs::remove_file(shard.journal_file()).unwrap();
        }
        world.open().unwrap();
        let logs = world.load().unwrap();
        let incomplete = logs.iter().filter(|it| it.has_lost_journal());
        let topics = Vec::from_iter(incomplete.map(|it| it.topic_partition().topic.to_string()));
        assert!(topics.contains(&"large".to_owned()));
        assert_eq!(topics.len(), 1 + usize::from(deletes_journal));
    }
}

/// The power fails during the flush for which the entry waits.
#[test]
fn an_entry_behind_an_unflushed_write_is_no_loss() {
    for is_flushed in [false, true] {
        let (mut world, mut shard) = with_pending("synced");
        shard.pass(&mut world, Synced).unwrap();
        let segment = world.path("synced").join(SEGMENT);
        let durable = fs::read(&segment).unwrap();
        shard.turn(&mut world, |_| false).unwrap();
        if is_flushed {
            world
                .flush(&mut shard.logs[0], LogFlushScope::WholeLog)
                .unwrap();
        }
        shard.turn(&mut world, |_| true).unwrap();
        fs::write(segment, durable).unwrap();
        let (log, lines) = restart(&mut world);
        assert_eq!(log.log_end_offset(), Offset(6));
        assert_eq!(
            (log.has_lost_journal(), lines.contains("lost here")),
            (is_flushed, is_flushed)
        );
    }
}

#[test]
fn a_partition_that_was_moved_without_its_journal_is_reported() {
    let ((world, _shard), mut other) = (with_pending("large"), World::new());
    fs::rename(world.path("large"), other.path("large")).unwrap();
    let (log, lines) = restart(&mut other);
    assert!(
        log.has_lost_journal() && lines.contains("records from offset 2 on"),
        "{lines}"
    );
}

#[test]
fn partitions_that_were_moved_within_the_node_are_replayed() {
    let mut worlds = [with_pending("large").0, with_pending("synced").0];
    fs::rename(worlds[0].path("large"), worlds[1].path("large")).unwrap();
    fs::rename(worlds[1].path("synced"), worlds[0].path("synced")).unwrap();
    let all = worlds.each_ref().map(|it| it.root.path().to_owned());
    worlds.iter_mut().for_each(|it| it.directory = None);
    LogDirectory::replay_all(&all);
    assert_eq!(
        [in_file(&worlds[0], "synced"), in_file(&worlds[1], "large")],
        [6, 6]
    );
    for (world, path) in worlds.iter_mut().zip(&all) {
        world.directory = Some(LogDirectory::open_among(path, &all).unwrap());
    }
    for log in worlds.iter_mut().map(|it| it.load().unwrap().remove(0)) {
        assert_eq!(
            (log.log_end_offset(), log.has_lost_journal()),
            (Offset(6), false)
        );
    }
}

#[test]
fn a_moved_partition_waits_for_the_disk_with_its_journal() {
    let (mut late, mut world) = (with_pending("large").0, World::new());
    late.directory = None;
    fs::rename(late.path("large"), world.path("large")).unwrap();
    let (own, empty) = (world.root.path().to_owned(), World::new());
    let open = |other: &World| {
        let all = [own.clone(), other.root.path().to_owned()];
        let opened = all.iter().map(|it| LogDirectory::open_among(it, &all));
        opened.collect::<Result<Vec<_>, _>>()
    };
    let error = open(&empty).unwrap_err();
    assert!(
        matches!(error, LogDirectoryError::JournalAway(_)),
        "{error}"
    );
    world.directory = Some(open(&late).unwrap().remove(0));
    let log = world.load().unwrap().remove(0);
    assert_eq!(
        (log.log_end_offset(), log.has_lost_journal()),
        (Offset(6), false)
    );
}

#[test]
fn a_directory_stays_marked_until_all_of_its_node_are_replayed() {
    let mut world = with_pending("large").0;
    let (own, away) = (world.root.path().to_owned(), World::new());
    world.directory = None;
    let all = [own.clone(), away.root.path().to_owned()];
    let directory = LogDirectory::open_among(&own, &all).unwrap();
    configure(&[&directory], 2, Setting::Off);
    assert_eq!(
        MetaProperties::mark(&own).unwrap(),
        Some(JournalMark::Elsewhere)
    );
    assert!(crate::journal::require_journals(&own, &all[..1], "").is_err());
    configure(&[&directory], 1, Setting::Off);
    assert_eq!(MetaProperties::mark(&own).unwrap(), None);
}

#[test]
fn a_deleted_marker_is_found_but_not_that_of_a_deleted_log() {
    let world = &mut World::new();
    let mut shard = Shard::start(world, &["large", "written", "compacted"]).unwrap();
    shard.turns(world, 3).unwrap();
    let journal = shard.journal(Written).unwrap();
    let notes = || (0..3).try_for_each(|turn| journal.note_position(turn));
    let attachment = |n: usize| shard.logs[n].journaling.attachment().unwrap();
    // A deletion drops its log only after these two steps.
    attachment(0).release();
    fs::rename(world.path("large"), world.root.path().join("away")).unwrap();
    notes().unwrap();
    let marker = attachment(1).marker.to_string();
    fs::remove_file(world.path("written").join(&marker)).unwrap();
    assert!(notes().unwrap_err().to_string().contains(&marker));
}

#[test]
fn a_journal_is_kept_for_a_partition_that_is_away() {
    let (mut world, _shard) = with_pending("large");
    let away = world.root.path().join("away");
    fs::rename(world.path("large"), &away).unwrap();
    let lines = [(); 2].map(|()| captured_log::during(|| world.open()).1);
    assert_eq!(
        lines.map(|it| it.contains("markers are gone")),
        [true, false]
    );
    fs::rename(away, world.path("large")).unwrap();
    world.check();
}

#[test]
fn a_replay_replaces_no_records_of_a_broker_that_ran_without_it() {
    for rolls in [false, true] {
        let (mut world, _shard) = with_pending("large");
        let mut other = batch(1, NOW.0).to_vec();
        other[..8].copy_from_slice(&2_i64.to_be_bytes());
        let base = if rolls { 2 } else { 0 };
        let segment = world.path("large").join(format!("{base:020}.log"));
        let continued = [fs::read(&segment).unwrap_or_default(), other].concat();
        fs::write(&segment, &continued).unwrap();
        let (log, lines) = restart(&mut world);
        assert!(lines.contains("another broker has continued"), "{lines}");
        assert_eq!(
            (offsets(&log).len(), fs::read(&segment).unwrap()),
            (3, continued)
        );
    }
}

#[test]
fn tools_know_that_a_segment_may_be_incomplete() {
    let (mut world, shard) = with_pending("synced");
    world.checkpoint(&shard.logs[0]).unwrap();
    world.directory = None;
    let path = world.path("synced");
    let report = verify(&Partition::at(&path).unwrap(), &mut drop).unwrap();
    assert!(
        report.is_sound() && format!("{report:?}").contains("segments replay"),
        "{report:?}"
    );
    let repair = || crate::repair::Plan::new(&path, None, &mut drop).map(drop);
    let may_lack = || crate::journal::may_lack_batches(&path.join(SEGMENT));
    assert!(
        may_lack()
            && repair()
                .unwrap_err()
                .to_string()
                .contains("segments replay")
    );
    replay_offline(world.root.path(), &[], &mut |_| {}).unwrap();
    assert!(!may_lack() && repair().is_ok());
}

#[test]
fn only_a_new_directory_has_journals_by_default() {
    let are_on = |world: &mut World, setting| {
        world.open().unwrap();
        configure(&[world.directory()], 1, setting);
        world.directory().health().journals.disk().is_some()
    };
    let (mut new, mut used) = (with_pending("large").0, World::new());
    used.open().unwrap();
    used.create("large").unwrap();
    let settings = [Setting::On, Setting::Off, Setting::Auto];
    assert_eq!(settings.map(|it| are_on(&mut new, it)), [true, false, true]);
    assert_eq!(
        settings.map(|it| are_on(&mut used, it)),
        [true, false, false]
    );
}

#[test]
fn a_journal_of_a_later_release_is_refused() {
    let (mut world, shard) = with_pending("large");
    let mut bytes = fs::read(shard.journal_file()).unwrap();
    bytes[17] = 2;
    let crc = protocol::checksum::crc32c(&bytes[12..40]);
    bytes[8..12].copy_from_slice(&crc.to_be_bytes());
    fs::write(shard.journal_file(), bytes).unwrap();
    world.directory = None;
    let error = LogDirectory::open(world.root.path())
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("with version 2") && shard.journal_file().exists(),
        "{error}"
    );
}

/// Returns the size of the first segment of six partitions that grow alike, in batches, and the number that would fit.
fn first_segments(flush_records: i64) -> (Vec<i64>, i64) {
    let mut world = World::new();
    let mut shard = Shard::start(&mut world, &[]).unwrap();
    let fitting = 320;
    let config = Arc::new(LogConfig {
        segment_bytes_max: fitting as u32 * keyed(0, NOW.0).batches.len() as u32,
        flush_records,
        ..LogConfig::default()
    });
    for index in 0..6 {
        let (name, id) = (
            TopicPartition::new("keyed", PartitionIndex(index)),
            super::super::world::ID,
        );
        let created = world.directory().create_log(&name, id, config.clone(), NOW);
        shard.logs.push(created.unwrap());
    }
    shard.create_journals(&mut world).unwrap();
    for _ in 0..=fitting {
        shard.turns(&mut world, 1).unwrap();
        shard
            .pass(&mut world, durability_of(&shard.logs[0]))
            .unwrap();
    }
    let ends = shard.logs.iter().map(|it| it.segments.active.base_offset.0);
    (ends.collect(), fitting)
}

#[test]
fn synced_logs_that_grow_alike_roll_in_turn() {
    let (mut batches, fitting) = first_segments(1);
    batches.sort_unstable();
    assert!(batches.is_sorted_by(|a, b| a < b), "{batches:?}");
    assert!(
        batches[0] >= fitting * 15 / 16 && batches[5] <= fitting,
        "{batches:?}"
    );
}

#[test]
fn logs_without_syncs_fill_their_segments() {
    let (batches, fitting) = first_segments(i64::MAX);
    assert_eq!(batches, [fitting; 6]);
}

#[test]
fn no_write_replaces_the_epochs_and_a_kill_loses_none() {
    let (mut world, mut shard) = with_pending("large");
    let path = world.path("large").join("leader-epoch-checkpoint");
    begin_next_epoch(&mut shard.logs[0]);
    shard.turn(&mut world, |_| true).unwrap();
    assert_eq!(fs::read_to_string(path).unwrap(), "0\n1\n0 0\n");
    assert_eq!(in_file(&world, "large"), 2, "the journal has taken it");
    assert_eq!(shard.logs[0].flush_due(), Some(LogFlushScope::Epochs));
    drop(shard);
    world.open().unwrap();
    let epochs = Vec::from_iter(world.load().unwrap()[0].epoch_starts());
    assert_eq!(epochs[1..], [(LeaderEpoch(1), Offset(6))]);
}

#[test]
fn a_synced_journal_takes_no_write_before_its_epoch_is_flushed() {
    let (mut world, mut shard) = with_pending("synced");
    let path = world.path("synced").join("leader-epoch-checkpoint");
    begin_next_epoch(&mut shard.logs[0]);
    assert_eq!(shard.logs[0].flush_due(), None);
    for _ in 0..2 {
        shard.turn(&mut world, |_| true).unwrap();
        assert_eq!(shard.logs[0].recovery_point(), Offset(6));
    }
    shard.flush_due(&mut world).unwrap();
    assert_eq!(fs::read_to_string(path).unwrap(), "0\n2\n0 0\n1 6\n");
    shard.turn(&mut world, |_| true).unwrap();
    assert_eq!(shard.logs[0].recovery_point(), Offset(9));
}
