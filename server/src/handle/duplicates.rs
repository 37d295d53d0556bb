//! Finds duplicate elements in a request. Instead of the names, the table stores their positions in
//! the frame, with four bytes each.
//!
//! The size of the table depends on the number of elements and never grows. Unused parts take no
//! physical memory.

use std::hash::{BuildHasher, RandomState};

/// Whether an element has occurred before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DuplicateElementLookupResult {
    /// It is the first of its name.
    First,
    /// It has the same name as the element at this position.
    Repeated(u32),
}

/// Duplicates get a result each while the response is shorter than this. Kafka has no such limit,
/// but a result may be many times as large as the name in the request.
pub const REPEATS_BYTES_MAX: usize = 1024 * 1024;

/// A hash table of the frame positions of the elements seen so far.
pub struct DuplicateRequestElementFinder {
    /// The position of an element plus one; 0 is free.
    slots: Vec<u32>,
    hasher: RandomState,
}

impl DuplicateRequestElementFinder {
    /// A table for up to `count` elements.
    pub fn new(count: usize) -> DuplicateRequestElementFinder {
        let slots = (count + count / 3 + 1).next_power_of_two();
        DuplicateRequestElementFinder {
            slots: vec![0; slots],
            hasher: RandomState::new(),
        }
    }

    /// Adds the element `name` at the position `place`; `at` reads the element at another position.
    ///
    /// # Panics
    /// If there are more elements than the table was sized for.
    pub fn add<K: std::hash::Hash + Eq>(
        &mut self,
        place: u32,
        name: &K,
        at: impl Fn(u32) -> K,
    ) -> DuplicateElementLookupResult {
        let mask = self.slots.len() - 1;
        let mut slot = self.hasher.hash_one(name) as usize & mask;
        for _ in 0..self.slots.len() {
            match self.slots[slot].checked_sub(1) {
                None => {
                    self.slots[slot] = place + 1;
                    return DuplicateElementLookupResult::First;
                }
                Some(other) if at(other) == *name => {
                    return DuplicateElementLookupResult::Repeated(other);
                }
                Some(_) => slot = (slot + 1) & mask,
            }
        }
        panic!("the table of {} elements is full", self.slots.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicates_are_found_in_a_full_table() {
        let words: Vec<String> = (0..1000).map(|n| format!("{}", n % 700)).collect();
        let mut names = DuplicateRequestElementFinder::new(words.len());
        for (place, word) in words.iter().enumerate() {
            let seen = names.add(place as u32, &word.as_str(), |at| &*words[at as usize]);
            let expected = match place {
                ..700 => DuplicateElementLookupResult::First,
                _ => DuplicateElementLookupResult::Repeated(place as u32 - 700),
            };
            assert_eq!(seen, expected, "{place}");
        }
    }
}
