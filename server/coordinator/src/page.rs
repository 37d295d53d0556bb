//! Lists of all groups or transactional ids in pages, so that a shard does other work between them.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Bound;

/// Maximum number of entries checked for one page.
pub const PAGE_SCAN_MAX: usize = 512;

/// One page of a list ordered by id.
#[derive(Clone, PartialEq, Debug)]
pub struct GroupOrTxnListingPage<T> {
    /// The matching entries.
    pub listed: Vec<T>,
    /// The next page starts after this id; `None` after the last page.
    pub next_after: Option<String>,
}

/// Returns one page, starting after an id. `list` returns `None` for entries that do not match.
pub(crate) fn page_of<K: Borrow<str> + Ord, V, T>(
    all: &BTreeMap<K, V>,
    after: Option<&str>,
    mut list: impl FnMut(&str, &V) -> Option<T>,
) -> GroupOrTxnListingPage<T> {
    let begin = after.map_or(Bound::Unbounded, Bound::Excluded);
    let mut rest = all.range::<str, _>((begin, Bound::Unbounded));
    let mut page = GroupOrTxnListingPage {
        listed: Vec::new(),
        next_after: None,
    };
    let mut last = None;
    for (id, of) in rest.by_ref().take(PAGE_SCAN_MAX) {
        page.listed.extend(list(id.borrow(), of));
        last = Some(id);
    }
    if rest.next().is_some() {
        page.next_after = last.map(|id| id.borrow().to_owned());
    }
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_contain_each_id_once() {
        for count in [0, 1, PAGE_SCAN_MAX, PAGE_SCAN_MAX + 1, 3 * PAGE_SCAN_MAX] {
            let ids = (0..count).map(|n| (format!("{n:08}"), n));
            let all: BTreeMap<String, usize> = ids.collect();
            let (mut seen, mut pages, mut after) = (Vec::new(), 0, None);
            loop {
                let even = |_: &str, n: &usize| n.is_multiple_of(2).then_some(*n);
                let page = page_of(&all, after.as_deref(), even);
                seen.extend(page.listed);
                pages += 1;
                after = page.next_after;
                if after.is_none() {
                    break;
                }
            }
            assert_eq!(seen, (0..count).step_by(2).collect::<Vec<_>>());
            assert_eq!(pages, count.div_ceil(PAGE_SCAN_MAX).max(1), "{count}");
        }
    }
}
