//! Scenarios that use a log directory while a call fails. Together they reach every file system
//! call of the engine (checked by `call_sites`).

use super::world::{ID, Stop, World, config, keyed, of_leader, partition};
use super::*;
use crate::append::flush::LogFlushScope;
use crate::compact::{
    CompactionResources, CompactionStepResult, CompactionStopSignal, CompactionThrottler,
};
use crate::directory::contents::{LogDirectoryContentsSummary, MetadataLogPresenceOnDisk};
use crate::directory::meta_properties::{MetaProperties, MetaPropertiesVersion};
use crate::directory::partition_name::PartitionDirectoryKind;
use crate::disk::fault;
use crate::metadata_log_files::quorum_state::QuorumStateFileContents;
use crate::metadata_log_files::snapshot;
use crate::metadata_log_files::snapshot::MetadataSnapshotId;
use protocol::ids::{BrokerEpoch, BrokerId};
use std::io;
use std::ops::ControlFlow;

/// A scenario: the preparation, and the steps during which a call fails.
pub(super) struct Scenario {
    pub(super) name: &'static str,
    pub(super) before: fn(&mut World) -> Result<(), Stop>,
    pub(super) steps: fn(&mut World) -> Result<(), Stop>,
}

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        name: "write and come back",
        before: |_| Ok(()),
        steps: write_and_come_back,
    },
    Scenario {
        name: "large",
        before: large_before,
        steps: large,
    },
    Scenario {
        name: "journal",
        before: |_| Ok(()),
        steps: super::journal::write_and_replay,
    },
    Scenario {
        name: "direct",
        before: |_| Ok(()),
        steps: super::journal::write_directly,
    },
    Scenario {
        name: "damaged journal",
        before: super::journal::damaged_before,
        steps: super::journal::verify_and_replay,
    },
    Scenario {
        name: "deleted marker",
        before: super::journal::unmarked_before,
        steps: super::journal::replay_by_command,
    },
    Scenario {
        name: "busy",
        before: |_| Ok(()),
        steps: super::space_ahead::roll_and_release,
    },
    Scenario {
        name: "transactions and a kill",
        before: |_| Ok(()),
        steps: transactions,
    },
    Scenario {
        name: "too many closed segments",
        before: |_| Ok(()),
        steps: |world| {
            fault::set_unflushed_full(true);
            let done = too_many_closed(world);
            fault::set_unflushed_full(false);
            done
        },
    },
    Scenario {
        name: "truncate",
        before: filled,
        steps: truncate,
    },
    Scenario {
        name: "truncate transactions",
        before: with_transactions,
        steps: truncate_transactions,
    },
    Scenario {
        name: "set aside",
        before: filled,
        steps: super::set_aside::keep_move_and_expire,
    },
    Scenario {
        name: "log end",
        before: filled,
        steps: super::standalone_tail::copy_and_set_epoch,
    },
    Scenario {
        name: "retention",
        before: |world| filled_as(world, "short"),
        steps: retention,
    },
    Scenario {
        name: "compact",
        before: compactable,
        steps: compact,
    },
    Scenario {
        name: "leftovers",
        before: leftovers_before,
        steps: leftovers,
    },
    Scenario {
        name: "torn tail",
        before: torn_before,
        steps: torn,
    },
    Scenario {
        name: "lost end",
        before: super::lost_end::damaged_before,
        steps: super::lost_end::skip,
    },
    Scenario {
        name: "strays and deletion",
        before: filled,
        steps: strays,
    },
    Scenario {
        name: "damage",
        before: damage_before,
        steps: damage,
    },
    Scenario {
        name: "old format",
        before: old_format_before,
        steps: old_format,
    },
    Scenario {
        name: "move",
        before: with_transactions,
        steps: super::move_log::move_with_a_restart,
    },
    Scenario {
        name: "metadata files",
        before: |_| Ok(()),
        steps: metadata_files,
    },
    Scenario {
        name: "format",
        before: |_| Ok(()),
        steps: super::kraft_directory::format_and_remove_the_metadata_log,
    },
    Scenario {
        name: "copy before a recovery",
        before: |_| Ok(()),
        steps: super::kraft_directory::copy_the_metadata_log_twice,
    },
    Scenario {
        name: "check and repair",
        before: |world| {
            super::repair::faults::prepare(world.root.path());
            Ok(())
        },
        steps: |world| {
            super::repair::faults::use_all_calls(world.root.path())
                .or_else(|error| world.record_error(&error))
        },
    },
    Scenario {
        name: "tiered",
        before: |world| {
            super::tiered::faults::prepare(world.root.path());
            Ok(())
        },
        steps: |world| {
            super::tiered::faults::use_all_calls(world.root.path())
                .or_else(|error| world.record_error(&error))
        },
    },
    Scenario {
        name: "restored stray",
        before: filled,
        steps: super::kraft_directory::restore_a_stray,
    },
];

