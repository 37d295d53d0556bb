//! The sample of journal 1: a directory after a kill, with a journal of each kind. It must never be written again.
//!
//! Only the marker of `large-0` has the optional lines.

use super::cases::in_file;
use super::*;
use crate::directory::partition_files::write_topic_id;
use crate::journal::format::JournalId;
use protocol::ids::Uuid;
use std::fs;

fn copy_of_sample() -> World {
    let (world, manifest) = (World::new(), Path::new(env!("CARGO_MANIFEST_DIR")));
    super::copies::copy_over(&manifest.join("tests/journal_1"), &world);
    world
}

#[test]
fn it_is_replayed() {
    let mut world = copy_of_sample();
    assert_eq!(["synced", "large"].map(|it| in_file(&world, it)), [6, 2]);
    world.open().unwrap();
    assert_eq!(
        Vec::from_iter(world.load().unwrap().iter().map(|it| offsets(it).len())),
        [10, 10]
    );
    assert!(!is_marked(&world));
    let mut names = fs::read_dir(world.root.path())
        .unwrap()
        .map(|it| it.unwrap().file_name());
    assert!(names.all(|it| JournalId::parse(it.to_str().unwrap()).is_none()));
}

#[test]
fn the_topic_id_in_its_marker_is_read() {
    let world = copy_of_sample();
    write_topic_id(&world.path("large"), Uuid([0xee; 16])).unwrap();
    replay_offline(world.root.path(), &[], &mut |_| {}).unwrap();
    assert_eq!(["synced", "large"].map(|it| in_file(&world, it)), [10, 2]);
}
