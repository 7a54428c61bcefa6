//! One HTTP request to the registry, on a connection of its own: schemas are fetched rarely.

use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST};
use http::{HeaderValue, Method, Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

use crate::cluster::Address;
use crate::security::Security;
use crate::settings::{ClientSettings, Table as _, invalid, trim};
use crate::{Error, ErrorKind, Operation};

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// Far above the 1 MB that a registry can store for a schema by default.
const BODY_BYTES_MAX: usize = 16 << 20;

pub(super) struct Endpoint {
    pub(super) address: Address,
    /// The `Host` header.
    authority: String,
    /// The path before the registry's own, without a last slash.
    prefix: String,
    authorization: Option<HeaderValue>,
    security: Security,
}

impl Endpoint {
    /// `tls` has the `ssl.*` settings.
    pub(super) fn new(
        url: &str,
        mut tls: ClientSettings,
        authorization: Option<HeaderValue>,
    ) -> Result<Self, Error> {
        if url.contains('@') {
            return Err(invalid(
                "the registry's URL must not contain a user: set basic.auth.user.info",
            ));
        }
        let malformed = || invalid(format!("{url:?} is not one http:// or https:// URL"));
        let uri: Uri = trim(url).trim_matches(['"', '\'']).parse().map_err(|_| malformed())?;
        let default_port = match uri.scheme_str() {
            Some("http") => 80,
            Some("https") => tls.set("security.protocol", "SSL").map(|()| 443)?,
            _ => return Err(malformed()),
        };
        let authority = uri.authority().ok_or_else(malformed)?;
        let port = match authority.as_str().strip_prefix(authority.host()) {
            Some("") => default_port,
            _ => authority.port_u16().ok_or_else(malformed)?,
        };
        Ok(Self {
            address: Address::advertised(authority.host(), port.into()).map_err(|_| malformed())?,
            authority: authority.to_string(),
            prefix: uri.path().trim_end_matches('/').to_owned(),
            authorization,
            security: Security::new(&tls, None)?,
        })
    }

    /// POST if there is a body, and GET otherwise.
    pub(super) async fn exchange(
        &self,
        path: &str,
        body: Option<String>,
    ) -> Result<(StatusCode, Bytes), Error> {
        let mut request = Request::builder()
            .method(if body.is_some() { Method::POST } else { Method::GET })
            .uri(format!("{}{path}", self.prefix))
            .header(HOST, &self.authority)
            .header(ACCEPT, MEDIA_TYPE)
            .header(CONTENT_TYPE, MEDIA_TYPE);
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request.body(Full::new(Bytes::from(body.unwrap_or_default())));
        let request =
            request.map_err(|error| invalid("cannot build the request").caused_by(error))?;

        let socket = TcpStream::connect((&*self.address.host, self.address.port)).await;
        let socket = Box::new(socket.map_err(|error| self.broken(error))?);
        let stream = TokioIo::new(self.security.encrypt(&self.address, socket).await?);
        let opened = hyper::client::conn::http1::handshake(stream).await;
        let (mut sender, connection) = opened.map_err(|error| self.broken(error))?;
        // This future owns the sender, and dropping the sender closes the connection.
        let response = async move {
            let (head, body) = sender.send_request(request).await?.into_parts();
            Ok((head.status, Limited::new(body, BODY_BYTES_MAX).collect().await?.to_bytes()))
        };
        let (response, _): (Result<_, Cause>, _) = tokio::join!(response, connection);
        response.map_err(|error| self.broken(error))
    }

    fn broken(&self, cause: impl Into<Cause>) -> Error {
        let message = format!("no response from the schema registry at {}", self.address);
        Error::new(Operation::Connect, ErrorKind::Network, message).caused_by(cause)
    }
}

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// `text` as one segment of a path (RFC 3986).
pub(super) fn segment(text: &str) -> String {
    let encoded = text.bytes().map(|byte| {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    });
    encoded.collect()
}
