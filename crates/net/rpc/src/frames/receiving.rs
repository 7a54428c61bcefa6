//! Cuts a connection's bytes into frames, and notices a silent peer.

use bytes::{Buf as _, Bytes, BytesMut};
use futures_util::StreamExt as _;
use prost::Message;
use tokio::io::{AsyncReadExt as _, ReadHalf};
use tokio::sync::oneshot;
use tokio::time::Interval;

use super::{ERROR, Messages, SIGN_OF_LIFE, SILENT_TICKS_MAX, broken, ticks};
use crate::error::Error;
use crate::simulation::Io;
use crate::slices::{MESSAGE, PREFIX_BYTES};

/// Holds any usual message. All of it may be resident, because the allocator reuses pages, so only a busy connection has it.
const BUFFER_BYTES: usize = 2 << 20;

/// Holds many small messages. Of a large one, at most this much is copied.
const SMALL_BUFFER_BYTES: usize = 8 << 10;

/// A connection is busy for so many ticks after it has filled a small buffer.
const BUSY_TICKS: u32 = 2;

/// Where the messages lie.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Buffer {
    Shared,
    PerMessage,
}

struct Receiving {
    io: ReadHalf<Box<dyn Io>>,
    /// Reused from its start once the messages in it are dropped.
    buffer: BytesMut,
    placement: Buffer,
    /// While this is above zero, a shared buffer is large.
    busy_ticks_left: u32,
    message_bytes_max: usize,
    ticks: Interval,
    _receiving: oneshot::Sender<()>,
}

/// Decodes the payload of one frame.
pub(super) type Read<M> = fn(Bytes) -> Result<M, Error>;

pub(super) fn messages<M: Send + 'static>(
    io: ReadHalf<Box<dyn Io>>,
    message_bytes_max: usize,
    placement: Buffer,
    receiving: oneshot::Sender<()>,
    read: Read<M>,
) -> Messages<M> {
    let buffer = BytesMut::new();
    let receiving = Receiving {
        io,
        buffer,
        placement,
        busy_ticks_left: 0,
        message_bytes_max,
        ticks: ticks(),
        _receiving: receiving,
    };
    let next = move |mut receiving: Box<Receiving>| async move {
        Ok(receiving.next(read).await?.map(|message| (message, receiving)))
    };
    futures_util::stream::try_unfold(Box::new(receiving), next).boxed()
}

impl Receiving {
    async fn next<M>(&mut self, read: Read<M>) -> Result<Option<M>, Error> {
        loop {
            match self.next_frame().await? {
                None => return Ok(None),
                Some((MESSAGE, payload)) => return read(payload).map(Some),
                Some((ERROR, payload)) => return Err(Error::from_detail(decode(payload)?)),
                Some((SIGN_OF_LIFE, _)) => {}
                Some((kind, _)) => {
                    return Err(Error::invalid_request(format!("unknown kind of frame: {kind}")));
                }
            }
        }
    }

    async fn next_frame(&mut self) -> Result<Option<(u8, Bytes)>, Error> {
        // Many small frames can come from one read.
        tokio::task::consume_budget().await;
        if self.buffer.is_empty() {
            self.buffer.reserve(match self.placement {
                Buffer::Shared if self.busy_ticks_left > 0 => BUFFER_BYTES,
                Buffer::Shared | Buffer::PerMessage => SMALL_BUFFER_BYTES,
            });
            if self.read().await? == 0 {
                return Ok(None);
            }
        }
        self.fill(PREFIX_BYTES).await?;
        let (kind, bytes) = (self.buffer.get_u8(), self.buffer.get_u32() as usize);
        if bytes > self.message_bytes_max {
            return Err(Error::invalid_request(format!(
                "the message is too large: {bytes} bytes, the limit is {}",
                self.message_bytes_max
            )));
        }
        if self.placement == Buffer::PerMessage {
            return Ok(Some((kind, self.read_apart(bytes).await?)));
        }
        self.fill(bytes).await?;
        let payload = self.buffer.split_to(bytes).freeze();
        if bytes > BUFFER_BYTES {
            // The enlarged buffer goes with its message.
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Ok(Some((kind, payload)))
    }

    /// Reads the rest of a message straight into memory of exactly its size.
    async fn read_apart(&mut self, bytes: usize) -> Result<Bytes, Error> {
        let mut payload = BytesMut::with_capacity(bytes);
        payload.extend_from_slice(&self.buffer[..bytes.min(self.buffer.len())]);
        self.buffer.advance(payload.len());
        let shared = std::mem::replace(&mut self.buffer, payload);
        self.fill(bytes).await?;
        Ok(std::mem::replace(&mut self.buffer, shared).freeze())
    }

    async fn fill(&mut self, bytes: usize) -> Result<(), Error> {
        while self.buffer.len() < bytes {
            self.buffer.reserve(bytes - self.buffer.len());
            if self.read().await? == 0 {
                return Err(broken(&"the connection ended inside a message"));
            }
        }
        Ok(())
    }

    async fn read(&mut self) -> Result<usize, Error> {
        for _ in 0..SILENT_TICKS_MAX {
            tokio::select! {
                biased;
                read = self.io.read_buf(&mut self.buffer) => {
                    if self.buffer.len() >= SMALL_BUFFER_BYTES {
                        self.busy_ticks_left = BUSY_TICKS;
                    }
                    return read.map_err(|error| broken(&error));
                }
                _ = self.ticks.tick() => self.release_idle_buffer(),
            }
        }
        Err(broken(&"the peer has stopped responding"))
    }

    fn release_idle_buffer(&mut self) {
        self.busy_ticks_left = self.busy_ticks_left.saturating_sub(1);
        if self.placement == Buffer::Shared && self.busy_ticks_left == 0 && self.buffer.is_empty() {
            self.buffer = BytesMut::with_capacity(SMALL_BUFFER_BYTES);
        }
    }
}

pub(super) fn decode<M: Message + Default>(payload: Bytes) -> Result<M, Error> {
    M::decode(payload)
        .map_err(|error| Error::invalid_request(format!("malformed message: {error}")))
}
