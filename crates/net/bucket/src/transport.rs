//! The HTTP client that every request of `object_store` passes through, those for credentials too.
//!
//! It follows no redirect and uses no proxy, so a request goes where its URL says. It also reads refusals itself. `object_store`
//! takes every 404 for a missing object, and would copy the whole body into its error, where S3 repeats the session token.
//!
//! Each upload is checked by its MD5, the one checksum that all stores know. A bucket with Object Lock takes no upload without it.

use std::fmt;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures_util::StreamExt as _;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Method, StatusCode, Uri};
use http_body_util::BodyExt as _;
use md5::{Digest as _, Md5};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use rustls::{ClientConfig, RootCertStore};
use thalweg_text::pem;

use crate::error::{Failure, OpenError};
use crate::options::BucketOptions;

/// Debian and Alpine, Red Hat, SUSE, macOS.
const SYSTEM_ROOTS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

const CONTENT_MD5: &str = "content-md5";

const COLD_STORAGE: &str = "the object is in a storage class that cannot be read at once; move it \
                            back, and remove the rule of the bucket that put it there";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// S3 closes a connection that was idle for 20 seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// The code and the message are at the beginning of a refusal.
const REFUSAL_BYTES_MAX: usize = 4096;

#[derive(Debug, Clone)]
pub(crate) struct Transport {
    network: HttpClient,
    is_loopback_only: bool,
}

/// What is kept of an answer that is no success.
#[derive(Debug, thiserror::Error)]
pub(crate) struct Refusal {
    status: StatusCode,
    code: Option<String>,
    message: Option<String>,
}

impl Transport {
    pub(crate) fn new(network: HttpClient, is_loopback_only: bool) -> Self {
        Self { network, is_loopback_only }
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if self.is_loopback_only && !is_loopback(request.uri()) {
            let host = request.uri().host().unwrap_or_default();
            let problem = format!("{host} is not a loopback address, and tests reach no other");
            return Err(HttpError::new_boxed(HttpErrorKind::InvalidRequest, problem.into()));
        }
        if let Some(deletion) = lone_deletion(&request) {
            let response = self.call(deletion).await?;
            return Ok(if response.status().is_success() { deleted_in_batch() } else { response });
        }
        let is_head = request.method() == Method::HEAD;
        let token = request.headers().get("x-amz-security-token").cloned();
        let checksum = add_checksum(&mut request).await;
        let response = self.network.execute(request).await?;
        let status = response.status();
        let stored = response.headers().get(CONTENT_MD5).filter(|_| status.is_success());
        if checksum.as_ref().zip(stored).is_some_and(|(sent, stored)| sent != stored) {
            let problem = "the upload was damaged on its way";
            return Err(HttpError::new_boxed(HttpErrorKind::Interrupted, problem.into()));
        }
        if status.is_success() || (is_head && status == StatusCode::NOT_FOUND) {
            return Ok(response);
        }

        let (head, body) = response.into_parts();
        let mut body = beginning(body).await;
        if let Some(token) = token.as_ref().and_then(|token| token.to_str().ok()) {
            body = body.replace(token, "(the token)");
        }
        let region = head.headers.get("x-amz-bucket-region").and_then(|it| it.to_str().ok());
        let code = element(&body, "Code");
        let message = match region {
            Some(region) if status.is_redirection() => Some(format!("set bucket.region={region}")),
            _ if matches!(code.as_deref(), Some("InvalidObjectState" | "BlobArchived")) => {
                Some(COLD_STORAGE.to_owned())
            }
            _ => element(&body, "Message"),
        };
        let refusal = Refusal { status, code, message };
        if refusal.may_pass() {
            // `object_store` tries again when it sees such a status.
            return Ok(HttpResponse::from_parts(head, refusal.code.unwrap_or_default().into()));
        }
        Err(HttpError::new(HttpErrorKind::Unknown, refusal))
    }
}

impl Refusal {
    pub(crate) fn failure(&self) -> Failure {
        match (self.status, self.code.as_deref()) {
            (StatusCode::NOT_FOUND, Some("NoSuchKey" | "BlobNotFound")) => Failure::NotFound,
            (_, Some("NoSuchBucket" | "ContainerNotFound")) => Failure::NoBucket,
            (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) => {
                Failure::Denied(self.to_string())
            }
            _ => Failure::Other(self.to_string()),
        }
    }

    fn may_pass(&self) -> bool {
        self.status.is_server_error()
            || matches!(self.status, StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT)
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.status)?;
        self.code.iter().chain(&self.message).try_for_each(|part| write!(f, ": {part}"))
    }
}

