//! Chooses the replica that serves a reader: an in-sync one in the reader's rack (KIP-392), or else the leader.

use std::sync::Arc;

use thalweg_metadata_core::Image;
use thalweg_rpc::Error;
use thalweg_types::{IsolationLevel, NodeId, PartitionEpoch, TopicPartition};

use super::kept::Log;
use super::session::LinkSession;
use crate::brokers::reads::{Reads, leader, nearest};
use crate::errors;
use crate::target::Target;

/// The state of a partition by which a replica was chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Placement {
    pub(super) log: Log,
    partition_epoch: PartitionEpoch,
}

pub(super) struct Route {
    pub(super) session: Arc<LinkSession>,
    pub(super) placement: Placement,
    pub(super) is_follower: bool,
}

/// Routes several partitions by one image.
pub(super) struct Router<'a> {
    reads: &'a Reads,
    image: Arc<Image>,
    isolation: IsolationLevel,
    sessions: Vec<(NodeId, Arc<LinkSession>)>,
}

impl Placement {
    fn of(image: &Image, at: &TopicPartition, isolation: IsolationLevel) -> Option<Self> {
        let partition_epoch = image.partition(at.topic.as_str(), at.partition)?.partition_epoch;
        Some(Self { log: Log::of(image, at, isolation)?, partition_epoch })
    }

    pub(super) fn is_current(self, image: &Image, at: &TopicPartition) -> bool {
        Self::of(image, at, self.log.isolation()) == Some(self)
    }

    /// Brokers are always asked by topic id, so that their records belong to this log even if their metadata is older or newer.
    pub(super) fn target(self, at: &TopicPartition) -> Target {
        Target { at: at.clone(), topic_id: Some(self.log.topic_id) }
    }
}

impl<'a> Router<'a> {
    pub(super) fn new(reads: &'a Reads, isolation: IsolationLevel) -> Self {
        Self { reads, image: reads.feed.image(), isolation, sessions: Vec::new() }
    }

    pub(super) fn route(&mut self, target: &Target, rack: &str) -> Result<Route, Error> {
        let at = &target.at;
        target.check_topic(&self.image)?;
        let leader = leader(&self.image, at)?;
        let placement = Placement::of(&self.image, at, self.isolation)
            .ok_or_else(|| errors::unknown_partition(at))?;
        if !rack.is_empty()
            && let near = nearest(&self.image, at, rack)?
            && near != leader
            && let Ok(session) = self.session(near)
            && !session.is_silent()
        {
            return Ok(Route { session, placement, is_follower: true });
        }
        Ok(Route { session: self.session(leader)?, placement, is_follower: false })
    }

    fn session(&mut self, node: NodeId) -> Result<Arc<LinkSession>, Error> {
        if let Some((_, session)) = self.sessions.iter().find(|(known, _)| *known == node) {
            return Ok(Arc::clone(session));
        }
        let session = self.reads.nodes.session(&self.reads.feed, &self.image, node)?;
        self.sessions.push((node, Arc::clone(&session)));
        Ok(session)
    }
}
