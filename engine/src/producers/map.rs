//! The states of producers by their ids. Pure.
//!
//! Many logs, and most writes, have one active producer. So the producer that was added last is kept outside the hash
//! table, where it needs no hash and no other memory.

use crate::producers::entry::ProducerStateEntry;
use protocol::ids::ProducerId;
use std::collections::HashMap;

#[derive(Debug, Default)]
pub(super) struct ProducerMap {
    newest: Option<(ProducerId, ProducerStateEntry)>,
    others: HashMap<ProducerId, ProducerStateEntry>,
}

impl ProducerMap {
    pub(super) fn insert(&mut self, producer: ProducerId, entry: &ProducerStateEntry) {
        match self.get_mut(producer) {
            Some(known) => *known = *entry,
            None => _ = self.add(producer, entry),
        }
    }

    pub(super) fn get_or_insert(
        &mut self,
        producer: ProducerId,
        entry: &ProducerStateEntry,
    ) -> &mut ProducerStateEntry {
        match self.get(producer) {
            Some(_) => self.get_mut(producer).expect("it was found"),
            None => self.add(producer, entry),
        }
    }

    fn add(&mut self, producer: ProducerId, entry: &ProducerStateEntry) -> &mut ProducerStateEntry {
        if let Some((older, entry)) = &self.newest {
            self.others.insert(*older, *entry);
        }
        &mut self.newest.insert((producer, *entry)).1
    }

    /// Removes all entries, after `take` has seen them.
    pub(super) fn drain(&mut self, mut take: impl FnMut(ProducerId, &ProducerStateEntry)) {
        if !self.others.is_empty() {
            self.others.drain().for_each(|(id, entry)| take(id, &entry));
        }
        self.newest.iter().for_each(|(id, entry)| take(*id, entry));
        self.newest = None;
    }

    pub(super) fn get_mut(&mut self, producer: ProducerId) -> Option<&mut ProducerStateEntry> {
        match &mut self.newest {
            Some((newest, entry)) if *newest == producer => Some(entry),
            _ => self.others.get_mut(&producer),
        }
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&ProducerStateEntry) -> bool) {
        self.newest.take_if(|(_, entry)| !keeps(entry));
        self.others.retain(|_, entry| keeps(entry));
    }

    pub(super) fn clear(&mut self) {
        self.newest = None;
        self.others.clear();
    }

    pub(super) fn get(&self, producer: ProducerId) -> Option<&ProducerStateEntry> {
        match &self.newest {
            Some((newest, entry)) if *newest == producer => Some(entry),
            _ => self.others.get(&producer),
        }
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (ProducerId, &ProducerStateEntry)> {
        let others = self.others.iter().map(|(id, entry)| (*id, entry));
        let newest = self.newest.iter().map(|(id, entry)| (*id, entry));
        let (len, mut all) = (others.len() + newest.len(), others.chain(newest));
        (0..len).map(move |_| all.next().expect("both were counted"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn all_short_histories_agree_with_a_plain_map() {
        const STEPS: u32 = 5;
        for history in 0..6i64.pow(STEPS) {
            let (mut map, mut model) = (ProducerMap::default(), BTreeMap::new());
            for step in 0..STEPS {
                match history / 6i64.pow(step) % 6 {
                    id @ 0..3 => {
                        let mut entry = ProducerStateEntry::UNKNOWN;
                        entry.last_timestamp.0 = step.into();
                        map.insert(ProducerId(id), &entry);
                        model.insert(ProducerId(id), entry);
                    }
                    removed => {
                        let keeps = |it: &ProducerStateEntry| it.last_timestamp.0 != removed - 3;
                        map.retain(keeps);
                        model.retain(|_, it| keeps(it));
                    }
                }
                assert_eq!(map.iter().len(), model.len());
                assert_eq!(
                    BTreeMap::from_iter(map.iter().map(|(id, it)| (id, *it))),
                    model
                );
                for id in (0..3).map(ProducerId) {
                    assert_eq!(map.get(id), model.get(&id));
                }
            }
        }
    }
}
