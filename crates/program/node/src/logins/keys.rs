//! Reads a token issuer's keys from a file or an https address.

use std::error::Error;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::header::{ACCEPT, HOST, USER_AGENT};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use thalweg_auth::token::Keys;
use thalweg_settings::{KeysLocation, text};
use thalweg_tls::{Application, ClientFiles, Connector};
use tokio::net::TcpStream;

/// Sets with a certificate chain for each key have some tens of kilobytes.
const SET_BYTES_MAX: usize = 1 << 20;

const HTTPS_PORT: u16 = 443;

#[derive(Debug, Clone)]
pub(super) enum KeySource {
    File(PathBuf),
    Https(Uri, Connector),
}

impl KeySource {
    /// A file must be usable now. A server need not answer yet, so that its outage does not keep this process down.
    pub(super) fn open(location: &KeysLocation, roots: Option<PathBuf>) -> Result<Self, String> {
        match location {
            KeysLocation::File(path) => {
                Keys::parse(&read_file(path)?).map_err(|error| error.to_string())?;
                Ok(Self::File(path.clone()))
            }
            KeysLocation::Https(address) => {
                let uri = address.parse().map_err(|error| format!("not an address: {error}"))?;
                let files = ClientFiles { roots, certificate_and_key: None };
                let connector = Connector::load(&files, Application::Http);
                Ok(Self::Https(uri, connector.map_err(|error| error.to_string())?))
            }
        }
    }

    pub(super) async fn read(self) -> Result<String, String> {
        match self {
            Self::File(path) => {
                let read = tokio::task::spawn_blocking(move || read_file(&path));
                read.await.map_err(|error| error.to_string())?
            }
            Self::Https(uri, connector) => get(&uri, &connector).await.map_err(|e| e.to_string()),
        }
    }
}

fn read_file(path: &Path) -> Result<String, String> {
    text::read(path, SET_BYTES_MAX as u64).map_err(|error| error.to_string())
}

/// Follows no redirect: only the configured server says which keys are trusted.
async fn get(uri: &Uri, connector: &Connector) -> Result<String, Box<dyn Error + Send + Sync>> {
    let authority = uri.authority().ok_or("the address has no host")?;
    let host = authority.host().trim_matches(['[', ']']);
    let socket = TcpStream::connect((host, authority.port_u16().unwrap_or(HTTPS_PORT))).await?;
    let stream = TokioIo::new(connector.connect(host, socket).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
    // It ends when the sender and the response are dropped, and its errors reach those too.
    tokio::spawn(connection);
    let request = Request::get(uri.path_and_query().map_or("/", |path| path.as_str()))
        .header(HOST, authority.as_str())
        .header(ACCEPT, "application/jwk-set+json, application/json")
        .header(USER_AGENT, concat!("thalweg/", env!("CARGO_PKG_VERSION")));
    let response = sender.send_request(request.body(Empty::<Bytes>::new())?).await?;
    if response.status() != StatusCode::OK {
        return Err(format!("the server answered {}", response.status()).into());
    }
    let body = Limited::new(response.into_body(), SET_BYTES_MAX).collect().await?.to_bytes();
    Ok(str::from_utf8(&body)?.trim_start_matches('\u{feff}').to_owned())
}
