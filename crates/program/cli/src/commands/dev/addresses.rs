//! Where clients on this machine reach the server.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::Serialize;
use thalweg_node::Node;
use thalweg_settings::Settings;

/// Each address has the form that its clients are configured with.
#[derive(Debug, Serialize)]
pub(super) struct Addresses {
    pub(super) kafka: String,
    pub(super) grpc: String,
    pub(super) http: String,
    pub(super) registry: String,
}

impl Addresses {
    pub(super) fn of(node: &Node, settings: &Settings) -> Self {
        let address = |listener| {
            let mut address = node.address(listener).expect("a standalone node has this listener");
            match address.ip() {
                IpAddr::V4(Ipv4Addr::UNSPECIFIED) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
                IpAddr::V6(Ipv6Addr::UNSPECIFIED) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
                _ => {}
            }
            address.to_string()
        };
        let scheme = if settings.operations.protocol.has_tls() { "https" } else { "http" };
        let http = format!("{scheme}://{}", address("http"));
        let grpc_scheme = if settings.gateway.grpc.protocol.has_tls() { "https://" } else { "" };
        Self {
            kafka: address("kafka"),
            grpc: format!("{grpc_scheme}{}", address("grpc")),
            registry: format!("{http}/registry"),
            http,
        }
    }
}
