//! Tracks the brokers that wait because the controllers' metadata is older than theirs (C6), and runs the recovery that ends the wait (C7).

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_metadata_core::{
    Error as Refusal, Image, Recover, RecoveredPartition, Recovery, RegisterNode, Seen, Stock,
};
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_types::{DirId, Moment, NodeId, Offset, TopicName};
use tonic::Status;

use super::Server;
use crate::error::CallError;

/// A waiting broker reports what its disk holds (its stock) twice a second. After this silence it has stopped, and its disk may change.
const STOCK_TIME_MAX_MS: u64 = 3_000;

/// More brokers than a cluster has.
const STOCKS_MAX: usize = 1_000;

/// The latest stock of each waiting broker. Kept only in the active controller's memory. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(super) struct Stocks(Arc<Mutex<BTreeMap<DirId, StockOffer>>>);

#[derive(Debug)]
struct StockOffer {
    at: Moment,
    stock: Arc<Stock>,
}

impl Stocks {
    /// Refuses every broker while one has newer metadata than the controllers. A recovery would discard what the others wrote meanwhile.
    pub(super) fn check_registration(
        &self,
        image: &Image,
        request: &RegisterNode,
        stock: Option<Stock>,
        now: Moment,
    ) -> Result<(), Refusal> {
        image.check_applicant(request)?;
        if !request.role.keeps_data() {
            return Ok(());
        }
        if let Some(stock) = stock.map(Arc::new) {
            if let Some(known) = image.node_id_of(request.dir_id).and_then(|id| image.node(id))
                && known.dir_id == request.dir_id
            {
                image.check_certificate(known.id, request.sender)?;
            }
            let mut offers = self.0.lock();
            if offers.len() < STOCKS_MAX || offers.contains_key(&request.dir_id) {
                offers.insert(request.dir_id, StockOffer { at: now, stock });
            }
        }
        match self.ahead(image, now) {
            ahead if ahead.is_empty() => Ok(()),
            ahead => Err(Refusal::RecoveryPending(ahead)),
        }
    }

    /// Forgets the stock of a broker that has registered.
    pub(super) fn forget(&self, dir_id: DirId) {
        self.0.lock().remove(&dir_id);
    }

    /// The waiting brokers that have seen metadata which `image` lacks.
    pub(super) fn ahead(&self, image: &Image, now: Moment) -> Vec<NodeId> {
        let ahead = self.fresh(now).into_iter().filter(|stock| image.is_behind(stock));
        let mut ahead: Vec<_> = ahead.filter_map(|stock| stock.registration.node_id).collect();
        ahead.sort_unstable();
        ahead
    }

    fn fresh(&self, now: Moment) -> Vec<Arc<Stock>> {
        let mut offers = self.0.lock();
        offers.retain(|_, offer| now.ms_since(offer.at) < STOCK_TIME_MAX_MS);
        offers.values().map(|offer| Arc::clone(&offer.stock)).collect()
    }
}

/// Refuses a node that has seen metadata which the quorum lacks. The refusal stops the node, so a majority must confirm it: a controller
/// that was just deposed lacks what its successor wrote.
pub(super) async fn check_seen(server: &Server, seen: Seen) -> Result<(), CallError> {
    if !server.state.feed.with_image(|image| image.has_passed(seen)) {
        server.quorum.ensure_linearizable().await?;
        server.state.feed.image().check_seen(seen)?;
    }
    Ok(())
}

pub(super) async fn recover(
    server: &Server,
    request: admin::RecoverRequest,
) -> Result<proto::RecoverResponse, Status> {
    let admin::RecoverRequest { execute, without, accept_data_loss } = request;
    let without = without.into_iter().map(NodeId).collect();
    let request = Recover { execute, without, accept_data_loss };
    let (stocks, policy) = (server.stocks.clone(), Arc::clone(&server.policy));
    let decided = server.calls.decide_in_parts(move |image, sessions, now| {
        let stocks = stocks.fresh(now);
        let stocks: Vec<&Stock> = stocks.iter().map(Arc::as_ref).collect();
        for stock in &stocks {
            // The stock may come from a copy of a disk whose original is still in service.
            sessions.check_registration(image, &stock.registration, now)?;
        }
        image.decide_recover(&request, &stocks, &policy)
    });
    let (index, recovery) = decided.await.map_err(|error| server.status(error))?;
    if let Some(Recovery { source, doubtful, .. }) = recovery.as_ref().filter(|_| execute) {
        let doubtful_partitions = doubtful.len();
        tracing::warn!(%source, doubtful_partitions, "metadata recovered from a broker's copy");
    }
    Ok(proto::RecoverResponse { recovery: recovery.map(described), index: index.0 })
}

fn described(recovery: Recovery) -> admin::Recovery {
    let ids = |nodes: Vec<NodeId>| nodes.into_iter().map(|node| node.0).collect();
    let names = |topics: Vec<TopicName>| topics.iter().map(TopicName::to_string).collect();
    admin::Recovery {
        source: recovery.source.0,
        brokers: ids(recovery.brokers),
        topics_restored: names(recovery.topics_restored),
        topics_removed: names(recovery.topics_removed),
        settings_changed: recovery.settings_changed as u64,
        partition_count: recovery.partition_count as u64,
        doubtful: recovery.doubtful.into_iter().map(partition).collect(),
        displaced: ids(recovery.displaced),
    }
}

fn partition(outcome: RecoveredPartition) -> admin::RecoveredPartition {
    let log = |(node, end): (NodeId, Offset)| admin::LogEnd { node_id: node.0, log_end: end.0 };
    let (topic, partition) = (outcome.topic.to_string(), outcome.partition.0);
    admin::RecoveredPartition {
        partition: Some(admin::TopicPartition { topic, partition }),
        leader: outcome.leader.map(log),
        complete: outcome.is_complete,
        moved_aside: outcome.moved_aside.into_iter().map(log).collect(),
    }
}
