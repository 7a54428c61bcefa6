//! The web console: pages about the cluster, rendered on the server.
//!
//! ```text
//!  browser ─► server ─► admission: who is it? ─► pages ─► gateway's gRPC services, as that user
//!                │                                 ▲
//!                └─► live: server-sent events      └── survey: rates, findings, what is going on and the last hour, gathered in the background
//! ```
//!
//! A page has no permissions of its own: it calls the public services as the user who has logged in. Only the survey sees everything, so a
//! page checks the user's permissions before it shows any of that. The console keeps no sessions, so any gateway can serve any request.
//!
//! `admission`, `identity` and `session` decide who may use it, and `sign_on` gets a token from an identity provider. `passes` ends a
//! session at every gateway, and lets each form be sent once. `handover` gives a large session to the browser in parts.

mod admission;
mod command;
mod cookies;
mod field;
mod gateway;
mod handover;
mod html;
mod identity;
mod json;
mod listing;
mod live;
mod notice;
mod pages;
mod passes;
mod problem;
mod reading;
mod route;
mod server;
mod session;
mod sign_on;
mod survey;
mod visit;

use std::sync::Arc;

use axum::Router;
use thalweg_access::Authorizer;
use thalweg_auth::token::Expectations;
use thalweg_controller_client::ControllerClient;
use thalweg_env::Clock;
use thalweg_login::Authenticator;
use thalweg_metadata_feed::Feed;
use thalweg_panics::essential;
use thalweg_rpc::Routes;
use thalweg_telemetry::ops::Guard;
use tokio::sync::{Semaphore, watch};

pub use sign_on::SignOn;
use survey::Survey;

/// Pages that are rendered at a time. Others wait.
const RENDERINGS_MAX: usize = 32;

/// The limit on concurrent diagnoses. They mostly wait, for up to a minute, so they must not use the permits of other pages.
const DIAGNOSES_MAX: usize = 16;

/// Searches at a time. Each can hold a batch of the largest size for a moment.
const READS_MAX: usize = 8;

/// Open streams of events, one for each visible tab.
const STREAMS_MAX: usize = 128;

/// Logins that call the provider at a time. Strangers can begin them, so this bounds what they can ask of it.
const SIGN_ONS_MAX: usize = 16;

/// Forms that are carried out at a time. Others wait.
const CHANGES_MAX: usize = 32;

/// Logouts that keep waiting for a controller. Others are tried once.
const LOGOUTS_MAX: usize = 1024;

/// What the console needs from its process.
pub struct Parts {
    /// The gateway's public services, which check their caller's permissions.
    pub services: Routes,
    pub authenticator: Authenticator,
    pub authorizer: Authorizer,
    pub feed: Feed,
    /// Only for making passes void. Every other change goes through `services`.
    pub controller: ControllerClient,
    pub clock: Arc<dyn Clock>,
    /// What `authenticator` compares tokens with. It serves only to explain a refusal.
    pub expectations: Expectations,
    pub sign_on: Option<SignOn>,
}

/// A running console. Dropping it ends its survey and its streams.
pub struct Console {
    shared: Arc<Shared>,
    _running: watch::Sender<()>,
}

struct Shared {
    parts: Parts,
    guard: Guard,
    survey: Survey,
    renderings: Semaphore,
    diagnoses: Semaphore,
    reads: Semaphore,
    sign_ons: Semaphore,
    streams: Arc<Semaphore>,
    changes: Arc<Semaphore>,
    logouts: Arc<Semaphore>,
    /// Closed when the console stops.
    running: watch::Receiver<()>,
}

impl Console {
    /// Must be called within a tokio runtime, which then runs the survey.
    pub fn start(parts: Parts, guard: Guard) -> Self {
        let (sender, running) = watch::channel(());
        let shared = Arc::new(Shared {
            parts,
            guard,
            survey: Survey::default(),
            renderings: Semaphore::new(RENDERINGS_MAX),
            diagnoses: Semaphore::new(DIAGNOSES_MAX),
            reads: Semaphore::new(READS_MAX),
            sign_ons: Semaphore::new(SIGN_ONS_MAX),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            changes: Arc::new(Semaphore::new(CHANGES_MAX)),
            logouts: Arc::new(Semaphore::new(LOGOUTS_MAX)),
            running,
        });
        let surveyor = Arc::clone(&shared);
        tokio::spawn(essential("the console's survey", async move {
            tokio::select! {
                () = surveyor.survey.run(&surveyor.parts) => {}
                () = surveyor.stopped() => {}
            }
        }));
        Self { shared, _running: sender }
    }

    /// Answers every path. It is meant to be mounted on the operations listener, which names each request's client.
    pub fn router(&self) -> Router {
        Router::new().fallback(server::answer).with_state(Arc::clone(&self.shared))
    }
}

impl Shared {
    async fn stopped(&self) {
        // Nothing is ever sent, so this returns when the sender is dropped.
        let _ = self.running.clone().changed().await;
    }
}
