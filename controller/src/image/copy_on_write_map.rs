//! An ordered map whose clones share unchanged entries, for the parts of an image that can be
//! large.
//!
//! The entries are in chunks, each in an `Arc`. A clone copies the list of chunks, a change copies
//! one chunk, and a comparison with an earlier clone skips shared chunks. After one change to a map
//! of 200,000 entries, a comparison looks at about 1,600 pointers and 128 entries.
//!
//! Invariants: keys ascend through all chunks; no chunk is empty or has more than [`CHUNK_MAX`]
//! entries.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

/// The maximum number of entries in a chunk. More make a change slower, fewer make a clone slower.
const CHUNK_MAX: usize = 128;

type CopyOnWriteSortedMapChunk<K, V> = Vec<(K, V)>;

/// An ordered map with cheap clones.
#[derive(Clone)]
pub struct CopyOnWriteSortedMap<K, V> {
    chunks: Vec<Arc<CopyOnWriteSortedMapChunk<K, V>>>,
    len: usize,
}

/// A key whose entries differ between two maps.
#[derive(Debug, PartialEq, Eq)]
pub struct MapEntryBeforeAndAfter<'a, K, V> {
    /// Present in at least one of the two maps.
    pub key: &'a K,
    /// The value in the earlier map.
    pub before: Option<&'a V>,
    /// The value in the later map.
    pub after: Option<&'a V>,
}

impl<K: Ord + Clone, V: Clone> CopyOnWriteSortedMap<K, V> {
    /// Inserts or replaces the value of a key.
    pub fn insert(&mut self, key: K, value: V) {
        let at = self.chunk_of(&key);
        let Some(chunk) = self.chunks.get_mut(at) else {
            self.chunks.push(Arc::new(vec![(key, value)]));
            self.len = 1;
            return;
        };
        let slot = match chunk.binary_search_by(|(other, _)| other.cmp(&key)) {
            Ok(slot) => {
                Arc::make_mut(chunk)[slot].1 = value;
                return;
            }
            Err(slot) => slot,
        };
        self.len += 1;
        if chunk.len() < CHUNK_MAX {
            Arc::make_mut(chunk).insert(slot, (key, value));
        } else if slot == CHUNK_MAX {
            // A new chunk instead of a split: keys that are inserted in order fill every chunk.
            self.chunks.insert(at + 1, Arc::new(vec![(key, value)]));
        } else {
            let lower = Arc::make_mut(chunk);
            let mut upper = lower.split_off(CHUNK_MAX / 2);
            match slot.checked_sub(CHUNK_MAX / 2) {
                Some(slot) => upper.insert(slot, (key, value)),
                None => lower.insert(slot, (key, value)),
            }
            self.chunks.insert(at + 1, Arc::new(upper));
        }
    }

    /// Removes a key and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (at, slot) = self.find(key)?;
        self.len -= 1;
        if self.chunks[at].len() == 1 {
            let chunk = self.chunks.remove(at);
            return Some(chunk[slot].1.clone());
        }
        Some(Arc::make_mut(&mut self.chunks[at]).remove(slot).1)
    }

    /// Returns a mutable reference to the value of a key.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (at, slot) = self.find(key)?;
        Some(&mut Arc::make_mut(&mut self.chunks[at])[slot].1)
    }
}

