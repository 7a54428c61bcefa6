//! Channels: the calling side, with the same tuning as the server's.

use futures_util::TryFutureExt as _;
use http::uri::Authority;
use hyper_util::rt::TokioIo;
use thalweg_tls::Connector;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::{BoxError, service_fn};

use crate::dialer::plain;
use crate::limits::{
    CONNECT_TIMEOUT, CONNECTION_WINDOW_BYTES, FRAME_BYTES_MAX, HEADER_LIST_BYTES_MAX,
    KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, STREAM_WINDOW_BYTES,
};
use crate::memory::MemoryConnector;
use crate::simulation::{self, Io};

/// The address is not one a channel can be opened to.
#[derive(Debug, thiserror::Error)]
#[error("{endpoint:?} is not a valid host:port address: {reason}")]
pub struct InvalidEndpoint {
    pub endpoint: String,
    pub reason: String,
}

/// A channel to `host:port` or `http://host:port`, connected at the first call and again after every loss. Must be called within a
/// tokio runtime.
pub fn channel(endpoint: &str) -> Result<Channel, InvalidEndpoint> {
    let endpoint = tuned(Endpoint::from(uri(endpoint, "http")?));
    match simulation::dial() {
        None => Ok(endpoint.connect_lazy()),
        Some(_) => {
            Ok(connected_by(&endpoint, |uri| async move { Ok(plain(address_of(&uri)).await?) }))
        }
    }
}

/// The same over TLS, to `host:port` or `https://host:port`. A failed handshake is a [`thalweg_tls::ConnectError`] among the sources
/// of the call's status.
pub fn channel_tls(endpoint: &str, tls: Connector) -> Result<Channel, InvalidEndpoint> {
    let endpoint = tuned(Endpoint::from(uri(endpoint, "https")?));
    Ok(connected_by(&endpoint, move |uri| {
        let tls = tls.clone();
        async move {
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
            Ok(Box::new(tls.connect(host, plain(address_of(&uri)).await?).await?) as _)
        }
    }))
}

/// A channel to a server in this process. Must be called within a tokio runtime.
pub fn channel_in_memory(connector: MemoryConnector) -> Channel {
    let connect = service_fn(move |_: Uri| {
        let connector = connector.clone();
        async move { connector.connect().await.map(TokioIo::new) }
    });
    // The address is never resolved; requests only need some authority.
    tuned(Endpoint::from_static("http://memory")).connect_with_connector_lazy(connect)
}

/// A channel whose connections `connect` opens.
pub(crate) fn connected_by<F: Future<Output = Result<Box<dyn Io>, BoxError>> + Send + 'static>(
    endpoint: &Endpoint,
    connect: impl Fn(Uri) -> F + Send + 'static,
) -> Channel {
    let connect = service_fn(move |uri| Box::pin(connect(uri)).map_ok(TokioIo::new));
    endpoint.connect_with_connector_lazy(connect)
}

pub(crate) fn address_of(uri: &Uri) -> &str {
    uri.authority().map_or("", Authority::as_str)
}

pub(crate) fn uri(endpoint: &str, scheme: &str) -> Result<Uri, InvalidEndpoint> {
    let invalid = |reason: String| InvalidEndpoint { endpoint: endpoint.to_owned(), reason };
    let text = if endpoint.contains("://") {
        endpoint.to_owned()
    } else {
        format!("{scheme}://{endpoint}")
    };
    let uri: Uri = text.parse().map_err(|error| invalid(format!("{error}")))?;
    if uri.scheme_str() != Some(scheme) {
        return Err(invalid(format!("only {scheme} is supported")));
    }
    if uri.host().is_none_or(str::is_empty) || uri.port_u16().is_none() {
        return Err(invalid("host and port are required".to_owned()));
    }
    Ok(uri)
}

pub(crate) fn tuned(endpoint: Endpoint) -> Endpoint {
    endpoint
        .tcp_nodelay(true)
        .connect_timeout(CONNECT_TIMEOUT)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX)
        .http2_max_header_list_size(HEADER_LIST_BYTES_MAX)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
}
