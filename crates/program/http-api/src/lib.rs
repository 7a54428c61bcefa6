//! The HTTP API: records for curl and browsers, every unary gRPC call as JSON, and the schema registry's REST API.
//!
//! ```text
//!  client ─► server ─► admission: which site, which user? ─► records: write, read, follow ─► the gateway's gRPC services,
//!                                                            connect: any unary call       ─► as that user
//!                                                            registry: Confluent's routes
//! ```
//!
//! It has no permissions and no state of its own. ACLs, quotas, the audit log and the metrics are those of the gRPC
//! call behind a request. It reads no cookie, so a login to the console gives another site nothing here.

mod admission;
mod connect;
mod faults;
mod gateway;
mod heed;
mod limits;
mod media;
mod openapi;
mod problem;
mod query;
mod records;
mod registry;
mod sending;
mod server;

use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::routing::any;
use thalweg_access::Authorizer;
use thalweg_kafka::faults::Faults;
use thalweg_login::Authenticator;
use thalweg_metadata_feed::Feed;
use thalweg_rpc::GrpcService;
use thalweg_telemetry::ops::Guard;

use limits::Limits;

/// What the API needs from its process.
pub struct Parts {
    /// The gateway's public services, behind the limits of their listener.
    pub services: GrpcService,
    pub authenticator: Authenticator,
    pub authorizer: Authorizer,
    pub feed: Feed,
}

/// Who may use the API.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Records and gRPC calls are served.
    pub serves_calls: bool,
    pub serves_registry: bool,
    pub guard: Guard,
    /// Requests at a time, and event streams at a time.
    pub requests_max: usize,
    /// The bodies of all requests together. Each is in memory about four times on its way to the brokers.
    pub body_bytes_max: usize,
    /// The faults that `/dev/faults` orders. Only `thalweg dev` has them.
    pub faults: Option<Faults>,
}

/// The API starts before its gateway does, because a browser abandons an event stream if its reconnection is answered with 404.
pub struct HttpApi(Arc<Shared>);

struct Shared {
    options: Options,
    limits: Limits,
    parts: OnceLock<Arc<Parts>>,
}

impl HttpApi {
    pub fn new(options: Options) -> Self {
        let limits = Limits::new(options.requests_max, options.body_bytes_max);
        Self(Arc::new(Shared { options, limits, parts: OnceLock::new() }))
    }

    /// Until this is called, responses ask clients to try again. Only the first call has an effect.
    pub fn open(&self, parts: Parts) {
        self.0.parts.get_or_init(|| parts.into());
    }

    /// For the operations listener, which names each request's client.
    pub fn router(&self) -> Router {
        let options = &self.0.options;
        let mut paths = Vec::from_iter(options.faults.as_ref().map(|_| "/dev/faults".to_owned()));
        if options.serves_calls {
            paths.extend(["/v1/{*path}", "/topics/{*path}", "/thalweg.{*call}"].map(str::to_owned));
        }
        if options.serves_registry {
            let below = |root| ["", "/", "/{*path}"].map(|rest| format!("{root}{rest}"));
            paths.extend(registry::ROOTS.into_iter().flat_map(below));
        }
        let router =
            paths.iter().fold(Router::new(), |all, path| all.route(path, any(server::answer)));
        router.with_state(Arc::clone(&self.0))
    }
}
