//! HTTP requests to the registry. They follow no redirect and use no proxy, so a password goes only where the URL says.

use std::error::Error as _;
use std::{io, iter};

use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::redirect::Policy;
use reqwest::{Body, Client, Url};

use crate::cluster::Address;
use crate::security::{Security, tls_error};
use crate::settings::{ClientSettings, Table as _, invalid, trim};
use crate::{Error, ErrorKind, Operation};

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// Far above the 1 MB that a registry can store for a schema by default.
const BODY_BYTES_MAX: usize = 16 << 20;

/// All but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(super) struct Endpoint {
    pub(super) address: Address,
    /// What comes before the registry's own paths, without a last slash.
    base: String,
    authorization: Option<HeaderValue>,
    client: Client,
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
        let url = Url::parse(trim(url).trim_matches(['"', '\''])).map_err(|_| malformed())?;
        match url.scheme() {
            "http" => {}
            "https" => tls.set("security.protocol", "SSL")?,
            _ => return Err(malformed()),
        }
        let (host, port) = url.host_str().zip(url.port_or_known_default()).ok_or_else(malformed)?;
        // Schemas are fetched rarely, and a kept connection would belong to the runtime that has opened it.
        let client = Client::builder()
            .tls_backend_preconfigured(Security::new(&tls, None)?.tls_config())
            .redirect(Policy::none())
            .no_proxy()
            .http1_only()
            .pool_max_idle_per_host(0)
            .build();
        Ok(Self {
            address: Address::advertised(host, port.into()).map_err(|_| malformed())?,
            base: url.origin().ascii_serialization() + url.path().trim_end_matches('/'),
            authorization,
            client: client.map_err(|error| invalid("cannot set up HTTP").caused_by(error))?,
        })
    }

    /// POST if there is a body, and GET otherwise.
    pub(super) async fn exchange(
        &self,
        path: &str,
        body: Option<String>,
    ) -> Result<(StatusCode, Bytes), Error> {
        let url = format!("{}{path}", self.base);
        let mut request = match body {
            Some(body) => self.client.post(url).header(CONTENT_TYPE, MEDIA_TYPE).body(body),
            None => self.client.get(url),
        };
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let response = request.header(ACCEPT, MEDIA_TYPE).send().await;
        let response =
            response.map_err(|error| self.of_tls(&error).unwrap_or_else(|| self.broken(error)))?;
        let status = response.status();
        let body = Limited::new(Body::from(response), BODY_BYTES_MAX).collect().await;
        Ok((status, body.map_err(|error| self.broken(error))?.to_bytes()))
    }

    /// The error of TLS is within one I/O error, or within two.
    fn of_tls(&self, error: &reqwest::Error) -> Option<Error> {
        let mut causes = iter::successors(error.source(), |&cause| cause.source());
        let outer = causes.find_map(|cause| cause.downcast_ref::<io::Error>())?;
        let inner = outer.get_ref().and_then(|inner| inner.downcast_ref());
        tls_error(&self.address, inner.unwrap_or(outer))
    }

    fn broken(&self, cause: impl Into<Cause>) -> Error {
        let message = format!("no response from the schema registry at {}", self.address);
        Error::new(Operation::Connect, ErrorKind::Network, message).caused_by(cause)
    }
}

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// `text` as one segment of a path (RFC 3986).
pub(super) fn segment(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}
