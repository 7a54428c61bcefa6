//! R22: commits the log starts that leaders have moved.
//!
//! Only the present leader may propose one. So every later leader finds the fact in the metadata before its own election.

use std::collections::BTreeMap;

use thalweg_types::{BrokerEpoch, LeaderEpoch, NodeId, Offset, TopicIdPartition};

use super::{Decision, ItemResult};
use crate::error::Error;
use crate::image::Image;
use crate::record::Record;

/// The offset at which a leader's log now starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogStartProposal {
    pub id: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub log_start: Offset,
}

impl Image {
    /// The answers are in the order of the request. A log start that is not above the committed one succeeds, and changes nothing.
    pub fn decide_move_log_starts(
        &self,
        leader: NodeId,
        broker_epoch: BrokerEpoch,
        proposals: &[LogStartProposal],
    ) -> Result<Decision<Vec<ItemResult<()>>>, Error> {
        self.registered(leader, broker_epoch)?;
        let mut moved = BTreeMap::new();
        let decide = |&LogStartProposal { id, leader_epoch, log_start }| {
            let state = self.partition_by_id(id).ok_or(Error::UnknownTopicId(id.topic_id))?;
            if leader_epoch != state.leader_epoch {
                let (given, current) = (leader_epoch, state.leader_epoch);
                return Err(Error::FencedLeaderEpoch { given, current });
            }
            if state.leader != Some(leader) {
                return Err(Error::InvalidProposal("the sender is not the partition leader"));
            }
            if log_start > moved.get(&id).copied().unwrap_or_else(|| self.log_start(id)) {
                moved.insert(id, log_start);
            }
            Ok(())
        };
        let response = proposals.iter().map(decide).collect();
        let records: Vec<_> = moved
            .into_iter()
            .map(|(id, log_start)| Record::LogStartMoved { id, log_start })
            .collect();
        self.check_levels(&records)?;
        Ok(Decision { records, response })
    }
}
