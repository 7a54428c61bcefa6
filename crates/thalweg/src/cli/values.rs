//! Values of arguments that are more than a number or a word.

use std::str::FromStr;
use std::time::Duration;

use jiff::Timestamp as Instant;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use thalweg_tls::ClientFiles;
use thalweg_types::{Offset, Timestamp};

/// Units of configs that count milliseconds, and what they are worth.
const MS_UNITS: &[(&str, u64)] = &[
    ("ms", 1),
    ("s", 1_000),
    ("m", 60_000),
    ("h", 3_600_000),
    ("d", 86_400_000),
    ("w", 604_800_000),
];

/// Longest time that makes sense to wait; timers overflow far beyond it.
const SPAN_MS_MAX: u64 = 4 * 604_800_000;

/// Units of configs that count bytes.
const BYTES_UNITS: &[(&str, u64)] = &[
    ("B", 1),
    ("kB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
];

/// How a client command connects. Only the address is parsed; `connection.rs` adds the rest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Bootstrap {
    /// `http://HOST:PORT` or `https://HOST:PORT`.
    pub(crate) uri: String,
    /// For an `https` URI.
    pub(crate) files: ClientFiles,
    /// Only with `https` or a loopback address.
    pub(crate) login: Option<super::connection::Login>,
}

/// A moment in the past: an age, a date or a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Since(pub(crate) Timestamp);

/// A config: `name=value`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Config {
    pub(crate) name: String,
    pub(crate) value: String,
}

/// A header of records: `name=value`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) name: String,
    pub(crate) value: String,
}

/// A stretch of time, given with its unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Span(pub(crate) Duration);

/// Bytes a second, given with a unit; at least 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Rate(pub(crate) u64);

/// Bytes between or behind records, given with escapes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Delimiter(pub(crate) Vec<u8>);

/// Where reading begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StartAt {
    Earliest,
    Latest,
    Offset(Offset),
    /// So many offsets before the end of each partition.
    BeforeEnd(i64),
    /// The first record that is not older.
    Timestamp(Timestamp),
}

impl FromStr for Bootstrap {
    type Err = String;

    /// `localhost` becomes `127.0.0.1`, which is where a server listens by default; the name may resolve to `::1` first. With TLS it
    /// stays, because the certificate must name the host.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let scheme = if text.starts_with("https://") { "https://" } else { "http://" };
        let authority = text.strip_prefix(scheme).unwrap_or(text).trim_end_matches('/');
        let (host, port) = authority
            .rsplit_once(':')
            .ok_or_else(|| format!("{text:?} is not HOST:PORT, such as localhost:50051"))?;
        let valid_host = !host.is_empty()
            && host.chars().all(|c| {
                c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | ':' | '[' | ']')
            });
        let valid_port = port.parse::<u16>().is_ok_and(|port| port > 0);
        if !valid_host || !valid_port {
            return Err(format!("{text:?} is not HOST:PORT, such as localhost:50051"));
        }
        let host = if host == "localhost" && scheme == "http://" { "127.0.0.1" } else { host };
        Ok(Self {
            uri: format!("{scheme}{host}:{port}"),
            files: ClientFiles::default(),
            login: None,
        })
    }
}

impl FromStr for Config {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split_once('=') {
            Some((name, value)) if !name.is_empty() => {
                let name = name.trim();
                Ok(Self { name: name.to_owned(), value: without_unit(name, value.trim())? })
            }
            _ => Err(format!("{text:?} is not NAME=VALUE, such as retention.ms=1d")),
        }
    }
}

impl FromStr for Span {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match scaled(text, MS_UNITS) {
            Some(1..=SPAN_MS_MAX) if !text.ends_with(|c: char| c.is_ascii_digit()) => {}
            _ => {
                return Err(format!(
                    "{text:?} is not a duration from 1ms to 4w with a unit, such as 30s"
                ));
            }
        }
        Ok(Self(Duration::from_millis(scaled(text, MS_UNITS).unwrap_or_default())))
    }
}

/// A time or size in the unit that the config counts in. What is no number with a unit stays: the server says what is wrong with it.
fn without_unit(name: &str, value: &str) -> Result<String, String> {
    let units = match name.rsplit_once('.') {
        Some((_, "ms")) => MS_UNITS,
        Some((_, "bytes")) => BYTES_UNITS,
        _ => return Ok(value.to_owned()),
    };
    match (scaled(value, units), respelled(value, units)) {
        (Some(scaled), _) => Ok(scaled.to_string()),
        (None, Some(meant)) => {
            Err(format!("invalid value {value:?} for config {name}; did you mean {meant}?"))
        }
        (None, None) => Ok(value.to_owned()),
    }
}

