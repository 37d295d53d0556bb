//! Counts traffic by name in bounded memory. When the list is full, its lighter half is added to one sum.
//!
//! So a name loses its counts only while they are below the median, and a heavy one stays among any number of light ones.

use status::traffic::Traffic;

use crate::state::integer_hash_map::TrustedKeyMap;

pub(super) const ROWS_MAX: usize = 2048;

pub(super) struct Heaviest<N> {
    /// By the hash of the name.
    rows: TrustedKeyMap<u64, (N, Traffic)>,
    /// Of the names that were removed.
    pub others: Traffic,
}

impl<N> Default for Heaviest<N> {
    fn default() -> Self {
        Heaviest {
            rows: TrustedKeyMap::default(),
            others: Traffic::default(),
        }
    }
}

impl<N> Heaviest<N> {
    pub fn add(&mut self, hash: u64, name: N, traffic: Traffic) {
        let row = self.rows.entry(hash).or_insert((name, Traffic::default()));
        row.1 += traffic;
        if self.rows.len() == ROWS_MAX {
            self.remove_lighter_half();
        }
    }

    /// Leaves an empty list with room for as many rows.
    pub fn take(&mut self) -> Self {
        let mut empty = Self::default();
        empty.rows.reserve(self.rows.len());
        std::mem::replace(self, empty)
    }

    pub fn rows(&self) -> impl Iterator<Item = &(N, Traffic)> {
        self.rows.values()
    }

    pub fn total(&self) -> Traffic {
        let mut total = self.others;
        self.rows().for_each(|row| total += row.1);
        total
    }

    #[cold]
    fn remove_lighter_half(&mut self) {
        let mut weights = [0.0; ROWS_MAX];
        (weights.iter_mut().zip(self.rows())).for_each(|(slot, row)| *slot = row.1.weight());
        let (_, median, _) = weights.select_nth_unstable_by(ROWS_MAX / 2, f64::total_cmp);
        let lighter = self.rows.extract_if(|_, row| row.1.weight() <= *median);
        lighter.for_each(|(_, row)| self.others += row.1);
    }
}
