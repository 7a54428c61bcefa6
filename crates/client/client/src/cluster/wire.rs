//! Frames on a stream: a length of four bytes, then that many bytes.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes, BytesMut};
use thalweg_kafka_codec::Segments;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::Address;
use crate::security::tls_error;
use crate::{Error, ErrorKind, Operation};

const LENGTH_BYTES: usize = 4;

/// Every response begins with its correlation id.
const FRAME_BYTES_MIN: usize = 4;

/// Room for one read while the length of the next frame is unknown.
const READ_BYTES: usize = 8 * 1024;

/// Pieces of a frame in one system call.
const SLICES_MAX: usize = 64;

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

pub(super) struct Wire {
    pub(super) address: Address,
    stream: Box<dyn Stream>,
    frame_bytes_max: usize,
    incoming: BytesMut,
    outgoing: VecDeque<Bytes>,
    flushed: bool,
}

impl Wire {
    pub(super) fn new(address: Address, stream: Box<dyn Stream>, frame_bytes_max: usize) -> Self {
        let (incoming, outgoing) = (BytesMut::new(), VecDeque::new());
        Self { address, stream, frame_bytes_max, incoming, outgoing, flushed: true }
    }

    pub(super) fn queue(&mut self, frame: Segments) {
        self.outgoing.extend(frame.parts.into_iter().filter(|part| !part.is_empty()));
        self.flushed = false;
    }

    /// Writes everything that is queued.
    pub(super) fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.poll_write(cx).map_err(|error| self.broken(error))
    }

    /// The next frame, without its length.
    pub(super) fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Result<BytesMut, Error>> {
        loop {
            let mut wanted = READ_BYTES;
            if let Some(prefix) = self.incoming.first_chunk::<LENGTH_BYTES>() {
                let length = self.checked_length(*prefix)?;
                if self.incoming.len() >= LENGTH_BYTES + length {
                    self.incoming.advance(LENGTH_BYTES);
                    return Poll::Ready(Ok(self.incoming.split_to(length)));
                }
                wanted = LENGTH_BYTES + length - self.incoming.len();
            } else if self.incoming.capacity() >= READ_BYTES / 8 {
                // Small responses share a buffer until little of it is left.
                wanted = 1;
            }
            self.incoming.reserve(wanted);
            let read = ready!(pin!(self.stream.read_buf(&mut self.incoming)).poll(cx));
            if read.map_err(|error| self.broken(error))? == 0 {
                return Poll::Ready(Err(self.error(ErrorKind::Network, "closed the connection")));
            }
        }
    }

    pub(super) async fn shutdown(&mut self) {
        // The connection is given up either way.
        let _ = self.stream.shutdown().await;
    }

    /// An error that says what the node did.
    pub(super) fn error(&self, kind: ErrorKind, what: impl std::fmt::Display) -> Error {
        Error::new(Operation::Connect, kind, format!("{} {what}", self.address))
    }

    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.outgoing.is_empty() {
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            for (slice, part) in slices.iter_mut().zip(&self.outgoing) {
                *slice = IoSlice::new(part);
            }
            let slices = &slices[..self.outgoing.len().min(SLICES_MAX)];
            let mut written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, slices))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            while let Some(part) = self.outgoing.front_mut() {
                if part.len() > written {
                    part.advance(written);
                    break;
                }
                written -= part.len();
                self.outgoing.pop_front();
            }
        }
        if !self.flushed {
            ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
            self.flushed = true;
        }
        Poll::Ready(Ok(()))
    }

    fn checked_length(&self, prefix: [u8; LENGTH_BYTES]) -> Result<usize, Error> {
        let length = u32::from_be_bytes(prefix) as usize;
        if (FRAME_BYTES_MIN..=self.frame_bytes_max).contains(&length) {
            return Ok(length);
        }
        let what = match &prefix {
            [0x15 | 0x16, 3, ..] => "speaks TLS: set security.protocol to SSL or SASL_SSL".into(),
            b"HTTP" => "speaks HTTP, not the Kafka protocol".into(),
            _ if length < FRAME_BYTES_MIN => "does not speak the Kafka protocol".into(),
            _ => format!(
                "announced a response of {length} bytes, but receive.message.max.bytes is {}",
                self.frame_bytes_max
            ),
        };
        Err(self.error(ErrorKind::Protocol, what))
    }

    fn broken(&self, error: io::Error) -> Error {
        // In TLS 1.3 the server judges the client's certificate after the handshake, so its refusal arrives here.
        tls_error(&self.address, &error).unwrap_or_else(|| {
            self.error(ErrorKind::Network, "broke the connection").caused_by(error)
        })
    }
}
