//! Errors of batches, and how to handle them.

use std::collections::BTreeMap;

use protocol::error::ErrorCode;
use protocol::messages::produce::PartitionProduceResponse;

use client::ToolClientError;

/// Why a batch was not stored.
#[derive(Debug)]
pub struct ProducerBatchError {
    /// The error of the batch.
    pub error: ToolClientError,
    /// The errors of single records, by their index in the batch.
    pub of_records: BTreeMap<usize, ToolClientError>,
}

/// How to handle a batch that was not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProducerBatchErrorAction {
    /// Send the batch again.
    Retry,
    /// Send the batch again with a new producer id, because the broker has lost the state of this
    /// one.
    RetryAsNewProducer,
    /// Send the batch without the invalid records.
    Split,
    /// Report the records as not stored.
    Fail,
}

impl ProducerBatchError {
    /// Creates an error of the whole batch.
    pub fn of(error: ToolClientError) -> ProducerBatchError {
        ProducerBatchError {
            error,
            of_records: BTreeMap::new(),
        }
    }

    /// Returns the error in a response, if it has one.
    pub fn check(response: PartitionProduceResponse<'_>) -> Result<(), ProducerBatchError> {
        // An earlier attempt was stored, but its response was lost.
        if response.error_code == ErrorCode::DuplicateSequenceNumber.code() {
            return Ok(());
        }
        let code = response.error_code;
        ToolClientError::check(code, response.error_message).map_err(|error| {
            let rejected = response.record_errors.into_iter().map(|rejected| {
                let message = rejected.batch_index_error_message;
                let message = message.map(|text| text.into_owned());
                let error = ToolClientError::Rejected { code, message };
                (rejected.batch_index as usize, error)
            });
            ProducerBatchError {
                error,
                of_records: rejected.collect(),
            }
        })
    }

    /// Returns whether the error is caused by some of the records, so that the others can be
    /// stored.
    pub fn is_about_records(&self) -> bool {
        use ErrorCode as E;
        matches!(
            self.error.code(),
            Some(
                E::MessageTooLarge
                    | E::RecordListTooLarge
                    | E::InvalidRecord
                    | E::InvalidTimestamp
                    // Brokers before 2.4 return this for records without a key on compacted topics.
                    | E::CorruptMessage
            )
        )
    }

    /// Returns how to handle a batch with this number of records.
    pub fn handling(&self, records: usize, may_retry: bool) -> ProducerBatchErrorAction {
        use ErrorCode as E;
        let has_lost_track = matches!(
            self.error.code(),
            Some(E::OutOfOrderSequenceNumber | E::UnknownProducerId | E::InvalidProducerEpoch)
        );
        match () {
            () if has_lost_track && may_retry => ProducerBatchErrorAction::RetryAsNewProducer,
            () if self.error.is_retriable() && may_retry => ProducerBatchErrorAction::Retry,
            () if self.is_about_records() && records > 1 => ProducerBatchErrorAction::Split,
            () => ProducerBatchErrorAction::Fail,
        }
    }
}

/// Splits the records of a rejected batch into batches to send and invalid records. If the invalid
/// records are unknown, returns two halves to send, which isolates them after some attempts.
pub fn split<T, E: Clone>(
    records: Vec<T>,
    invalid: &BTreeMap<usize, E>,
) -> (Vec<Vec<T>>, Vec<(T, E)>) {
    let half = records.len() / 2;
    let mut left = Vec::new();
    let mut rejected = Vec::new();
    for (place, record) in records.into_iter().enumerate() {
        match invalid.get(&place) {
            Some(error) => rejected.push((record, error.clone())),
            None => left.push(record),
        }
    }
    if rejected.is_empty() {
        let second = left.split_off(half);
        return (vec![left, second], rejected);
    }
    let left = Some(left).filter(|left| !left.is_empty());
    (left.into_iter().collect(), rejected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_records_are_found_by_halving_the_batch() {
        let named = BTreeMap::from([(1, "no key"), (9, "no such record")]);
        let (left, rejected) = split(vec!['a', 'b', 'c'], &named);
        assert_eq!(left, [['a', 'c']]);
        assert_eq!(rejected, [('b', "no key")]);
        let (left, rejected) = split(vec!['a', 'b', 'c'], &BTreeMap::<usize, ()>::new());
        assert_eq!(left, [vec!['a'], vec!['b', 'c']]);
        assert!(rejected.is_empty());
        let (left, _) = split(vec!['a'], &BTreeMap::from([(0, ())]));
        assert!(left.is_empty());
    }

    #[test]
    fn each_error_has_its_handling() {
        for (code, of_many, of_one, without_retries) in [
            (
                ErrorCode::MessageTooLarge,
                ProducerBatchErrorAction::Split,
                ProducerBatchErrorAction::Fail,
                ProducerBatchErrorAction::Split,
            ),
            (
                ErrorCode::RecordListTooLarge,
                ProducerBatchErrorAction::Split,
                ProducerBatchErrorAction::Fail,
                ProducerBatchErrorAction::Split,
            ),
            (
                ErrorCode::InvalidRecord,
                ProducerBatchErrorAction::Split,
                ProducerBatchErrorAction::Fail,
                ProducerBatchErrorAction::Split,
            ),
            (
                ErrorCode::InvalidTimestamp,
                ProducerBatchErrorAction::Split,
                ProducerBatchErrorAction::Fail,
                ProducerBatchErrorAction::Split,
            ),
            (
                ErrorCode::CorruptMessage,
                ProducerBatchErrorAction::Retry,
                ProducerBatchErrorAction::Retry,
                ProducerBatchErrorAction::Split,
            ),
            (
                ErrorCode::NetworkException,
                ProducerBatchErrorAction::Retry,
                ProducerBatchErrorAction::Retry,
                ProducerBatchErrorAction::Fail,
            ),
            (
                ErrorCode::UnknownProducerId,
                ProducerBatchErrorAction::RetryAsNewProducer,
                ProducerBatchErrorAction::RetryAsNewProducer,
                ProducerBatchErrorAction::Fail,
            ),
            (
                ErrorCode::TopicAuthorizationFailed,
                ProducerBatchErrorAction::Fail,
                ProducerBatchErrorAction::Fail,
                ProducerBatchErrorAction::Fail,
            ),
        ] {
            let rejection = ProducerBatchError::of(ToolClientError::of(code));
            let handlings = [(2, true), (1, true), (2, false)]
                .map(|(records, may)| rejection.handling(records, may));
            assert_eq!(handlings, [of_many, of_one, without_retries], "{code:?}");
        }
    }
}
