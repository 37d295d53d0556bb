//! The sequence numbers of idempotent producers, which wrap from 2,147,483,647 to 0.

const MODULUS: i64 = 1 << 31;

/// The sequence number `distance` records after `sequence`, or before it if `distance` is negative.
#[must_use]
#[inline]
pub const fn sequence_after(sequence: i32, distance: i32) -> i32 {
    (sequence as i64 + distance as i64).rem_euclid(MODULUS) as i32
}

/// The sequence number of the last record of a batch.
#[must_use]
#[inline]
pub const fn last_sequence(base_sequence: i32, last_offset_delta: i32) -> i32 {
    sequence_after(base_sequence, last_offset_delta)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequence_numbers_wrap_to_zero() {
        assert_eq!(sequence_after(0, 1), 1);
        assert_eq!(sequence_after(i32::MAX, 1), 0);
        assert_eq!(sequence_after(i32::MAX - 1, 3), 1);
        assert_eq!(sequence_after(1, -2), i32::MAX);
        assert_eq!(last_sequence(i32::MAX, i32::MAX), i32::MAX - 1);
    }
}
