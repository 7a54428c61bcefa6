//! A stream of protobuf messages in both directions, on a connection of its own and without HTTP/2.
//!
//! It does the job of one bidirectional gRPC call. A message costs one write and one read, and the thread that has something to say can
//! write it (see [`thalweg_inline`]). It shares a gRPC server's port; the first byte tells the two apart.
//!
//! ```text
//!   client ─► "THALWEG-FRAMES/1"  frame  frame ...
//!   server ─►      "THALWEG-FRAMES/1"  frame  frame ...
//!
//!   frame:  kind (1 byte) | length (4 bytes, big endian) | that many bytes
//!
//!   kind 0  a message
//!   kind 2  a thalweg.common.v1.ErrorDetail, which ends the stream
//!   kind 3  a sign of life, empty
//! ```
//!
//! A broker has further such services, its append and fetch streams, which have prefaces of their own ([`Protocol`]).
//!
//! There is no flow control besides TCP's. Connections count towards the server's limits, but do not pass the [`stack`](crate::stack).
//! Between nodes with TLS, all of this is inside it, and only a node that may call the service's gRPC method is served.

mod receiving;
mod sending;
mod serving;

use std::io;
use std::time::Duration;

use futures_util::stream::BoxStream;
use prost::Message;
use thalweg_proto::stubs::Decode;
use thalweg_tls::{NodeIdentity, Role};
use thalweg_types::ErrorCode;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::oneshot;
use tokio::time::{Instant, Interval, MissedTickBehavior};

use crate::dialer::Dialer;
use crate::error::Error;
use crate::limits::CONNECT_TIMEOUT;
use crate::simulation::Io;
use receiving::Buffer;
pub use sending::Sender;
pub(crate) use serving::Acceptor;

/// Every preface begins with it. HTTP/2 begins with "P", and TLS with 0x16.
const FIRST_BYTE: u8 = b'T';

const ERROR: u8 = 2;
const SIGN_OF_LIFE: u8 = 3;

/// Between two signs of life.
const TICK: Duration = Duration::from_secs(3);

/// A frozen peer is noticed within 15 seconds, as over gRPC.
const SILENT_TICKS_MAX: u32 = 5;

/// Selects one of a server's services. A server declines a protocol that it does not know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// Replication at a broker, and calls at a coordinator.
    Main,
    /// A broker's fetch stream.
    Fetches,
    /// A broker's append stream. A server that shuts down waits for it as for a call.
    Appends,
}

impl Protocol {
    fn preface(self) -> &'static [u8; 16] {
        match self {
            Self::Main => b"THALWEG-FRAMES/1",
            Self::Fetches => b"THALWEG-FETCH/01",
            Self::Appends => b"THALWEG-APPEND/1",
        }
    }
}

/// A connection on which both ends have sent the preface.
pub struct Connection {
    io: Box<dyn Io>,
    caller: Option<NodeIdentity>,
}

/// The peer's messages. The stream ends when the peer closes the connection, and after an error.
pub type Messages<M> = BoxStream<'static, Result<M, Error>>;

/// Connects to the node at `host:port`. `None` if the server there does not accept frames: use gRPC instead.
///
/// # Errors
///
/// The server cannot be reached or does not respond.
pub async fn connect(
    dialer: &Dialer,
    address: &str,
    role: Role,
) -> Result<Option<Connection>, Error> {
    connect_for(Protocol::Main, dialer, address, role).await
}

/// Like [`connect`], to any of the server's services.
pub async fn connect_for(
    protocol: Protocol,
    dialer: &Dialer,
    address: &str,
    role: Role,
) -> Result<Option<Connection>, Error> {
    let connecting = async {
        let dialed = dialer.connect(address, role).await;
        let mut io = dialed.map_err(|error| broken(&error).not_applied())?;
        let is_accepted = write_preface(&mut io, protocol).await.is_ok()
            && read_preface(&mut io).await == Some(protocol);
        Ok(is_accepted.then(|| Connection { io, caller: None }))
    };
    let connected = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
    connected.map_err(|_| Error::timed_out(CONNECT_TIMEOUT).not_applied())?
}

impl Connection {
    /// The node that opened it. `None` at the calling end, and on a plain connection.
    pub fn caller(&self) -> Option<NodeIdentity> {
        self.caller
    }

    /// The two directions. Dropping the messages ends the sender too, after a moment for its last frames.
    pub fn split<M: Message + Default + 'static>(
        self,
        message_bytes_max: usize,
    ) -> (Messages<M>, Sender) {
        self.split_by(message_bytes_max, Buffer::Shared, receiving::decode)
    }

    /// The same for messages that may be held for long. Each has memory of its own, so a small one does not keep a large buffer alive.
    pub fn split_lasting<M: Message + Default + 'static>(
        self,
        message_bytes_max: usize,
    ) -> (Messages<M>, Sender) {
        self.split_by(message_bytes_max, Buffer::PerMessage, receiving::decode)
    }

    /// The same at the called end, which bounds what a request takes in memory as a gRPC server does.
    pub fn split_requests<M: Decode>(self, message_bytes_max: usize) -> (Messages<M>, Sender) {
        self.split_by(message_bytes_max, Buffer::Shared, |payload| {
            let refuse = |why: &str| Error::invalid_request(format!("malformed message: {why}"));
            M::decode_request(payload, None).map_err(|status| refuse(status.message()))
        })
    }

    fn split_by<M: Send + 'static>(
        self,
        message_bytes_max: usize,
        buffer: Buffer,
        read: receiving::Read<M>,
    ) -> (Messages<M>, Sender) {
        let (reading, writing) = tokio::io::split(self.io);
        let (receiving, received_all) = oneshot::channel();
        (
            receiving::messages(reading, message_bytes_max, buffer, receiving, read),
            Sender::new(writing, received_all),
        )
    }
}

async fn write_preface(io: &mut impl Io, protocol: Protocol) -> io::Result<()> {
    io.write_all(protocol.preface()).await?;
    io.flush().await
}

/// Stops at the first wrong byte: another protocol may send fewer bytes and then wait.
async fn read_preface(io: &mut impl Io) -> Option<Protocol> {
    let mut read = Vec::new();
    loop {
        read.push(io.read_u8().await.ok()?);
        let mut known = [Protocol::Main, Protocol::Fetches, Protocol::Appends].into_iter();
        let protocol = known.find(|it| it.preface().starts_with(&read))?;
        if read.len() == protocol.preface().len() {
            return Some(protocol);
        }
    }
}

/// A pause of this process counts as one tick, however long it was.
fn ticks() -> Interval {
    let mut ticks = tokio::time::interval_at(Instant::now() + TICK, TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

fn broken(reason: &impl ToString) -> Error {
    Error::new(ErrorCode::NetworkException, reason.to_string())
}

#[cfg(test)]
mod tests;
