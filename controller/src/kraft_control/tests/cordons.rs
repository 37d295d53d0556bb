//! Cordoned log directories.

use super::*;
use crate::cordons::{CORDONED_LOG_DIRS, check_level, check_unforwarded};
use crate::placement::place;

fn cordon(controller: &mut TestController, id: i32, indexes: &[u8]) {
    let directories = indexes.iter().map(|it| directory(id, *it)).collect();
    controller.beat(id, |it| it.cordoned_log_dirs = Some(directories));
}

#[test]
fn only_changes_are_recorded() {
    let mut controller = TestController::new(30, &[&[0]]);
    for (indexes, records) in [(&[][..], 1), (&[], 0), (&[0, 1], 1), (&[1, 0], 0)] {
        let before = controller.next_offset;
        cordon(&mut controller, 3, indexes);
        controller.beat(3, |_| {});
        assert_eq!(controller.next_offset - before, records);
    }
    let mut loaded = MetadataImage::new("c");
    apply(&mut loaded, &controller.replayed.records());
    assert!(loaded.broker(BrokerId(3)).unwrap().is_cordoned());

    let mut earlier = TestController::new(29, &[&[0]]);
    cordon(&mut earlier, 3, &[0]);
    assert_eq!(earlier.broker(3).cordoned_log_dirs, None);
    assert!(check_level(&earlier.image, CORDONED_LOG_DIRS).is_err());
}

#[test]
fn placement_skips_a_broker_without_an_uncordoned_directory() {
    let mut controller = TestController::new(30, &[&[0]]);
    cordon(&mut controller, 2, &[0]);
    cordon(&mut controller, 3, &[0, 1]);
    for mut replicas in place(&controller.image, 8, 3, &mut counted()).unwrap() {
        replicas.sort_unstable();
        assert_eq!(raw_ids(&replicas), [0, 1, 2]);
    }
    let refusal = place(&controller.image, 1, 4, &mut counted()).unwrap_err();
    assert!(refusal.ends_with("log directories cordoned."), "{refusal}");
}

#[test]
fn manual_assignment_to_cordon() {
    let mut controller = TestController::new(30, &[&[0, 1], &[3, 0]]);
    cordon(&mut controller, 3, &[0, 1]);
    let topics = [NewTopic {
        assignments: vec![(0, broker_ids(&[0, 3]))],
        ..NewTopic::with_defaults("u")
    }];
    let mode = CommitOrValidate::Commit;
    let created = with_defaults(|it| create(&controller.image, it, &topics, mode, &mut counted()));
    assert_eq!(created.unwrap().records, []);
    let refused = Err(ErrorCode::InvalidReplicaAssignment);
    assert_eq!(controller.reassign(0, Some(&[0, 3])), refused);
    // A replica that it has already may stay.
    assert_eq!(controller.reassign(1, Some(&[1, 3])), Ok(()));
}

#[test]
fn a_controller_that_is_asked_directly_only_removes_paths() {
    let mut controller = TestController::new(30, &[&[0]]);
    let set = |value| {
        [config_record(
            (ConfigResourceType::Broker, "1"),
            CORDONED_LOG_DIRS,
            value,
        )]
    };
    controller.commit(&set(Some("/a, /b")));
    for (value, is_allowed) in [
        (Some("/b"), true),
        (Some(""), true),
        (None, true),
        (Some("/a,/c"), false),
    ] {
        assert_eq!(
            check_unforwarded(&controller.image, &set(value)).is_ok(),
            is_allowed
        );
    }
}
