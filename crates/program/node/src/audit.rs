//! A node's part in the audit log.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_audit::{Writer, WriterParts};
use thalweg_broker::Broker;
use thalweg_controller_client::{ControllerClient, NodeSession};
use thalweg_metadata_feed::Feed;
use thalweg_routes::{BrokerPort, RoutedBrokers, RoutedOptions};
use thalweg_rpc::LeaderChannel;
use thalweg_settings::Service;
use thalweg_types::NodeId;

use super::machine::Machine;

/// A client of the controllers that reports this node's clients and their changes, and sets its clock.
pub(super) fn controller(machine: &Machine, channel: impl Into<LeaderChannel>) -> ControllerClient {
    let client = ControllerClient::new(channel)
        .reporting(machine.policy.roster().clone())
        .observed_by(Arc::new(machine.audit.clone()));
    // A standalone node's controller sets the clock itself.
    if machine.service == Service::Standalone {
        client
    } else {
        client.setting(machine.clock.clone())
    }
}

/// Starts to write the machine's events under the name `node`.
pub(super) fn start(
    machine: &Machine,
    node: String,
    feed: &Feed,
    controller: &ControllerClient,
    brokers: Arc<dyn BrokerPort>,
) -> Writer {
    let (feed, controller) = (feed.clone(), controller.clone());
    let parts =
        WriterParts { node, chain_id: machine.random.next_u64(), feed, controller, brokers };
    Writer::start(machine.audit.clone(), parts)
}

/// For [`Writer::with_history`].
pub(super) fn outage(session: &Arc<NodeSession>) -> impl Fn() -> Option<BTreeSet<NodeId>> + use<> {
    let (is_without_quorum, session) = (session.without_quorum(), Arc::downgrade(session));
    move || Some(session.upgrade().filter(|_| is_without_quorum())?.pings().unreachable())
}

pub(super) fn outage_of_broker(
    broker: &Arc<Broker>,
) -> impl Fn() -> Option<BTreeSet<NodeId>> + use<> {
    let (is_without_quorum, broker) = (broker.without_quorum(), Arc::downgrade(broker));
    move || Some(broker.upgrade().filter(|_| is_without_quorum())?.pings().unreachable())
}

/// For a node that has no other routes to the brokers to share.
pub(super) fn routed_brokers(feed: &Feed, controller: &ControllerClient) -> Arc<dyn BrokerPort> {
    let options = RoutedOptions { dialer: controller.dialer().clone(), ..RoutedOptions::default() };
    Arc::new(RoutedBrokers::new(feed.clone(), options))
}
