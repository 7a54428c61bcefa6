//! An ordered map whose copies share their entries.
//!
//! Readers hold the previous image while a fact is applied, so each log entry copies every map that it changes. This map keeps its entries
//! in leaves behind [`Arc`]s: a copy costs one pointer for each leaf, and a change copies one leaf.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

/// Balances the cost of copying one leaf against that of copying the pointers to all, at 10,000 entries.
const LEAF_ENTRIES_MAX: usize = if cfg!(test) { 4 } else { 128 };

#[derive(Clone)]
pub(crate) struct SharedMap<K, V> {
    /// In order of key. No leaf is empty.
    leaves: Vec<Arc<Vec<(K, V)>>>,
    len: usize,
}

impl<K, V> SharedMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(K, V)> {
        self.leaves.iter().flat_map(|leaf| leaf.iter())
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// The entries from the first key on that is not before the place sought.
    pub(crate) fn seek<F>(&self, is_before: F) -> impl Iterator<Item = &(K, V)> + use<'_, K, V, F>
    where
        F: Fn(&K) -> bool,
    {
        let (leaf, index) = self.place(is_before);
        let (first, rest) = match self.leaves[leaf..].split_first() {
            Some((first, rest)) => (&first[index..], rest),
            None => (&[][..], &[][..]),
        };
        first.iter().chain(rest.iter().flat_map(|leaf| leaf.iter()))
    }

    /// The last key that is before the place sought.
    pub(crate) fn last_before(&self, is_before: impl Fn(&K) -> bool) -> Option<&K> {
        let (leaf, index) = self.place(is_before);
        let entry = match index.checked_sub(1) {
            Some(previous) => self.leaves[leaf].get(previous),
            None => self.leaves[..leaf].last()?.last(),
        };
        entry.map(|(key, _)| key)
    }

    /// Leaf and index of the first key that is not before the place sought, or of the end of the last leaf.
    fn place(&self, is_before: impl Fn(&K) -> bool) -> (usize, usize) {
        let Some((_, but_last)) = self.leaves.split_last() else { return (0, 0) };
        let leaf = but_last.partition_point(|leaf| is_before(&leaf[leaf.len() - 1].0));
        (leaf, self.leaves[leaf].partition_point(|(key, _)| is_before(key)))
    }

    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<(usize, usize), (usize, usize)>
    where
        K: Borrow<Q>,
    {
        let (leaf, index) = self.place(|other| other.borrow() < key);
        match self.leaves.get(leaf).and_then(|entries| entries.get(index)) {
            Some((found, _)) if found.borrow() == key => Ok((leaf, index)),
            _ => Err((leaf, index)),
        }
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.find(key).ok().map(|(leaf, index)| &self.leaves[leaf][index].1)
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (leaf, index) = self.find(key).ok()?;
        Some(&mut Arc::make_mut(&mut self.leaves[leaf])[index].1)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        let (leaf, index) = match self.find(&key) {
            Ok((leaf, index)) => return Arc::make_mut(&mut self.leaves[leaf])[index].1 = value,
            Err(place) => place,
        };
        if self.leaves.is_empty() {
            self.leaves.push(Arc::default());
        }
        let entries = Arc::make_mut(&mut self.leaves[leaf]);
        entries.insert(index, (key, value));
        self.len += 1;
        if entries.len() > LEAF_ENTRIES_MAX {
            let upper_half = entries.split_off(entries.len() / 2);
            self.leaves.insert(leaf + 1, Arc::new(upper_half));
        }
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        let Ok((leaf, index)) = self.find(key) else { return };
        self.len -= 1;
        if self.leaves[leaf].len() == 1 {
            self.leaves.remove(leaf);
        } else {
            Arc::make_mut(&mut self.leaves[leaf]).remove(index);
            self.merge_with_next(leaf);
        }
        if let Some(previous) = leaf.checked_sub(1) {
            self.merge_with_next(previous);
        }
    }

    /// Otherwise keys that come and go in order would leave a leaf for each key that stays.
    fn merge_with_next(&mut self, leaf: usize) {
        if let [this, next, ..] = &self.leaves[leaf..]
            && this.len() + next.len() <= LEAF_ENTRIES_MAX / 2
        {
            let next = Arc::unwrap_or_clone(self.leaves.remove(leaf + 1));
            Arc::make_mut(&mut self.leaves[leaf]).extend(next);
        }
    }
}

#[cfg(test)]
impl<K, V> SharedMap<K, V> {
    /// How many entries were copied or added since `older` was cloned.
    pub(crate) fn count_unshared(&self, older: &Self) -> usize {
        let is_own = |leaf: &&Arc<_>| !older.leaves.iter().any(|old| Arc::ptr_eq(old, leaf));
        self.leaves.iter().filter(is_own).map(|leaf| leaf.len()).sum()
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { leaves: Vec::new(), len: 0 }
    }
}

/// By entries: how they are spread over leaves depends on the order of changes.
impl<K: PartialEq, V: PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for SharedMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self.iter().map(|(key, value)| (key, value))).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_behaves_like_an_ordered_map_and_copies_stay_as_they_were(
            changes in prop::collection::vec((0..40_u8, any::<Option<u8>>(), 0..41_u8), 0..120),
        ) {
            let (mut map, mut model) = (SharedMap::default(), BTreeMap::new());
            for (key, value, sought) in changes {
                let (copy, copied) = (map.clone(), model.clone());
                if let Some(value) = value {
                    map.insert(key, value);
                    model.insert(key, value);
                } else {
                    map.remove(&key);
                    model.remove(&key);
                }
                prop_assert!(copy.iter().copied().eq(copied));
                prop_assert_eq!(map.len(), model.len());
                prop_assert_eq!(map.get(&sought), model.get(&sought));
                let from = map.seek(|key| *key < sought).map(|(key, value)| (key, value));
                prop_assert!(from.eq(model.range(sought..)));
                let before = model.range(..sought).next_back().map(|(key, _)| key);
                prop_assert_eq!(map.last_before(|key| *key < sought), before);
            }
        }
    }

    #[test]
    fn a_change_copies_one_leaf() {
        let mut map = SharedMap::default();
        (0..100).for_each(|key| map.insert(key, 0));
        let copy = map.clone();
        map.insert(50, 1);
        assert!((1..=LEAF_ENTRIES_MAX).contains(&map.count_unshared(&copy)));
    }

    #[test]
    fn leaves_that_removals_have_thinned_out_are_merged() {
        let mut map = SharedMap::default();
        (0..1_000).for_each(|key| map.insert(key, ()));
        (0..1_000).filter(|key| key % 10 != 0).for_each(|key| map.remove(&key));
        assert_eq!((map.len(), map.leaves.len()), (100, 50));
    }
}
