//! Encodes scalar values.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::avro::decimal::Decimal;
use crate::avro::model::{Kind, Logical, Type};
use crate::avro::{brief, list};
use crate::json::Json;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Spelling {
    /// As decoding gives it.
    Plain,
    /// As in a schema: logical types do not count, and each byte is one character.
    Default,
}

/// A bound on what [`write`] reads and writes.
pub(super) fn work_bytes(of: &Type, value: &Json) -> usize {
    let (Json::String(text) | Json::Number(text)) = value else { return 0 };
    // A decimal is padded to its scale and to a fixed size. An exponent can hide a thousand digits.
    let padding = match (of.logical, &of.kind) {
        (Some(Logical::Decimal { .. }), Kind::Fixed(size)) => *size,
        (Some(Logical::Decimal { precision, .. }), _) => precision.min(1000) as usize,
        _ => 0,
    };
    text.len() + padding
}

/// Whether `value` is base64 or a decimal here, while Avro's own JSON has a byte for each of its characters.
pub(super) fn is_text_for_bytes(of: &Type, value: &Json) -> bool {
    matches!(of.kind, Kind::Bytes | Kind::Fixed(_))
        && of.logical != Some(Logical::Uuid)
        && value.as_str().is_some_and(|it| !it.is_empty())
}

pub(super) fn write(
    out: &mut Vec<u8>,
    of: &Type,
    value: &Json,
    spelling: Spelling,
) -> Result<(), String> {
    let logical = of.logical.filter(|_| spelling == Spelling::Plain);
    let wrong = || format!("expected {}, not {}", expected(of, logical, spelling), brief(value));
    match (&of.kind, value) {
        (Kind::Null, Json::Null) => {}
        (Kind::Boolean, Json::Bool(value)) => out.push(u8::from(*value)),
        (Kind::Int | Kind::Long, _) => {
            let number = match (value, logical) {
                (Json::Number(text), _) => text.parse().ok(),
                (Json::String(text), Some(Logical::Time(clock))) => clock.count(text),
                _ => None,
            };
            let fits = |it: &i64| matches!(of.kind, Kind::Long) || i32::try_from(*it).is_ok();
            long(out, number.filter(fits).ok_or_else(wrong)?);
        }
        (Kind::Float, _) => out.extend(float::<f32>(value).ok_or_else(wrong)?.to_le_bytes()),
        (Kind::Double, _) => out.extend(float::<f64>(value).ok_or_else(wrong)?.to_le_bytes()),
        (Kind::String, Json::String(text)) => sized(out, text.as_bytes()),
        (Kind::Enum(it), Json::String(symbol)) => {
            long(out, *it.positions.get(symbol).ok_or_else(wrong)? as i64)
        }
        (Kind::Bytes | Kind::Fixed(_), Json::String(text) | Json::Number(text)) => {
            let bytes = match logical {
                Some(Logical::Decimal { .. } | Logical::BigDecimal) => {
                    Some(decimal(of, &Decimal::parse(text).ok_or_else(wrong)?)?)
                }
                _ if matches!(value, Json::Number(_)) => None,
                Some(Logical::Uuid) => uuid(text),
                _ if spelling == Spelling::Plain => STANDARD.decode(text).ok(),
                _ => text.chars().map(|it| u8::try_from(it).ok()).collect(),
            };
            match (&of.kind, bytes.ok_or_else(wrong)?) {
                (Kind::Fixed(size), bytes) if bytes.len() != *size => return Err(wrong()),
                (Kind::Fixed(_), bytes) => out.extend(bytes),
                (_, bytes) => sized(out, &bytes),
            }
        }
        _ => return Err(wrong()),
    }
    Ok(())
}

pub(super) fn long(out: &mut Vec<u8>, number: i64) {
    let mut zigzag = ((number << 1) ^ (number >> 63)) as u64;
    while zigzag >= 0x80 {
        out.push(zigzag as u8 | 0x80);
        zigzag >>= 7;
    }
    out.push(zigzag as u8);
}

pub(super) fn sized(out: &mut Vec<u8>, bytes: &[u8]) {
    long(out, bytes.len() as i64);
    out.extend_from_slice(bytes);
}

fn float<T: std::str::FromStr + Into<f64> + Copy>(value: &Json) -> Option<T> {
    match value {
        Json::Number(text) => text.parse().ok().filter(|it: &T| (*it).into().is_finite()),
        Json::String(text) if matches!(text.as_str(), "NaN" | "Infinity" | "-Infinity") => {
            text.parse().ok()
        }
        _ => None,
    }
}

fn decimal(of: &Type, number: &Decimal) -> Result<Vec<u8>, String> {
    let Some(Logical::Decimal { precision, scale }) = of.logical else {
        let scale = i32::try_from(number.scale).map_err(|_| "the exponent is too large")?;
        let mut bytes = Vec::new();
        sized(&mut bytes, &number.to_bytes(usize::MAX, number.scale)?);
        long(&mut bytes, scale.into());
        return Ok(bytes);
    };
    let mut bytes = number.to_bytes(precision as usize, scale.into())?;
    if let Kind::Fixed(size) = of.kind {
        let sign = if bytes.first().is_some_and(|it| *it >= 0x80) { 0xff } else { 0 };
        bytes.splice(..0, std::iter::repeat_n(sign, size.saturating_sub(bytes.len())));
    }
    Ok(bytes)
}

fn uuid(text: &str) -> Option<Vec<u8>> {
    let digits = text.replace('-', "");
    let is_valid = text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && digits.bytes().all(|it| it.is_ascii_hexdigit());
    u128::from_str_radix(&digits, 16).ok().filter(|_| is_valid).map(|it| it.to_be_bytes().to_vec())
}

fn expected(of: &Type, logical: Option<Logical>, spelling: Spelling) -> String {
    let bytes =
        if spelling == Spelling::Plain { "bytes in base64" } else { "characters up to \\u00ff" };
    match (logical, &of.kind) {
        (Some(Logical::Time(clock)), _) => clock.describe(),
        (Some(Logical::Uuid), _) => "a UUID".to_owned(),
        (Some(_), _) => "a decimal number".to_owned(),
        (_, Kind::Enum(it)) => list(it.symbols.iter(), "or"),
        (_, Kind::Bytes) => bytes.to_owned(),
        (_, Kind::Fixed(size)) => format!("{size} {bytes}"),
        (_, Kind::Record(_) | Kind::Map(_)) => "an object".to_owned(),
        (_, Kind::Null) => "null".to_owned(),
        (_, kind @ (Kind::Int | Kind::Array(_))) => format!("an {}", kind.word()),
        (_, kind) => format!("a {}", kind.word()),
    }
}
