//! The operations listener: HTTP for Prometheus, load balancers and people.
//!
//! | path | answers |
//! |---|---|
//! | `/metrics` | every figure, in the OpenMetrics text format, or in Prometheus's own if `Accept` prefers `text/plain` |
//! | `/healthz` | 200 while the process runs at all |
//! | `/readyz` | 200 when every condition of readiness holds, else 503; one line per condition with its reason |
//! | `/readyz?local` | the same without the conditions on other nodes, once the process has been ready |
//! | `/readyz?cluster` | the same as `/readyz`, with the conditions on the whole cluster |
//! | any other | the routes that [`serve`] was given, then what [`OpsHandle::mount`] was given, or 404 |
//!
//! With [`Security`], the metrics and the reasons are only for clients that it admits. On any listener, [`Registry::guard_names`] decides who
//! gets the series of topics and groups.

mod guard;
mod security;

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use thalweg_login::Room;
use thalweg_panics::{contained, essential, planted};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tower::ServiceExt as _;

use crate::exposition::Format;
use crate::readiness::Readiness;
use crate::registry::Registry;
pub use guard::{Guard, Programs, Unwelcome};
use security::Connections;
pub use security::{Client, MayWatch, Security};

/// How an edge's question to a gateway begins. An edge has no certificates, so even a listener with TLS answers this in plain HTTP.
pub const PROBE: &str = "GET /readyz?local ";

/// Every answer of `/readyz` has this header while a condition on the whole cluster fails. So one [`PROBE`] tells an edge both whether to
/// use a gateway, and whether the cluster serves. The value is the reason, or the condition's name for a client that may see no reasons.
pub const CLUSTER_HEADER: &str = "thalweg-cluster-waiting";

/// How long open requests may take after a shutdown was asked for; none of ours takes longer than a moment.
const DRAIN: Duration = Duration::from_secs(1);

/// A running listener. Dropping it stops it without waiting.
#[derive(Debug)]
pub struct OpsHandle {
    local_address: SocketAddr,
    mounted: Arc<OnceLock<Router>>,
    keeps_alive: Arc<AtomicBool>,
    stop: watch::Sender<bool>,
    task: JoinHandle<io::Result<()>>,
}

#[derive(Debug, Clone)]
struct Shared {
    registry: Arc<Registry>,
    encoding: Arc<tokio::sync::Mutex<()>>,
    readiness: Readiness,
    security: Option<Security>,
    mounted: Arc<OnceLock<Router>>,
}

/// Listens on `address` (port 0: any free one). `routes` are served from the first request on, and must check their clients themselves.
/// A connection that finds no `room` is closed.
///
/// # Errors
/// The address cannot be bound.
pub async fn serve(
    address: SocketAddr,
    registry: Arc<Registry>,
    readiness: Readiness,
    security: Option<Security>,
    room: Room,
    routes: Router,
) -> io::Result<OpsHandle> {
    let listener = TcpListener::bind(address).await?;
    let local_address = listener.local_addr()?;
    let listener = Connections::new(listener, security.clone(), room);
    let (mounted, keeps_alive) = (Arc::default(), Arc::new(AtomicBool::new(true)));
    let router = Router::new()
        .route("/metrics", get(metrics))
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(readyz))
        .fallback(other)
        .with_state(Shared {
            registry,
            encoding: Arc::default(),
            readiness,
            security,
            mounted: Arc::clone(&mounted),
        })
        .merge(routes)
        .layer(middleware::from_fn_with_state(Arc::clone(&keeps_alive), answer))
        .into_make_service_with_connect_info::<Client>();
    let (stop, mut stopped) = watch::channel(false);
    let until_stopped = async move {
        // An error means that the handle is gone, which stops us too.
        let _ = stopped.wait_for(|stop| *stop).await;
    };
    let task = tokio::spawn(essential(
        "the HTTP listener",
        axum::serve(listener, router).with_graceful_shutdown(until_stopped).into_future(),
    ));
    Ok(OpsHandle { local_address, mounted, keeps_alive, stop, task })
}

impl OpsHandle {
    pub fn local_address(&self) -> SocketAddr {
        self.local_address
    }

