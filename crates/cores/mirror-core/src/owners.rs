//! What is recorded about the owners between this cluster and one source (N9).

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata_core::{Owned, Owner, Ownership};
use thalweg_types::TopicName;

use crate::Direction;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Owners {
    source: String,
    entries: BTreeMap<Owned, Owner>,
    moved_ids: BTreeSet<String>,
}

impl Owners {
    /// Keeps the entries about the cluster `source`.
    pub fn new(source: &str, all: &[Ownership]) -> Self {
        let own = all.iter().filter(|it| it.source == source);
        let entries = own.filter_map(|it| Some((it.owned.clone(), it.owner?))).collect();
        let mut owners = Self { source: source.to_owned(), entries, moved_ids: BTreeSet::new() };
        owners.moved_ids = owners.moved_groups().map(|(id, _)| id.to_owned()).collect();
        owners
    }

    pub fn get(&self, owned: &Owned) -> Option<Owner> {
        self.entries.get(owned).copied()
    }

    pub fn is_here(&self, owned: &Owned) -> bool {
        self.get(owned) == Some(Owner::Here)
    }

    /// The only direction in which a group's offsets in `topic` may be copied, which is away from their owner.
    pub fn flow(&self, group: &str, topic: &TopicName) -> Direction {
        match self.is_here(&Owned::Group { id: group.to_owned(), topic: topic.clone() }) {
            true => Direction::Back,
            false => Direction::Forward,
        }
    }

    /// The groups that belong here, once for each of their topics.
    pub fn moved_groups(&self) -> impl Iterator<Item = (&str, &TopicName)> {
        self.entries.iter().filter_map(|entry| match entry {
            (Owned::Group { id, topic }, Owner::Here) => Some((id.as_str(), topic)),
            _ => None,
        })
    }

    /// The groups that belong here in at least one topic.
    pub fn moved_ids(&self) -> &BTreeSet<String> {
        &self.moved_ids
    }

    /// The names that were promoted, whether or not their topics still exist.
    pub fn moved_topics(&self) -> impl Iterator<Item = &TopicName> {
        self.entries.iter().filter_map(|entry| match entry {
            (Owned::Topic(name), Owner::Here) => Some(name),
            _ => None,
        })
    }

    /// False for a mirror that began before owners were recorded. Any of its groups may have moved.
    pub fn knows_all_groups(&self) -> bool {
        self.entries.contains_key(&Owned::OtherGroups)
    }

    /// The hashes of the ACLs and roles' members that the source had at the last look.
    pub fn rules(&self) -> BTreeSet<u64> {
        let hash = |owned: &Owned| if let Owned::Rule(hash) = owned { Some(*hash) } else { None };
        self.entries.keys().filter_map(hash).collect()
    }

    /// The changes that make [`Self::rules`] equal to `present`.
    pub fn record_rules(&self, present: &BTreeSet<u64>) -> Vec<Ownership> {
        let change = |hash: &u64| {
            self.change(Owned::Rule(*hash), present.contains(hash).then_some(Owner::Source))
        };
        self.rules().union(present).filter_map(change).collect()
    }

    /// The change that makes an entry so, unless it is so already.
    pub fn change(&self, owned: Owned, owner: Option<Owner>) -> Option<Ownership> {
        (self.get(&owned) != owner).then(|| Ownership { source: self.source.clone(), owned, owner })
    }

    /// The changes that give all groups' offsets in these topics back to the source.
    pub fn return_groups(&self, is_wanted: impl Fn(&TopicName) -> bool) -> Vec<Ownership> {
        let groups = self.moved_groups().filter(|(_, topic)| is_wanted(topic));
        groups.filter_map(|(id, topic)| self.move_group(id, topic, Direction::Back)).collect()
    }

    /// The change for a group that moves in `direction`.
    pub fn move_group(
        &self,
        id: &str,
        topic: &TopicName,
        direction: Direction,
    ) -> Option<Ownership> {
        let owner = (direction == Direction::Forward).then_some(Owner::Here);
        self.change(Owned::Group { id: id.to_owned(), topic: topic.clone() }, owner)
    }
}
