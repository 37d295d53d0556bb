//! A map from names to values whose clones share unchanged nodes, and which finds all keys that are
//! prefixes of a name in one pass over the name.
//!
//! A lookup costs the length of the name, however many keys there are. A change copies the nodes on
//! the path to its key. Nothing recurses, because keys determine the depth.
//!
//! Invariants: the children of a node are sorted by the first bytes of their labels, which differ. A
//! node other than the root has a label, and a value or at least two children.

use std::mem;
use std::sync::Arc;

#[derive(Clone)]
pub(super) struct RadixTree<V> {
    root: RadixNode<V>,
}

#[derive(Clone)]
struct RadixNode<V> {
    /// What this node appends to the key of its parent.
    label: Box<[u8]>,
    value: Option<V>,
    /// Each with the first byte of its label.
    children: Vec<(u8, Arc<RadixNode<V>>)>,
}

impl<V> Default for RadixTree<V> {
    fn default() -> Self {
        let root = RadixNode::new(&[]);
        Self { root }
    }
}

impl<V: Clone + Default> RadixTree<V> {
    /// The value of a key, which is inserted if it is missing.
    pub(super) fn entry(&mut self, key: &str) -> &mut V {
        let (mut node, mut rest) = (&mut self.root, key.as_bytes());
        while let Some(&first) = rest.first() {
            let slot = node.slot(first).unwrap_or_else(|slot| {
                let leaf = Arc::new(RadixNode::new(rest));
                node.children.insert(slot, (first, leaf));
                slot
            });
            node = Arc::make_mut(&mut node.children[slot].1);
            let pairs = node.label.iter().zip(rest);
            let common = pairs.take_while(|(own, given)| own == given).count();
            if common < node.label.len() {
                node.split(common);
            }
            rest = &rest[common..];
        }
        node.value.get_or_insert_default()
    }

    pub(super) fn remove(&mut self, key: &str) {
        if self.get(key).is_none() {
            return;
        }
        let (mut node, mut rest) = (&mut self.root, key.as_bytes());
        while let Some(&first) = rest.first() {
            let slot = node.slot(first).expect("the key exists");
            let child = &node.children[slot].1;
            rest = &rest[child.label.len()..];
            if rest.is_empty() && child.children.is_empty() {
                node.children.remove(slot);
                return node.merge_with_only_child();
            }
            node = Arc::make_mut(&mut node.children[slot].1);
        }
        node.value = None;
        node.merge_with_only_child();
    }
}

impl<V> RadixTree<V> {
    pub(super) fn is_empty(&self) -> bool {
        self.root.value.is_none() && self.root.children.is_empty()
    }

    pub(super) fn get(&self, key: &str) -> Option<&V> {
        let (mut node, mut rest) = (&self.root, key.as_bytes());
        while !rest.is_empty() {
            (node, rest) = node.descend(rest)?;
        }
        node.value.as_ref()
    }

    /// The values of the keys with which `name` begins, shortest first, each with the key's length.
    pub(super) fn prefixes_of<'a>(&'a self, name: &str) -> impl Iterator<Item = (usize, &'a V)> {
        let root = (&self.root, name.as_bytes());
        let path = std::iter::successors(Some(root), |&(node, rest)| node.descend(rest));
        path.filter_map(move |(node, rest)| Some((name.len() - rest.len(), node.value.as_ref()?)))
    }

    /// All values, sorted by key.
    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        let mut pending = vec![&self.root];
        let nodes = std::iter::from_fn(move || {
            let node = pending.pop()?;
            pending.extend(node.children.iter().rev().map(|(_, child)| &**child));
            Some(node)
        });
        nodes.filter_map(|node| node.value.as_ref())
    }
}

impl<V> RadixNode<V> {
    fn new(label: &[u8]) -> Self {
        Self {
            label: label.into(),
            value: None,
            children: Vec::new(),
        }
    }

    /// Keeps the first `length` bytes of the label, and moves everything else to a new child.
    fn split(&mut self, length: usize) {
        let upper = Self::new(&self.label[..length]);
        let mut lower = mem::replace(self, upper);
        lower.label = lower.label[length..].into();
        self.children.push((lower.label[0], Arc::new(lower)));
    }

    fn merge_with_only_child(&mut self)
    where
        V: Clone,
    {
        let is_root = self.label.is_empty();
        if is_root || self.value.is_some() || self.children.len() != 1 {
            return;
        }
        let mut child = Arc::unwrap_or_clone(self.children.remove(0).1);
        child.label = [&*self.label, &*child.label].concat().into();
        *self = child;
    }

    fn slot(&self, first: u8) -> Result<usize, usize> {
        self.children.binary_search_by_key(&first, |child| child.0)
    }

    /// The child with whose label `name` begins, and the rest of the name.
    fn descend<'n>(&self, name: &'n [u8]) -> Option<(&Self, &'n [u8])> {
        let child = &*self.children[self.slot(*name.first()?).ok()?].1;
        Some((child, name.strip_prefix(&*child.label)?))
    }
}

impl<V> Drop for RadixNode<V> {
    fn drop(&mut self) {
        let mut pending = mem::take(&mut self.children);
        while let Some((_, child)) = pending.pop() {
            if let Some(mut child) = Arc::into_inner(child) {
                pending.append(&mut child.children);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn assert_compact(tree: &RadixTree<u8>) {
        let mut pending = Vec::from_iter(&tree.root.children);
        while let Some((first, node)) = pending.pop() {
            assert_eq!(node.label.first(), Some(first));
            assert!(node.value.is_some() || node.children.len() > 1);
            pending.extend(&node.children);
        }
    }

    proptest! {
        #[test]
        fn behaves_like_a_map_and_leaves_clones_unchanged(
            steps in prop::collection::vec(("[aéè]{0,4}", any::<Option<u8>>()), 0..40),
        ) {
            let (mut tree, mut map) = (RadixTree::default(), BTreeMap::new());
            let mut versions = Vec::new();
            for (key, value) in &steps {
                if let Some(value) = *value {
                    *tree.entry(key) = value;
                    map.insert(key, value);
                } else {
                    tree.remove(key);
                    map.remove(key);
                }
                versions.push((key, tree.clone(), map.clone()));
            }
            for (name, tree, map) in versions {
                assert_compact(&tree);
                prop_assert!(tree.values().eq(map.values()));
                prop_assert_eq!(tree.is_empty(), map.is_empty());
                prop_assert_eq!(tree.get(name), map.get(name));
                let prefixes = map.iter().filter(|(key, _)| name.starts_with(key.as_str()));
                let prefixes = prefixes.map(|(key, value)| (key.len(), value));
                prop_assert!(tree.prefixes_of(name).eq(prefixes));
            }
        }
    }

    #[test]
    fn a_deep_tree_needs_no_deep_stack() {
        const DEPTH: usize = 50_000;
        let mut tree = RadixTree::default();
        // The keys are `a`, `aa` and so on. Inserting them one by one takes quadratic time.
        for _ in 0..DEPTH {
            let mut node = RadixNode::new(b"a");
            node.value = Some(1_u8);
            node.children = mem::take(&mut tree.root.children);
            tree.root.children.push((b'a', Arc::new(node)));
        }
        let (before, name) = (tree.clone(), "a".repeat(DEPTH));
        *tree.entry(&name) = 2;
        tree.remove(&name);
        assert_eq!(tree.prefixes_of(&name).count(), DEPTH - 1);
        assert_eq!(before.values().count(), DEPTH);
    }
}