    /// Lets `router` answer all other paths. It must check its clients itself. Only the first call has an effect.
    pub fn mount(&self, router: Router) {
        self.mounted.get_or_init(|| router);
    }

    /// Every response from now on closes its connection. A busy client then leaves between two requests, instead of being cut off in one.
    pub fn end_keep_alive(&self) {
        self.keeps_alive.store(false, Ordering::Relaxed);
    }

    /// Stops listening and closes idle connections. Open requests go on.
    pub fn stop_accepting(&self) {
        self.stop.send_replace(true);
    }

    /// Stops listening, gives open requests a moment to end, then cuts them off.
    pub async fn shutdown(mut self) {
        self.stop_accepting();
        if tokio::time::timeout(DRAIN, &mut self.task).await.is_err() {
            self.task.abort();
        }
    }
}

/// Runs around every route, so that a panic fails only its request.
async fn answer(
    State(keeps_alive): State<Arc<AtomicBool>>,
    request: Request,
    next: Next,
) -> Response {
    let answering = pin!(async {
        planted(request.uri().path());
        next.run(request).await
    });
    let failure = |panicked| (StatusCode::INTERNAL_SERVER_ERROR, format!("{panicked}\n"));
    let mut response = contained(answering).await.map_err(failure).into_response();
    if !keeps_alive.load(Ordering::Relaxed) {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

async fn other(State(shared): State<Shared>, request: Request) -> Response {
    match shared.mounted.get() {
        Some(router) => router.clone().oneshot(request).await.into_response(),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}

async fn metrics(
    State(shared): State<Shared>,
    ConnectInfo(client): ConnectInfo<Client>,
    headers: HeaderMap,
) -> Response {
    let admitted = match &shared.security {
        Some(security) => security.admit(&client, &headers).await,
        None => Ok(Arc::clone(&client.connected)),
    };
    let caller = match admitted {
        Ok(caller) => caller,
        Err(refusal) => return refusal.into_response(),
    };
    let accept: Vec<_> =
        headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok()).collect();
    let format = Format::accepted(&accept.join(","));
    let headers = [(header::CONTENT_TYPE, format.content_type()), (header::VARY, "accept")];
    // A metric may need a lock whose holder waits for a disk. That must block no thread that serves clients, and only one other.
    let (turn, registry) =
        (Arc::clone(&shared.encoding).lock_owned().await, Arc::clone(&shared.registry));
    let encode = move || {
        let _turn = turn;
        registry.encode_for(&caller)
    };
    match tokio::task::spawn_blocking(encode).await.unwrap_or(Err(std::fmt::Error)) {
        Ok(body) => (headers, format.convert(body)).into_response(),
        Err(error) => {
            tracing::error!(%error, "cannot encode metrics");
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    }
}

async fn readyz(
    State(shared): State<Shared>,
    ConnectInfo(client): ConnectInfo<Client>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let tells_reasons = match &shared.security {
        Some(security) => security.tells_reasons(&client, &headers).await,
        None => true,
    };
    let whole = shared.readiness.report_whole();
    let waiting = whole.iter().find_map(|(name, outcome)| {
        let reason = outcome.as_ref().err()?;
        let told = HeaderValue::from_str(reason).ok().filter(|_| tells_reasons);
        Some([(CLUSTER_HEADER, told.unwrap_or_else(|| HeaderValue::from_static(name)))])
    });
    let report = match uri.query() {
        Some("local") => shared.readiness.report_local(),
        Some("cluster") => [shared.readiness.report(), whole].concat(),
        _ => shared.readiness.report(),
    };
    let ready = report.iter().all(|(_, outcome)| outcome.is_ok());
    let status = if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let mut body = String::from(if ready { "ready\n" } else { "not ready\n" });
    for (name, outcome) in report.into_iter().filter(|_| tells_reasons) {
        match outcome {
            Ok(()) => body.extend(["ok      ", name, "\n"]),
            Err(reason) => body.extend(["waiting ", name, ": ", &reason, "\n"]),
        }
    }
    (status, waiting, body).into_response()
}