impl<K: Ord, V> CopyOnWriteSortedMap<K, V> {
    /// The value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (at, slot) = self.find(key)?;
        Some(&self.chunks[at][slot].1)
    }

    /// Whether the map contains a key.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.find(key).is_some()
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the map is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// All entries, sorted by key.
    pub fn iter(&self) -> CopyOnWriteSortedMapIter<'_, K, V> {
        CopyOnWriteSortedMapIter {
            chunks: &self.chunks,
            slot: 0,
            left: self.len,
        }
    }

    /// All entries from a key on, sorted by key.
    pub fn iter_from<Q: Ord + ?Sized>(&self, key: &Q) -> CopyOnWriteSortedMapIter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let at = self.chunk_of(key);
        let chunks = self.chunks.get(at..).unwrap_or_default();
        let slot = chunks.first().map_or(0, |chunk| {
            chunk.partition_point(|(other, _)| other.borrow() < key)
        });
        let before: usize = self.chunks[..at].iter().map(|chunk| chunk.len()).sum();
        let mut iter = CopyOnWriteSortedMapIter {
            chunks,
            slot,
            left: self.len - before - slot,
        };
        iter.skip_finished();
        iter
    }

    /// All keys, sorted.
    pub fn keys(&self) -> impl ExactSizeIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// All values, sorted by key.
    pub fn values(&self) -> impl ExactSizeIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// The entries that differ from those of an earlier map, sorted by key. Shared chunks are
    /// skipped.
    pub fn differences<'a>(&'a self, before: &'a Self) -> Vec<MapEntryBeforeAndAfter<'a, K, V>>
    where
        V: PartialEq,
    {
        let (mut old, mut new) = (before.iter(), self.iter());
        let mut differences = Vec::new();
        loop {
            while old.skip_shared(&mut new) {}
            let order = match (old.peek(), new.peek()) {
                (None, None) => return differences,
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some((old, _)), Some((new, _))) => old.cmp(new),
            };
            let before = old.next_if(order.is_le());
            let after = new.next_if(order.is_ge());
            let (key, _) = before.or(after).expect("the key is in one of the maps");
            let (before, after) = (before.map(|(_, v)| v), after.map(|(_, v)| v));
            if before != after {
                differences.push(MapEntryBeforeAndAfter { key, before, after });
            }
        }
    }

    /// The index of the chunk that a key belongs to; 0 if the map is empty.
    fn chunk_of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        let is_reached = |chunk: &Arc<CopyOnWriteSortedMapChunk<K, V>>| chunk[0].0.borrow() <= key;
        self.chunks.partition_point(is_reached).saturating_sub(1)
    }

    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(usize, usize)>
    where
        K: Borrow<Q>,
    {
        let at = self.chunk_of(key);
        let chunk = self.chunks.get(at)?;
        let slot = chunk.binary_search_by(|(other, _)| other.borrow().cmp(key));
        Some((at, slot.ok()?))
    }
}

/// An iterator over the entries of a [`CopyOnWriteSortedMap`], sorted by key.
pub struct CopyOnWriteSortedMapIter<'a, K, V> {
    /// The chunks with remaining entries.
    chunks: &'a [Arc<CopyOnWriteSortedMapChunk<K, V>>],
    /// The index of the next entry in the first chunk.
    slot: usize,
    left: usize,
}

impl<'a, K, V> CopyOnWriteSortedMapIter<'a, K, V> {
    fn peek(&self) -> Option<(&'a K, &'a V)> {
        let (key, value) = self.chunks.first()?.get(self.slot)?;
        Some((key, value))
    }

    fn next_if(&mut self, condition: bool) -> Option<(&'a K, &'a V)> {
        if condition { self.next() } else { None }
    }

    fn skip_finished(&mut self) {
        if let Some((first, others)) = self.chunks.split_first()
            && self.slot == first.len()
        {
            (self.chunks, self.slot) = (others, 0);
        }
    }

    /// Skips the current chunk of both iterators if both are at its first entry and share it.
    fn skip_shared(&mut self, other: &mut Self) -> bool {
        match (self.chunks, other.chunks) {
            ([mine, my_rest @ ..], [its, its_rest @ ..])
                if self.slot == 0 && other.slot == 0 && Arc::ptr_eq(mine, its) =>
            {
                (self.chunks, other.chunks) = (my_rest, its_rest);
                self.left -= mine.len();
                other.left -= mine.len();
                true
            }
            _ => false,
        }
    }
}