fn write_and_come_back(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let identity = MetaProperties {
        version: MetaPropertiesVersion::V1,
        node_id: Some(BrokerId(1)),
        cluster_id: Some("c".to_owned()),
        directory_id: Some(ID),
        others: Default::default(),
    };
    world.step(|world| world.directory().write_identity(&identity))?;
    let mut log = world.create("t")?;
    for epoch in 0..3 {
        log.begin_leader_epoch(LeaderEpoch(epoch));
        world.fill(&mut log, 3)?;
        world.flush(&mut log, LogFlushScope::WholeLog)?;
    }
    world.flush(&mut log, LogFlushScope::SealedSegments)?;
    let check = log.start_cut_check();
    assert!(!check.is_some_and(|it| it.is_batch_missing()));
    world.read(&log)?;
    fault::set_cold(true);
    let read = world.read(&log);
    fault::set_cold(false);
    read?;
    world.look_up(&log)?;
    world.roll(&mut log)?;
    let now = |log: &mut Log, append| log.append_now(append, NOW);
    log.begin_leader_epoch(LeaderEpoch(3));
    for _ in 0..5 {
        let sent = of_client(batch(2, world.tick()));
        world.append_by(&mut log, &sent, now)?;
    }
    world.checkpoint(&log)?;
    world.close(log)?;
    world.step(|world| world.directory().mark_clean(BrokerEpoch(1)))?;
    world.open()?;
    let mut log = world.load_one("t")?;
    world.read(&log)?;
    for _ in 0..2 {
        world.fill(&mut log, 1)?;
        world.flush(&mut log, LogFlushScope::WholeLog)?;
    }
    world.close(log).map(drop)
}

fn large_before(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let mut log = world.create("large")?;
    world.append(&mut log, &of_leader(0, 1100))?;
    world.close(log)?;
    world.step(|world| world.directory().mark_clean(BrokerEpoch(1)))
}

fn large(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let mut log = world.load_one("large")?;
    world.append(&mut log, &of_leader(1100, 1200))?;
    world.append(&mut log, &of_leader(2300, 1))?;
    let from = LogReadRange {
        offset: Offset(3),
        upper_bound: log.log_end_offset(),
        bytes_max: 64 << 10,
        min_one_batch: true,
    };
    world.step(|_| run(log.read(from).unwrap().run()))?;
    world.look_up(&log)?;
    // Background tasks have run during the steps above.
    world.close(log).map(drop)
}

fn transactions(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let mut log = world.create("t")?;
    for round in 0..3 {
        world.abort(&mut log, 1, round)?;
        world.fill(&mut log, 3)?;
    }
    world.read(&log)?;
    let sent = super::producers::transactional(2, 0, AppendOrigin::Coordinator);
    let now = |log: &mut Log, append| log.append_now(append, NOW);
    world.append_by(&mut log, &sent, now)?;
    let result = protocol::batch::control::TransactionResult::Abort;
    world.append_by(&mut log, &super::producers::marker(2, result), now)?;
    world.checkpoint(&log)?;
    drop(log);
    world.open()?;
    let log = world.load_one("t")?;
    world.read(&log)?;
    world.close(log).map(drop)
}

pub(super) fn filled(world: &mut World) -> Result<(), Stop> {
    filled_as(world, "t")
}

fn filled_as(world: &mut World, topic: &str) -> Result<(), Stop> {
    world.open()?;
    let mut log = world.create(topic)?;
    world.fill(&mut log, 18)?;
    assert!(log.segment_count() > 3);
    world.checkpoint(&log)?;
    world.close(log)?;
    world.step(|world| world.directory().mark_clean(BrokerEpoch(1)))?;
    world.directory = None;
    Ok(())
}

