//! Random histories of three logs on two shards, two of which may bypass the page cache. They end with a fault at a random call. The replay gets a fault too.

use super::*;
use crate::disk::fault::{self, InjectedDiskCallFault};
use crate::journal::format::JournalId;
use crate::journal::replay::contents::Contents;
use crate::journal::replay::markers_in;
use rustix::io::Errno;
use test_rng::Rng;

type Topics = [&'static str; 3];

const CACHED: Topics = ["synced", "also-synced", "written"];
const DIRECT: Topics = ["synced", "direct-synced", "direct"];
const STEPS: usize = 50;
/// Few histories and few replays have more calls.
const CALLS_MAX: [u64; 2] = [1000, 50];

fn history(world: &mut World, topics: Topics, rng: &mut Rng) -> Result<(), Stop> {
    let mut shard = Shard::start(world, &topics)?;
    for _ in 0..STEPS {
        let at = rng.below(topics.len());
        match rng.below(45) {
            0..20 => shard.turns(world, 1)?,
            20..26 => shard.turn(world, |_| !rng.one_in(4))?,
            26..28 => shard.pass(world, Written)?,
            28..32 => shard.pass(world, Synced)?,
            32..34 => flush_beside_a_turn(world, &mut shard, at)?,
            34 => world.read(&shard.logs[at])?,
            35..37 => truncate(world, &mut shard.logs[at], rng.below(4) + 1)?,
            37 => create_again(world, &mut shard, at)?,
            38..40 => {
                shard.remove_journals(world)?;
                shard.create_journals(world)?;
            }
            40..44 => begin_next_epoch(&mut shard.logs[at]),
            _ => {
                world.open()?;
                turn_on(world)?;
                (shard.logs, shard.journals) = (world.load()?, Vec::new());
                shard.create_journals(world)?;
            }
        }
    }
    Ok(())
}

fn flush_beside_a_turn(world: &mut World, shard: &mut Shard, at: usize) -> Result<(), Stop> {
    let Some(flush) = shard.logs[at].start_flush(LogFlushScope::WholeLog) else {
        return Ok(());
    };
    let flushed = run(flush.run());
    shard.turn(world, |_| true)?;
    let log = &mut shard.logs[at];
    log.finish_flush(flushed)
        .or_else(|it| world.record_error(&it))?;
    world.state(log).flushed = log.recovery_point().0;
    Ok(())
}

fn truncate(world: &mut World, log: &mut Log, records: i64) -> Result<(), Stop> {
    let target = (log.log_end_offset().0 - records).max(0);
    if target == log.log_end_offset().0 {
        return Ok(());
    }
    let state = world.state(log);
    state.allowed.append(&mut state.required.split_off(&target));
    state.flushed = state.flushed.min(target);
    log.truncate_to(Offset(target), NOW).map_err(|_| Stop)?;
    state.allowed.split_off(&target);
    Ok(())
}

fn create_again(world: &mut World, shard: &mut Shard, at: usize) -> Result<(), Stop> {
    let log = shard.logs.remove(at);
    let (partition, state) = (log.topic_partition().clone(), world.state(&log));
    state.allowed.append(&mut state.required);
    (state.may_be_deleted, state.flushed) = (true, 0);
    drop(log.delete().map_err(|_| Stop)?);
    shard.logs.insert(at, world.create(&partition.topic)?);
    world.state.insert(partition, Default::default());
    Ok(())
}

fn any_fault(rng: &mut Rng, calls_max: u64) -> (u64, InjectedDiskCallFault) {
    let errno = rng.one_of(&[Errno::NOSPC, Errno::IO, Errno::MFILE]);
    let error = InjectedDiskCallFault::Error(errno.raw_os_error());
    (
        rng.below(calls_max),
        if rng.one_in(3) {
            error
        } else {
            InjectedDiskCallFault::Crash
        },
    )
}

fn run_seed(topics: Topics, seed: u64) {
    let (mut world, mut rng) = (World::new(), Rng::scrambled(seed));
    let root = world.root.path().to_owned();
    let faults = CALLS_MAX.map(|it| any_fault(&mut rng, it));
    // The model has one batch that may exist for each offset, and a refused one would be a second.
    let may_lose_power = faults[0].1 == InjectedDiskCallFault::Crash;
    fault::watch(Some(faults[0]));
    let _ = history(&mut world, topics, &mut rng);
    let durable = fault::unwatch().durable;
    let has_markers = |topic: &&str| markers_in(&world.path(topic)).is_ok_and(|it| !it.is_empty());
    assert!(!topics.iter().any(has_markers) || is_marked(&world));
    let has_lost_power = may_lose_power && rng.one_in(2);
    let (durable, lines) = captured_log::during(|| {
        if has_lost_power {
            world.lose_power(&durable, &mut |end| rng.below(end));
            fault::watch(Some(faults[1]));
            fault::is_durable(&root);
        } else {
            fault::watch_again(durable, Some(faults[1]));
        }
        let _ = world.open();
        fault::unwatch().durable
    });
    // An error in `Attachment::release` lets the replay miss a marker. Any other report needs a power loss.
    let allowed = if may_lose_power {
        0
    } else {
        lines.matches("markers are gone").count()
    };
    assert!(
        has_lost_power || lines.matches("lost here").count() == allowed,
        "{lines}"
    );
    let names_synced = |it: &&str| it.contains("lost here") && it.contains("synced-0");
    assert_eq!(lines.lines().find(names_synced), None);
    if may_lose_power && rng.one_in(2) {
        world.lose_power(&durable, &mut |end| rng.below(end));
    }
    world.check();
}

#[test]
fn no_fault_loses_a_promised_record_or_brings_back_a_removed_one() {
    for seed in test_rng::seeds(100, 10_000) {
        test_rng::with_seed(seed, |seed| run_seed(CACHED, seed));
    }
}

#[test]
fn nor_does_one_with_direct_writes() {
    for seed in test_rng::seeds(100, 10_000) {
        test_rng::with_seed(seed, |seed| run_seed(DIRECT, seed));
    }
}

#[test]
fn damage_is_reported_unless_it_costs_only_the_last_entries() {
    let world = &mut World::new();
    let mut shard = Shard::start(world, &["large"]).unwrap();
    // More than two rounds through the file.
    for _ in 0..6 {
        shard.pass(world, Written).unwrap();
        shard.turns(world, 100).unwrap();
    }
    let (id, intact) = (
        shard.journals[0].id,
        std::fs::read(shard.journal_file()).unwrap(),
    );
    let file = shard.journal_file();
    let read = |id| {
        let (contents, mut entries) = (Contents::read(&file, id).unwrap(), Vec::new());
        let add = contents.for_each_part(|part| {
            entries.extend(
                part.values()
                    .flatten()
                    .map(|it| (it.position, it.batches.to_vec())),
            );
            Ok(())
        });
        add.unwrap();
        (entries, contents.is_damaged)
    };
    let (all, is_damaged) = read(id);
    assert_eq!((all.len(), is_damaged), (100, false));
    assert!(read(JournalId(!id.0)).1);
    for seed in test_rng::seeds(300, 3000) {
        let mut bytes = intact.clone();
        let what = Rng::scrambled(seed).damage(&mut bytes);
        std::fs::write(&file, bytes).unwrap();
        let (found, is_damaged) = read(id);
        assert!(is_damaged || all.starts_with(&found), "{what}");
    }
}
