//! Groups by name. Every heartbeat looks its group up; in a tree of ten thousand names that would be a dozen strings to compare, each
//! in another place of the memory.

#![expect(clippy::disallowed_types, reason = "the hashed map is gone through for sums only")]

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};
use std::ops::Bound;

use thalweg_types::GroupId;

use super::AnyGroup;

/// Found by one look, gone through in the order of their names, so that the same inputs always have the same effects.
#[derive(Debug, Default)]
pub(crate) struct GroupTable {
    groups: HashMap<GroupId, AnyGroup>,
    names: BTreeSet<GroupId>,
}

impl GroupTable {
    pub(crate) fn len(&self) -> usize {
        self.groups.len()
    }

    pub(crate) fn contains(&self, id: &GroupId) -> bool {
        self.groups.contains_key(id)
    }

    pub(crate) fn get(&self, id: &GroupId) -> Option<&AnyGroup> {
        self.groups.get(id)
    }

    pub(crate) fn get_mut(&mut self, id: &GroupId) -> Option<&mut AnyGroup> {
        self.groups.get_mut(id)
    }

    pub(crate) fn get_or_insert_with(
        &mut self,
        id: &GroupId,
        make: impl FnOnce() -> AnyGroup,
    ) -> &mut AnyGroup {
        match self.groups.entry(id.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(free) => {
                self.names.insert(id.clone());
                free.insert(make())
            }
        }
    }

    /// Puts the group in the place of one that has its name.
    pub(crate) fn insert(&mut self, id: GroupId, group: AnyGroup) {
        if self.groups.insert(id.clone(), group).is_none() {
            self.names.insert(id);
        }
    }

    pub(crate) fn remove(&mut self, id: &GroupId) -> Option<AnyGroup> {
        let removed = self.groups.remove(id)?;
        self.names.remove(id);
        Some(removed)
    }

    /// Of all groups together.
    pub(crate) fn member_count(&self) -> usize {
        self.groups.values().map(AnyGroup::member_count).sum()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&GroupId, &AnyGroup)> {
        self.names.iter().filter_map(|id| self.groups.get_key_value(id))
    }

    /// Has each group do something, in the order of their names.
    pub(crate) fn for_each_mut(&mut self, mut visit: impl FnMut(&GroupId, &mut AnyGroup)) {
        for id in &self.names {
            if let Some(group) = self.groups.get_mut(id) {
                visit(id, group);
            }
        }
    }

    /// The first name after this one.
    pub(crate) fn name_after(&self, cursor: Option<&GroupId>) -> Option<&GroupId> {
        let from = cursor.map_or(Bound::Unbounded, Bound::Excluded);
        self.names.range::<GroupId, _>((from, Bound::Unbounded)).next()
    }
}
