//! Why a node did not start.

use std::io;
use std::net::SocketAddr;

use thalweg_gateway as gateway;
use thalweg_kafka::listener;

use super::data_dir::DataDirError;

/// Any service that had already started is dropped, which stops it.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error("cannot listen on {address} for {what}: {source}{}", remedy(what))]
    Listen { what: &'static str, address: SocketAddr, source: io::Error },
    #[error(transparent)]
    Kafka(#[from] listener::StartError),
    #[error("TLS: {0}")]
    Tls(#[from] thalweg_tls::FileError),
    #[error("tls.principal_mapping_rules: {0}")]
    Subjects(#[from] thalweg_auth::subject::RulesError),
    #[error("sasl.token: {0}")]
    TokenClaim(#[from] thalweg_auth::token::PathError),
    #[error("sasl.token.keys: {location}: {reason}")]
    TokenKeys { location: thalweg_settings::KeysLocation, reason: String },
    #[error("{key}: {reason}")]
    SingleSignOn { key: &'static str, reason: String },
    #[error(transparent)]
    Bucket(#[from] thalweg_bucket::OpenError),
    #[error("controller: {0}")]
    Controller(#[from] thalweg_controller::StartError),
    #[error("security.first_user: {0}")]
    FirstUser(thalweg_settings::SecretError),
    #[error("broker: {0}")]
    Broker(#[from] thalweg_broker::StartError),
    #[error("gateway: {0}")]
    Gateway(#[from] gateway::StartError),
    #[error("cluster.controllers: {0}")]
    Controllers(#[from] thalweg_rpc::InvalidEndpoints),
    #[error("invalid broker config: {0}")]
    Config(#[from] thalweg_metadata_core::config::InvalidConfig),
    #[error("the controller rejected this node's registration: {0}")]
    Registration(thalweg_rpc::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

fn remedy(listener: &str) -> String {
    let flag = match listener {
        "Kafka" => "--kafka-address",
        "gRPC" => "--grpc-address",
        "HTTP" => "--http-address",
        "internal gRPC" => "--internal-address",
        _ => return String::new(),
    };
    format!("; choose another address with {flag}")
}
