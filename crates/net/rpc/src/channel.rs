//! Channels: the calling side, with the same tuning as the server's.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use http::uri::Authority;
use hyper_util::rt::TokioIo;
use thalweg_tls::Connector;
use tokio::time::{Instant, timeout};
use tonic::transport::{Channel, Endpoint, Uri};
use tower::{BoxError, service_fn};

use crate::dialer::plain;
use crate::limits::{
    CONNECT_TIMEOUT, ENDED_STREAM_REMEMBERED, ENDLESS_WINDOW_BYTES, FRAME_BYTES_MAX,
    HEADER_LIST_BYTES_MAX, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, STREAM_WINDOW_BYTES,
};
use crate::memory::MemoryConnector;
use crate::simulation::{self, Io};

/// An attempt to connect wakes its channel this often, to find out whether a call still waits for it.
const WAKE_INTERVAL: Duration = Duration::from_millis(200);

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
        None => Ok(endpoint.connect_timeout(CONNECT_TIMEOUT).connect_lazy()),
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
    // The address is never resolved; requests only need some authority.
    connected_by(&tuned(Endpoint::from_static("http://memory")), move |_| {
        let connector = connector.clone();
        async move { Ok(Box::new(connector.connect().await?) as _) }
    })
}

/// A channel whose connections `connect` opens.
pub(crate) fn connected_by<F: Future<Output = Result<Box<dyn Io>, BoxError>> + Send + 'static>(
    endpoint: &Endpoint,
    connect: impl Fn(Uri) -> F + Send + Sync + 'static,
) -> Channel {
    let connect = Arc::new(connect);
    let connect = service_fn(move |uri: Uri| {
        let connect = Arc::clone(&connect);
        async move {
            // With tonic's own timeout, the error would not say that the call was never sent.
            let attempt = || timeout(CONNECT_TIMEOUT, Box::pin(connect(uri.clone())));
            let late =
                |_| format!("no connection to {} within {CONNECT_TIMEOUT:?}", address_of(&uri));
            loop {
                let (outcome, was_abandoned) = watched(attempt()).await;
                // The failure was for a call that has given up, and another machine may have the address by now.
                if !was_abandoned || matches!(outcome, Ok(Ok(_))) {
                    return outcome.map_err(late)?.map(TokioIo::new);
                }
            }
        }
    });
    endpoint.connect_with_connector_lazy(connect)
}

/// Also returns whether the attempt was abandoned meanwhile. While no call waits, tonic keeps an attempt without polling it, and hands its
/// outcome to the next call, however much later that comes.
async fn watched<F: Future>(attempt: F) -> (F::Output, bool) {
    let (mut attempt, mut was_abandoned) = (pin!(attempt), false);
    loop {
        let polled_at = Instant::now();
        let outcome = timeout(WAKE_INTERVAL, &mut attempt).await;
        was_abandoned |= polled_at.elapsed() > 2 * WAKE_INTERVAL;
        if let Ok(outcome) = outcome {
            return (outcome, was_abandoned);
        }
    }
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
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        // The streams' windows bound the memory, and a stalled stream must stop no other. h2 also derives from this window how many small
        // messages may be unread before it closes the connection.
        .initial_connection_window_size(ENDLESS_WINDOW_BYTES)
        .http2_reset_stream_duration(ENDED_STREAM_REMEMBERED)
        .max_frame_size(FRAME_BYTES_MAX)
        .http2_max_header_list_size(HEADER_LIST_BYTES_MAX)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use thalweg_tls::Role;
    use thalweg_types::Outcome;
    use tower::ServiceExt as _;

    use super::*;
    use crate::simulation::Network;
    use crate::{Dialer, Error};

    #[tokio::test(start_paused = true)]
    async fn a_call_that_gets_no_connection_in_time_was_not_applied() {
        let _silent = Network::begin(Arc::new(|_| Box::pin(std::future::pending())));
        let channel = Dialer::default().channel("gone:9190", Role::Broker).unwrap();
        let error = channel.oneshot(http::Request::default()).await.unwrap_err();
        let error = Error::from(tonic::Status::from_error(Box::new(error)));
        assert_eq!(error.outcome, Outcome::NotApplied);
        assert_eq!(error.message, "no connection to gone:9190 within 5s");
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_never_gets_the_failure_of_an_abandoned_attempt() {
        for pause in [1, 60].map(Duration::from_secs) {
            let is_replaced = AtomicBool::new(false);
            let _network =
                Network::begin(Arc::new(move |_| match is_replaced.swap(true, Ordering::SeqCst) {
                    false => Box::pin(std::future::pending()),
                    true => Box::pin(async { Err(std::io::Error::other("the new machine")) }),
                }));
            let channel = Dialer::default().channel("replaced:9190", Role::Broker).unwrap();
            let call = || channel.clone().oneshot(http::Request::default());
            timeout(Duration::from_millis(500), call()).await.unwrap_err();
            tokio::time::sleep(pause).await;

            let error = Error::from(tonic::Status::from_error(Box::new(call().await.unwrap_err())));

            assert_eq!(error.message, "the new machine", "after {pause:?}");
        }
    }
}