impl<'a, K, V> Iterator for CopyOnWriteSortedMapIter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        let next = self.peek()?;
        self.slot += 1;
        self.left -= 1;
        self.skip_finished();
        Some(next)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl<K, V> ExactSizeIterator for CopyOnWriteSortedMapIter<'_, K, V> {}

impl<'a, K: Ord, V> IntoIterator for &'a CopyOnWriteSortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = CopyOnWriteSortedMapIter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K, V> Default for CopyOnWriteSortedMap<K, V> {
    fn default() -> Self {
        Self {
            chunks: Vec::new(),
            len: 0,
        }
    }
}

impl<K: Ord, V: PartialEq> PartialEq for CopyOnWriteSortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        let (mut mine, mut its) = (self.iter(), other.iter());
        self.len == other.len
            && loop {
                while mine.skip_shared(&mut its) {}
                match (mine.next(), its.next()) {
                    (None, None) => break true,
                    (one, another) if one == another => {}
                    _ => break false,
                }
            }
    }
}

impl<K: Ord, V: Eq> Eq for CopyOnWriteSortedMap<K, V> {}

impl<K: Ord + fmt::Debug, V: fmt::Debug> fmt::Debug for CopyOnWriteSortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use proptest::prelude::*;

    /// Changes to keys from 0 to 999: a new value, or `None` to remove the key.
    fn changes(count: usize) -> impl Strategy<Value = Vec<(u16, Option<u8>)>> {
        prop::collection::vec((0..1000u16, prop::option::weighted(0.7, 0..3u8)), 0..count)
    }

    fn change(
        map: &mut CopyOnWriteSortedMap<u16, u8>,
        model: &mut BTreeMap<u16, u8>,
        changes: &[(u16, Option<u8>)],
    ) {
        for (key, value) in changes {
            match value {
                Some(value) => {
                    map.insert(*key, *value);
                    model.insert(*key, *value);
                }
                None => assert_eq!(map.remove(key), model.remove(key)),
            }
        }
    }

    proptest! {
        #[test]
        fn it_behaves_like_a_btree_map(first in changes(1500), later in changes(40), from in 0..1000u16) {
            let (mut map, mut model) = Default::default();
            change(&mut map, &mut model, &first);
            let (before, model_before) = (map.clone(), model.clone());
            change(&mut map, &mut model, &later);
            prop_assert!(before.iter().eq(&model_before), "a clone does not change");
            prop_assert!(map.iter().eq(&model));
            prop_assert_eq!(map.iter().len(), model.len());
            prop_assert!(map.iter_from(&from).eq(model.range(from..)));
            prop_assert_eq!(map.iter_from(&from).len(), model.range(from..).count());
            prop_assert_eq!(map.get(&from), model.get(&from));
            prop_assert!(map.chunks.iter().all(|chunk| (1..=CHUNK_MAX).contains(&chunk.len())));

            let differences = map.differences(&before);
            let found: Vec<_> = differences.iter().map(|d| (*d.key, d.before, d.after)).collect();
            let expected: Vec<_> = (0..1000)
                .map(|key| (key, model_before.get(&key), model.get(&key)))
                .filter(|(_, before, after)| before != after)
                .collect();
            prop_assert_eq!(map == before, expected.is_empty());
            prop_assert_eq!(found, expected);
        }
    }

    #[test]
    fn one_change_copies_one_chunk() {
        let mut map = CopyOnWriteSortedMap::default();
        (0..100_000).for_each(|key| map.insert(key, 0));
        assert_eq!(map.chunks.len(), 100_000usize.div_ceil(CHUNK_MAX));
        let before = map.clone();
        *map.get_mut(&50_000).unwrap() = 1;
        let chunks = map.chunks.iter().zip(&before.chunks);
        assert_eq!(chunks.filter(|(a, b)| !Arc::ptr_eq(a, b)).count(), 1);
        assert_eq!(map.differences(&before).len(), 1);
    }
}
