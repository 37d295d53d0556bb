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

/// Operators prepare a new log directory in this way.
#[test]
fn a_copy_of_only_meta_properties_has_lost_nothing() {
    let ((world, _shard), new) = (with_pending("large"), World::new());
    let [from, to] = [&world, &new].map(|it| it.root.path().join("meta.properties"));
    fs::copy(from, to).unwrap();
    assert!(replay(&new).losses.is_empty());
    assert!(!is_marked(&new));
}
