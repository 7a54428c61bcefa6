//! Changes of archives (O2, O3): those that leaders propose, and those that follow from a topic's configs.

use std::collections::BTreeSet;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{Archive, BrokerEpoch, LeaderEpoch, NodeId, TopicIdPartition};

use super::{Decision, ItemResult};
use crate::error::Error;
use crate::image::Image;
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

    /// Empties the archives of topics that have been switched off, which leaves their objects to the sweep.
    pub(super) fn archives_switched_off(&self, before: &Self) -> Vec<Record> {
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
