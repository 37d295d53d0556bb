//! The known defects of Kafka after a failed write, each as the schedule that shows it.

use protocol::error::ErrorCode;
use protocol::ids::Offset;

use crate::cluster::Cluster;
use crate::fault::Fault;
use crate::fetcher::ReplicaFetcher;
use crate::schedules::{A, B, C, LOSS, fails_without, requires, started};

/// KAFKA-10778: A is alone in sync. A write fails, and the next one arrives before the failure of the log
/// directory is dealt with.
#[test]
fn kafka_10778_nothing_is_appended_after_a_failed_write() {
    requires(Fault::AppendsAfterFailedWrite, LOSS, 1, |cluster| {
        cluster.take_out(B);
        cluster.take_out(C);
        cluster.broker(A).fail_next_write();
        assert_eq!(cluster.write(A, true), Err(ErrorCode::KafkaStorageError));
        let _ = cluster.write(A, true);
        cluster.complete_writes(A);
        cluster.report_failed_disk(A);
        cluster.crash(A, Offset(i64::MAX));
        cluster.check();
    });
}

/// KIP-461, KAFKA-8346: B copies three partitions from A, and cannot write the second one.
#[test]
fn kip_461_a_failed_partition_does_not_stop_the_others() {
    fails_without(Fault::EndsFetcherAtError, "held up", |fault| {
        let mut partitions = [(); 3].map(|()| started(fault, 1));
        let mut fetcher = ReplicaFetcher::new(B, &partitions);
        partitions[1].broker(B).fail_next_write();
        for _ in 0..2 {
            for partition in &mut partitions {
                partition.write(A, true).expect("A leads");
                partition.copy(C);
            }
            fetcher.fetch(&mut partitions);
            fetcher.fetch(&mut partitions);
            let acknowledged = partitions.each_mut().map(|it| it.complete_writes(A));
            assert_eq!(acknowledged, [1, 0, 1], "partitions are held up");
        }
        assert_eq!(fetcher.served, [0, 2].into());
        partitions.iter_mut().for_each(Cluster::recover);
    });
}
