//! Opens a connection: TCP, TLS, ApiVersions, and authentication.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use futures_util::future::BoxFuture;
use thalweg_kafka_codec::KafkaString;
use thalweg_kafka_codec::messages::{ApiVersionsRequest, ApiVersionsResponse};
use thalweg_types::{ErrorCode, Outcome};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::call::{self, Call};
use super::connection::Peer;
use super::driver::Driver;
use super::wire::Wire;
use super::{Address, Connection, Stream};
use crate::security::Security;
use crate::settings::ClientSettings;
use crate::{Error, ErrorKind, Operation};

/// Calls that have the connection for themselves use this id. Pipelined calls never have a negative one.
const HANDSHAKE_ID: i32 = -1;

/// Opens a stream to `host:port`.
pub(crate) type Connector =
    Arc<dyn Fn(String) -> BoxFuture<'static, io::Result<Box<dyn Stream>>> + Send + Sync>;

pub(crate) struct Dialer {
    pub(super) settings: ClientSettings,
    pub(super) client_id: KafkaString,
    security: Security,
    connector: Option<Connector>,
}

/// A connection during authentication. It carries one call at a time.
pub(crate) struct Handshake<'a> {
    wire: &'a mut Wire,
    peer: &'a Peer,
}

impl Dialer {
    pub(crate) fn new(
        settings: ClientSettings,
        security: Security,
        connector: Option<Connector>,
    ) -> Self {
        Self { client_id: settings.client_id.as_str().into(), settings, security, connector }
    }

    pub(super) async fn dial(self: &Arc<Self>, address: &Address) -> Result<Connection, Error> {
        let opening = async {
            let stream = self.security.encrypt(address, self.open(address).await?).await?;
            let mut wire = Wire::new(address.clone(), stream, self.settings.response_bytes_max);
            let versions = self.versions(&mut wire).await?;
            let peer = Arc::new(Peer::new(address.clone(), versions, self));
            let login_due = self.security.login(Handshake { wire: &mut wire, peer: &peer }).await?;
            Ok(Driver::spawn(wire, peer, Arc::clone(self), login_due))
        };
        self.in_time(address, Box::pin(opening)).await
    }

    /// Re-authenticates, and returns when that is next due.
    pub(super) async fn renew_login(
        &self,
        wire: &mut Wire,
        peer: &Peer,
    ) -> Result<Option<Instant>, Error> {
        let login =
            self.in_time(&peer.address, self.security.login(Handshake { wire, peer })).await;
        login.map_err(|error| match error.code {
            // Kafka allows one re-authentication a second, and an expiring token gives shorter sessions. A new connection may succeed.
            Some(ErrorCode::IllegalSaslState) => {
                wire.error(ErrorKind::Network, "refused to renew the login so soon")
            }
            _ => error,
        })
    }

    async fn in_time<T>(
        &self,
        address: &Address,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let limit = self.settings.setup_timeout;
        let result = tokio::time::timeout(limit, work).await.unwrap_or_else(|_| {
            let message = format!("no connection to {address} within {} ms", limit.as_millis());
            Err(Error::new(Operation::Connect, ErrorKind::TimedOut, message))
        });
        result.map_err(|error| error.with_outcome(Outcome::NotApplied))
    }

    async fn open(&self, address: &Address) -> Result<Box<dyn Stream>, Error> {
        let opened = match &self.connector {
            Some(connect) => connect(address.to_string()).await,
            None => TcpStream::connect((&*address.host, address.port)).await.and_then(|stream| {
                stream.set_nodelay(true)?;
                Ok(Box::new(stream) as Box<dyn Stream>)
            }),
        };
        opened.map_err(|error| {
            Error::new(Operation::Connect, ErrorKind::Network, format!("cannot reach {address}"))
                .caused_by(error)
        })
    }

    /// A server that lacks our version of ApiVersions refuses in version 0 (KIP-511). The next lower one is then tried.
    async fn versions(&self, wire: &mut Wire) -> Result<ApiVersionsResponse, Error> {
        let unsupported = ErrorCode::UnsupportedVersion.code().to_be_bytes();
        // Version 5 adds nothing that this client uses, and would cost a round trip on older servers.
        let mut version = 4;
        loop {
            let request = ApiVersionsRequest {
                client_software_name: env!("CARGO_PKG_NAME").into(),
                client_software_version: env!("CARGO_PKG_VERSION").into(),
                ..Default::default()
            };
            let frame = exchange(wire, &self.client_id, version, request)
                .await
                .map_err(|error| self.security.explain_early_close(error))?;
            if version > 0 && frame.get(4..6) == Some(&unsupported) {
                version -= 1;
                continue;
            }
            let response = call::decode::<ApiVersionsRequest>(frame, version)?;
            Error::check(Operation::Connect, response.error_code, None)?;
            return Ok(response);
        }
    }
}

impl Handshake<'_> {
    pub(crate) async fn call<R: Call>(&mut self, request: R) -> Result<R::Response, Error> {
        let version = self.peer.version::<R>()?;
        let frame = exchange(self.wire, &self.peer.client_id, version, request).await?;
        call::decode::<R>(frame, version)
    }
}

async fn exchange<R: Call>(
    wire: &mut Wire,
    client_id: &KafkaString,
    version: i16,
    request: R,
) -> Result<BytesMut, Error> {
    wire.queue(call::encode::<R>(version, HANDSHAKE_ID, client_id, |to| {
        request.encode(version, to)
    })?);
    let written = poll_fn(|cx| wire.poll_flush(cx)).await;
    // After a failed write, the server's last response may still give the reason.
    let frame = poll_fn(|cx| wire.poll_frame(cx)).await?;
    written?;
    if !frame.starts_with(&HANDSHAKE_ID.to_be_bytes()) {
        return Err(wire.error(ErrorKind::Protocol, "does not speak the Kafka protocol"));
    }
    Ok(frame)
}