/// Truncates a log; a failure takes the directory offline.
fn cut(world: &mut World, log: &mut Log, target: i64, fully: bool) -> Result<(), Stop> {
    let state = world.state(log);
    let removed = state
        .required
        .extract_if(.., |_, (last, _)| *last >= target || fully);
    let removed: Vec<_> = removed.collect();
    state.allowed.extend(removed);
    state.aborted.clear();
    let outcome = match fully {
        true => log.truncate_fully_and_start_at(Offset(target), NOW),
        false => log.truncate_to(Offset(target), NOW),
    };
    match outcome {
        Ok(removals) => {
            for removal in removals {
                run(removal.run());
            }
            world.state(log).allowed.clear();
            Ok(())
        }
        Err(error) => {
            world.record_error(&error)?;
            assert_eq!(
                log.log_end_offset().0,
                target,
                "a truncation is complete or not started"
            );
            cut(world, log, target, fully)
        }
    }
}

fn truncate(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let mut log = world.load_one("t")?;
    log.begin_leader_epoch(LeaderEpoch(1));
    let end = log.log_end_offset().0;
    cut(world, &mut log, end, false)?;
    cut(world, &mut log, end - 3, false)?;
    cut(world, &mut log, 11, false)?;
    world.fill(&mut log, 4)?;
    world.flush(&mut log, LogFlushScope::WholeLog)?;
    cut(world, &mut log, 9, false)?;
    world.fill(&mut log, 4)?;
    cut(world, &mut log, 100, true)?;
    world.fill(&mut log, 2)?;
    world.read(&log)?;
    world.close(log).map(drop)
}

/// Each sealed segment must be synced at once.
fn too_many_closed(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let mut log = world.create("t")?;
    world.fill(&mut log, 10)?;
    world.roll(&mut log)?;
    let now = |log: &mut Log, append| log.append_now(append, NOW);
    for _ in 0..5 {
        let sent = of_client(batch(2, world.tick()));
        world.append_by(&mut log, &sent, now)?;
    }
    assert!(log.segments.sealed.iter().all(|segment| !segment.is_open()));
    world.flush(&mut log, LogFlushScope::SealedSegments)?;
    world.read(&log)?;
    world.close(log).map(drop)
}

fn with_transactions(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let mut log = world.create("t")?;
    for round in 0..3 {
        world.abort(&mut log, 1, round)?;
        world.fill(&mut log, 2)?;
    }
    world.close(log)?;
    world.step(|world| world.directory().mark_clean(BrokerEpoch(1)))?;
    world.directory = None;
    Ok(())
}

fn truncate_transactions(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let mut log = world.load_one("t")?;
    let end = log.log_end_offset().0;
    cut(world, &mut log, end - 5, false)?;
    cut(world, &mut log, 7, false)?;
    world.fill(&mut log, 2)?;
    drop(log);
    world.open()?;
    let log = world.load_one("t")?;
    world.read(&log)?;
    world.close(log).map(drop)
}

fn retention(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let mut log = world.load_one("short")?;
    let from = Offset(9);
    log.advance_log_start(from);
    let state = world.state(&log);
    let removed = state.required.extract_if(.., |_, (last, _)| *last < from.0);
    let removed: Vec<_> = removed.collect();
    state.allowed.extend(removed);
    world.checkpoint(&log)?;
    // Records without a time have the age of their file.
    world.roll(&mut log)?;
    let old = of_client(batch(2, -1));
    world.append(&mut log, &old)?;
    world.roll(&mut log)?;
    world.append(&mut log, &old)?;
    for now in [NOW, TimestampMs(i64::MAX / 2)] {
        let check = log.check_retention(log.log_end_offset()).ok_or(Stop)?;
        let Some(expired) = world.step(|_| check.run_blocking(now))? else {
            continue;
        };
        if expired.takes_active() {
            world.roll(&mut log)?;
        }
        let state = world.state(&log);
        if now > NOW {
            let all = std::mem::take(&mut state.required);
            state.allowed.extend(all);
        }
        let Some(retired) = log.drop_expired(expired) else {
            continue;
        };
        match retired.run_blocking() {
            Ok(removal) => run(removal.run()),
            Err(error) => world.record_error(&error)?,
        }
    }
    world.fill(&mut log, 1)?;
    world.checkpoint(&log)?;
    drop(log);
    world.open()?;
    let log = world.load_one("short")?;
    world.close(log).map(drop)
}

