//! Frames and headers, for every connection of tests and tools. Nothing here checks what a server thinks of a request.

use std::io::{self, Read};

use bytes::BytesMut;
use thalweg_kafka::messages::{RequestHeader, ResponseHeader};
use thalweg_kafka::{ApiKey, DecodeError, EncodeError, KafkaString, Reader, Segments, Writer};
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// Largest response that is accepted, well above anything that is asked for.
const FRAME_BYTES_MAX: usize = 256 << 20;

/// A request with its length and header. `key` need not be a known call.
pub fn request(
    key: i16,
    version: i16,
    correlation_id: i32,
    client: KafkaString,
    body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
) -> io::Result<Segments> {
    let header = RequestHeader {
        request_api_key: key,
        request_api_version: version,
        correlation_id,
        client_id: Some(client),
    };
    let flexible = ApiKey::from_code(key).is_some_and(|key| version >= key.request_flexible_from());
    let mut writer = Writer::frame();
    header.encode(if flexible { 2 } else { 1 }, &mut writer).map_err(invalid)?;
    body(&mut writer).map_err(invalid)?;
    writer.finish_frame().map_err(invalid)
}

/// Decodes a frame without its length. Fails unless it has this correlation id and `body` reads all of it.
pub fn response<A>(
    key: ApiKey,
    version: i16,
    correlation_id: i32,
    frame: BytesMut,
    body: impl FnOnce(i16, &mut Reader) -> Result<A, DecodeError>,
) -> io::Result<A> {
    let mut reader = Reader::new(frame);
    // ApiVersions keeps the first header for ever (KIP-511).
    let flexible = key != ApiKey::ApiVersions && version >= key.response_flexible_from();
    let header = ResponseHeader::decode(i16::from(flexible), &mut reader).map_err(invalid)?;
    if header.correlation_id != correlation_id {
        return Err(invalid("the response to another request"));
    }
    let response = body(version, &mut reader).map_err(invalid)?;
    reader.finish().map_err(invalid)?;
    Ok(response)
}

/// The next frame, without its length.
pub async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<BytesMut> {
    let mut frame = BytesMut::zeroed(checked(stream.read_u32().await?)?);
    stream.read_exact(&mut frame).await?;
    Ok(frame)
}

/// Like [`read`], into the memory of `frame`.
pub fn read_blocking(stream: &mut impl Read, mut frame: BytesMut) -> io::Result<BytesMut> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    frame.resize(checked(u32::from_be_bytes(length))?, 0);
    stream.read_exact(&mut frame)?;
    Ok(frame)
}

fn checked(length: u32) -> io::Result<usize> {
    let length = Some(length as usize).filter(|length| *length <= FRAME_BYTES_MAX);
    length.ok_or_else(|| invalid("a frame too large"))
}

pub(super) fn invalid(why: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_string())
}
