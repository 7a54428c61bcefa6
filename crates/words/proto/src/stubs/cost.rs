//! Estimates the memory that a request will take, before it is decoded.
//!
//! An empty item of a list has two bytes on the wire, and may have two hundred in memory. So the size of a request bounds nothing. This
//! walks its bytes without allocating, guided by a table that the build makes of all messages.

use std::sync::Arc;

use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use tonic::Status;

use super::codec::undecodable;

/// The limit for all lists of one request. The largest produce request has room for about a million headers.
pub const DECODED_BYTES_MAX: usize = 96 << 20;

/// As in prost.
const DEPTH_MAX: usize = 100;

/// A `Vec` starts with room for this many items, and doubles.
const CAPACITY_MIN: usize = 4;

/// By message.
static SHAPES: &[&[Field]] = include!(concat!(env!("OUT_DIR"), "/thalweg.shapes.rs"));

/// A list, or a message that has one.
struct Field {
    tag: u32,
    /// 0 unless it is a list.
    item_bytes: usize,
    /// One occurrence may hold many numbers.
    is_packable: bool,
    /// The shape of its message, if that has lists.
    nested: Option<usize>,
}

/// The memory that all calls of a server share. A call finds it among its extensions, and charges each request to it before decoding.
#[derive(Clone)]
pub struct RequestMemory(pub Arc<dyn Fn(usize) -> Result<(), Status> + Send + Sync>);

/// The bytes that the lists of this message will take. Strings and payloads take no more than they do on the wire.
pub(super) fn of(shape: usize, message: &[u8]) -> Result<usize, Status> {
    let mut bytes = 0;
    walk(SHAPES[shape], message, &mut bytes, 0).map_err(undecodable)?;
    if bytes > DECODED_BYTES_MAX {
        return Err(Status::resource_exhausted(format!(
            "the request has too many items: they would take more than {} MiB of memory",
            DECODED_BYTES_MAX >> 20
        )));
    }
    Ok(bytes)
}

/// Stops as soon as `bytes` is over the limit.
fn walk(
    shape: &[Field],
    mut rest: &[u8],
    bytes: &mut usize,
    depth: usize,
) -> Result<(), DecodeError> {
    // A list whose items are not adjacent counts as several lists. That can only overestimate its memory.
    let (mut list_tag, mut item_count) = (0, 0);
    while !shape.is_empty() && !rest.is_empty() && *bytes <= DECODED_BYTES_MAX {
        let (tag, wire_type) = decode_key(&mut rest)?;
        let mut content = rest;
        skip_field(wire_type, tag, &mut rest, DecodeContext::default())?;
        let Some(field) = shape.iter().find(|field| field.tag == tag) else { continue };
        content = &content[..content.len() - rest.len()];
        let is_delimited = wire_type == WireType::LengthDelimited;
        if is_delimited {
            decode_varint(&mut content)?;
        }
        let before = if std::mem::replace(&mut list_tag, tag) == tag { item_count } else { 0 };
        item_count = if is_delimited && field.is_packable {
            before + content.iter().filter(|byte| byte.is_ascii()).count()
        } else {
            before + 1
        };
        *bytes += (capacity(item_count) - capacity(before)) * field.item_bytes;
        if let Some(nested) = field.nested.filter(|_| is_delimited && depth < DEPTH_MAX) {
            walk(SHAPES[nested], content, bytes, depth + 1)?;
        }
    }
    Ok(())
}

fn capacity(item_count: usize) -> usize {
    match item_count {
        0 => 0,
        count => count.next_power_of_two().max(CAPACITY_MIN),
    }
}
