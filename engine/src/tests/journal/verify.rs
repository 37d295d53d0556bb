//! `verify` reports the losses that a replay reports, and no others.

use super::cases::{SEGMENT, in_file, with_pending};
use super::*;
use crate::directory::partition_files::write_topic_id;
use crate::verify::{Journals, Selection, verify};
use protocol::ids::Uuid;
use std::fs;
use std::sync::Arc;

/// The causes of the damage in these log directories.
fn damage(worlds: &[&World]) -> Vec<String> {
    let all = Vec::from_iter(worlds.iter().map(|it| it.root.path().to_owned()));
    let (journals, mut findings) = (Arc::new(Journals::in_all(&all)), Vec::new());
    for path in &all {
        let selection = Selection::among(path, journals.clone()).unwrap();
        findings.extend(selection.findings);
        for partition in selection.partitions {
            findings.extend(verify(&partition.unwrap(), &mut drop).unwrap().findings);
        }
    }
    let damage = findings.into_iter().filter(|it| it.is_damage());
    damage.map(|it| it.cause).collect()
}

/// After `act`, both name one loss with `cause`. Returns the number of batches in the segment after the replay.
fn assert_both_report(cause: &str, act: impl FnOnce(&World, &Shard)) -> usize {
    let (mut world, shard) = with_pending("large");
    world.directory = None;
    act(&world, &shard);
    let found = damage(&[&world]);
    assert!(
        matches!(&found[..], [it] if it.contains(cause)),
        "{found:?}"
    );
    let losses = replay_offline(world.root.path(), &[], &mut |_| {})
        .unwrap()
        .losses;
    assert!(
        matches!(&losses[..], [it] if it.cause.contains(cause)),
        "{losses:?}"
    );
    in_file(&world, "large")
}

#[test]
fn verify_changes_neither_the_segment_nor_the_journal() {
    let (world, shard) = with_pending("large");
    let files = || {
        [shard.journal_file(), world.path("large").join(SEGMENT)].map(|it| fs::read(it).unwrap())
    };
    let before = files();
    assert_eq!(damage(&[&world]), [""; 0]);
    assert!(files() == before);
}

#[test]
fn an_unreadable_journal_is_an_error_and_hides_no_missing_one() {
    let world = &mut World::new();
    let mut shard = Shard::start(world, &["large", "synced"]).unwrap();
    shard.turns(world, 3).unwrap();
    let paths = Vec::from_iter(
        shard
            .journals
            .iter()
            .map(|it| shard.logs[0].health.journals.path(it.id)),
    );
    paths.iter().for_each(|it| fs::remove_file(it).unwrap());
    fs::create_dir(&paths[1]).unwrap();
    let checked = Selection::of(world.root.path())
        .unwrap()
        .partitions
        .into_iter();
    let is_sound = checked.map(|it| Some(verify(&it.ok()?, &mut drop).unwrap().is_sound()));
    assert_eq!(Vec::from_iter(is_sound), [Some(false), Some(true), None]);
}

#[test]
fn a_damaged_journal_is_reported_without_meta_properties() {
    assert_both_report("is damaged", |world, shard| {
        fs::remove_file(world.root.path().join("meta.properties")).unwrap();
        flip(&shard.journal_file(), 100);
    });
}

#[test]
fn deleted_markers_and_journals_are_reported() {
    assert_both_report("markers are gone", remove_marker);
    assert_both_report("journals were deleted", |world, shard| {
        remove_marker(world, shard);
        fs::remove_file(shard.journal_file()).unwrap();
    });
}

#[test]
fn a_segment_that_was_copied_before_its_journal_is_reported() {
    assert_both_report("continues after the end", |world, _| {
        let segment = world.path("large").join(SEGMENT);
        let bytes = fs::read(&segment).unwrap();
        fs::write(segment, &bytes[..bytes.len() / 2]).unwrap();
    });
}

/// As after a backup was copied over an earlier one, whose journal and markers stay.
#[test]
fn a_topic_that_was_created_again_gets_no_batches_of_the_earlier_one() {
    let create_again = |world: &World, _: &Shard| {
        write_topic_id(&world.path("large"), Uuid([0xee; 16])).unwrap();
    };
    assert_eq!(assert_both_report("another topic", create_again), 2);
}

#[test]
fn a_journal_in_another_directory_or_from_an_earlier_replay_is_no_damage() {
    let (mut world, other) = (with_pending("large").0, with_pending("synced").0);
    world.directory = None;
    fs::rename(world.path("large"), other.path("large")).unwrap();
    assert_eq!(
        (damage(&[&other]).len(), damage(&[&other, &world]).len()),
        (1, 0)
    );
    replay_offline(world.root.path(), &[], &mut |_| {}).unwrap();
    fs::rename(other.path("large"), world.path("large")).unwrap();
    assert_eq!(damage(&[&world]), [""; 0]);
}
