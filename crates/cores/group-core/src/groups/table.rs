//! Groups by name. Every heartbeat looks up its group, so this is a hash map: in a tree of ten thousand names, a lookup would compare a
//! dozen strings scattered over memory.

#![expect(clippy::disallowed_types, reason = "the hashed map is gone through for sums only")]

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};
use std::ops::Bound;

use thalweg_types::GroupId;

use super::AnyGroup;

/// Lookups are hashed. Iteration is in name order, so that the same inputs always have the same effects.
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

    /// Replaces any group with the same name.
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

    pub(crate) fn member_count(&self) -> usize {
        self.groups.values().map(AnyGroup::member_count).sum()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&GroupId, &AnyGroup)> {
        self.names.iter().filter_map(|id| self.groups.get_key_value(id))
    }

    /// Visits the groups in name order.
    pub(crate) fn for_each_mut(&mut self, mut visit: impl FnMut(&GroupId, &mut AnyGroup)) {
        for id in &self.names {
            if let Some(group) = self.groups.get_mut(id) {
                visit(id, group);
            }
        }
    }

    pub(crate) fn name_after(&self, cursor: Option<&GroupId>) -> Option<&GroupId> {
        let from = cursor.map_or(Bound::Unbounded, Bound::Excluded);
        self.names.range::<GroupId, _>((from, Bound::Unbounded)).next()
    }
}
