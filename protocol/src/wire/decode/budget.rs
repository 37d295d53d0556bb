//! The memory budget for a frame's arrays.
//!
//! Invariant: the admitted elements never need more than the initial budget.

/// The memory budget for arrays, per byte of the frame.
pub const BUDGET_PER_FRAME_BYTE: usize = 4;
/// The same for frames from brokers of this cluster.
pub const BUDGET_PER_PEER_FRAME_BYTE: usize = 16;
/// An additional memory budget for each frame, so that small frames are never rejected.
pub const BUDGET_BASE_BYTES: usize = 64 * 1024;

/// A limit on the memory of arrays.
#[derive(Clone, Debug)]
pub struct DecodeMemoryBudget {
    left_bytes: usize,
    times: usize,
    beyond_bytes: usize,
}

impl DecodeMemoryBudget {
    /// A budget in bytes. Each element uses its own size.
    pub fn new(bytes: usize) -> DecodeMemoryBudget {
        DecodeMemoryBudget {
            left_bytes: bytes,
            times: 1,
            beyond_bytes: 0,
        }
    }

    /// Makes each element use `times` its size plus `beyond_bytes`.
    pub fn weigh(&mut self, times: usize, beyond_bytes: usize) {
        self.times = times;
        self.beyond_bytes = beyond_bytes;
    }

    /// Takes `count` elements of this size from the budget; false if they exceed it.
    pub fn admit(&mut self, count: usize, element_bytes: usize) -> bool {
        let each = self.times * element_bytes + self.beyond_bytes;
        let left = self.left_bytes.checked_sub(count.saturating_mul(each));
        if let Some(left) = left {
            self.left_bytes = left;
        }
        left.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arrays_beyond_the_budget_are_refused() {
        let mut budget = DecodeMemoryBudget::new(100);
        assert!(budget.admit(2, 20));
        budget.weigh(4, 10);
        assert!(!budget.admit(3, 5));
        assert!(!budget.admit(usize::MAX, 5));
        assert!(budget.admit(2, 5));
        assert!(!budget.admit(1, 0));
        assert!(budget.admit(0, 5));
    }
}
