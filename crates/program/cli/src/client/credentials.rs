//! The header with which every call of a client command authenticates.

use std::task::{Context, Poll};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use thalweg_rpc::{CLIENT_ID_HEADER, HEADER_LIST_BYTES_MAX};
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::header::AUTHORIZATION;
use tonic::codegen::http::{HeaderValue, Request};
use tonic::transport;

use super::Failure;
use crate::arguments::connection::Login;
use crate::arguments::connection::stored_login::Renewed;

/// A connection that adds the header to each call.
#[derive(Debug, Clone)]
pub(crate) struct Channel {
    connection: transport::Channel,
    authorization: Option<HeaderValue>,
    /// Its latest token replaces the one in `authorization`.
    renewed: Option<Renewed>,
    pub(super) client_id: Option<HeaderValue>,
}

impl Channel {
    pub(super) fn new(
        connection: transport::Channel,
        login: Option<&Login>,
    ) -> Result<Self, Failure> {
        let renewed = match login {
            Some(Login::Renewed(renewed)) => Some(renewed.clone()),
            _ => None,
        };
        let authorization = login.map(header).transpose()?;
        Ok(Self { connection, authorization, renewed, client_id: None })
    }

    /// Whether a new call has a valid token, even though an earlier one has expired.
    pub(super) fn is_renewed(&self) -> bool {
        self.renewed.as_ref().is_some_and(Renewed::is_valid)
    }
}

fn header(login: &Login) -> Result<HeaderValue, Failure> {
    let text = match login {
        Login::Password { user, password } => {
            format!("Basic {}", STANDARD.encode(format!("{user}:{}", password.expose())))
        }
        // If the headers are far over the limit, the server cannot report the cause, so check here.
        Login::Token(token) if token.expose().len() > HEADER_LIST_BYTES_MAX as usize => {
            return Err(Failure::Usage(format!(
                "the token is too large for gRPC: it has {} bytes, and the limit for all \
                 headers is {HEADER_LIST_BYTES_MAX}; have its issuer send fewer claims",
                token.expose().len()
            )));
        }
        Login::Token(token) => format!("Bearer {}", token.expose()),
        Login::Renewed(renewed) => return header(&Login::Token(renewed.token())),
    };
    let mut value = HeaderValue::try_from(text)
        .map_err(|_| Failure::Usage("the token contains invalid characters".to_owned()))?;
    // Keeps it out of `Debug` texts and of HTTP/2's table of headers.
    value.set_sensitive(true);
    Ok(value)
}

impl Service<Request<Body>> for Channel {
    type Response = <transport::Channel as Service<Request<Body>>>::Response;
    type Error = transport::Error;
    type Future = transport::channel::ResponseFuture;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.connection.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let latest = self.renewed.as_ref().and_then(|it| header(&Login::Token(it.token())).ok());
        if let Some(value) = latest.or_else(|| self.authorization.clone()) {
            request.headers_mut().insert(AUTHORIZATION, value);
        }
        if let Some(client_id) = self.client_id.clone() {
            request.headers_mut().insert(CLIENT_ID_HEADER, client_id);
        }
        self.connection.call(request)
    }
}
