//! Keys, values and headers as CEL values. Members that the expression does not name are skipped, which is most of the speed of a search.

use std::collections::HashMap;

use cel::common::types::{CelBytes, CelMap, CelMapKey, CelNull, CelString};
use cel::common::value::Val;
use thalweg_record::Record;
use thalweg_schema::framing::Part;

use super::{Undecided, json};
use crate::Decoders;
use crate::payload::{as_text, bytes_of, guess};

/// Values that are built from one key, value or list of headers. Each takes about 100 bytes.
pub(super) const VALUES_MAX: usize = 200_000;

pub(super) type Built<'a> = Box<dyn Val + 'a>;

/// The parts of a value that an expression reads.
#[derive(Debug)]
pub(super) enum Wanted {
    Whole,
    Members(Vec<(String, Wanted)>),
}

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

    pub(super) fn member(&self, name: &[u8]) -> Option<&Self> {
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
    let built = match (decoders.by_schema(part, record), as_text(bytes)) {
        (Some(Ok(decoded)), _) => json::read(&decoded.json, wanted)?,
        (_, Some(text)) => {
            let start = text.trim_start_matches('\u{feff}').trim_ascii_start();
            let built =
                if start.starts_with(['{', '[']) { json::read(start, wanted)? } else { None };
            return Ok(built.unwrap_or_else(|| Box::new(CelString::from(text))));
        }
        (_, None) => guess(bytes).map_or(Ok(None), |decoded| json::read(&decoded.json, wanted))?,
    };
    Ok(built.unwrap_or_else(|| Box::new(CelBytes::from(bytes))))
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