/// `7d` for "7 days", `1GB` for "1 gb".
fn respelled(text: &str, units: &[(&str, u64)]) -> Option<String> {
    let (number, word) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let word = word.trim().to_lowercase();
    let short = match word.trim_end_matches('s') {
        "milli" | "millisecond" => "ms",
        "sec" | "second" => "s",
        "min" | "minute" => "m",
        "hr" | "hour" => "h",
        "day" => "d",
        "week" => "w",
        "byte" => "b",
        _ => &word,
    };
    let (unit, _) = units.iter().find(|(unit, _)| unit.eq_ignore_ascii_case(short))?;
    Some(format!("{number}{unit}")).filter(|meant| scaled(meant, units).is_some())
}

/// A number with one of the units.
fn scaled(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let (_, factor) = units.iter().find(|(known, _)| *known == unit)?;
    number.parse::<u64>().ok()?.checked_mul(*factor)
}

impl FromStr for Rate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let rate = scaled(text.strip_suffix("/s").unwrap_or(text), BYTES_UNITS);
        // Kafka's configs are signed.
        match rate.filter(|rate| (1..=i64::MAX.unsigned_abs()).contains(rate)) {
            Some(rate) => Ok(Self(rate)),
            None => Err("expected a positive number with a unit, such as 50MB or 20MiB".to_owned()),
        }
    }
}

impl FromStr for Delimiter {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.is_empty() {
            return Err("must not be empty".to_owned());
        }
        let mut bytes = Vec::with_capacity(text.len());
        let mut rest = text;
        while let Some((plain, escaped)) = rest.split_once('\\') {
            bytes.extend_from_slice(plain.as_bytes());
            let mut characters = escaped.chars();
            match characters.next() {
                Some('n') => bytes.push(b'\n'),
                Some('t') => bytes.push(b'\t'),
                Some('r') => bytes.push(b'\r'),
                Some('0') => bytes.push(0),
                Some('\\') => bytes.push(b'\\'),
                Some('x') => {
                    let digits = characters.as_str().get(..2).unwrap_or_default();
                    let byte = u8::from_str_radix(digits, 16)
                        .map_err(|_| format!("\\x needs two hexadecimal digits in {text:?}"))?;
                    bytes.push(byte);
                    characters.nth(1);
                }
                _ => {
                    return Err(format!(
                        "invalid escape in {text:?}: expected one of \\t \\n \\r \\0 \\\\ \\xNN"
                    ));
                }
            }
            rest = characters.as_str();
        }
        bytes.extend_from_slice(rest.as_bytes());
        Ok(Self(bytes))
    }
}

impl FromStr for StartAt {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some(ms) = text.strip_prefix('@') {
            return match ms.parse() {
                Ok(ms @ 0..) => Ok(Self::Timestamp(Timestamp(ms))),
                _ => Err(format!("{text:?}: @ must be followed by milliseconds since 1970")),
            };
        }
        let word = text.trim().to_lowercase();
        match (word.as_str(), word.parse::<i64>()) {
            ("earliest" | "beginning", _) => Ok(Self::Earliest),
            ("latest" | "end", _) => Ok(Self::Latest),
            (_, Ok(count)) if word.starts_with('-') => Ok(Self::BeforeEnd(count.saturating_neg())),
            (_, Ok(offset)) => Ok(Self::Offset(Offset(offset))),
            _ => time(text.trim()).map(Self::Timestamp).ok_or_else(|| {
                format!(
                    "{text:?} is not a position: expected earliest, latest, an offset, -10 for the \
                     last ten, 1h for an hour ago, 2026-01-31, 2026-01-31T12:00:00Z, or @ followed \
                     by milliseconds"
                )
            }),
        }
    }
}

/// So long ago, or a date or time since 1970, in UTC unless it has an offset.
fn time(text: &str) -> Option<Timestamp> {
    if let Some(ago_ms) = scaled(text.strip_prefix('-').unwrap_or(text), MS_UNITS) {
        return Some(Timestamp(
            Instant::now().as_millisecond().saturating_sub_unsigned(ago_ms).max(0),
        ));
    }
    let instant = match text.parse::<Instant>() {
        Ok(instant) => instant,
        // The name of a zone would be ignored.
        Err(_) if text.contains('[') => return None,
        Err(_) => TimeZone::UTC.to_timestamp(text.parse::<DateTime>().ok()?).ok()?,
    };
    Some(Timestamp(instant.as_millisecond())).filter(|time| time.0 >= 0)
}

impl FromStr for Since {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.parse() {
            Ok(StartAt::Timestamp(time)) => Ok(Self(time)),
            _ => Err("expected an age such as 1h, 2026-01-31 or 2026-01-31T12:00:00Z"),
        }
    }
}

impl FromStr for Header {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, value) =
            text.split_once('=').ok_or_else(|| format!("{text:?} is not NAME=VALUE"))?;
        Ok(Self { name: name.to_owned(), value: value.to_owned() })
    }
}
