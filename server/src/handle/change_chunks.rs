//! Splits the changes of a request into chunks. Each is decided, committed and added to the response
//! before the next, so that the memory for a request does not grow with the number of its changes.
//!
//! Duplicate changes are rejected, also if they are far apart. A request of several chunks is
//! therefore searched for duplicates first: the chunk with the first one contains it twice, and
//! later ones are skipped.

use std::hash::Hash;

use broker::partition_walker::yield_between_steps;
use broker::shard::STEPS_MAX;
use protocol::wire::{LazilyDecodedWireArray, WireArrayElementIter};

use super::duplicates::{DuplicateElementLookupResult, DuplicateRequestElementFinder};

/// The chunks of a request; `T` is a change.
pub struct AdminRequestChunkIterator<'a, T> {
    each: WireArrayElementIter<'a, T>,
    cost: fn(&T) -> usize,
    /// `None` if there is only one chunk.
    repeats: Option<DuplicateRequestElementBitmap>,
}

impl<'a, T: Clone> AdminRequestChunkIterator<'a, T> {
    /// Splits `changes` into chunks: `key` returns what a change applies to, and `cost` its number
    /// of steps.
    pub async fn new<K: Hash + Eq>(
        changes: &LazilyDecodedWireArray<'a, T>,
        key: impl Fn(T) -> K,
        cost: fn(&T) -> usize,
    ) -> AdminRequestChunkIterator<'a, T> {
        let mut steps = 0;
        for (n, change) in changes.iter().enumerate() {
            steps += cost(&change);
            yield_between_steps(n).await;
        }
        AdminRequestChunkIterator {
            each: changes.iter(),
            cost,
            repeats: match steps > STEPS_MAX {
                true => Some(DuplicateRequestElementBitmap::among(changes, key).await),
                false => None,
            },
        }
    }

    /// Returns the next chunk, or `None` after the last.
    pub async fn next(&mut self) -> Option<Vec<T>> {
        let (mut chunk, mut steps) = (Vec::new(), 0);
        for n in 0.. {
            let place = self.each.bytes_left();
            let Some(change) = self.each.next() else {
                break;
            };
            let repeats = self.repeats.as_ref();
            match repeats.map_or(RequestElementDuplicateStatus::Unique, |repeats| {
                repeats.of(place)
            }) {
                RequestElementDuplicateStatus::Repeated => {}
                RequestElementDuplicateStatus::Unique => {
                    steps += (self.cost)(&change);
                    chunk.push(change);
                }
                RequestElementDuplicateStatus::FirstOfSeveral => {
                    steps += 2;
                    chunk.extend([change.clone(), change]);
                }
            }
            if steps >= STEPS_MAX && self.repeats.is_some() {
                break;
            }
            yield_between_steps(n).await;
        }
        (!chunk.is_empty()).then_some(chunk)
    }
}

/// How often an element occurs.
enum RequestElementDuplicateStatus {
    Unique,
    /// Several times, of which this is the first.
    FirstOfSeveral,
    /// It has occurred before.
    Repeated,
}

/// The elements that occur several times: two bits for each position in the frame.
struct DuplicateRequestElementBitmap {
    twice: Vec<u64>,
    again: Vec<u64>,
}

impl DuplicateRequestElementBitmap {
    async fn among<T, K: Hash + Eq>(
        elements: &LazilyDecodedWireArray<'_, T>,
        key: impl Fn(T) -> K,
    ) -> DuplicateRequestElementBitmap {
        let mut each = elements.iter();
        let words = each.bytes_left() as usize / 64 + 1;
        let mut repeats = DuplicateRequestElementBitmap {
            twice: vec![0; words],
            again: vec![0; words],
        };
        let mut names = DuplicateRequestElementFinder::new(elements.len());
        for n in 0..elements.len() {
            let place = each.bytes_left();
            let name = key(each.next().expect("there are more elements"));
            if let DuplicateElementLookupResult::Repeated(first) =
                names.add(place, &name, |at| key(elements.at(at)))
            {
                repeats.twice[first as usize / 64] |= 1 << (first % 64);
                repeats.again[place as usize / 64] |= 1 << (place % 64);
            }
            yield_between_steps(n).await;
        }
        repeats
    }

    fn of(&self, place: u32) -> RequestElementDuplicateStatus {
        let has = |bits: &[u64]| bits[place as usize / 64] >> (place % 64) & 1 != 0;
        if has(&self.again) {
            RequestElementDuplicateStatus::Repeated
        } else if has(&self.twice) {
            RequestElementDuplicateStatus::FirstOfSeveral
        } else {
            RequestElementDuplicateStatus::Unique
        }
    }
}
