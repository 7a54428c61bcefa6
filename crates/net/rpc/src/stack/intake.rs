//! Memory for large request messages, one budget for all calls of a server.
//!
//! A message is collected before it is decoded, so every call could hold one of the largest size. Its bytes are counted while they come in,
//! from 16 KiB on, and until the next message of the stream begins or the call ends. One message may have half of what is left: large
//! ones are refused first, and small ones go on. Refused means that the call ends with an error that says so; as everywhere in this
//! stack, the caller learns at once that it should slow down.
//!
//! A compressed message counts with its decompressed size, until the call ends: the decoder keeps that buffer for the next message. The
//! memory of a decoded message's lists counts too, and is reserved before decoding.
//!
//! A stream that is read as [`Requests`] has a budget of its own, and waits for it.

mod requests;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::TryFutureExt as _;
use http::Request;
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;
use thalweg_proto::stubs::RequestMemory;
use thalweg_types::ErrorCode;
use tonic::Status;
use tonic::body::Body;

use super::admission::StreamLimit;
use super::inflate::Encoding;
use super::{Answer, CallService, body};
use crate::error::Error;
use crate::limits::{INFLATED_PARTS, REQUEST_BYTES_MAX, STREAM_PARTS};
use crate::unsent::{Budget, Share};
pub use requests::Requests;

/// Messages up to here are not counted: nearly all but large produce requests.
const UNCOUNTED_BYTES_MAX: usize = 16 * 1024;

/// In front of each message: whether it is compressed, and its length in four bytes.
const PREFIX_BYTES: usize = 5;

/// Shared by all connections of a server.
#[derive(Debug, Clone)]
pub(super) struct Intake {
    memory: Arc<Memory>,
    /// The methods that may read their messages as [`Requests`].
    stream_paths: &'static [&'static str],
}

#[derive(Debug)]
struct Memory {
    /// Half of `calls`. No room could ever be found for more.
    message_bytes_max: usize,
    calls: Budget,
    /// For [`Requests`]. Each user may have half, so that its slow or frozen writers leave room for those of others.
    streams: Budget,
    /// A compressed message waits for this while it holds the other, so they cannot be one.
    inflated: Budget,
}

/// The share of the budget that the call's current message holds. The request and the response own it together, because a single message is
/// processed after the whole request has been read.
type Held = Arc<Mutex<Shares>>;

#[derive(Default)]
struct Shares {
    received: Option<Share>,
    decoded: Option<Share>,
    /// The call's [`Requests`] count its messages.
    is_counted_apart: bool,
}

/// A request's body whose messages are counted.
struct Counted {
    inner: Body,
    memory: Arc<Memory>,
    held: Held,
    messages: Messages,
    is_refused: bool,
}

/// Follows where messages begin and end in the bytes of a stream.
#[derive(Debug, Default)]
struct Messages {
    prefix: [u8; PREFIX_BYTES],
    /// Bytes of the present prefix that are here.
    prefix_bytes: usize,
    /// Bytes of the present message that are not here yet.
    missing_bytes: usize,
    /// Bytes of it that are here, prefix included.
    bytes: usize,
    /// All bytes of the messages that ended last, which may still be worked on.
    finished_bytes: usize,
    encoding: Option<Encoding>,
    /// The present message so far, if it is compressed.
    compressed: Vec<u8>,
    /// The most that compressed messages which ended together have become.
    inflated_bytes: usize,
}

impl Intake {
    pub(super) fn new(bytes_max: usize, limit: Option<StreamLimit>) -> Self {
        let [calls, streams, inflated] =
            [1, STREAM_PARTS, INFLATED_PARTS].map(|parts| Budget::new(bytes_max / parts));
        let memory = Memory { message_bytes_max: bytes_max / 2, calls, streams, inflated };
        Self { memory: Arc::new(memory), stream_paths: limit.map_or(&[], |limit| limit.paths) }
    }

