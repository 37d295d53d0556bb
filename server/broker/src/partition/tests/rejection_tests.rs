//! Tests the batches of an idempotent producer that were sent behind a rejected one.

use engine::append::AppendError;
use protocol::ids::{ProducerEpoch, ProducerId};

use super::*;
use crate::partition::admit_acks_all::REMEMBERED_FOR;

async fn send(partition: &Rc<Partition>, base_sequence: i32) -> ErrorCode {
    let batch = batch(BatchOptions {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        base_sequence,
        ..BatchOptions::default()
    });
    match partition.require_in_sync() {
        Ok(()) => append_batch(partition, Acks::All, batch).error().await,
        Err(error) => error,
    }
}

#[test]
fn a_batch_behind_a_refused_one_gets_the_same_error() {
    run(async |directory| {
        let partition = open(directory, LogConfig::default(), &metadata(3, ME, &[ME]));
        let send = async |sequence| send(&partition, sequence).await;
        assert_eq!(send(0).await, ErrorCode::None);
        assert_eq!(send(2).await, ErrorCode::OutOfOrderSequenceNumber);
        partition
            .follow_metadata(ME, &metadata(4, OTHER, &[ME, OTHER]))
            .await;
        assert_eq!(send(1).await, ErrorCode::NotLeaderOrFollower);
        partition.follow_metadata(ME, &metadata(5, ME, &[ME])).await;
        assert_eq!(send(2).await, ErrorCode::NotLeaderOrFollower);
        assert_eq!([send(1).await, send(2).await], [ErrorCode::None; 2]);

        let gap = AppendError::OutOfOrderSequence {
            producer: ProducerId(7),
            found: 9,
            last: 2,
        };
        let later = ring::timer::now() + REMEMBERED_FOR;
        let outcome = partition.state.borrow().outcome_of(&gap, later);
        assert_eq!(outcome.error, ErrorCode::OutOfOrderSequenceNumber);
    });
}
