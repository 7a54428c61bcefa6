//! Limits the API's memory: permits for requests and streams, a budget for bodies, and a limit on concurrent large conversions.

use std::io::Read as _;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use http::request::Parts as Head;
use http::{StatusCode, header};
use http_body_util::BodyExt as _;
use thalweg_rpc::Error;
use thalweg_rpc::unsent::Outlet;
use thalweg_types::ErrorCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::problem::Problem;
use crate::sending;

/// This much of a body is not counted, so that large ones cannot keep small ones out.
const UNCOUNTED_BYTES: usize = 16 << 10;

const BODY_TIME_MAX: Duration = Duration::from_secs(60);

/// Deflate cannot make data smaller than by this factor.
const GZIP_RATIO_MAX: usize = 1032;

/// Up to this size, converting takes less time than handing the work to another thread is worth.
const INLINE_BYTES_MAX: usize = 256 << 10;

/// Larger conversions at a time. Their parsed form can be many times their size.
const CONVERSIONS_MAX: usize = 2;

/// What parsed JSON takes in memory: a node of a `BTreeMap`, and a place in a list that doubles.
const PARSED_OBJECT_BYTES: usize = 704;
const PARSED_VALUE_BYTES: usize = 112;

pub(crate) struct Limits {
    requests: Arc<Semaphore>,
    streams: Arc<Semaphore>,
    places_max: usize,
    body_bytes: Arc<Semaphore>,
    /// A part of the budget is left for the same body while it is still packed.
    largest_body_bytes: usize,
    conversions: Arc<Semaphore>,
}

/// A permit that is held until the response is sent, so a client that stops reading cannot tie up more and more memory.
pub(crate) struct RequestPermit {
    _permit: OwnedSemaphorePermit,
    pub(crate) outlet: Outlet,
}

/// A body that grows within its own limit and the budget of all.
struct Buffer {
    bytes: Vec<u8>,
    bytes_max: usize,
    /// The end of the sentence that says it is too large.
    when: &'static str,
    budget: Arc<Semaphore>,
    held: Option<OwnedSemaphorePermit>,
}

/// Bytes that keep another value alive until their last slice is dropped.
pub(crate) struct Holding<T> {
    pub(crate) bytes: Vec<u8>,
    pub(crate) _held: T,
}

impl Limits {
    pub(crate) fn new(places_max: usize, body_bytes_max: usize) -> Self {
        let semaphore = |count| Arc::new(Semaphore::new(count));
        Self {
            requests: semaphore(places_max),
            streams: semaphore(places_max),
            places_max,
            body_bytes: semaphore(body_bytes_max),
            largest_body_bytes: body_bytes_max / 5 * 4,
            conversions: semaphore(CONVERSIONS_MAX),
        }
    }

    pub(crate) fn admit(&self, is_stream: bool, outlet: Outlet) -> Result<RequestPermit, Problem> {
        let (places, what) =
            if is_stream { (&self.streams, "event streams") } else { (&self.requests, "requests") };
        let permit = Arc::clone(places).try_acquire_owned().map_err(|_| {
            busy(&format!("it has {} {what} (gateway.http.requests_max)", self.places_max))
        })?;
        Ok(RequestPermit { _permit: permit, outlet })
    }

    /// The whole body, unpacked. It counts against the budget as long as any of it is kept.
    pub(crate) async fn receive(
        &self,
        head: &Head,
        body: Body,
        bytes_max: usize,
    ) -> Result<Bytes, Problem> {
        let is_packed = is_packed(head)?;
        let collected = timeout(BODY_TIME_MAX, collect(body, self.buffer(bytes_max, ""))).await;
        let bytes = collected.unwrap_or_else(|_| {
            let message = format!("the body took more than {} s", BODY_TIME_MAX.as_secs());
            let error = Error::new(ErrorCode::RequestTimedOut, message).not_applied();
            Err(Problem::from(error).with_status(StatusCode::REQUEST_TIMEOUT))
        })?;
        if !is_packed {
            return Ok(bytes);
        }
        let buffer = self.buffer(bytes_max, " when it is unpacked");
        self.convert(bytes.len().saturating_mul(GZIP_RATIO_MAX), move || unpack(&bytes, buffer))
            .await
    }

    fn buffer(&self, bytes_max: usize, when: &'static str) -> Buffer {
        let (budget, bytes_max) =
            (Arc::clone(&self.body_bytes), bytes_max.min(self.largest_body_bytes));
        Buffer { bytes: Vec::new(), bytes_max, when, budget, held: None }
    }

