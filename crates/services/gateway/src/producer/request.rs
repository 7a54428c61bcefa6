//! Reads a ProduceRequest without making a message of each record.
//!
//! The generated code reads the options. Of a record, only the positions of its fields are noted, so its bytes are copied once: from the
//! request into their batch. Unknown, repeated and split fields mean what they mean to the generated code.

use bytes::{Buf as _, Bytes};
use prost::encoding::{
    DecodeContext, WireType, check_wire_type, decode_key, decode_varint, skip_field,
};
use prost::{DecodeError, Message as _};
use thalweg_proto::producer::v1 as proto;
use thalweg_proto::stubs::Undecoded;
use thalweg_record::RecordHeader;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;

use proto::produce_request::Payload;

/// Records of one request: what fits in a few megabytes of small records.
pub(crate) const RECORDS_MAX: usize = 100_000;

/// Reading stops beyond so many records or headers. Empty ones take two bytes each, so a request full of them would hold up its thread.
const RECORDS_READ_MAX: usize = 1 << 19;
const HEADERS_READ_MAX: usize = 1_800_000;

/// What a record takes besides its bytes on the wire: its [`Entry`], its place in the sorted list and in the response, and its prefix in
/// a batch.
const RECORD_MEMORY_BYTES: usize = size_of::<Entry>() + 48;

const REQUEST_RECORDS: u32 = 5;
const RECORDS_RECORD: u32 = 1;
/// Of both a record and a header.
const KEY: u32 = 1;
const VALUE: u32 = 2;
const RECORD_HEADER: u32 = 3;
const RECORD_TIMESTAMP: u32 = 4;

/// A request as it has arrived.
pub(super) type Unread = Undecoded<proto::ProduceRequest>;

pub(super) struct ProduceRequest {
    /// If its payload is `records`, that list is empty.
    pub(super) options: proto::ProduceRequest,
    pub(super) records: Records,
    /// The gateway has made up its transactional id, so the caller needs no right on that.
    pub(super) is_own: bool,
}

#[derive(Clone)]
pub(super) struct Records {
    /// The whole request.
    message: Bytes,
    /// At most [`RECORDS_MAX`].
    pub(super) entries: Vec<Entry>,
    /// Includes those that have no entry.
    pub(super) count: usize,
    header_count: usize,
}

/// One record.
#[derive(Clone, Default)]
pub(super) struct Entry {
    pub(super) key: Option<Span>,
    pub(super) value: Option<Span>,
    pub(super) timestamp_ms: Option<i64>,
    whole: Span,
    pub(super) header_count: u32,
    pub(super) longest_header_key: u32,
    /// Of its key, its value, and the keys and values of its headers.
    pub(super) payload_bytes: usize,
}

/// A part of the request.
#[derive(Clone, Copy, Default)]
pub(super) struct Span {
    start: u32,
    length: u32,
}

/// Why bytes are not a protobuf message.
struct Malformed(String);

/// Fails if the message is malformed, or if the server's request memory has no room for its records.
pub(super) fn read(unread: Unread) -> Result<ProduceRequest, Error> {
    let (message, mut rest) = (unread.bytes.clone(), unread.bytes.clone());
    let mut options = proto::ProduceRequest::default();
    let mut records = Records { message, entries: Vec::new(), count: 0, header_count: 0 };
    while !rest.is_empty() {
        let (tag, wire_type) = decode_key(&mut rest).map_err(Malformed::from)?;
        if tag != REQUEST_RECORDS {
            let merged = options.merge_field(tag, wire_type, &mut rest, DecodeContext::default());
            merged.map_err(Malformed::from)?;
            continue;
        }
        // A repeated `records` field continues the list, unless a `batch` has replaced it in between.
        let earlier = options.payload.replace(Payload::Records(proto::Records::default()));
        if matches!(earlier, Some(Payload::Batch(_))) {
            records.entries.clear();
            records.count = 0;
        }
        let mut after = &rest[..];
        records.extend(delimited(wire_type, &mut after)?, &unread)?;
        rest.advance(rest.len() - after.len());
    }
    Ok(ProduceRequest { options, records, is_own: false })
}

impl Records {
    pub(super) fn field(&self, span: Option<Span>) -> Option<&[u8]> {
        span.map(|span| self.slice(span))
    }

