//! `reqwest` as Thalweg uses it.
//!
//! A request follows no redirect and uses no proxy, so only the server that its URL names is believed and gets a secret. An answer has a limit
//! on its size. The caller sets the deadline.

use std::io;
use std::path::PathBuf;

use bytes::Bytes;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use reqwest::redirect::Policy;
use rustls::{ClientConfig, RootCertStore};
use thalweg_tls::{Application, ClientFiles, ConnectError, Connector, FileError};

pub use reqwest::{Client, RequestBuilder, StatusCode, Url, header};

/// What happens to a connection after its answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Connections {
    /// No request then meets a connection that the server has just closed, or whose runtime is gone.
    Closed,
    /// For many requests in a row.
    Kept,
}

/// Why there is no answer. No text repeats the URL.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    UnknownHost(String),
    #[error(transparent)]
    Tls(ConnectError),
    #[error("the response is not HTTP")]
    NotHttp,
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
    #[error("{0}")]
    Other(String),
}

/// For `http` URLs. It reads no file.
pub fn plain(connections: Connections) -> Client {
    // `reqwest` cannot be built without a configuration for TLS.
    let trusting_nobody = ClientConfig::builder_with_provider(thalweg_tls::client_provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports TLS 1.2 and 1.3")
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    build(trusting_nobody, false, connections)
}

/// For `https` URLs only. Without `roots` it trusts the system's CAs.
pub fn with_tls(roots: Option<PathBuf>, connections: Connections) -> Result<Client, FileError> {
    let files = ClientFiles { roots, certificate_and_key: None };
    Ok(build(Connector::load(&files, Application::Http)?.config(), true, connections))
}

/// Sends `request`, and reads the whole answer.
pub async fn exchange(
    request: RequestBuilder,
    bytes_max: usize,
) -> Result<(StatusCode, Bytes), Error> {
    let response = request.send().await.map_err(Error::of_request)?;
    let status = response.status();
    match Limited::new(reqwest::Body::from(response), bytes_max).collect().await {
        Ok(body) => Ok((status, body.to_bytes())),
        Err(error) if error.is::<LengthLimitError>() => Err(Error::TooLarge(bytes_max)),
        Err(error) => Err(Error::Other(cause(&*error).to_string())),
    }
}

fn build(tls: ClientConfig, is_https_only: bool, connections: Connections) -> Client {
    Client::builder()
        .tls_backend_preconfigured(tls)
        .https_only(is_https_only)
        .redirect(Policy::none())
        .no_proxy()
        .http1_only()
        .pool_max_idle_per_host(usize::from(connections == Connections::Kept))
        .user_agent(concat!("thalweg/", env!("CARGO_PKG_VERSION")))
        .build()
        .expect("reqwest uses the same rustls")
}

impl Error {
    fn of_request(error: reqwest::Error) -> Self {
        let error = error.without_url();
        let cause = cause(&error);
        if let Some(tls) = cause.downcast_ref::<rustls::Error>() {
            Self::Tls(io::Error::other(tls.clone()).into())
        } else if error.is_dns() {
            Self::UnknownHost(cause.to_string())
        } else if error.is_request() && !error.is_connect() && !cause.is::<io::Error>() {
            Self::NotHttp
        } else {
            Self::Other(cause.to_string())
        }
    }
}

/// The innermost error, because the outer ones say only that a request has failed.
fn cause<'a>(
    error: &'a (dyn std::error::Error + 'static),
) -> &'a (dyn std::error::Error + 'static) {
    // An I/O error does not give the error that it wraps as its source.
    let inner = match error.downcast_ref::<io::Error>() {
        Some(error) => error.get_ref().map(|inner| inner as _),
        None => error.source().filter(|_| !error.is::<rustls::Error>()),
    };
    inner.map_or(error, cause)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// Asks a server that answers only one request.
    async fn ask(scheme: &str, answer: &'static str) -> Result<(StatusCode, Bytes), Error> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("{scheme}://{}/", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            assert_ne!(socket.read(&mut [0; 4096]).await.unwrap(), 0);
            socket.write_all(answer.as_bytes()).await.unwrap();
        });
        exchange(plain(Connections::Closed).get(url), 4).await
    }

    #[tokio::test]
    async fn a_redirect_is_an_answer_like_any_other() {
        let answer = ask("http", "HTTP/1.1 307 X\r\nlocation: /other\r\n\r\n1234").await.unwrap();
        assert_eq!(answer, (StatusCode::TEMPORARY_REDIRECT, "1234".into()));
    }

    #[tokio::test]
    async fn an_unusable_answer_names_its_cause() {
        for (scheme, answer, cause) in [
            ("http", "HTTP/1.1 200 OK\r\n\r\n12345", "the response is larger than 4 bytes"),
            ("http", "thalweg\r\n", "the response is not HTTP"),
            ("http", "", "the response is not HTTP"),
            ("https", "HTTP/1.1 400 X\r\n\r\n", "the server does not speak TLS on this port"),
        ] {
            assert_eq!(ask(scheme, answer).await.unwrap_err().to_string(), cause);
        }
    }
}
