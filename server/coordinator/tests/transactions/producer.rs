//! A client of a transactional id, which others may use too. Decides on its next request.

use std::collections::BTreeSet;

use coordinator::state_machine::{CoordinatorRequestId, ProducerIdAndEpoch};
use coordinator::transaction::TransactionVersion;
use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use test_rng::Rng;

/// A request of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProducerCall {
    Init(Option<ProducerIdAndEpoch>),
    Add(ProducerIdAndEpoch, BTreeSet<usize>),
    /// A write, for which the partition is verified, or with version 2 added.
    Verify(ProducerIdAndEpoch, usize),
    End(ProducerIdAndEpoch, TransactionResult),
    /// The opposite end for a transaction that was just ended.
    EndOtherwise(ProducerIdAndEpoch, TransactionResult),
}

#[derive(Default)]
pub struct TxnProducer {
    pub producer: Option<ProducerIdAndEpoch>,
    pub version: TransactionVersion,
    /// Number of started transactions.
    pub transactions: u64,
    /// The partitions added to the transaction.
    pub added: BTreeSet<usize>,
    /// The requested end, which it repeats until it gets a response.
    pub ending: Option<TransactionResult>,
    /// The end of the previous transaction, until the next request.
    pub ended: Option<(ProducerIdAndEpoch, TransactionResult)>,
    pub waits_for: Option<(CoordinatorRequestId, ProducerCall)>,
}

impl TxnProducer {
    /// The next request, if it is not waiting. A fenced client returns after a while.
    pub fn next(&mut self, rng: &mut Rng, partitions: usize) -> Option<ProducerCall> {
        let Some(producer) = self.producer else {
            return rng.percent(20).then_some(ProducerCall::Init(None));
        };
        if let Some(result) = self.ending {
            return Some(ProducerCall::End(producer, result));
        }
        if let Some((producer, ended)) = self.ended.take()
            && rng.percent(10)
        {
            return Some(ProducerCall::EndOtherwise(producer, other(ended)));
        }
        Some(match rng.below(100) {
            0..=1 => ProducerCall::Init(Some(producer)),
            2 => ProducerCall::Init(None),
            3..=39 if !self.version.bumps_epoch() => {
                let count = 1 + rng.below(3);
                let added = (0..count).map(|_| rng.below(partitions)).collect();
                ProducerCall::Add(producer, added)
            }
            3..=84 => ProducerCall::Verify(producer, rng.below(partitions)),
            n => {
                let result = match n {
                    85..=93 => TransactionResult::Commit,
                    _ => TransactionResult::Abort,
                };
                self.ending = Some(result);
                ProducerCall::End(producer, result)
            }
        })
    }

    /// Handles an error.
    pub fn rejected(&mut self, call: &ProducerCall, error: ErrorCode) {
        match error {
            // Another client has fenced it, or its transaction has timed out.
            ErrorCode::ProducerFenced | ErrorCode::InvalidProducerIdMapping => {
                *self = TxnProducer {
                    transactions: self.transactions,
                    version: self.version,
                    ..TxnProducer::default()
                };
            }
            ErrorCode::InvalidTxnState if matches!(call, ProducerCall::End(..)) => {
                self.begin_another()
            }
            _ => {}
        }
    }

    /// Prepares for the next transaction.
    pub fn begin_another(&mut self) {
        self.transactions += 1;
        self.added.clear();
        self.ending = None;
        self.ended = None;
    }
}

/// The opposite result.
fn other(result: TransactionResult) -> TransactionResult {
    match result {
        TransactionResult::Commit => TransactionResult::Abort,
        TransactionResult::Abort => TransactionResult::Commit,
    }
}