    /// Runs `work` on so many bytes without holding up other requests.
    pub(crate) async fn convert<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        if bytes <= INLINE_BYTES_MAX {
            return work();
        }
        let turn = Arc::clone(&self.conversions).acquire_owned().await;
        let done = tokio::task::spawn_blocking(move || (work(), turn).0).await;
        done.unwrap_or_else(|_| Err(Error::from(ErrorCode::UnknownServerError).into()))
    }
}

fn is_packed(head: &Head) -> Result<bool, Problem> {
    let lists = head.headers.get_all(header::CONTENT_ENCODING).iter();
    let names = lists.flat_map(|list| list.to_str().unwrap_or("?").split(','));
    let names = names.map(|name| name.trim().to_ascii_lowercase());
    match names.filter(|name| !["", "identity"].contains(&&**name)).collect::<Vec<_>>().join(", ") {
        names if ["", "gzip", "x-gzip"].contains(&&*names) => Ok(!names.is_empty()),
        names => Err(Problem::media(format!(
            "Content-Encoding {names:.40} is not supported; send gzip, or a body that is not compressed"
        ))),
    }
}

async fn collect(mut body: Body, mut buffer: Buffer) -> Result<Bytes, Problem> {
    buffer.check(usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX))?;
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|_| Problem::input("the body is incomplete"))?;
        buffer.add(frame.data_ref().map_or(&[], |data| data))?;
    }
    Ok(buffer.finish())
}

fn unpack(packed: &[u8], mut buffer: Buffer) -> Result<Bytes, Problem> {
    let (mut reader, mut piece) = (MultiGzDecoder::new(packed), [0; 16 << 10]);
    loop {
        match reader.read(&mut piece) {
            Ok(0) => return Ok(buffer.finish()),
            Ok(length) => buffer.add(&piece[..length])?,
            Err(why) => return Err(Problem::input(format!("the body is not valid gzip: {why}"))),
        }
    }
}

impl Buffer {
    fn check(&self, size: usize) -> Result<(), Problem> {
        let Self { bytes_max, when, .. } = self;
        if size > *bytes_max {
            Err(Problem::too_large(format!("the body has more than {bytes_max} bytes{when}")))
        } else {
            Ok(())
        }
    }

    fn add(&mut self, data: &[u8]) -> Result<(), Problem> {
        let size = self.bytes.len() + data.len();
        self.check(size)?;
        let counted = self.held.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let more = u32::try_from(size.saturating_sub(UNCOUNTED_BYTES + counted));
        let more = Arc::clone(&self.budget).try_acquire_many_owned(more.unwrap_or(u32::MAX));
        let more = more.map_err(|_| busy("its memory for request bodies is in use"))?;
        match &mut self.held {
            Some(held) => held.merge(more),
            None => self.held = Some(more),
        }
        self.bytes.extend_from_slice(data);
        Ok(())
    }

    fn finish(self) -> Bytes {
        Bytes::from_owner(Holding { bytes: self.bytes, _held: self.held })
    }
}

/// Refuses JSON whose parsed form would take more than `bytes_max`. An empty object has three bytes as text, and hundreds when parsed.
pub(crate) fn check_parsed_size(json: &str, bytes_max: usize) -> Result<(), Problem> {
    let (mut parsed_bytes, mut bytes) = (0, json.bytes());
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => {
                while bytes.find(|it| matches!(it, b'"' | b'\\')) == Some(b'\\') {
                    bytes.next();
                }
            }
            b'{' => parsed_bytes += PARSED_OBJECT_BYTES,
            b'[' | b',' => parsed_bytes += PARSED_VALUE_BYTES,
            _ => {}
        }
    }
    if parsed_bytes > bytes_max {
        Err(Problem::too_large("the body has too many JSON values"))
    } else {
        Ok(())
    }
}

fn busy(cause: &str) -> Problem {
    let message = format!("the gateway is busy: {cause}");
    Error::new(ErrorCode::ThrottlingQuotaExceeded, message).not_applied().into()
}

impl RequestPermit {
    pub(crate) fn respond(self, media_type: &'static str, bytes: Vec<u8>) -> Response {
        let length = [(header::CONTENT_LENGTH, bytes.len())];
        ([(header::CONTENT_TYPE, media_type)], length, sending::whole(self, bytes)).into_response()
    }
}

impl<T> AsRef<[u8]> for Holding<T> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_count_and_the_text_of_strings_does_not() {
        let fits = |json: &str| check_parsed_size(json, 10_000).is_ok();
        assert!(fits(&format!("[{}{{}}]", "{},".repeat(10))));
        assert!(!fits(&format!("[{}{{}}]", "{},".repeat(20))));
        assert!(!fits(&format!(r#"["\\",{}0]"#, "0,".repeat(100))));
        assert!(fits(&format!(r#"["\"{}"]"#, "{},".repeat(1_000))));
    }
}
