//! Protobuf's binary format: a sequence of fields, each a varint of number and wire type, then a value.

use prost::encoding::{decode_varint, encode_varint};
use prost_reflect::prost_types::field_descriptor_proto::Type;

use crate::limits::DEPTH_MAX;

const CUT_SHORT: &str = "the data ends inside a value";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Value<'a> {
    Varint(u64),
    Fixed64(u64),
    Bytes(&'a [u8]),
    /// The fields between its two tags.
    Group(&'a [u8]),
    Fixed32(u32),
}

impl<'a> Value<'a> {
    /// The zero of `kind`. It shows how `kind` is written.
    pub(super) fn zero(kind: Type) -> Self {
        match kind {
            Type::Double | Type::Fixed64 | Type::Sfixed64 => Self::Fixed64(0),
            Type::Float | Type::Fixed32 | Type::Sfixed32 => Self::Fixed32(0),
            Type::String | Type::Bytes | Type::Message => Self::Bytes(&[]),
            Type::Group => Self::Group(&[]),
            _ => Self::Varint(0),
        }
    }

    pub(super) fn wire_type(self) -> u64 {
        match self {
            Self::Varint(_) => 0,
            Self::Fixed64(_) => 1,
            Self::Bytes(_) => 2,
            Self::Group(_) => 3,
            Self::Fixed32(_) => 5,
        }
    }

    /// Only numbers can be packed.
    pub(super) fn is_number(self) -> bool {
        !matches!(self, Self::Bytes(_) | Self::Group(_))
    }

    pub(super) fn bits(self) -> u64 {
        match self {
            Self::Varint(bits) | Self::Fixed64(bits) => bits,
            Self::Fixed32(bits) => bits.into(),
            Self::Bytes(_) | Self::Group(_) => 0,
        }
    }

    pub(super) fn bytes(self) -> &'a [u8] {
        match self {
            Self::Bytes(bytes) | Self::Group(bytes) => bytes,
            _ => &[],
        }
    }
}

/// Takes one field from the front of `data`.
pub(super) fn take<'a>(data: &mut &'a [u8]) -> Result<(u32, Value<'a>), &'static str> {
    let (number, wire_type) = take_tag(data)?;
    if wire_type != 3 {
        return Ok((number, take_value(data, wire_type)?));
    }
    let (start, mut open) = (*data, vec![number]);
    loop {
        let length = start.len() - data.len();
        match take_tag(data)? {
            (_, 3) if open.len() == DEPTH_MAX => return Err("groups are nested too deeply"),
            (inner, 3) => open.push(inner),
            (inner, 4) if open.pop() != Some(inner) => return Err("a group has the wrong end"),
            (_, 4) if open.is_empty() => return Ok((number, Value::Group(&start[..length]))),
            (_, 4) => {}
            (_, wire_type) => drop(take_value(data, wire_type)?),
        }
    }
}

fn take_tag(data: &mut &[u8]) -> Result<(u32, u64), &'static str> {
    match u32::try_from(take_varint(data)?) {
        Ok(tag) if tag >= 8 => Ok((tag >> 3, u64::from(tag & 7))),
        _ => Err("a field's number is out of range"),
    }
}

pub(super) fn take_value<'a>(
    data: &mut &'a [u8],
    wire_type: u64,
) -> Result<Value<'a>, &'static str> {
    let length = match wire_type {
        0 => return take_varint(data).map(Value::Varint),
        1 => 8,
        2 => usize::try_from(take_varint(data)?).map_err(|_| CUT_SHORT)?,
        5 => 4,
        _ => return Err("a field has an unknown wire type"),
    };
    let bytes = data.split_off(..length).ok_or(CUT_SHORT)?;
    let bits = || bytes.iter().rev().fold(0, |bits, byte| bits << 8 | u64::from(*byte));
    Ok(match wire_type {
        1 => Value::Fixed64(bits()),
        2 => Value::Bytes(bytes),
        _ => Value::Fixed32(bits() as u32),
    })
}

pub(super) fn take_varint(data: &mut &[u8]) -> Result<u64, &'static str> {
    decode_varint(data).map_err(|_| "a varint is cut short or too long")
}

pub(super) fn put(out: &mut Vec<u8>, number: u32, value: Value<'_>) {
    encode_varint(u64::from(number) << 3 | value.wire_type(), out);
    put_value(out, value);
    if let Value::Group(_) = value {
        encode_varint(u64::from(number) << 3 | 4, out);
    }
}

pub(super) fn put_value(out: &mut Vec<u8>, value: Value<'_>) {
    match value {
        Value::Varint(bits) => encode_varint(bits, out),
        Value::Fixed64(bits) => out.extend(bits.to_le_bytes()),
        Value::Fixed32(bits) => out.extend(bits.to_le_bytes()),
        Value::Bytes(bytes) => encode_varint(bytes.len() as u64, out),
        Value::Group(_) => {}
    }
    out.extend(value.bytes());
}

pub(super) fn zigzag(number: i64) -> u64 {
    (number << 1 ^ number >> 63) as u64
}

pub(super) fn from_zigzag(bits: u64) -> i64 {
    (bits >> 1) as i64 ^ -((bits & 1) as i64)
}