fn compactable(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let mut log = world.create("compacted")?;
    for round in 0..2 {
        world.abort(&mut log, 1, round)?;
        for key in 0..6 {
            let sent = keyed(key, world.tick());
            world.append(&mut log, &sent)?;
        }
    }
    world.roll(&mut log)?;
    world.abort(&mut log, 1, 2)?;
    world.close(log)?;
    world.step(|world| world.directory().mark_clean(BrokerEpoch(1)))?;
    world.directory = None;
    Ok(())
}

fn compact(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let mut log = world.load_one("compacted")?;
    let active = log.segments.active.base_offset.0;
    let state = world.state(&log);
    // The first record of every key has a newer one. Aborted records are removed, their markers
    // stay.
    state.aborted.clear();
    let all = state.required.clone();
    let cleaned = all.keys().rev().filter(|first| **first < active);
    let newest: Vec<_> = cleaned.take(6).copied().collect();
    state
        .required
        .retain(|first, _| newest.contains(first) || *first >= active);
    state.allowed.extend(all);
    compact_once(world, &mut log)?;
    world.checkpoint(&log)?;
    world.read(&log)?;
    drop(log);
    world.open()?;
    let log = world.load_one("compacted")?;
    world.read(&log)?;
    world.close(log).map(drop)
}

pub(super) fn compact_once(world: &mut World, log: &mut Log) -> Result<(), Stop> {
    let check = log.check_dirty(log.log_end_offset()).ok_or(Stop)?;
    let Some(cleanable) = world.step(|_| check.run_blocking(NOW))? else {
        return Ok(());
    };
    let limits = CompactionResources {
        key_map_bytes: 1 << 16,
        load_factor: 0.9,
        io_buffer_bytes: 8192,
        throttle: Arc::new(CompactionThrottler::new(f64::MAX)),
        stop_signal: Arc::new(CompactionStopSignal::default()),
    };
    let mut compaction = log.start_compaction(cleanable, limits, NOW).ok_or(Stop)?;
    loop {
        let step = match compaction.step_blocking() {
            Ok(step) => step,
            Err(error) => {
                log.fail_compaction(&error);
                return world.record_error(&error);
            }
        };
        match step {
            CompactionStepResult::Group(group) => {
                let swap = log.start_swap(group).expect("nothing else has changed");
                match swap.run_blocking() {
                    Ok((swapped, removal)) => {
                        log.finish_swap(swapped);
                        run(removal.run());
                    }
                    Err(error) => {
                        log.fail_compaction(&error);
                        return world.record_error(&error);
                    }
                }
            }
            CompactionStepResult::Finished(cleaned) => {
                log.finish_compaction(&cleaned);
                return Ok(());
            }
        }
    }
}

fn leftovers_before(world: &mut World) -> Result<(), Stop> {
    filled(world)?;
    let directory = world.path("t");
    let at = |name: String| directory.join(name);
    let bases: Vec<i64> = super::scenarios::bases(&directory);
    for kind in [".log", ".index", ".timeindex"] {
        let second = format!("{:020}{kind}", bases[1]);
        for (stage, base) in [(".deleted", 7), (".cleaned", 1000)] {
            std::fs::copy(at(second.clone()), at(format!("{base:020}{kind}{stage}"))).unwrap();
        }
        std::fs::copy(at(second.clone()), at(format!("{second}.swap"))).unwrap();
    }
    // An index without a segment, a snapshot without a segment, and a segment without an index.
    std::fs::write(at(format!("{:020}.index", 900)), "").unwrap();
    std::fs::write(at(format!("{:020}.snapshot", 5)), "").unwrap();
    std::fs::remove_file(at(format!("{:020}.timeindex", bases[2]))).unwrap();
    std::fs::remove_file(world.root.path().join(".kafka_cleanshutdown")).unwrap();
    Ok(())
}

pub(super) fn bases(directory: &Path) -> Vec<i64> {
    let files = crate::open::leftover_files::list(directory).unwrap();
    let logs = files
        .iter()
        .filter(|f| f.kind == SegmentFileKind::Log && f.stage == SegmentFileStage::Current);
    let mut bases: Vec<i64> = logs.map(|f| f.base_offset.0).collect();
    bases.sort_unstable();
    bases
}

