//! Channels: the calling side, with the same tuning as the server's.

use hyper_util::rt::TokioIo;
use thalweg_tls::Connector;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::{BoxError, service_fn};

use crate::limits::{
    CONNECT_TIMEOUT, CONNECTION_WINDOW_BYTES, FRAME_BYTES_MAX, HEADER_LIST_BYTES_MAX,
    KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, STREAM_WINDOW_BYTES,
};
use crate::memory::MemoryConnector;
use crate::simulation;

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
    let Some(dial) = simulation::dial() else { return Ok(endpoint.connect_lazy()) };
    let connect = service_fn(move |uri: Uri| {
        let dialing = dial(uri.authority().map(ToString::to_string).unwrap_or_default());
        async move { dialing.await.map(TokioIo::new) }
    });
    Ok(endpoint.connect_with_connector_lazy(connect))
}

/// The same over TLS, to `host:port` or `https://host:port`. A failed handshake is a [`thalweg_tls::ConnectError`] among the sources
/// of the call's status.
pub fn channel_tls(endpoint: &str, tls: Connector) -> Result<Channel, InvalidEndpoint> {
    let endpoint = tuned(Endpoint::from(uri(endpoint, "https")?));
    let connect = service_fn(move |uri: Uri| {
        let tls = tls.clone();
        Box::pin(async move {
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
            let socket = TcpStream::connect((host, uri.port_u16().unwrap_or_default())).await?;
            socket.set_nodelay(true)?;
            Ok::<_, BoxError>(TokioIo::new(tls.connect(host, socket).await?))
        })
    });
    Ok(endpoint.connect_with_connector_lazy(connect))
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

fn uri(endpoint: &str, scheme: &str) -> Result<Uri, InvalidEndpoint> {
    let invalid = |reason: String| InvalidEndpoint { endpoint: endpoint.to_owned(), reason };
    let text = match endpoint.contains("://") {
        true => endpoint.to_owned(),
        false => format!("{scheme}://{endpoint}"),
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

fn tuned(endpoint: Endpoint) -> Endpoint {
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
