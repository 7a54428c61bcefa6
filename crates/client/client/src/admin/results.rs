//! A result for each item of a call.

use std::collections::{BTreeMap, btree_map};
use std::ops::Deref;

use crate::Error;

/// A result for each item of a call, by the item's key. It reads like a map: `results["orders"]`.
#[derive(Debug, Clone)]
#[must_use = "an item may have failed; `.all()?` checks them all"]
pub struct Results<K, T = ()>(pub(super) BTreeMap<K, Result<T, Error>>);

impl<K: Ord, T> Results<K, T> {
    /// The values of all items, or the error of the first that failed. The others may have been applied.
    pub fn all(self) -> Result<BTreeMap<K, T>, Error> {
        self.0.into_iter().map(|(key, result)| Ok((key, result?))).collect()
    }
}

impl<K, T> Deref for Results<K, T> {
    type Target = BTreeMap<K, Result<T, Error>>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<K, T> IntoIterator for Results<K, T> {
    type Item = (K, Result<T, Error>);
    type IntoIter = btree_map::IntoIter<K, Result<T, Error>>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}