fn leftovers(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let mut log = world.load_one("t")?;
    world.read(&log)?;
    world.fill(&mut log, 1)?;
    world.close(log).map(drop)
}

fn torn_before(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let mut log = world.create("t")?;
    world.fill(&mut log, 3)?;
    world.flush(&mut log, LogFlushScope::WholeLog)?;
    world.checkpoint(&log)?;
    world.fill(&mut log, 4)?;
    drop(log);
    world.directory = None;
    let directory = world.path("t");
    let last = *bases(&directory).last().unwrap();
    let path = crate::segment::file_name::path(&directory, Offset(last), SegmentFileKind::Log);
    let mut content = std::fs::read(&path).unwrap();
    content.extend([7; 100]);
    std::fs::write(path, content).unwrap();
    Ok(())
}

fn torn(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let mut log = world.load_one("t")?;
    world.read(&log)?;
    world.fill(&mut log, 1)?;
    world.close(log).map(drop)
}

fn strays(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    world.step(|world| world.directory().survey())?;
    world.step(|world| world.directory().partitions())?;
    let found = world.step(|world| world.directory().initial_checkpoint(&partition("t")))?;
    assert!(found.recovery_point.is_some(), "{found:?}");
    let _gone = world.step(|world| {
        world
            .directory()
            .create_log(&partition("gone"), ID, config("gone"), NOW)
    })?;
    let is_stray = |partition: &TopicPartition, _| &*partition.topic == "gone";
    world.step(|world| world.directory().rename_strays(&is_stray))?;
    let mut second = world.create("second")?;
    world.fill(&mut second, 5)?;
    drop(second);
    world.step(|world| world.directory().rename_stray(&partition("nothing")))?;
    world
        .state
        .get_mut(&partition("second"))
        .unwrap()
        .may_be_deleted = true;
    world.step(|world| world.directory().rename_stray(&partition("second")))?;
    // Deleted directories left by an earlier process.
    let name = partition("u").directory_name_as(PartitionDirectoryKind::Deleted, [1; 16]);
    let _ = std::fs::create_dir(world.root.path().join(name));
    let behind_link = world.root.path().join("behind a link");
    let _ = std::fs::create_dir(&behind_link);
    for name in [crate::directory::partition_files::METADATA, "notes"] {
        let _ = std::fs::write(behind_link.join(name), "");
    }
    let link = partition("v").directory_name_as(PartitionDirectoryKind::Deleted, [1; 16]);
    let _ = std::os::unix::fs::symlink("behind a link", world.root.path().join(link));
    let mut log = world.load_one("t")?;
    world.step(|_| log.restore_topic_id(ID))?;
    world.state(&log).may_be_deleted = true;
    match log.delete() {
        Ok(removal) => run(removal.run()),
        Err(error) => world.record_error(&error)?,
    }
    Ok(())
}

fn damage_before(world: &mut World) -> Result<(), Stop> {
    with_transactions(world)?;
    let directory = world.path("t");
    let bases = bases(&directory);
    let path = |base, kind| crate::segment::file_name::path(&directory, Offset(base), kind);
    let index = path(bases[0], SegmentFileKind::OffsetIndex);
    let bytes = std::fs::metadata(&index).unwrap().len() as usize;
    std::fs::write(&index, vec![255; bytes]).unwrap();
    let last = *bases.last().unwrap();
    std::fs::write(path(last, SegmentFileKind::TimeIndex), [255; 24]).unwrap();
    for file in crate::open::leftover_files::list(&directory).unwrap() {
        if file.kind == SegmentFileKind::Snapshot {
            std::fs::write(file.within(&directory), "damaged").unwrap();
        }
    }
    Ok(())
}

fn damage(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    let log = world.load_one("t")?;
    world.read(&log)?;
    world.close(log)?;
    // Without leader epochs, every batch is read.
    std::fs::write(world.path("t").join("leader-epoch-checkpoint"), "").unwrap();
    world.open()?;
    let mut log = world.load_one("t")?;
    world.fill(&mut log, 1)?;
    world.close(log).map(drop)
}

