//! HTTPS requests to a provider, whose answers are JSON.

use std::path::PathBuf;

use http::{StatusCode, Uri, header};
use thalweg_http_client::{Client, Connections, Error, RequestBuilder, exchange, with_tls};
use thalweg_tls::FileError;

/// Key sets with a certificate chain for each key have some tens of kilobytes.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The caller sets the deadline.
#[derive(Debug, Clone)]
pub struct Https(pub(crate) Client);

impl Https {
    /// Without `roots` it trusts the system's CAs.
    pub fn new(roots: Option<PathBuf>) -> Result<Self, FileError> {
        with_tls(roots, Connections::Closed).map(Self)
    }

    /// Whether `address` may be used. It must have no user, because errors repeat it.
    pub fn is_address(address: &str) -> bool {
        address.parse().is_ok_and(|uri: Uri| {
            uri.scheme_str() == Some("https")
                && uri.authority().is_some_and(|it| !it.as_str().contains('@'))
        })
    }

    /// The body, or why there is none.
    pub async fn get(&self, address: &str) -> Result<String, String> {
        match send(self.0.get(address)).await.map_err(|error| error.to_string())? {
            (StatusCode::OK, body) => Ok(body),
            (status, _) => Err(format!("the server answered {status}")),
        }
    }
}

pub(crate) async fn send(request: RequestBuilder) -> Result<(StatusCode, String), Error> {
    let request = request.header(header::ACCEPT, "application/json, application/jwk-set+json");
    let (status, body) = exchange(request, BODY_BYTES_MAX).await?;
    let text = thalweg_text::decode(&body, thalweg_text::UTF_8);
    Ok((status, text.map_err(|malformed| Error::Other(malformed.to_string()))?.into_owned()))
}