/// The real client. It trusts the roots in `SSL_CERT_FILE`, or else the system's.
pub(crate) fn network(options: &BucketOptions, needs_roots: bool) -> Result<HttpClient, OpenError> {
    let invalid = |problem: String| OpenError::new("bucket.url", problem);
    let file = options.variable("SSL_CERT_FILE");
    let file =
        file.as_deref().or_else(|| SYSTEM_ROOTS.into_iter().find(|it| Path::new(it).exists()));
    let read = file.map(|file| pem::read(Path::new(file)).and_then(|it| pem::certificates(&it)));
    let (mut roots, mut cause) = (RootCertStore::empty(), String::new());
    match read.transpose() {
        Ok(certificates) => _ = roots.add_parsable_certificates(certificates.unwrap_or_default()),
        Err(error) => cause = format!(" ({error})"),
    }
    if needs_roots && roots.is_empty() {
        let place = file.unwrap_or("this system");
        return Err(invalid(format!(
            "{place} has no trusted CAs: name a PEM file of them in SSL_CERT_FILE{cause}"
        )));
    }
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, but needs no CMake")]
    let provider = rustls::crypto::ring::default_provider();
    let tls = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| invalid(error.to_string()))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let client = reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .user_agent(concat!("thalweg/", env!("CARGO_PKG_VERSION")))
        .redirect(reqwest::redirect::Policy::none())
        .no_proxy()
        .http1_only()
        .connect_timeout(CONNECT_TIMEOUT)
        .pool_idle_timeout(IDLE_TIMEOUT);
    Ok(HttpClient::new(client.build().map_err(|error| invalid(error.to_string()))?))
}

/// Returns the checksum of an upload. Azure's signature with an account key covers the header, so it cannot be added there, but Azure
/// answers with the checksum of what it has stored.
async fn add_checksum(request: &mut HttpRequest) -> Option<HeaderValue> {
    let mut body = (request.method() == Method::PUT).then(|| request.body().clone())?;
    let mut digest = Md5::new();
    while let Some(Ok(frame)) = body.frame().await {
        frame.data_ref().inspect(|part| digest.update(part));
    }
    let checksum = HeaderValue::try_from(BASE64_STANDARD.encode(digest.finalize())).ok()?;
    let signature = request.headers().get(AUTHORIZATION);
    if !signature.is_some_and(|it| it.as_bytes().starts_with(b"SharedKey ")) {
        request.headers_mut().insert(CONTENT_MD5, checksum.clone());
    }
    Some(checksum)
}

/// `object_store` deletes on Azure only in batches, which not every shared access signature and not every server allows. The request
/// within such a batch carries the signature in its URL, so it can be sent by itself.
fn lone_deletion(batch: &HttpRequest) -> Option<HttpRequest> {
    batch.uri().query().filter(|query| query.contains("comp=batch") && query.contains("sig="))?;
    let body = std::str::from_utf8(batch.body().as_bytes()?).ok()?;
    let mut targets = body.lines().filter_map(|it| it.strip_prefix("DELETE ")?.split(' ').next());
    let (Some(target), None) = (targets.next(), targets.next()) else { return None };
    let mut uri = batch.uri().clone().into_parts();
    uri.path_and_query = Some(target.parse().ok()?);
    http::Request::delete(Uri::from_parts(uri).ok()?).body(HttpRequestBody::empty()).ok()
}

fn deleted_in_batch() -> HttpResponse {
    let body = "--b\r\nContent-ID: 0\r\n\r\nHTTP/1.1 202 Accepted\r\n\r\n\r\n--b--\r\n";
    let mut response = HttpResponse::new(body.to_owned().into());
    let kind = HeaderValue::from_static("multipart/mixed; boundary=b");
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}

/// No name counts, not even `localhost`: looking it up could ask another machine.
fn is_loopback(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

async fn beginning(body: HttpResponseBody) -> String {
    let (mut chunks, mut bytes) = (body.bytes_stream(), Vec::new());
    while bytes.len() < REFUSAL_BYTES_MAX
        && let Some(Ok(chunk)) = chunks.next().await
    {
        bytes.extend_from_slice(&chunk);
    }
    bytes.truncate(REFUSAL_BYTES_MAX);
    String::from_utf8_lossy(&bytes).into_owned()
}

/// The first line of an XML element's text.
fn element(body: &str, name: &str) -> Option<String> {
    let (_, rest) = body.split_once(&format!("<{name}>"))?;
    let (text, _) = rest.split_once('<')?;
    text.lines().next().map(|line| line.replace(char::is_control, " "))
}
