//! Requests that only read another registry, over one connection. No redirect is followed, so a password goes only where it was meant to.

use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use thalweg_http_client::{Client, Connections, RequestBuilder, StatusCode, Url, exchange, header};
use thalweg_settings::Secret;
use tokio::time::timeout;

use crate::arguments::connection::read_secret;
use crate::client::Failure;
use crate::commands::schema::arguments::Import;

const RESPONSE_BYTES_MAX: usize = 64 << 20;
const REQUEST_TIME_MAX: Duration = Duration::from_secs(30);
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

pub(super) struct Foreign {
    client: Client,
    base: Url,
    /// The user and the password.
    login: Option<(String, Secret)>,
}

/// A subject as a part of a path.
pub(super) fn encoded(subject: &str) -> String {
    utf8_percent_encode(subject, ESCAPED).to_string()
}

impl Foreign {
    pub(super) fn new(arguments: &Import) -> Result<Self, Failure> {
        // The address is not repeated, because it may hold a password (S8).
        let base = Url::parse(&arguments.from).ok().filter(|url| !url.authority().contains('@'));
        let base = base.filter(|url| matches!(url.scheme(), "http" | "https"));
        let usage = "--from must be http://HOST:PORT or https://HOST:PORT; credentials go in --from-user and --from-password-file";
        let base = base.ok_or_else(|| Failure::Usage(usage.to_owned()))?;
        let client = match base.scheme() {
            "http" => thalweg_http_client::plain(Connections::Kept),
            _ => thalweg_http_client::with_tls(arguments.from_ca.clone(), Connections::Kept)
                .map_err(|error| Failure::Usage(error.to_string()))?,
        };
        let password = arguments.from_password_file.as_ref();
        let password = password.map(|file| read_secret("--from-password-file", file)).transpose();
        let login = arguments.from_user.clone().zip(password.map_err(Failure::Usage)?);
        Ok(Self { client, base, login })
    }

    /// `None` for 404.
    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Failure> {
        self.ask(path, None).await.map_err(Failure::Incomplete)
    }

    /// The request is a POST if there is a `question`.
    pub(super) async fn ask<T: DeserializeOwned>(
        &self,
        path: &str,
        question: Option<Value>,
    ) -> Result<Option<T>, String> {
        let asking = async {
            // Such a part would be resolved, and the answer would be about something else.
            if path.split(['/', '?']).any(|part| matches!(part, "." | "..")) {
                return Err("no URL can name this subject".to_owned());
            }
            let send = || exchange(self.request(path, question.as_ref()), RESPONSE_BYTES_MAX);
            // The server may have closed the kept connection.
            let (status, body) = match send().await {
                Ok(response) => response,
                Err(_) => send().await.map_err(|error| error.to_string())?,
            };
            match status {
                StatusCode::OK => {
                    serde_json::from_slice(&body).map(Some).map_err(|it| it.to_string())
                }
                StatusCode::NOT_FOUND => Ok(None),
                _ => Err(format!("{status}: {:.200}", String::from_utf8_lossy(&body))),
            }
        };
        let answer = timeout(REQUEST_TIME_MAX, asking)
            .await
            .unwrap_or_else(|_| Err("it does not respond".into()));
        answer.map_err(|why| format!("cannot read {path} of {}: {why}", self.base.authority()))
    }

    fn request(&self, path: &str, question: Option<&Value>) -> RequestBuilder {
        let (origin, base_path) = (self.base.origin().ascii_serialization(), self.base.path());
        let url = format!("{origin}{}{path}", base_path.trim_end_matches('/'));
        let request = match question.map(Value::to_string) {
            Some(json) => {
                self.client.post(url).header(header::CONTENT_TYPE, "application/json").body(json)
            }
            None => self.client.get(url),
        };
        let request = request
            .header(header::ACCEPT, "application/vnd.schemaregistry.v1+json, application/json");
        match &self.login {
            Some((user, password)) => request.basic_auth(user, Some(password.expose())),
            None => request,
        }
    }
}
