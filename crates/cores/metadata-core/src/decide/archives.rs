//! Changes of archives (O2, O3): those that leaders propose, and those that follow from a topic's configs.

use std::collections::BTreeSet;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{Archive, BrokerEpoch, LeaderEpoch, NodeId, TopicIdPartition};

use super::{Decision, ItemResult};
use crate::error::Error;
use crate::image::{Image, Partition};
use crate::record::Record;

/// A leader's next revision of its partition's archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ArchiveProposal {
    pub id: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub archive: Archive,
}

impl ArchiveProposal {
    /// Whether it may follow `current`, in a partition whose leader epoch is `epoch`.
    pub fn check(&self, current: &Archive, epoch: LeaderEpoch) -> Result<(), Error> {
        let next = &self.archive;
        if self.leader_epoch != epoch && !mutant!(Mutant::M70) {
            return Err(Error::FencedLeaderEpoch { given: self.leader_epoch, current: epoch });
        }
        if next.revision != current.revision + 1 {
            return Err(Error::StaleArchive { given: next.revision, current: current.revision });
        }
        if next.start < current.start || next.end < current.end || next.settled < current.settled {
            return Err(Error::InvalidArchive("its start, end or settled name moves back"));
        }
        if !(current.cleaned_end..=next.end).contains(&next.cleaned_end) {
            return Err(Error::InvalidArchive("its cleaned end moves back, or past its end"));
        }
        let is_fresh = |name| (current.settled..next.settled).contains(&name);
        if next.manifest != current.manifest && next.manifest.is_some_and(|it| !is_fresh(it.name)) {
            return Err(Error::InvalidArchive("a sweep may have deleted its manifest"));
        }
        Ok(())
    }
}

impl Image {
    /// The answers are in the order of the request.
    pub fn decide_change_archives(
        &self,
        leader: NodeId,
        broker_epoch: BrokerEpoch,
        proposals: &[ArchiveProposal],
    ) -> Result<Decision<Vec<ItemResult<()>>>, Error> {
        self.registered(leader, broker_epoch)?;
        let (mut records, mut changed) = (Vec::new(), BTreeSet::new());
        let decide = |proposal: &ArchiveProposal| {
            let ArchiveProposal { id, archive, .. } = *proposal;
            let state = self.partition_by_id(id).ok_or(Error::UnknownTopicId(id.topic_id))?;
            if !self.is_archived(id.topic_id) {
                return Err(Error::InvalidArchive("the topic has no archive"));
            }
            proposal.check(self.archive(id).unwrap_or(&Archive::NONE), state.leader_epoch)?;
            if state.leader != Some(leader) && !mutant!(Mutant::M70) {
                return Err(Error::InvalidArchive("the sender does not lead the partition"));
            }
            if !changed.insert(id) {
                return Err(Error::InvalidArchive("the partition is listed more than once"));
            }
            records.push(Record::ArchiveChanged { id, archive });
            Ok(())
        };
        let response = proposals.iter().map(decide).collect();
        Ok(Decision { records, response })
    }

    /// What follows from the archives that were switched on or off since `before`.
    pub(super) fn archives_switched(&self, before: &Self) -> Vec<Record> {
        let is_on = |id| !before.is_archived(id) && self.is_archived(id);
        // O10: a replica gets no further record until it has seen the config, and has stopped its cleaner.
        let next_epoch = |_, old: &Partition| {
            let mut next = old.clone();
            next.begin_epoch();
            Some(next)
        };
        let switched_on = self.topics().filter(|topic| is_on(topic.id));
        let mut records: Vec<_> = switched_on.flat_map(|topic| topic.changes(next_epoch)).collect();
        records.extend(self.archives_switched_off(before));
        records
    }

    /// Empties them, which leaves their objects to the sweep.
    fn archives_switched_off(&self, before: &Self) -> Vec<Record> {
        let is_off = |id: &TopicIdPartition| {
            before.is_archived(id.topic_id) && !self.is_archived(id.topic_id)
        };
        let emptied = |(id, old): (TopicIdPartition, &Archive)| Record::ArchiveChanged {
            id,
            archive: Archive { revision: old.revision + 1, settled: old.settled, ..Archive::NONE },
        };
        self.archives().filter(|(id, _)| is_off(id)).map(emptied).collect()
    }
}
