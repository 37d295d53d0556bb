//! The newest offset of each key, in memory of a fixed size: 24 bytes a key, of which 16 are a
//! hash, as in Kafka.
//!
//! Pure. Keys are compared by hash only; the hash function is seeded randomly, so that no client can
//! construct colliding keys. Invariant: never fuller than its limit.

use protocol::ids::Offset;
use std::hash::{BuildHasher, RandomState};

/// Memory for one key.
pub(crate) const SLOT_BYTES: usize = 24;

#[derive(Clone, Copy, Debug, Default)]
struct OffsetMapSlot {
    hash: [u64; 2],
    /// The offset plus one; 0 marks an empty slot.
    offset_plus_one: u64,
}

const _: () = assert!(size_of::<OffsetMapSlot>() == SLOT_BYTES);

/// A hash table with linear probing.
#[derive(Debug)]
pub(crate) struct KeyOffsetMap {
    slots: Vec<OffsetMapSlot>,
    keys: usize,
    keys_max: usize,
    hashers: [RandomState; 2],
    latest: Option<Offset>,
}

/// The map has no free slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetMapFull;

impl KeyOffsetMap {
    /// A map of `bytes` bytes that fills at most the share `load_factor` of its slots.
    pub(crate) fn new(bytes: usize, load_factor: f64) -> Self {
        // One slot is always empty, so that every search ends.
        let slots = (bytes / SLOT_BYTES).max(3);
        let keys_max = ((slots as f64 * load_factor) as usize).clamp(2, slots - 1);
        Self {
            slots: vec![OffsetMapSlot::default(); slots],
            keys: 0,
            keys_max,
            hashers: [RandomState::new(), RandomState::new()],
            latest: None,
        }
    }

    /// Sets the newest offset of a key. Offsets must increase.
    pub(crate) fn put(&mut self, key: &[u8], offset: Offset) -> Result<(), OffsetMapFull> {
        if self.keys >= self.keys_max {
            return Err(OffsetMapFull);
        }
        let hash = self.hash(key);
        let at = self.find(hash);
        let slot = &mut self.slots[at];
        self.keys += usize::from(slot.offset_plus_one == 0);
        *slot = OffsetMapSlot {
            hash,
            offset_plus_one: offset.0 as u64 + 1,
        };
        self.latest = Some(offset);
        Ok(())
    }

    /// The newest offset of a key.
    pub(crate) fn newest(&self, key: &[u8]) -> Option<Offset> {
        let slot = self.slots[self.find(self.hash(key))];
        let offset = slot.offset_plus_one.checked_sub(1)?;
        Some(Offset(offset as i64))
    }

    /// Marks every record up to `offset` as processed.
    pub(crate) fn mark_processed_to(&mut self, offset: Offset) {
        self.latest = Some(offset);
    }

    /// The offset up to which every record was processed.
    pub(crate) fn latest(&self) -> Option<Offset> {
        self.latest
    }

    /// Number of keys.
    pub(crate) fn len(&self) -> usize {
        self.keys
    }

    fn hash(&self, key: &[u8]) -> [u64; 2] {
        let [a, b] = &self.hashers;
        [a.hash_one(key), b.hash_one(key)]
    }

    /// The slot of a key, or the empty slot for it.
    fn find(&self, hash: [u64; 2]) -> usize {
        let mut at = (hash[0] % self.slots.len() as u64) as usize;
        loop {
            let slot = &self.slots[at];
            if slot.offset_plus_one == 0 || slot.hash == hash {
                return at;
            }
            at = (at + 1) % self.slots.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::HashMap;

    #[test]
    fn keys_are_limited_by_the_load_factor() {
        let mut map = KeyOffsetMap::new(24 * 100, 0.9);
        for at in 0..90_i64 {
            map.put(&at.to_be_bytes(), Offset(at)).unwrap();
        }
        assert_eq!(map.put(b"one more", Offset(90)), Err(OffsetMapFull));
        assert_eq!((map.len(), map.latest()), (90, Some(Offset(89))));
        assert_eq!(map.newest(&5_i64.to_be_bytes()), Some(Offset(5)));
        assert_eq!(map.newest(b"one more"), None);
    }

    proptest! {
        #[test]
        fn offsets_match_those_of_a_hash_map(keys in proptest::collection::vec(0..50_u8, 0..200)) {
            let mut map = KeyOffsetMap::new(24 * 64, 0.9);
            let mut model = HashMap::new();
            for (offset, key) in keys.iter().enumerate() {
                map.put(&[*key], Offset(offset as i64)).unwrap();
                model.insert(*key, Offset(offset as i64));
            }
            prop_assert_eq!(map.len(), model.len());
            for key in 0..50_u8 {
                prop_assert_eq!(map.newest(&[key]), model.get(&key).copied());
            }
        }
    }
}