    pub(super) fn call<S: CallService>(
        &self,
        inner: &mut S,
        mut request: Request<Body>,
    ) -> impl Answer + use<S> {
        let held = Held::default();
        let encoding = Encoding::of(request.headers());
        let (memory, charged) = (Arc::clone(&self.memory), Arc::clone(&held));
        request.extensions_mut().insert(RequestMemory(Arc::new(move |bytes| {
            Ok(memory.hold(&mut charged.lock().decoded, bytes)?)
        })));
        if self.stream_paths.contains(&request.uri().path()) {
            request.extensions_mut().insert((Arc::clone(&self.memory), Arc::clone(&held)));
        }
        let request = request.map(|inner| {
            Body::new(Counted {
                inner,
                memory: Arc::clone(&self.memory),
                held: Arc::clone(&held),
                messages: Messages::new(encoding),
                is_refused: false,
            })
        });
        inner.call(request).map_ok(|response| body::guard(response, held))
    }
}

impl Memory {
    /// Adjusts `held` to the share that a message of this size needs, if there is room for it.
    fn hold(&self, held: &mut Option<Share>, bytes: usize) -> Result<(), Error> {
        if bytes <= UNCOUNTED_BYTES_MAX {
            *held = None;
        } else if !held.get_or_insert_with(|| self.calls.single_share()).try_resize(bytes) {
            self.check_size(bytes)?;
            let message = format!(
                "the server is busy: not enough request memory is free for a message of at least \
                 {bytes} bytes"
            );
            return Err(Error::new(ErrorCode::ThrottlingQuotaExceeded, message).not_applied());
        }
        Ok(())
    }

    fn check_size(&self, bytes: usize) -> Result<(), Error> {
        let bytes_max = self.message_bytes_max;
        if bytes <= bytes_max {
            return Ok(());
        }
        let message = format!(
            "a request needs more than {bytes_max} bytes, which is half of the server's memory for \
             requests; send less at once, or raise gateway.grpc.request_bytes_max"
        );
        Err(Error::new(ErrorCode::MessageTooLarge, message).not_applied())
    }
}

impl Messages {
    fn new(encoding: Option<Encoding>) -> Self {
        Self { encoding, ..Self::default() }
    }

    /// Records newly arrived data, and returns how many bytes to hold now: those of the incoming message, plus those of the last finished
    /// messages unless `data` began with a new message.
    fn came(&mut self, mut data: &[u8]) -> usize {
        let (mut finished_bytes, mut inflated_bytes) = (0, 0);
        if self.bytes == 0 {
            self.finished_bytes = 0;
        }
        while !data.is_empty() {
            let taken = if self.prefix_bytes < PREFIX_BYTES {
                let taken = (PREFIX_BYTES - self.prefix_bytes).min(data.len());
                for (place, byte) in self.prefix.iter_mut().skip(self.prefix_bytes).zip(data) {
                    *place = *byte;
                }
                self.prefix_bytes += taken;
                if self.prefix_bytes == PREFIX_BYTES {
                    let [_, length @ ..] = self.prefix;
                    self.missing_bytes = u32::from_be_bytes(length) as usize;
                }
                taken
            } else {
                let taken = self.missing_bytes.min(data.len());
                self.missing_bytes -= taken;
                if self.is_compressed() {
                    self.compressed.extend_from_slice(data.get(..taken).unwrap_or_default());
                }
                taken
            };
            data = data.get(taken..).unwrap_or_default();
            self.bytes += taken;
            if self.prefix_bytes == PREFIX_BYTES && self.missing_bytes == 0 {
                finished_bytes += std::mem::take(&mut self.bytes);
                self.finished_bytes = finished_bytes;
                self.prefix_bytes = 0;
                if let Some(encoding) = self.encoding.filter(|_| self.is_compressed()) {
                    let message = std::mem::take(&mut self.compressed);
                    // Together no more than one message may become: many small ones are not worth the time.
                    let left = REQUEST_BYTES_MAX - inflated_bytes;
                    inflated_bytes += encoding.inflated_bytes(&message, left);
                    self.inflated_bytes = self.inflated_bytes.max(inflated_bytes);
                }
            }
        }
        (self.finished_bytes + self.bytes).max(self.inflated_bytes)
    }

    fn is_compressed(&self) -> bool {
        let [flag, ..] = self.prefix;
        flag != 0 && self.encoding.is_some()
    }
}

impl body::Guard for Held {}

