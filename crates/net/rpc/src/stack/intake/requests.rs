//! Reads the messages of a stream whose sender must wait for memory, and not be refused.
//!
//! A large message waits in line for its whole size before more of it is read, so messages that are half there cannot block each other.
//! It keeps that memory until its last slice is dropped. tonic's reader is no use here, because an idle stream would keep its buffer.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use http_body_util::BodyExt as _;
use thalweg_proto::stubs::{Decode, RequestMemory};
use thalweg_types::{Caller, ErrorCode};
use tokio::time::timeout;
use tonic::body::Body;
use tonic::{Code, Request, Status};

use super::{Held, Memory, PREFIX_BYTES, UNCOUNTED_BYTES_MAX};
use crate::error::Error;
use crate::limits::REQUEST_BYTES_MAX;
use crate::stack::inflate::Encoding;
use crate::unsent::{Budget, Share};

/// A client that stops in the middle of a large message would keep its memory from all others.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The requests of one stream.
pub struct Requests {
    body: Body,
    /// Bytes that have come, and belong to the next messages.
    frame: Bytes,
    encoding: Option<Encoding>,
    decoded: Option<RequestMemory>,
    memory: Option<(Arc<Memory>, Held)>,
    user: Arc<str>,
}

struct Counted {
    message: Bytes,
    _share: Share,
}

impl Requests {
    /// Unless the method is among the server's [streams](crate::StreamLimit), its messages are counted like those of any call.
    pub fn new(request: Request<Body>) -> Self {
        let (metadata, mut extensions, body) = request.into_parts();
        let memory = extensions.remove::<(Arc<Memory>, Held)>();
        if let Some((_, held)) = &memory {
            held.lock().is_counted_apart = true;
        }
        let encoding = Encoding::of(metadata.as_ref());
        let user = extensions.get::<Arc<Caller>>().map(|caller| &caller.identity.principal);
        let user = user.cloned().unwrap_or_default();
        Self { body, frame: Bytes::new(), encoding, decoded: extensions.remove(), memory, user }
    }

    /// `None` when the client has closed its side. If the future is dropped, the stream cannot be read any further.
    pub async fn next<M: Decode>(&mut self) -> Result<Option<M>, Error> {
        if let Some((_, held)) = &self.memory {
            held.lock().decoded = None;
        }
        if !self.fill().await? {
            return Ok(None);
        }
        let mut prefix = self.take(PREFIX_BYTES).await?;
        let (flag, length) = (prefix.get_u8(), prefix.get_u32() as usize);
        let encoding = match (flag, self.encoding) {
            (0, _) => None,
            (1, Some(encoding)) => Some(encoding),
            (1, None) => return Err(malformed("it is compressed, but grpc-encoding is missing")),
            _ => return Err(malformed(&format!("its compression flag is {flag}"))),
        };
        let share = self.admit(length, |memory| &memory.streams).await?;
        let mut message = tied(self.take(length).await?, share);
        if let Some(encoding) = encoding {
            message = Box::pin(self.inflate(encoding, &message)).await?;
        }
        M::decode_request(message, self.decoded.as_ref()).map(Some).map_err(broken)
    }

    /// Waits until there are bytes. Returns false at the end of the stream.
    async fn fill(&mut self) -> Result<bool, Error> {
        while self.frame.is_empty() {
            match self.body.frame().await {
                Some(Ok(frame)) => self.frame = frame.into_data().unwrap_or_default(),
                Some(Err(status)) if status.code() != Code::Cancelled => {
                    return Err(broken(status));
                }
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    async fn take(&mut self, bytes: usize) -> Result<Bytes, Error> {
        if self.frame.len() >= bytes {
            return Ok(self.frame.split_to(bytes));
        }
        let silence_max = if bytes > UNCOUNTED_BYTES_MAX { SILENCE_MAX } else { Duration::MAX };
        let mut whole = BytesMut::with_capacity(bytes);
        while whole.len() < bytes {
            if !timeout(silence_max, self.fill()).await.map_err(|_| silent())?? {
                return Err(malformed("the stream ends inside it"));
            }
            whole
                .extend_from_slice(&self.frame.split_to(self.frame.len().min(bytes - whole.len())));
        }
        Ok(whole.freeze())
    }

    async fn inflate(&mut self, encoding: Encoding, message: &[u8]) -> Result<Bytes, Error> {
        let unreadable = |error| malformed(&format!("it cannot be decompressed: {error}"));
        let bytes = encoding.inflate(message, REQUEST_BYTES_MAX + 1, &mut io::sink());
        let bytes = bytes.map_err(unreadable)?;
        let share = self.admit(bytes, |memory| &memory.inflated).await?;
        let mut inflated = Vec::with_capacity(bytes);
        encoding.inflate(message, bytes, &mut inflated).map_err(unreadable)?;
        Ok(tied(inflated.into(), share))
    }

    async fn admit(
        &mut self,
        bytes: usize,
        budget: fn(&Memory) -> &Budget,
    ) -> Result<Option<Share>, Error> {
        if bytes > REQUEST_BYTES_MAX {
            let message = format!("a request has more than {REQUEST_BYTES_MAX} bytes, the limit");
            return Err(Error::new(ErrorCode::MessageTooLarge, message).not_applied());
        }
        let Some((memory, _)) = self.memory.as_ref().filter(|_| bytes > UNCOUNTED_BYTES_MAX) else {
            return Ok(None);
        };
        memory.check_size(bytes)?;
        Ok(Some(budget(memory).wait_for_share(&self.user, bytes).await))
    }
}

fn tied(message: Bytes, share: Option<Share>) -> Bytes {
    match share {
        Some(share) => Bytes::from_owner(Counted { message, _share: share }),
        None => message,
    }
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.message
    }
}

/// The stream broke in the middle of a request, which therefore was not begun.
fn broken(status: Status) -> Error {
    Error::refused_by_library(&status).unwrap_or_else(|| Error::from(status)).not_applied()
}

fn malformed(why: &str) -> Error {
    Error::invalid_request(format!("cannot read a request: {why}")).not_applied()
}

fn silent() -> Error {
    let message = format!("the client sent nothing for {SILENCE_MAX:?} in the middle of a request");
    Error::new(ErrorCode::RequestTimedOut, message).not_applied()
}
