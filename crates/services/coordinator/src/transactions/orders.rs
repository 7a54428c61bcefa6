//! Carries out the orders of `txn-core`: markers go to partition leaders and to group coordinators, and producer ids come from the controller.
//!
//! Each order is one bounded attempt. The core orders it again after a failure, so a marker is sent until it is committed (X4).

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use thalweg_controller_client::{ControllerClient, Registered, Standing};
use thalweg_coordinator_runtime::OrderPort;
use thalweg_metadata_feed::Feed;
use thalweg_routes::{BrokerPort as _, MarkerAuthor, RoutedBrokers, RoutedCoordinators};
use thalweg_rpc::Error;
use thalweg_txn_core::{Event, MarkerOutcome, Order, WriteMarker};
use thalweg_types::{ErrorCode, OFFSETS_TOPIC, PartitionIndex, ProducerId};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::Hosted;
use crate::group_markers;
use crate::groups::GroupTenant;
use crate::shards::Shards;

/// Each partition has a stock of its own, which it takes from the node's reserve.
const IDS_PER_ORDER: i64 = 1000;

/// Longest wait for a block of producer ids. Calls that need one wait as long.
const ALLOCATION_TIME_MAX: Duration = Duration::from_secs(5);

/// Orders fail by the thousand, ten times a second, while a broker is away.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Everything outside its own partition that a transaction's coordinator calls. Shared by all partitions of a node.
pub(crate) struct Outside {
    pub(crate) feed: Feed,
    pub(crate) brokers: Arc<RoutedBrokers>,
    /// The groups of this node, and the way to those of others.
    pub(crate) groups: Arc<Shards<GroupTenant>>,
    pub(crate) coordinators: Arc<RoutedCoordinators>,
    pub(crate) controller: ControllerClient,
    pub(crate) standing: watch::Receiver<Standing>,
    pub(crate) warned_at: Mutex<Option<Instant>>,
}

/// The orders of one partition of `__transaction_state`.
pub(crate) struct Orders {
    outside: Arc<Outside>,
    author: MarkerAuthor,
}

impl Orders {
    pub(super) fn new(outside: Arc<Outside>, partition: PartitionIndex) -> Self {
        Self { outside, author: MarkerAuthor::Coordinator(partition) }
    }
}

impl OrderPort<Hosted> for Orders {
    fn execute(&self, order: Order) -> BoxFuture<'static, Event> {
        let (outside, author) = (Arc::clone(&self.outside), self.author);
        match order {
            Order::WriteMarker(order) => async move {
                let outcome = outside.write_marker(&order, author).await;
                Event::Marker(order, outcome)
            }
            .boxed(),
            Order::AllocateProducerIds => async move { outside.allocate().await }.boxed(),
        }
    }
}

impl Outside {
    async fn write_marker(&self, order: &WriteMarker, author: MarkerAuthor) -> MarkerOutcome {
        let WriteMarker { id, partition: at, marker } = order;
        // This image is newer than every topic of the transaction: see `refuse_unknown`.
        if self.feed.image().partition(at.topic.as_str(), at.partition).is_none() {
            return MarkerOutcome::TopicDeleted;
        }
        let written = if at.topic.as_str() != OFFSETS_TOPIC {
            self.brokers.write_marker(at.clone(), *marker, author).await
        } else if self.groups.hosts(at.partition) {
            group_markers::apply(&self.groups, &self.feed, at, *marker, author).await
        } else {
            self.coordinators.write_marker(at, *marker, author).await
        };
        match written {
            Ok(()) => MarkerOutcome::Committed,
            Err(error) if error.code == ErrorCode::InvalidProducerEpoch => {
                MarkerOutcome::Superseded
            }
            Err(error) => {
                if self.may_warn() {
                    tracing::warn!(
                        %error, transactional_id = ?id, partition = %at,
                        "failed to write a transaction marker, retrying"
                    );
                }
                MarkerOutcome::Failed
            }
        }
    }

    async fn allocate(&self) -> Event {
        let Standing::Held(Registered { node_id, broker_epoch, .. }) = *self.standing.borrow()
        else {
            return Event::NoProducerIds;
        };
        let allocating = self.controller.take_producer_ids((node_id, broker_epoch), IDS_PER_ORDER);
        let allocated = timeout(ALLOCATION_TIME_MAX, allocating).await;
        match allocated.unwrap_or_else(|_| Err(Error::timed_out(ALLOCATION_TIME_MAX))) {
            Ok(ids) => {
                Event::ProducerIds { first: ProducerId(ids.start), count: ids.end - ids.start }
            }
            Err(error) => {
                if self.may_warn() {
                    tracing::warn!(%error, "failed to allocate producer ids, retrying");
                }
                Event::NoProducerIds
            }
        }
    }

    fn may_warn(&self) -> bool {
        let mut warned_at = self.warned_at.lock();
        let is_due = warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        if is_due {
            *warned_at = Some(Instant::now());
        }
        is_due
    }
}