impl http_body::Body for Counted {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.is_refused {
            return Poll::Ready(None);
        }
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
            && !self.held.lock().is_counted_apart
        {
            let bytes = self.messages.came(data);
            let held = self.memory.hold(&mut self.held.lock().received, bytes);
            if let Err(refusal) = held {
                self.is_refused = true;
                return Poll::Ready(Some(Err(refusal.into())));
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.is_refused || self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::write::GzEncoder;

    use super::*;

    const KIB: usize = 1024;

    fn message(bytes: usize) -> Vec<u8> {
        let length = u32::try_from(bytes).unwrap().to_be_bytes();
        [&[0][..], &length, &vec![7; bytes]].concat()
    }

    #[test]
    fn bytes_are_held_for_a_message_however_it_is_cut_and_let_go_with_the_next() {
        for cut in [1, 2, 3, 5, 7, 1000, 9999] {
            let mut messages = Messages::default();
            let stream = [message(10_000), message(0), message(30)].concat();
            let mut most = 0;
            for piece in stream.chunks(cut) {
                most = most.max(messages.came(piece));
            }
            assert!((10_005..=10_010 + cut).contains(&most), "{cut}: {most}");
            assert_eq!(messages.came(&message(1)), 6, "{cut}");
            assert_eq!((messages.bytes, messages.prefix_bytes), (0, 0), "{cut}");
        }
    }

    #[test]
    fn a_stream_whose_frames_never_end_with_a_message_does_not_add_up() {
        let stream = message(1000).repeat(1000);
        let mut messages = Messages::default();
        for piece in stream.chunks(1500) {
            assert!(messages.came(piece) <= 3015);
        }
    }

    /// Zeros that are few bytes on their way.
    fn compressed(encoding: Encoding, bytes: usize) -> Vec<u8> {
        let zeros = vec![0; bytes];
        let stream = match encoding {
            Encoding::Gzip => {
                let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
                encoder.write_all(&zeros).unwrap();
                encoder.finish().unwrap()
            }
            Encoding::Zstd => zstd::encode_all(&*zeros, 1).unwrap(),
        };
        assert!(stream.len() < bytes / 10);
        let length = u32::try_from(stream.len()).unwrap().to_be_bytes();
        [&[1][..], &length, &stream].concat()
    }

    #[test]
    fn of_a_compressed_message_what_it_becomes_is_held_to_the_end_of_the_call() {
        for encoding in [Encoding::Gzip, Encoding::Zstd] {
            let mut messages = Messages::new(Some(encoding));
            assert_eq!(messages.came(&message(10)), 15);
            assert_eq!(messages.came(&compressed(encoding, 1000 * KIB)), 1000 * KIB);
            assert_eq!(messages.came(&compressed(encoding, 10 * KIB)), 1000 * KIB);
            assert_eq!(messages.came(&message(10)), 1000 * KIB, "{encoding:?}");
        }
    }

    #[test]
    fn compressed_messages_that_come_together_take_no_more_time_than_the_largest_one() {
        let bomb = compressed(Encoding::Zstd, REQUEST_BYTES_MAX - 1);
        let held = Messages::new(Some(Encoding::Zstd)).came(&bomb.repeat(3));
        assert_eq!(held, REQUEST_BYTES_MAX);
    }

    #[test]
    fn a_message_may_have_half_of_what_is_left_and_small_ones_are_free() {
        let memory = Intake::new(400 * KIB, None).memory;
        let refusal = |held: &mut _, bytes| memory.hold(held, bytes).err().map(|error| error.code);
        let (mut first, mut second, mut small) = (None, None, None);
        assert_eq!(refusal(&mut first, 201 * KIB), Some(ErrorCode::MessageTooLarge));
        assert_eq!(refusal(&mut first, 100 * KIB), None);
        assert_eq!(refusal(&mut first, 200 * KIB), None);
        assert_eq!(refusal(&mut first, 201 * KIB), Some(ErrorCode::MessageTooLarge));
        assert_eq!(refusal(&mut second, 100 * KIB), None);
        assert_eq!(refusal(&mut second, 101 * KIB), Some(ErrorCode::ThrottlingQuotaExceeded));
        assert_eq!(refusal(&mut small, UNCOUNTED_BYTES_MAX), None);
        assert!(small.is_none());

        assert_eq!(refusal(&mut first, 20 * KIB), None);
        assert_eq!(memory.calls.figures().bytes, 120 * KIB);
        drop((first, second));
        assert_eq!(memory.calls.figures().bytes, 0);
    }
}
