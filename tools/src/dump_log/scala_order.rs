//! The iteration order of Scala's hash sets and maps, which is the order of the output of Kafka's
//! tool: by bucket, and by hash within a bucket.

/// A collection with the iteration order of Scala's.
pub struct ScalaIterationOrderSet<T> {
    buckets: usize,
    entries: Vec<(i32, T)>,
}

impl<T> Default for ScalaIterationOrderSet<T> {
    fn default() -> Self {
        Self {
            buckets: 16,
            entries: Vec::new(),
        }
    }
}

impl<T: PartialEq> ScalaIterationOrderSet<T> {
    /// Reserves capacity for `more` entries, as adding a collection does in Scala.
    pub fn reserve(&mut self, more: usize) {
        let wanted = (more + 1) * 4 / 3;
        let buckets = (wanted.max(1) - 1).max(4).ilog2() + 1;
        self.buckets = self.buckets.max(1 << buckets);
    }

    /// Inserts an entry with its Java hash code, unless it exists.
    pub fn insert(&mut self, hash: i32, entry: T) {
        // The table grows before it is three quarters full.
        if self.entries.len() + 1 >= self.buckets * 3 / 4 {
            self.buckets *= 2;
        }
        let hash = hash ^ (hash as u32 >> 16) as i32;
        if !self.entries.iter().any(|(_, other)| *other == entry) {
            self.entries.push((hash, entry));
        }
    }

    /// Returns the entries in iteration order.
    pub fn into_entries(mut self) -> impl Iterator<Item = T> {
        let mask = self.buckets as i32 - 1;
        self.entries.sort_by_key(|(hash, _)| (hash & mask, *hash));
        self.entries.into_iter().map(|(_, entry)| entry)
    }
}
