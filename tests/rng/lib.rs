//! The random number generator of all tests, and the choice of their seeds. Tests name seeds that found defects, so the
//! sequence of a seed must never change, which no published crate promises.

mod seeds;

pub use seeds::{is_full_check, replay_command, replayed_seed, seed_count, seeds, with_seed};

const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

/// A SplitMix64 generator with its state.
#[derive(Clone, Debug)]
pub struct Rng(pub u64);

impl Rng {
    /// A generator whose state is the seed.
    pub fn new(seed: u64) -> Rng {
        Rng(seed)
    }

    /// The generator of seed 0 after it has returned `count` numbers.
    pub fn skipping(count: u64) -> Rng {
        Rng(count.wrapping_mul(GOLDEN_RATIO))
    }

    /// A generator whose state differs in many bits from those of neighbouring seeds.
    pub fn scrambled(seed: u64) -> Rng {
        Rng(seed.wrapping_mul(GOLDEN_RATIO) ^ 0x5851_f42d_4c95_7f2d)
    }

    /// Returns 64 random bits.
    pub fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(GOLDEN_RATIO);
        let bits = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    /// Returns a number from 0 to below `end`, or 0 if there is none.
    pub fn below<T: TryInto<u64> + TryFrom<u64>>(&mut self, end: T) -> T {
        let number = self.bits() % end.try_into().unwrap_or(0).max(1);
        T::try_from(number).unwrap_or_else(|_| unreachable!("{number} is below the end"))
    }

    /// Returns true with a probability of 1 in `times`.
    pub fn one_in(&mut self, times: usize) -> bool {
        self.below(times) == 0
    }

    /// Returns true with a probability of `cases` in 100.
    pub fn percent(&mut self, cases: usize) -> bool {
        self.below(100) < cases
    }

    /// Returns true with a probability of `cases` in 1000.
    pub fn permille(&mut self, cases: usize) -> bool {
        self.below(1000) < cases
    }

    /// Returns a random element. Panics if there is none.
    pub fn of<'a, T>(&mut self, all: &'a [T]) -> &'a T {
        &all[self.below(all.len())]
    }

    /// Returns a copy of a random element. Panics if there is none.
    pub fn one_of<T: Copy>(&mut self, all: &[T]) -> T {
        *self.of(all)
    }

    /// Flips, zeroes, cuts or doubles a range of `bytes`, which must not be empty. Returns what it did.
    pub fn damage(&mut self, bytes: &mut Vec<u8>) -> String {
        let start = self.below(bytes.len());
        let length_max = self.one_of(&[4, 40, 400, 4000]);
        let range = start..bytes.len().min(start + 1 + self.below(length_max));
        let kind = self.one_of(&["bit", "flip", "zero", "cut", "double"]);
        match kind {
            "bit" => bytes[start] ^= 1 << self.below(8u8),
            "flip" => bytes[range.clone()].iter_mut().for_each(|it| *it = !*it),
            "zero" => bytes[range.clone()].fill(0),
            "cut" => drop(bytes.drain(range.clone())),
            _ => *bytes = [&bytes[..range.end], &bytes[start..]].concat(),
        }
        format!("{kind} {range:?}")
    }

    /// Returns `len` random bytes.
    pub fn bytes(&mut self, len: usize) -> Vec<u8> {
        (0..len).map(|_| self.bits() as u8).collect()
    }
}