    /// Replaces the content of `headers` by those of a record.
    pub(super) fn headers<'a>(&'a self, entry: &Entry, headers: &mut Vec<RecordHeader<'a>>) {
        headers.clear();
        if entry.header_count > 0 {
            // These bytes were read before, so this cannot fail.
            let _ = self.entry(self.slice(entry.whole), usize::MAX, |header| headers.push(header));
        }
    }

    fn extend(&mut self, mut list: &[u8], unread: &Unread) -> Result<(), Error> {
        while let Some(record) = next_record(&mut list)? {
            let entry = self.entry(record, HEADERS_READ_MAX - self.header_count, drop)?;
            self.count += 1;
            self.header_count += entry.header_count as usize;
            if self.count > RECORDS_READ_MAX || self.header_count > HEADERS_READ_MAX {
                return Err(too_many_items());
            }
            if self.count > RECORDS_MAX {
                continue;
            }
            if self.entries.len() == self.entries.capacity() {
                let capacity = (self.count * 4).min(RECORDS_MAX);
                unread.reserve(capacity * RECORD_MEMORY_BYTES)?;
                self.entries.reserve_exact(capacity - self.entries.len());
            }
            self.entries.push(entry);
        }
        Ok(())
    }

    /// Stops at the first header beyond `headers_max`.
    fn entry<'a>(
        &self,
        mut record: &'a [u8],
        headers_max: usize,
        mut visit: impl FnMut(RecordHeader<'a>),
    ) -> Result<Entry, Malformed> {
        let mut entry = Entry { whole: self.span(record), ..Entry::default() };
        while !record.is_empty() && entry.header_count as usize <= headers_max {
            let (tag, wire_type) = decode_key(&mut record)?;
            match tag {
                KEY => entry.key = Some(self.span(delimited(wire_type, &mut record)?)),
                VALUE => entry.value = Some(self.span(delimited(wire_type, &mut record)?)),
                RECORD_HEADER => {
                    let header = header(delimited(wire_type, &mut record)?)?;
                    entry.header_count += 1;
                    entry.longest_header_key =
                        entry.longest_header_key.max(header.key.len() as u32);
                    entry.payload_bytes += header.key.len() + header.value.map_or(0, <[u8]>::len);
                    visit(header);
                }
                RECORD_TIMESTAMP => {
                    check_wire_type(WireType::Varint, wire_type)?;
                    entry.timestamp_ms = Some(decode_varint(&mut record)?.cast_signed());
                }
                _ => skip_field(wire_type, tag, &mut record, DecodeContext::default())?,
            }
        }
        let length = |span: Option<Span>| span.map_or(0, |span| span.length as usize);
        entry.payload_bytes += length(entry.key) + length(entry.value);
        Ok(entry)
    }

    /// `part` lies within the message, whose length gRPC limits to 32 bits.
    fn span(&self, part: &[u8]) -> Span {
        let start = part.as_ptr().addr() - self.message.as_ptr().addr();
        Span { start: start as u32, length: part.len() as u32 }
    }

    fn slice(&self, span: Span) -> &[u8] {
        &self.message[span.start as usize..][..span.length as usize]
    }
}

impl Entry {
    pub(super) fn wire_bytes(&self) -> usize {
        self.whole.length as usize
    }
}

fn too_many_items() -> Error {
    let message = format!(
        "the request has too many items: the limits are {RECORDS_MAX} records and \
         {HEADERS_READ_MAX} headers"
    );
    Error::new(ErrorCode::MessageTooLarge, message).not_applied()
}

fn next_record<'a>(list: &mut &'a [u8]) -> Result<Option<&'a [u8]>, Malformed> {
    while !list.is_empty() {
        match decode_key(list)? {
            (RECORDS_RECORD, wire_type) => return delimited(wire_type, list).map(Some),
            (tag, wire_type) => skip_field(wire_type, tag, list, DecodeContext::default())?,
        }
    }
    Ok(None)
}

fn header(mut rest: &[u8]) -> Result<RecordHeader<'_>, Malformed> {
    let mut header = RecordHeader { key: &[], value: None };
    while !rest.is_empty() {
        match decode_key(&mut rest)? {
            (KEY, wire_type) => {
                header.key = delimited(wire_type, &mut rest)?;
                str::from_utf8(header.key)
                    .map_err(|_| Malformed::because("a header key is not UTF-8"))?;
            }
            (VALUE, wire_type) => header.value = Some(delimited(wire_type, &mut rest)?),
            (tag, wire_type) => skip_field(wire_type, tag, &mut rest, DecodeContext::default())?,
        }
    }
    Ok(header)
}

/// Takes a length and that many bytes.
#[inline]
fn delimited<'a>(wire_type: WireType, rest: &mut &'a [u8]) -> Result<&'a [u8], Malformed> {
    check_wire_type(WireType::LengthDelimited, wire_type)?;
    let length = usize::try_from(decode_varint(rest)?).unwrap_or(usize::MAX);
    rest.split_off(..length).ok_or_else(|| Malformed::because("a field is longer than its message"))
}

impl Malformed {
    #[cold]
    fn because(reason: &str) -> Self {
        Self(format!("failed to decode Protobuf message: {reason}"))
    }
}

impl From<DecodeError> for Malformed {
    #[cold]
    fn from(error: DecodeError) -> Self {
        Self(error.to_string())
    }
}

impl From<Malformed> for Error {
    fn from(Malformed(message): Malformed) -> Self {
        Self::invalid_request(message).not_applied()
    }
}

#[cfg(any(test, feature = "fuzzing"))]
impl ProduceRequest {
    /// The same request as the generated code would have read it.
    pub(super) fn to_generated(&self) -> proto::ProduceRequest {
        let header = |header: &RecordHeader<'_>| thalweg_proto::common::v1::Header {
            key: String::from_utf8_lossy(header.key).into_owned(),
            value: header.value.map(Bytes::copy_from_slice),
        };
        let (mut request, mut headers) = (self.options.clone(), Vec::new());
        let Some(Payload::Records(list)) = &mut request.payload else { return request };
        for entry in &self.records.entries {
            self.records.headers(entry, &mut headers);
            list.records.push(proto::Record {
                key: self.records.field(entry.key).map(Bytes::copy_from_slice),
                value: self.records.field(entry.value).map(Bytes::copy_from_slice),
                headers: headers.iter().map(header).collect(),
                timestamp_ms: entry.timestamp_ms,
            });
        }
        request
    }
}

#[cfg(test)]
mod tests;