fn old_format_before(world: &mut World) -> Result<(), Stop> {
    use protocol::legacy_record_set::{LegacyMagic, LegacyRecordSetBuilder};
    world.open()?;
    let log = world.create("old")?;
    world.state(&log).may_be_deleted = true;
    world.close(log)?;
    let mut old =
        LegacyRecordSetBuilder::new(LegacyMagic::V1, protocol::batch::Compression::None, None);
    old.append(Offset(0), TimestampMs(5), Some(b"k"), Some(b"v"));
    let path = crate::segment::file_name::path(&world.path("old"), Offset(0), SegmentFileKind::Log);
    std::fs::write(path, old.finish()).unwrap();
    world.directory = None;
    Ok(())
}

fn old_format(world: &mut World) -> Result<(), Stop> {
    let loaded = open_old_format(world);
    let path = crate::segment::file_name::path(&world.path("old"), Offset(0), SegmentFileKind::Log);
    assert!(
        std::fs::metadata(path).unwrap().len() > 0,
        "the segment is not truncated"
    );
    // Moved away so that the directory can be opened at the end.
    let _ = std::fs::rename(world.path("old"), world.root.path().join("aside"));
    loaded
}

fn open_old_format(world: &mut World) -> Result<(), Stop> {
    world.open()?;
    world.step(|world| {
        world
            .directory()
            .open_log(&partition("old"), config("old"), NOW)
            .map(drop)
    })
}

fn metadata_files(world: &mut World) -> Result<(), Stop> {
    let directory = world.root.path().to_owned();
    let mut state = QuorumStateFileContents {
        voted: None,
        version: 0,
        leader: Some(BrokerId(1)),
        leader_epoch: LeaderEpoch(1),
        voters: vec![BrokerId(1)],
    };
    for epoch in 1..3 {
        state.leader_epoch = LeaderEpoch(epoch);
        world.step(|_| state.write(&directory))?;
        let found = world.step(|_| QuorumStateFileContents::read(&directory))?;
        assert_eq!(found.as_ref(), Some(&state));
    }
    let run = crate::KraftBrokerRunCheckpoint {
        broker_epoch: BrokerEpoch(3),
        metadata_offset: Offset(5),
        ran_at: None,
    };
    world.step(|_| run.write(&directory))?;
    let found = world.step(|_| crate::KraftBrokerRunCheckpoint::read(&directory))?;
    assert_eq!(found.map(|it| it.run), Some(run));
    let content = batch(3, 1);
    let ids = [1, 2].map(|at| MetadataSnapshotId {
        epoch: LeaderEpoch(1),
        offset: Offset(at),
    });
    for id in ids {
        world.step(|_| snapshot::write(&directory, id, &content))?;
    }
    std::fs::write(
        directory.join("00000000000000000011-0000000002-7.checkpoint.part"),
        "x",
    )
    .unwrap();
    let listed = world.step(|_| snapshot::list(&directory))?;
    assert_eq!(listed, ids);
    let bytes = world.step(|_| snapshot::size_bytes(&directory, ids[0]))?;
    assert_eq!(bytes, content.len() as u64);
    let part = world.step(|_| snapshot::read_part(&directory, ids[0], 5, 7))?;
    assert_eq!(part, (content[5..12].to_vec(), bytes));
    world.step(|_| -> io::Result<()> {
        let mut batches = 0;
        snapshot::read(&directory, ids[0], &mut |_| {
            batches += 1;
            ControlFlow::Continue(())
        })?;
        assert_eq!(batches, 1);
        Ok(())
    })?;
    world.step(|_| snapshot::remove(&directory, ids[0]))?;
    let metadata_log = directory.join("__cluster_metadata-0");
    std::fs::create_dir(&metadata_log).unwrap();
    std::fs::write(metadata_log.join("00000000000000000000.log"), "x").unwrap();
    std::fs::create_dir(directory.join("u-0.9a-stray")).unwrap();
    let seen = world.step(|_| LogDirectoryContentsSummary::read(&directory))?;
    assert_eq!(
        seen.map(|seen| seen.metadata_log),
        Some(MetadataLogPresenceOnDisk::Empty),
        "the only write is incomplete"
    );
    world.open()?;
    world.step(|world| world.directory().high_watermarks())?;
    let point = [(partition("t"), Offset(3))];
    world.step(|world| world.directory().write_high_watermarks(&point))?;
    world.step(|world| world.directory().disk_space())?;
    world.step(|world| world.directory().device())?;
    assert!(!world.step(|world| world.directory().is_lock_deleted())?);
    let found = world.step(|world| world.directory().high_watermarks())?;
    assert_eq!(found.len(), 1);
    Ok(())
}
