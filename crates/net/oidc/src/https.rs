//! One HTTPS request on a connection of its own. No redirect is followed, so only the configured server is believed and gets a secret.

use std::error::Error;
use std::path::PathBuf;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use hyper::{Method, Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use thalweg_tls::{Application, ClientFiles, Connector, FileError};
use tokio::net::TcpStream;

/// Key sets with a certificate chain for each key have some tens of kilobytes.
const BODY_BYTES_MAX: usize = 1 << 20;

const PORT: u16 = 443;

type Fault = Box<dyn Error + Send + Sync>;

/// The caller sets the deadline.
#[derive(Debug, Clone)]
pub struct Https(Connector);

/// The content of a POST.
pub(crate) struct Form {
    pub(crate) encoded: String,
    pub(crate) authorization: Option<String>,
}

impl Https {
    /// Without `roots` it trusts the system's CAs.
    pub fn new(roots: Option<PathBuf>) -> Result<Self, FileError> {
        let files = ClientFiles { roots, certificate_and_key: None };
        Connector::load(&files, Application::Http).map(Self)
    }

    /// Whether [`Self::get`] would try `address`. It must have no user, because errors repeat it.
    pub fn is_address(address: &str) -> bool {
        address.parse().is_ok_and(|uri: Uri| {
            uri.scheme_str() == Some("https")
                && uri.authority().is_some_and(|it| !it.as_str().contains('@'))
        })
    }

    /// The body, or why there is none.
    pub async fn get(&self, address: &str) -> Result<String, String> {
        match self.send(address, None).await.map_err(|error| error.to_string())? {
            (StatusCode::OK, body) => Ok(body),
            (status, _) => Err(format!("the server answered {status}")),
        }
    }

    pub(crate) async fn send(
        &self,
        address: &str,
        form: Option<Form>,
    ) -> Result<(StatusCode, String), Fault> {
        let uri: Uri = address.parse()?;
        let authority = uri.authority().filter(|_| Self::is_address(address));
        let authority = authority.ok_or("it is not an https address")?;
        let host = authority.host().trim_matches(['[', ']']);
        let socket = TcpStream::connect((host, authority.port_u16().unwrap_or(PORT))).await?;
        let stream = TokioIo::new(self.0.connect(host, socket).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        // It ends when the sender and the response are dropped, and its errors reach those too.
        tokio::spawn(connection);
        let mut request = Request::get(uri.path_and_query().map_or("/", |path| path.as_str()))
            .header(HOST, authority.as_str())
            .header(ACCEPT, "application/json, application/jwk-set+json")
            .header(USER_AGENT, concat!("thalweg/", env!("CARGO_PKG_VERSION")));
        let mut body = Bytes::new();
        if let Some(Form { encoded, authorization }) = form {
            body = encoded.into();
            request = request
                .method(Method::POST)
                .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
            if let Some(authorization) = authorization {
                request = request.header(AUTHORIZATION, authorization);
            }
        }
        let (head, body) = sender.send_request(request.body(Full::new(body))?).await?.into_parts();
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await?.to_bytes();
        Ok((head.status, String::from_utf8_lossy(&body).trim_start_matches('\u{feff}').to_owned()))
    }
}
