//! Tests replicas that a reassignment adds to a broker that has a log of their partition.

use engine::ReplicaCompletenessCheckpoint;

use super::*;

fn adding(leader: i32, leader_epoch: i32) -> LeaderAndIsrPartitionState<'static> {
    LeaderAndIsrPartitionState {
        isr: vec![OTHER],
        adding_replicas: vec![ME],
        ..state(0, leader, leader_epoch)
    }
}

#[test]
fn a_log_from_an_earlier_assignment_is_replaced_once() {
    with_broker(async |broker, directory| {
        let mark = directory.join("t-0/mark");
        let is_kept = async |state| {
            std::fs::write(&mark, "").unwrap();
            assert_eq!(broker.assign(TOPIC, vec![state]).await, [0]);
            mark.exists()
        };
        let listed =
            || std::fs::read_to_string(directory.join(ReplicaCompletenessCheckpoint::FILE)).ok();
        broker.open_unassigned(0);
        assert!(is_kept(state(0, OTHER, 1)).await);
        assert!(is_kept(adding(-1, 2)).await, "nobody has a better log");
        assert_eq!(listed(), None);
        assert!(!is_kept(adding(OTHER, 3)).await);
        assert_eq!(listed().as_deref(), Some("adding t 0\n"));
        assert!(is_kept(adding(OTHER, 4)).await, "the copy goes on");
        assert!(is_kept(state(0, OTHER, 5)).await);
        assert_eq!(listed(), None);
        assert!(!is_kept(adding(OTHER, 9)).await, "moved away and back");
    });
}

#[test]
fn the_log_of_an_added_replica_that_is_in_sync_is_kept() {
    with_broker(async |broker, directory| {
        broker.open_unassigned(0);
        let mark = directory.join("t-0/mark");
        std::fs::write(&mark, "").unwrap();
        let in_sync = LeaderAndIsrPartitionState {
            isr: vec![OTHER, ME],
            ..adding(OTHER, 1)
        };
        for state in [in_sync, adding(OTHER, 2)] {
            assert_eq!(broker.assign(TOPIC, vec![state]).await, [0]);
            assert!(mark.exists());
        }
    });
}
