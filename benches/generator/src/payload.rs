//! Record values with pseudorandom bytes, so that runs are reproducible and values cannot be
//! compressed, except for an optional constant part.

/// SplitMix64, a small and fast random number generator.
pub struct PayloadRng(u64);

impl PayloadRng {
    /// Creates a generator; the same seed gives the same bytes.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a value of `len` bytes, of which the fraction `random_ratio` is random and the rest
    /// are spaces.
    pub fn value(&mut self, len: usize, random_ratio: f64) -> Vec<u8> {
        let random = ((len as f64 * random_ratio.clamp(0.0, 1.0)).round() as usize).min(len);
        let mut value = Vec::with_capacity(len + 8);
        while value.len() < random {
            value.extend_from_slice(&self.next().to_le_bytes());
        }
        value.truncate(random);
        value.resize(len, b' ');
        value
    }

    /// Returns the next random number.
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_the_same_values_and_the_ratio_holds() {
        assert_eq!(
            PayloadRng::new(7).value(1000, 1.0),
            PayloadRng::new(7).value(1000, 1.0)
        );
        assert_ne!(
            PayloadRng::new(7).value(1000, 1.0),
            PayloadRng::new(8).value(1000, 1.0)
        );
        let half = PayloadRng::new(7).value(1001, 0.5);
        assert!(half[501..].iter().all(|&byte| byte == b' ') && half.len() == 1001);
    }
}
