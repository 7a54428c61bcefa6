//! Records as `kcat -J` and `rpk topic consume` print them.

use std::borrow::Cow;
use std::fmt;

use memchr::memmem;
use serde::de::{IgnoredAny, Visitor};
use serde::{Deserialize, Deserializer};
use thalweg_notation::record_json::{Nullable, Parsed};
use thalweg_types::Timestamp;

use super::documents::Document;
use super::outlet::Stopped;
use super::warnings::Warnings;

/// A record, and the partition that it was read from.
type Dumped = (Parsed<'static>, Option<i32>);

/// Unknown fields are refused, because kcat reports data that it could not decode in such a field, beside a null.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "the fields that only describe the source must be known")]
struct Kcat {
    key: Option<Binary>,
    /// The attribute makes it required, so that no tombstone comes of a missing field.
    #[serde(deserialize_with = "Option::deserialize")]
    payload: Option<Binary>,
    /// Names and values in turn.
    #[serde(default)]
    headers: Vec<Option<Binary>>,
    ts: Option<i64>,
    partition: Option<i32>,
    topic: Option<IgnoredAny>,
    offset: Option<IgnoredAny>,
    tstype: Option<IgnoredAny>,
    broker: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "the fields that only describe the source must be known")]
struct Rpk {
    key: Option<Binary>,
    value: Option<Binary>,
    value_size: Option<IgnoredAny>,
    #[serde(default)]
    headers: Vec<RpkHeader>,
    timestamp: i64,
    partition: Option<i32>,
    topic: Option<IgnoredAny>,
    offset: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RpkHeader {
    key: Binary,
    value: Option<Binary>,
}

/// A string that need not be UTF-8, because kcat prints binary data as it is.
struct Binary(Cow<'static, [u8]>);

struct BinaryVisitor;

pub(super) fn kcat(document: &Document<'_>) -> Result<Dumped, Stopped> {
    let Kcat { key, payload, headers: flat, ts, partition, .. } =
        serde_json::from_slice(document.bytes)
            .map_err(|error| document.invalid("not a record of `kcat -J`", &error))?;
    let (mut flat, mut headers) = (flat.into_iter().map(bytes), Vec::new());
    while let Some(name) = flat.next() {
        let odd = || Stopped::BadLine("`headers` must list names and values in turn".to_owned());
        headers.push(name.zip(flat.next()).ok_or_else(odd)?);
    }
    let timestamp = ts.map(Timestamp);
    Ok((Parsed { timestamp, key: bytes(key), value: bytes(payload), headers }, partition))
}

pub(super) fn rpk(document: &Document<'_>, warnings: &mut Warnings) -> Result<Dumped, Stopped> {
    let Rpk { key, value, value_size, headers, timestamp, partition, .. } =
        serde_json::from_slice(document.bytes)
            .map_err(|error| document.invalid("not a record of `rpk topic consume`", &error))?;
    if str::from_utf8(document.bytes).is_err() {
        let reason = "not UTF-8, as rpk prints it: save the file in that encoding";
        return Err(Stopped::BadLine(reason.to_owned()));
    }
    if value_size.is_some() {
        return Err(Stopped::BadLine("a dump made with --meta-only has no values".to_owned()));
    }
    if has_lost_bytes(document.bytes) {
        let reason = "rpk has replaced binary data with \\ufffd, so the record is damaged; export \
                      the topic with `thalweg consume --kafka HOST:PORT --output json`";
        return Err(Stopped::BadLine(reason.to_owned()));
    }
    if value.is_none() {
        let what = "has no `value`, and is sent as a tombstone; older releases of rpk also omit \
                    an empty value";
        warnings.give(document.line_number, what);
    }
    let headers = headers.into_iter().map(|it| (it.key.0, bytes(it.value))).collect();
    let timestamp = Some(Timestamp(timestamp));
    Ok((Parsed { timestamp, key: bytes(key), value: bytes(value), headers }, partition))
}

/// Go writes this escape for each byte that is not UTF-8, and a real U+FFFD as it is.
fn has_lost_bytes(json: &[u8]) -> bool {
    let backslashes_before =
        |at: usize| json[..at].iter().rev().take_while(|it| **it == b'\\').count();
    memmem::find_iter(json, b"ufffd").any(|at| backslashes_before(at) % 2 == 1)
}

fn bytes(field: Option<Binary>) -> Nullable<'static> {
    field.map(|it| it.0)
}

impl<'a> Deserialize<'a> for Binary {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(BinaryVisitor)
    }
}

impl Visitor<'_> for BinaryVisitor {
    type Value = Binary;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Binary, E> {
        Ok(Binary(bytes.to_vec().into()))
    }
}
