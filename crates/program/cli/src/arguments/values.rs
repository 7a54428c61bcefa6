//! Values of arguments that are more than a number or a word.

use std::str::FromStr;
use std::time::Duration;

use thalweg_client_core::Pattern;
use thalweg_notation::units::{MS_UNITS, byte_rate, scaled, without_unit};
use thalweg_tls::ClientFiles;
use thalweg_types::Timestamp;

pub(crate) use thalweg_notation::StartAt;

/// Longest time that makes sense to wait; timers overflow far beyond it.
const SPAN_MS_MAX: u64 = 4 * 604_800_000;

/// How a client command connects. Only the address is parsed; `connection.rs` adds the rest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Bootstrap {
    /// `http://HOST:PORT` or `https://HOST:PORT`. Several, with commas, until `connection.rs` has chosen one.
    pub(crate) uri: String,
    /// For an `https` URI.
    pub(crate) files: ClientFiles,
    /// Only with `https` or a loopback address.
    pub(crate) login: Option<super::connection::Login>,
}

/// A regular expression for whole topic names.
#[derive(Debug, Clone)]
pub(crate) struct TopicPattern {
    pub(crate) text: String,
    pub(crate) compiled: Pattern,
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

impl FromStr for Bootstrap {
    type Err = String;

    /// If one address of a list has TLS, all have, so that no failure can lead to a connection without it.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let scheme = if text.contains("https://") { "https://" } else { "http://" };
        let uris = text.split(',').map(|address| uri(scheme, address.trim()));
        let uri = uris.collect::<Result<Vec<_>, _>>()?.join(",");
        Ok(Self { uri, files: ClientFiles::default(), login: None })
    }
}

/// `localhost` becomes `127.0.0.1`, which is where a server listens by default; the name may resolve to `::1` first. With TLS it
/// stays, because the certificate must name the host.
fn uri(scheme: &str, text: &str) -> Result<String, String> {
    let authority = text.strip_prefix(scheme).unwrap_or(text).trim_end_matches('/');
    let (host, port) = authority.rsplit_once(':').unwrap_or_default();
    let valid_host = !host.is_empty()
        && host
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | ':' | '[' | ']'));
    if !valid_host || !port.parse::<u16>().is_ok_and(|port| port > 0) {
        return Err(format!("{text:?} is not HOST:PORT, such as localhost:50051"));
    }
    let host = if host == "localhost" && scheme == "http://" { "127.0.0.1" } else { host };
    Ok(format!("{scheme}{host}:{port}"))
}

impl FromStr for TopicPattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let compiled = Pattern::new(text).map_err(|invalid| invalid.to_string())?;
        Ok(Self { text: text.to_owned(), compiled })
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

impl FromStr for Rate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        byte_rate(text).map(Self)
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
