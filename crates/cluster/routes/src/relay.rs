//! Passes Kafka clients' calls about groups and transactions on to the coordinators.
//!
//! Clients are shown only gateways, or only brokers, and take those for the coordinators. Any of them relays for any key, so a client
//! notices nothing when a coordinator is replaced.

mod forwarder;
mod groups;
mod transactions;
mod turns;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use thalweg_kafka::{Reply, Request, RequestContext, served_by};
use thalweg_kafka_cluster::Member;

use self::forwarder::Forwarder;
use self::turns::Turns;
use crate::port::CoordinatorPort;

/// The relay of one node's Kafka listeners.
#[derive(derive_more::Debug)]
#[debug("Relay")]
pub struct Relay {
    coordinators: Arc<dyn CoordinatorPort>,
    commits: Turns,
}

impl Relay {
    pub fn new(coordinators: Arc<dyn CoordinatorPort>) -> Self {
        Self { coordinators, commits: Turns::default() }
    }

    /// Answers a request that is for a coordinator. `member` is the node that was asked.
    #[inline(never)]
    pub fn answer<'a>(
        &'a self,
        member: &'a dyn Member,
        context: &'a RequestContext,
        request: Request,
    ) -> BoxFuture<'a, Reply> {
        Box::pin(self.forward(member, context, request))
    }

    async fn forward(
        &self,
        member: &dyn Member,
        context: &RequestContext,
        request: Request,
    ) -> Reply {
        let (forwarder, listener) = (Forwarder::new(self, context), &context.caller.listener);
        match request {
            Request::ListGroups(_) => {
                let listings = forwarder.ask_all(request).await;
                groups::share(listings, &member.view(&member.image(), listener)).into()
            }
            Request::ListTransactions(_) => {
                let listings = forwarder.ask_all(request).await;
                transactions::share(listings, &member.view(&member.image(), listener)).into()
            }
            served_by!(TransactionCoordinator) => transactions::answer(&forwarder, request).await,
            _ => groups::answer(&forwarder, context.connection, request).await,
        }
    }
}
