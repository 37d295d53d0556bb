//! Copies of a log directory that are made over other copies, or that leave files out.

use super::cases::{in_file, with_pending};
use super::*;
use std::fs;

/// Copies one log directory over another, and removes no file.
pub(super) fn copy_over(from: &Path, to: &World) {
    let mut copy = std::process::Command::new("cp");
    let copied = copy
        .arg("-r")
        .arg(from.join("."))
        .arg(to.root.path())
        .status();
    assert!(copied.unwrap().success());
}

fn replay(world: &World) -> Replayed {
    replay_offline(world.root.path(), &[], &mut |_| {}).unwrap()
}

/// Makes a copy whose journal is older than its marker, as that of a running node is.
fn slow_copy(world: &mut World, shard: &mut Shard) -> World {
    let (copy, journal) = (World::new(), shard.journal_file());
    let older = fs::read(&journal).unwrap();
    shard.turns(world, 1).unwrap();
    shard.pass(world, Written).unwrap();
    copy_over(world.root.path(), &copy);
    fs::write(copy.root.path().join(journal.file_name().unwrap()), older).unwrap();
    copy
}

#[test]
fn a_later_copy_makes_the_journal_of_an_earlier_one_needless() {
    for is_stopped_cleanly in [true, false] {
        let (mut world, mut shard) = with_pending("large");
        let [completed, left] = [(); 2].map(|()| slow_copy(&mut world, &mut shard));
        shard.turns(&mut world, 2).unwrap();
        match is_stopped_cleanly {
            true => shard.remove_journals(&mut world).unwrap(),
            false => world.open().unwrap(),
        }
        copy_over(world.root.path(), &completed);
        let replayed = replay(&completed);
        assert!(replayed.losses.is_empty(), "{replayed:?}");
        assert_eq!(replayed.bytes, 0);
        assert_eq!(in_file(&completed, "large"), 10);
        assert!(!crate::journal::replay::has_journals(completed.root.path()).unwrap());
        assert_eq!(replay(&left).losses.len(), 1);
    }
}

#[test]
fn an_earlier_copy_over_a_later_one_is_replayed() {
    let ((mut world, mut shard), backup) = (with_pending("large"), World::new());
    copy_over(world.root.path(), &backup);
    shard.remove_journals(&mut world).unwrap();
    world.directory = None;
    // Only the segments then show that the journal is needed.
    fs::remove_file(backup.root.path().join("meta.properties")).unwrap();
    copy_over(backup.root.path(), &world);
    assert!(replay(&world).losses.is_empty());
    assert_eq!(in_file(&world, "large"), 6);
}

/// A program that skips files of the same size would leave both the journal and its markers old.
#[test]
fn a_marker_changes_its_size() {
    let (mut world, mut shard) = with_pending("synced");
    let marker = shard.logs[0].journaling.attachment().unwrap().marker;
    let (path, mut sizes) = (world.path("synced").join(marker.to_string()), Vec::new());
    for _ in 0..5 {
        shard.pass(&mut world, Synced).unwrap();
        shard.pass(&mut world, Written).unwrap();
        sizes.push(fs::metadata(&path).unwrap().len());
        shard.turns(&mut world, 1).unwrap();
    }
    assert!(sizes.windows(2).all(|it| it[0] != it[1]), "{sizes:?}");
}

/// Operators prepare a new log directory in this way.
#[test]
fn a_copy_of_only_meta_properties_has_lost_nothing() {
    let ((world, _shard), new) = (with_pending("large"), World::new());
    let [from, to] = [&world, &new].map(|it| it.root.path().join("meta.properties"));
    fs::copy(from, to).unwrap();
    assert!(replay(&new).losses.is_empty());
    assert!(!MetaProperties::has_journal_mark(new.root.path()).unwrap());
}
