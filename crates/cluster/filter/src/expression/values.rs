//! Keys, values and headers as CEL values. Members that the expression does not name are skipped, which is most of the speed of a search.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::HashMap;
use std::fmt;

use cel::common::types::{
    CelBool, CelBytes, CelDouble, CelInt, CelList, CelMap, CelMapKey, CelNull, CelString, CelUInt,
};
use cel::common::value::Val;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use thalweg_record::Record;
use thalweg_schema::framing::Part;

use super::Undecided;
use crate::Decoders;
use crate::payload::{as_text, bytes_of, guess};

/// Values that are built from one key, value or list of headers. Each takes about 100 bytes.
const VALUES_MAX: usize = 200_000;

type Built<'a> = Box<dyn Val + 'a>;

/// The parts of a value that an expression reads.
#[derive(Debug)]
pub(super) enum Wanted {
    Whole,
    Members(Vec<(String, Wanted)>),
}

/// Builds the wanted parts of one JSON value.
#[derive(Clone, Copy)]
struct Builder<'a> {
    wanted: &'a Wanted,
    count: &'a Cell<usize>,
}

/// Borrowed from the JSON unless it has an escape.
#[derive(serde::Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

impl Default for Wanted {
    fn default() -> Self {
        Self::Members(Vec::new())
    }
}

impl Wanted {
    /// `path` has the outermost member last.
    pub(super) fn add(&mut self, mut path: Vec<String>) {
        let Self::Members(members) = self else { return };
        let Some(name) = path.pop() else { return *self = Self::Whole };
        let place = members.iter().position(|(known, _)| *known == name).unwrap_or_else(|| {
            members.push((name, Self::default()));
            members.len() - 1
        });
        members[place].1.add(path);
    }

    fn member(&self, name: &[u8]) -> Option<&Self> {
        let Self::Members(members) = self else { return Some(self) };
        members.iter().find(|(known, _)| known.as_bytes() == name).map(|(_, wanted)| wanted)
    }
}

/// A JSON object or list, text, what a decoder makes of it, or else bytes.
pub(super) fn payload<'a>(
    part: Part,
    record: &Record<'a>,
    wanted: &Wanted,
    decoders: &Decoders,
) -> Result<Built<'a>, Undecided> {
    let Some(bytes) = bytes_of(part, record) else { return Ok(Box::new(CelNull)) };
    let count = Cell::new(0);
    let builder = Builder { wanted, count: &count };
    let built = match (decoders.by_schema(part, record), as_text(bytes)) {
        (Some(Ok(decoded)), _) => builder.read(&decoded.json),
        (_, Some(text)) => {
            let json = text.trim_start_matches('\u{feff}').trim_ascii_start();
            let built = json.starts_with(['{', '[']).then(|| builder.read(json)).flatten();
            built.or_else(|| Some(Box::new(CelString::from(text))))
        }
        (_, None) => guess(bytes).and_then(|decoded| builder.read(&decoded.json)),
    };
    match count.get() > VALUES_MAX {
        true => Err(Undecided::OverBudget),
        false => Ok(built.unwrap_or_else(|| Box::new(CelBytes::from(bytes)))),
    }
}

/// By name. Of several with one name, the last counts.
pub(super) fn headers<'a>(record: &Record<'a>, wanted: &Wanted) -> Result<Built<'a>, Undecided> {
    let mut map = HashMap::new();
    for header in record.headers.clone().filter(|header| wanted.member(header.key).is_some()) {
        let value: Built<'a> = match header.value.map(|bytes| as_text(bytes).ok_or(bytes)) {
            None => Box::new(CelNull),
            Some(Ok(text)) => Box::new(CelString::from(text)),
            Some(Err(bytes)) => Box::new(CelBytes::from(bytes)),
        };
        map.insert(CelMapKey::String(String::from_utf8_lossy(header.key).into()), value);
        if map.len() > VALUES_MAX {
            return Err(Undecided::OverBudget);
        }
    }
    Ok(Box::new(CelMap::from(map)))
}

impl Builder<'_> {
    /// `None` unless all of it is JSON.
    fn read(self, json: &str) -> Option<Built<'static>> {
        let mut reader = serde_json::Deserializer::from_str(json);
        self.deserialize(&mut reader).ok().filter(|_| reader.end().is_ok())
    }
}

impl<'de> DeserializeSeed<'de> for Builder<'_> {
    type Value = Built<'static>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        match self.count.replace(self.count.get() + 1) {
            VALUES_MAX.. => Err(D::Error::custom("too many values")),
            _ => deserializer.deserialize_any(self),
        }
    }
}

impl<'de> Visitor<'de> for Builder<'_> {
    type Value = Built<'static>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(Box::new(CelNull))
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Self::Value, E> {
        Ok(Box::new(CelBool::from(value)))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Self::Value, E> {
        Ok(Box::new(CelInt::from(value)))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Self::Value, E> {
        match i64::try_from(value) {
            Ok(value) => self.visit_i64(value),
            Err(_) => Ok(Box::new(CelUInt::from(value))),
        }
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Self::Value, E> {
        Ok(Box::new(CelDouble::from(value)))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Self::Value, E> {
        Ok(Box::new(CelString::from(value.to_owned())))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element_seed(self)? {
            list.push(item);
        }
        Ok(Box::new(CelList::from(list)))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut map = HashMap::new();
        while let Some(Name(name)) = members.next_key()? {
            let Some(wanted) = self.wanted.member(name.as_bytes()) else {
                members.next_value::<IgnoredAny>()?;
                continue;
            };
            let value = members.next_value_seed(Self { wanted, ..self })?;
            map.insert(CelMapKey::from(name.into_owned()), value);
        }
        Ok(Box::new(CelMap::from(map)))
    }
}
