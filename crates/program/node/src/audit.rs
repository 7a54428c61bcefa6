//! A node's part in the audit log.

use std::sync::Arc;

use thalweg_audit::{Writer, WriterParts};
use thalweg_controller_client::ControllerClient;
use thalweg_metadata_feed::Feed;
use thalweg_routes::{BrokerPort, RoutedBrokers, RoutedOptions};
use thalweg_rpc::LeaderChannel;
use thalweg_settings::Service;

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

/// For a node that has no other routes to the brokers to share.
pub(super) fn routed_brokers(feed: &Feed, controller: &ControllerClient) -> Arc<dyn BrokerPort> {
    let options = RoutedOptions { dialer: controller.dialer().clone(), ..RoutedOptions::default() };
    Arc::new(RoutedBrokers::new(feed.clone(), options))
}
