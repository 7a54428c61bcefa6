//! Changes of remote logs (O2, O3): those that leaders propose, and those that follow from a topic's configs.

use std::collections::BTreeSet;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{BrokerEpoch, LeaderEpoch, NodeId, RemoteLog, TopicIdPartition};

use super::{Decision, ItemResult};
use crate::error::Error;
use crate::image::{Image, Partition};
use crate::record::Record;

/// A leader's next revision of its partition's remote log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemoteLogProposal {
    pub id: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub remote_log: RemoteLog,
}

impl RemoteLogProposal {
    /// Whether it may follow `current`, in a partition whose leader epoch is `epoch`.
    pub fn check(&self, current: &RemoteLog, epoch: LeaderEpoch) -> Result<(), Error> {
        let next = &self.remote_log;
        if self.leader_epoch != epoch && !mutant!(Mutant::M70) {
            return Err(Error::FencedLeaderEpoch { given: self.leader_epoch, current: epoch });
        }
        if next.revision != current.revision + 1 {
            return Err(Error::StaleRemoteLog { given: next.revision, current: current.revision });
        }
        if next.start < current.start || next.end < current.end || next.settled < current.settled {
            return Err(Error::InvalidRemoteLog("its start, end or settled name moves back"));
        }
        if !(current.cleaned_end..=next.end).contains(&next.cleaned_end) {
            return Err(Error::InvalidRemoteLog("its cleaned end moves back, or past its end"));
        }
        let is_fresh = |name| (current.settled..next.settled).contains(&name);
        if next.manifest != current.manifest && next.manifest.is_some_and(|it| !is_fresh(it.name)) {
            return Err(Error::InvalidRemoteLog(
                "garbage collection may have deleted its manifest",
            ));
        }
        Ok(())
    }
}

impl Image {
    /// The answers are in the order of the request.
    pub fn decide_change_remote_logs(
        &self,
        leader: NodeId,
        broker_epoch: BrokerEpoch,
        proposals: &[RemoteLogProposal],
    ) -> Result<Decision<Vec<ItemResult<()>>>, Error> {
        self.registered(leader, broker_epoch)?;
        let (mut records, mut changed) = (Vec::new(), BTreeSet::new());
        let decide = |proposal: &RemoteLogProposal| {
            let RemoteLogProposal { id, remote_log, .. } = *proposal;
            let state = self.partition_by_id(id).ok_or(Error::UnknownTopicId(id.topic_id))?;
            if !self.is_tiered(id.topic_id) {
                return Err(Error::InvalidRemoteLog("the topic is not tiered"));
            }
            proposal.check(self.remote_log(id).unwrap_or(&RemoteLog::NONE), state.leader_epoch)?;
            if state.leader != Some(leader) && !mutant!(Mutant::M70) {
                return Err(Error::InvalidRemoteLog("the sender does not lead the partition"));
            }
            if !changed.insert(id) {
                return Err(Error::InvalidRemoteLog("the partition is listed more than once"));
            }
            records.push(Record::RemoteLogChanged { id, remote_log });
            Ok(())
        };
        let response = proposals.iter().map(decide).collect();
        Ok(Decision { records, response })
    }

    /// What follows from the remote logs that were switched on or off since `before`.
    pub(super) fn tiering_switched(&self, before: &Self) -> Vec<Record> {
        let is_on = |id| !before.is_tiered(id) && self.is_tiered(id);
        // O10: a replica gets no further record until it has seen the config, and has stopped its cleaner.
        let next_epoch = |_, old: &Partition| {
            let mut next = old.clone();
            next.begin_epoch();
            Some(next)
        };
        let switched_on = self.topics().filter(|topic| is_on(topic.id));
        let mut records: Vec<_> = switched_on.flat_map(|topic| topic.changes(next_epoch)).collect();
        records.extend(self.tiering_switched_off(before));
        records
    }

    /// Empties them, which leaves their objects to garbage collection.
    fn tiering_switched_off(&self, before: &Self) -> Vec<Record> {
        let is_off =
            |id: &TopicIdPartition| before.is_tiered(id.topic_id) && !self.is_tiered(id.topic_id);
        let emptied = |(id, old): (TopicIdPartition, &RemoteLog)| Record::RemoteLogChanged {
            id,
            remote_log: RemoteLog {
                revision: old.revision + 1,
                settled: old.settled,
                ..RemoteLog::NONE
            },
        };
        self.remote_logs().filter(|(id, _)| is_off(id)).map(emptied).collect()
    }
}
