//! Requests that only read another registry, over one connection. No redirect is followed, so a password goes only where it was meant to.

use std::error::Error;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::http::uri::Authority;
use hyper::{Method, Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use thalweg_tls::{Application, ClientFiles, Connector};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::arguments::connection::read_secret;
use crate::client::Failure;
use crate::commands::schema::arguments::Import;

const RESPONSE_BYTES_MAX: usize = 64 << 20;
const REQUEST_TIME_MAX: Duration = Duration::from_secs(30);
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

type Fault = Box<dyn Error + Send + Sync>;

pub(super) struct Foreign {
    authority: Authority,
    /// Without a slash at its end.
    base_path: String,
    tls: Option<Connector>,
    authorization: Option<String>,
    connection: Option<SendRequest<Full<Bytes>>>,
}

/// A subject as a part of a path.
pub(super) fn encoded(subject: &str) -> String {
    utf8_percent_encode(subject, ESCAPED).to_string()
}

impl Foreign {
    pub(super) fn new(arguments: &Import) -> Result<Self, Failure> {
        // The address is not repeated, because it may hold a password (S8).
        let uri = arguments
            .from
            .trim()
            .parse::<Uri>()
            .ok()
            .filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
        let found = uri.and_then(|uri| {
            Some((uri.authority().filter(|it| !it.as_str().contains('@'))?.clone(), uri))
        });
        let usage = "--from must be http://HOST:PORT or https://HOST:PORT; credentials go in --from-user and --from-password-file";
        let (authority, uri) = found.ok_or_else(|| Failure::Usage(usage.to_owned()))?;
        let files = ClientFiles { roots: arguments.from_ca.clone(), certificate_and_key: None };
        let tls = (uri.scheme_str() == Some("https"))
            .then(|| Connector::load(&files, Application::Http))
            .transpose();
        let login = arguments.from_user.as_ref().zip(arguments.from_password_file.as_ref()).map(
            |(user, file)| {
                let password = read_secret("--from-password-file", file).map_err(Failure::Usage)?;
                Ok::<_, Failure>(format!(
                    "Basic {}",
                    BASE64_STANDARD.encode(format!("{user}:{}", password.expose()))
                ))
            },
        );
        Ok(Self {
            authority,
            base_path: uri.path().trim_end_matches('/').to_owned(),
            tls: tls.map_err(|error| Failure::Usage(error.to_string()))?,
            authorization: login.transpose()?,
            connection: None,
        })
    }

    /// `None` for 404.
    pub(super) async fn get<T: DeserializeOwned>(
        &mut self,
        path: &str,
    ) -> Result<Option<T>, Failure> {
        self.ask(path, None).await.map_err(Failure::Incomplete)
    }

    /// The request is a POST if there is a `question`.
    pub(super) async fn ask<T: DeserializeOwned>(
        &mut self,
        path: &str,
        question: Option<Value>,
    ) -> Result<Option<T>, String> {
        let question = question.map(|json| Bytes::from(json.to_string()));
        let asking = async {
            // The server may have closed the kept connection.
            let (status, body) = match self.send(path, question.clone()).await {
                Ok(response) => response,
                Err(_) => self.send(path, question).await?,
            };
            match status {
                StatusCode::OK => Ok(Some(serde_json::from_slice(&body)?)),
                StatusCode::NOT_FOUND => Ok(None),
                _ => Err(Fault::from(format!("{status}: {:.200}", String::from_utf8_lossy(&body)))),
            }
        };
        let answer = timeout(REQUEST_TIME_MAX, asking)
            .await
            .unwrap_or_else(|_| Err("it does not respond".into()));
        answer.map_err(|why| format!("cannot read {path} of {}: {why}", self.authority))
    }

    async fn send(
        &mut self,
        path: &str,
        body: Option<Bytes>,
    ) -> Result<(StatusCode, Bytes), Fault> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        let mut request = Request::get(format!("{}{path}", self.base_path))
            .header(HOST, self.authority.as_str())
            .header(ACCEPT, "application/vnd.schemaregistry.v1+json, application/json");
        if body.is_some() {
            request = request.method(Method::POST).header(CONTENT_TYPE, "application/json");
        }
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        connection.ready().await?;
        let (head, body) = connection
            .send_request(request.body(Full::new(body.unwrap_or_default()))?)
            .await?
            .into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?.to_bytes();
        self.connection = Some(connection);
        Ok((head.status, body))
    }

    async fn connect(&self) -> Result<SendRequest<Full<Bytes>>, Fault> {
        let host = self.authority.host().trim_matches(['[', ']']);
        let port =
            self.authority.port_u16().or_else(|| self.tls.as_ref().map(|_| 443)).unwrap_or(80);
        let socket = TcpStream::connect((host, port)).await?;
        match &self.tls {
            Some(tls) => speak_http(tls.connect(host, socket).await?).await,
            None => speak_http(socket).await,
        }
    }
}

async fn speak_http(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<SendRequest<Full<Bytes>>, Fault> {
    let (sender, connection) = handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    Ok(sender)
}
