//! The HTTP API of a process that has a gateway, and who may use it.

use thalweg_gateway::GatewayHandle;
use thalweg_http_api::{HttpApi, Options, Parts};
use thalweg_metadata_feed::Feed;
use thalweg_settings::{Service, Settings};
use thalweg_telemetry::ops::{Guard, Programs};

use super::console;
use super::gateway_memory::Shares;
use super::machine::Machine;
use super::operations::Operations;

/// `None` if the process has no gateway, or if it is switched off. Like the console, it must not be easier to reach than gRPC.
pub(super) fn new(settings: &Settings, machine: &Machine) -> Option<HttpApi> {
    let (gateway, like_console) = (&settings.gateway, console::guard(settings, machine.service));
    let programs = Programs {
        serves_network_in_cleartext: !gateway.grpc.protocol.has_tls()
            && (like_console.trusts_network || settings.operations.protocol.has_sasl()),
        origins: gateway.http.origins.clone(),
    };
    let options = Options {
        serves_calls: gateway.http.enabled,
        serves_registry: gateway.registry,
        guard: Guard { programs: Some(programs), ..like_console },
        faults: machine.faults.clone(),
        requests_max: gateway.http.requests_max,
        body_bytes_max: Shares::of(settings, machine.service).http_bodies,
    };
    let has_gateway = matches!(machine.service, Service::Gateway | Service::Standalone);
    let has_routes = gateway.http.enabled || gateway.registry || machine.faults.is_some();
    (has_gateway && has_routes).then(|| HttpApi::new(options))
}

pub(super) fn open(
    gateway: &GatewayHandle,
    feed: &Feed,
    machine: &Machine,
    operations: &Operations,
) {
    let Some(api) = &operations.api else { return };
    api.open(Parts {
        services: gateway.stack(),
        authenticator: machine.authenticator.clone(),
        authorizer: machine.authorizer(feed),
        feed: feed.clone(),
    });
}
