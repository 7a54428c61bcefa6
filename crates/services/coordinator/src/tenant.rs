//! A tenant: one kind of core, hosted on the partitions of one internal topic.

use std::sync::Arc;

use thalweg_coordinator_runtime::{Core, OrderPort};
use thalweg_metadata_feed::Change;
use thalweg_types::{CoordinatorEpoch, TopicIdPartition};

/// A partition, for as long as this node coordinates it in one epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) id: TopicIdPartition,
    pub(crate) epoch: CoordinatorEpoch,
}

/// Everything that `Shards` needs to know about the cores it hosts.
pub(crate) trait Tenant: Send + Sync + 'static {
    /// The internal topic that stores its records.
    const TOPIC: &'static str;

    type Core: Core<Request: Send, Response: Send, Event: Clone + Send, Order: Send>
        + Send
        + 'static;
    type Orders: OrderPort<Self::Core>;
    /// The metrics of one partition. They survive reloads.
    type Figures: Default + Send + Sync + 'static;

    /// An empty core, for one load of a partition.
    fn core(&self, assignment: Assignment, figures: Arc<Self::Figures>) -> Self::Core;

    /// The port that carries out the orders of one assignment of a partition.
    fn orders(&self, assignment: Assignment) -> Self::Orders;

    /// The event that all its cores receive for a change of the metadata, if the change concerns them.
    fn event_for(change: &Change) -> Option<<Self::Core as Core>::Event>;
}
