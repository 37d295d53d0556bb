//! Errors of batches, and how to handle them.

use std::collections::BTreeMap;

use protocol::error::ErrorCode;
use protocol::messages::produce::PartitionProduceResponse;

use crate::client::Error;

/// Why a batch was not stored.
#[derive(Debug)]
pub struct Refusal {
    /// The error of the batch.
    pub error: Error,
    /// The errors of single records, by their index in the batch.
    pub of_records: BTreeMap<usize, Error>,
}

/// How to handle a batch that was not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorHandling {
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

impl Refusal {
    /// Creates an error of the whole batch.
    pub fn of(error: Error) -> Refusal {
        Refusal {
            error,
            of_records: BTreeMap::new(),
        }
    }

    /// Returns the error in a response, if it has one.
    pub fn check(response: PartitionProduceResponse<'_>) -> Result<(), Refusal> {
        // An earlier attempt was stored, but its response was lost.
        if response.error_code == ErrorCode::DuplicateSequenceNumber.code() {
            return Ok(());
        }
        let code = response.error_code;
        Error::check(code, response.error_message).map_err(|error| {
            let refused = response.record_errors.into_iter().map(|refused| {
                let message = refused.batch_index_error_message;
                let message = message.map(|text| text.into_owned());
                (
                    refused.batch_index as usize,
                    Error::Refused { code, message },
                )
            });
            Refusal {
                error,
                of_records: refused.collect(),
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
    pub fn handling(&self, records: usize, may_retry: bool) -> ErrorHandling {
        use ErrorCode as E;
        let has_lost_track = matches!(
            self.error.code(),
            Some(E::OutOfOrderSequenceNumber | E::UnknownProducerId | E::InvalidProducerEpoch)
        );
        match () {
            () if has_lost_track && may_retry => ErrorHandling::RetryAsNewProducer,
            () if self.error.is_retriable() && may_retry => ErrorHandling::Retry,
            () if self.is_about_records() && records > 1 => ErrorHandling::Split,
            () => ErrorHandling::Fail,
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
    let mut refused = Vec::new();
    for (place, record) in records.into_iter().enumerate() {
        match invalid.get(&place) {
            Some(error) => refused.push((record, error.clone())),
            None => left.push(record),
        }
    }
    if refused.is_empty() {
        let second = left.split_off(half);
        return (vec![left, second], refused);
    }
    let left = Some(left).filter(|left| !left.is_empty());
    (left.into_iter().collect(), refused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_records_are_found_by_halving_the_batch() {
        let named = BTreeMap::from([(1, "no key"), (9, "no such record")]);
        let (left, refused) = split(vec!['a', 'b', 'c'], &named);
        assert_eq!(left, [['a', 'c']]);
        assert_eq!(refused, [('b', "no key")]);
        let (left, refused) = split(vec!['a', 'b', 'c'], &BTreeMap::<usize, ()>::new());
        assert_eq!(left, [vec!['a'], vec!['b', 'c']]);
        assert!(refused.is_empty());
        let (left, _) = split(vec!['a'], &BTreeMap::from([(0, ())]));
        assert!(left.is_empty());
    }

    #[test]
    fn each_error_has_its_handling() {
        for (code, of_many, of_one, without_retries) in [
            (
                ErrorCode::MessageTooLarge,
                ErrorHandling::Split,
                ErrorHandling::Fail,
                ErrorHandling::Split,
            ),
            (
                ErrorCode::RecordListTooLarge,
                ErrorHandling::Split,
                ErrorHandling::Fail,
                ErrorHandling::Split,
            ),
            (
                ErrorCode::InvalidRecord,
                ErrorHandling::Split,
                ErrorHandling::Fail,
                ErrorHandling::Split,
            ),
            (
                ErrorCode::InvalidTimestamp,
                ErrorHandling::Split,
                ErrorHandling::Fail,
                ErrorHandling::Split,
            ),
            (
                ErrorCode::CorruptMessage,
                ErrorHandling::Retry,
                ErrorHandling::Retry,
                ErrorHandling::Split,
            ),
            (
                ErrorCode::NetworkException,
                ErrorHandling::Retry,
                ErrorHandling::Retry,
                ErrorHandling::Fail,
            ),
            (
                ErrorCode::UnknownProducerId,
                ErrorHandling::RetryAsNewProducer,
                ErrorHandling::RetryAsNewProducer,
                ErrorHandling::Fail,
            ),
            (
                ErrorCode::TopicAuthorizationFailed,
                ErrorHandling::Fail,
                ErrorHandling::Fail,
                ErrorHandling::Fail,
            ),
        ] {
            let refusal = Refusal::of(Error::of(code));
            let handlings = [(2, true), (1, true), (2, false)]
                .map(|(records, may)| refusal.handling(records, may));
            assert_eq!(handlings, [of_many, of_one, without_retries], "{code:?}");
        }
    }
}
