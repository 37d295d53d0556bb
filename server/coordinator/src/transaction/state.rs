//! The states of a transactional id, and the transitions between them.
//!
//! States and numbers are those of Kafka. Invariant: only [`TransactionState::may_follow`] defines the valid
//! transitions.

/// The state of a transactional id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(i8)]
pub enum TransactionState {
    /// The id has a producer, which has no transaction.
    Empty = 0,
    /// A transaction with partitions is open.
    Ongoing = 1,
    /// The commit is decided, and markers are being written.
    PrepareCommit = 2,
    /// The abort is decided, and markers are being written.
    PrepareAbort = 3,
    /// Committed: every partition has its marker.
    CompleteCommit = 4,
    /// Aborted: every partition has its marker.
    CompleteAbort = 5,
    /// The id is being removed. Never recorded.
    Dead = 6,
    /// The producer is being fenced, which ends in an abort. Never recorded.
    PrepareEpochFence = 7,
}

impl TransactionState {
    /// All states, in the order of their numbers.
    pub const ALL: [TransactionState; 8] = [
        TransactionState::Empty,
        TransactionState::Ongoing,
        TransactionState::PrepareCommit,
        TransactionState::PrepareAbort,
        TransactionState::CompleteCommit,
        TransactionState::CompleteAbort,
        TransactionState::Dead,
        TransactionState::PrepareEpochFence,
    ];

    /// The state with this number, if it exists.
    #[must_use]
    pub fn of_id(id: i8) -> Option<TransactionState> {
        Self::ALL.into_iter().find(|state| state.id() == id)
    }

    /// The number used in records.
    #[must_use]
    pub fn id(self) -> i8 {
        self as i8
    }

    /// The name in responses to tools.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            TransactionState::Empty => "Empty",
            TransactionState::Ongoing => "Ongoing",
            TransactionState::PrepareCommit => "PrepareCommit",
            TransactionState::PrepareAbort => "PrepareAbort",
            TransactionState::CompleteCommit => "CompleteCommit",
            TransactionState::CompleteAbort => "CompleteAbort",
            TransactionState::Dead => "Dead",
            TransactionState::PrepareEpochFence => "PrepareEpochFence",
        }
    }

    /// The state with this name, if it exists.
    #[must_use]
    pub fn of_name(name: &str) -> Option<TransactionState> {
        Self::ALL.into_iter().find(|state| state.name() == name)
    }

    /// Whether this state may directly follow `before`.
    #[must_use]
    pub fn may_follow(self, before: TransactionState) -> bool {
        use TransactionState::{
            CompleteAbort, CompleteCommit, Dead, Empty, Ongoing, PrepareAbort, PrepareCommit,
            PrepareEpochFence,
        };
        match self {
            Empty | Dead => matches!(before, Empty | CompleteCommit | CompleteAbort),
            Ongoing => matches!(before, Ongoing | Empty | CompleteCommit | CompleteAbort),
            PrepareCommit | PrepareEpochFence => before == Ongoing,
            // Version 2 also aborts a transaction that has no partition.
            PrepareAbort => before.may_expire() || matches!(before, Ongoing | PrepareEpochFence),
            CompleteCommit => before == PrepareCommit,
            CompleteAbort => before == PrepareAbort,
        }
    }

    /// Whether an id in this state expires if it is not used.
    #[must_use]
    pub fn may_expire(self) -> bool {
        TransactionState::Dead.may_follow(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transitions_match_the_table() {
        // Rows: from; columns: to; both in the order of the numbers.
        let legal = [
            "EO-A--D-", // Empty
            "-OCA---F", // Ongoing
            "----c---", // PrepareCommit
            "-----a--", // PrepareAbort
            "EO-A--D-", // CompleteCommit
            "EO-A--D-", // CompleteAbort
            "--------", // Dead
            "---A----", // PrepareEpochFence
        ];
        for from in TransactionState::ALL {
            for to in TransactionState::ALL {
                let row = legal[from.id() as usize].as_bytes();
                let expected = row[to.id() as usize] != b'-';
                assert_eq!(to.may_follow(from), expected, "{from:?} to {to:?}");
            }
        }
    }

    #[test]
    fn decisions_are_final() {
        for (decided, complete) in [
            (
                TransactionState::PrepareCommit,
                TransactionState::CompleteCommit,
            ),
            (
                TransactionState::PrepareAbort,
                TransactionState::CompleteAbort,
            ),
        ] {
            let next = TransactionState::ALL.into_iter();
            let next: Vec<_> = next.filter(|to| to.may_follow(decided)).collect();
            assert_eq!(next, [complete]);
        }
    }

    #[test]
    fn states_have_numbers_and_names() {
        for state in TransactionState::ALL {
            assert_eq!(TransactionState::of_id(state.id()), Some(state));
            assert_eq!(TransactionState::of_name(state.name()), Some(state));
        }
        assert_eq!(TransactionState::of_id(8), None);
        assert_eq!(TransactionState::of_id(-1), None);
        assert_eq!(TransactionState::of_name("empty"), None);
    }
}
