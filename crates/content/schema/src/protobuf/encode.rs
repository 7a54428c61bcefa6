//! Turns JSON into a record: the indexes of its message, then its fields in the order of their numbers.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use prost_reflect::prost_types::field_descriptor_proto::Type;

use super::decode::Fault;
use super::places;
use super::types::{Count, Field, Message, Types};
use super::well_known::{self, ANY_BYTES, ANY_TYPE, ANY_VALUE, WellKnown};
use super::wire::{self, Value};
use crate::Mismatch;
use crate::json::{Json, quote};

/// Up to here, a double holds every integer.
const EXACT_MAX: f64 = (1_u64 << 53) as f64;

struct Encoder<'a>(&'a Types);

pub(super) fn record(types: &Types, json: &str, name: Option<&str>) -> Result<Vec<u8>, Mismatch> {
    let (message, indexes) = choose(types, name).map_err(Mismatch)?;
    if places::follows_map(types, &indexes) {
        return Err(Mismatch(places::refusal(&message.name)));
    }
    let mut out = Vec::new();
    let indexes = if indexes == [0] { &[] } else { &indexes[..] };
    for number in [indexes.len()].iter().chain(indexes) {
        wire::put_value(&mut out, Value::Varint(wire::zigzag(*number as i64)));
    }
    out.extend(body(types, message, json)?);
    Ok(out)
}

pub(super) fn body(types: &Types, message: &Message, json: &str) -> Result<Vec<u8>, Mismatch> {
    let json = Json::parse(json).map_err(Mismatch)?;
    Encoder(types).message(message, &json).map_err(|fault| fault.of(types.short_name(message)))
}

/// A full name is preferred to a name without the package, which is preferred to the end of a name.
pub(super) fn choose<'a>(
    types: &'a Types,
    name: Option<&str>,
) -> Result<(&'a Message, Vec<usize>), String> {
    let Some(name) = name.map(|it| it.trim_start_matches('.')) else {
        let first = types.roots.first().ok_or("the schema has no message")?;
        return Ok((&types.messages[*first], vec![0]));
    };
    let (mut found, ending) = (Vec::new(), format!(".{name}"));
    let mut levels = vec![(&types.roots, Vec::new())];
    while let Some((level, outer)) = levels.pop() {
        for (index, message) in level.iter().map(|at| &types.messages[*at]).enumerate() {
            let indexes = [&outer[..], &[index]].concat();
            let fits = [
                message.name == name,
                types.short_name(message) == name,
                message.name.ends_with(&ending),
            ];
            let rank = fits.iter().position(|it| *it).filter(|_| !message.map_entry);
            found.extend(rank.map(|rank| (rank, message, indexes.clone())));
            levels.push((&message.nested, indexes));
        }
    }
    found.sort_by_key(|it| (it.0, &it.1.name));
    match &found[..] {
        [] => Err(format!("the schema has no message {name}")),
        [a, b, ..] if a.0 == b.0 => Err(format!("{name} can mean {} or {}", a.1.name, b.1.name)),
        [(_, message, indexes), ..] => Ok((message, indexes.clone())),
    }
}

impl Encoder<'_> {
    fn message(&self, message: &Message, json: &Json) -> Result<Vec<u8>, Fault> {
        let mut out = Vec::new();
        match (message.well_known, json) {
            (Some(WellKnown::Wrapper), _) => self.field(&mut out, &message.fields[0], json)?,
            (Some(WellKnown::Value), _) => {
                let at = match json {
                    Json::Null => 0,
                    Json::Number(_) => 1,
                    Json::String(_) => 2,
                    Json::Bool(_) => 3,
                    Json::Object(_) => 4,
                    Json::Array(_) => 5,
                };
                self.field(&mut out, &message.fields[at], json)?;
            }
            (Some(WellKnown::Any), Json::Object(members)) if !members.is_empty() => {
                let url = json.get(ANY_TYPE).and_then(Json::as_str).ok_or("it needs an @type")?;
                put_unless_zero(&mut out, 1, Value::Bytes(url.as_bytes()));
                put_unless_zero(&mut out, 2, Value::Bytes(&self.any(url, members)?));
            }
            (Some(WellKnown::FieldMask), Json::String(text)) => {
                for path in well_known::parse_mask(text) {
                    wire::put(&mut out, 1, Value::Bytes(path.as_bytes()));
                }
            }
            (Some(time @ (WellKnown::Timestamp | WellKnown::Duration)), Json::String(text)) => {
                let example =
                    if time == WellKnown::Duration { "1.5s" } else { "2020-01-31T12:00:00Z" };
                let parsed = time.parse_time(text);
                let (seconds, nanos) =
                    parsed.ok_or_else(|| expected(&format!("a time like {example}"), json))?;
                put_unless_zero(&mut out, 1, Value::Varint(seconds as u64));
                put_unless_zero(&mut out, 2, Value::Varint(nanos as u64));
            }
            (_, Json::Object(members)) => return self.members(message, members.iter().collect()),
            _ => return Err(expected("an object", json)),
        }
        Ok(out)
    }

    fn any(&self, url: &str, members: &[(String, Json)]) -> Result<Vec<u8>, Fault> {
        let members: Vec<_> = members.iter().filter(|it| it.0 != ANY_TYPE).collect();
        match (self.0.of_url(url), &members[..]) {
            (_, [(name, json)]) if name == ANY_BYTES => bytes(json),
            (Some(message), _) if message.well_known.is_none() => self.members(message, members),
            (Some(message), [(name, json)]) if name == ANY_VALUE => self.message(message, json),
            (Some(_), _) => Err(format!("it needs just {ANY_TYPE} and {ANY_VALUE}").into()),
            (None, _) => {
                Err(format!("the schema lacks the type {url:.200}: give {ANY_BYTES} in base64")
                    .into())
            }
        }
    }

    fn members(&self, message: &Message, members: Vec<&(String, Json)>) -> Result<Vec<u8>, Fault> {
        let (mut given, mut oneofs) = (BTreeMap::new(), BTreeMap::new());
        for (name, json) in members {
            let fault = |what: String| Fault::from(what).within(format_args!(".{name}"));
            let at =
                message.names.get(name).ok_or_else(|| fault("there is no such field".into()))?;
            let field = &message.fields[*at];
            if *json == Json::Null && !self.holds_null(field) {
                continue;
            }
            if given.insert(field.number, (field, json)).is_some() {
                return Err(fault("it is given under both of its names".into()));
            }
            if let Some(other) = field.oneof.and_then(|oneof| oneofs.insert(oneof, name)) {
                return Err(fault(format!("it shares a oneof with {other}, so give only one")));
            }
        }
        let mut required = message.required.iter().map(|at| &message.fields[*at]);
        if let Some(field) = required.find(|it| !given.contains_key(&it.number)) {
            return Err(Fault::missing(field));
        }
        let mut out = Vec::new();
        for (field, json) in given.into_values() {
            self.field(&mut out, field, json)
                .map_err(|it| it.within(format_args!(".{}", field.name)))?;
        }
        Ok(out)
    }

    /// In other fields, `null` means that the field is absent.
    fn holds_null(&self, field: &Field) -> bool {
        match field.kind {
            _ if field.count == Count::Repeated => false,
            Type::Message => self.0.messages[field.target].well_known == Some(WellKnown::Value),
            Type::Enum => self.0.enums[field.target].name == well_known::NULL,
            _ => false,
        }
    }

    fn field(&self, out: &mut Vec<u8>, field: &Field, json: &Json) -> Result<(), Fault> {
        let mut buffer = Vec::new();
        match (field.count, json) {
            (Count::Map, Json::Object(members)) => {
                for (key, json) in members {
                    let entry = self.entry(field, key, json);
                    let entry = entry.map_err(|it| it.within(format_args!("[{}]", quote(key))))?;
                    wire::put(out, field.number, Value::Bytes(&entry));
                }
            }
            (Count::Repeated, Json::Array(items)) => {
                let mut packed = Vec::new();
                for (at, json) in items.iter().enumerate() {
                    match self.single(field, json, &mut buffer) {
                        Ok(value) if field.packed => wire::put_value(&mut packed, value),
                        Ok(value) => wire::put(out, field.number, value),
                        Err(fault) => return Err(fault.within(format_args!("[{at}]"))),
                    }
                }
                put_unless_zero(out, field.number, Value::Bytes(&packed));
            }
            (Count::Map, _) => return Err(expected("an object", json)),
            (Count::Repeated, _) => return Err(expected("an array", json)),
            (Count::Implicit, _) => {
                put_unless_zero(out, field.number, self.single(field, json, &mut buffer)?)
            }
            _ => wire::put(out, field.number, self.single(field, json, &mut buffer)?),
        }
        Ok(())
    }

    fn entry(&self, map: &Field, key: &str, value: &Json) -> Result<Vec<u8>, Fault> {
        let (fields, mut out) = (self.0.entry(map), Vec::new());
        let key = match key.parse() {
            Ok(flag) if fields[0].kind == Type::Bool => Json::Bool(flag),
            _ => Json::String(key.to_owned()),
        };
        for (field, json) in fields.into_iter().zip([&key, value]) {
            wire::put(&mut out, field.number, self.single(field, json, &mut Vec::new())?);
        }
        Ok(out)
    }

    /// The value may borrow `buffer`.
    fn single<'a>(
        &self,
        field: &Field,
        json: &'a Json,
        buffer: &'a mut Vec<u8>,
    ) -> Result<Value<'a>, Fault> {
        let value = match (field.kind, json) {
            (Type::Message | Type::Group, _) => {
                *buffer = self.message(&self.0.messages[field.target], json)?;
                Some(if field.kind == Type::Group {
                    Value::Group(buffer)
                } else {
                    Value::Bytes(buffer)
                })
            }
            (Type::Bytes, _) => {
                *buffer = bytes(json)?;
                Some(Value::Bytes(buffer))
            }
            (Type::String, _) => json.as_str().map(|it| Value::Bytes(it.as_bytes())),
            (Type::Bool, Json::Bool(flag)) => Some(Value::Varint((*flag).into())),
            (Type::Enum, Json::Null) if self.0.enums[field.target].name == well_known::NULL => {
                Some(Value::Varint(0))
            }
            (Type::Enum, Json::String(name)) => {
                self.0.enums[field.target].numbers.get(name).map(|it| Value::Varint(*it as u64))
            }
            (kind, Json::Number(text) | Json::String(text)) => number(kind, text),
            _ => None,
        };
        value.ok_or_else(|| expected(&self.0.type_name(field), json))
    }
}

fn number(kind: Type, text: &str) -> Option<Value<'static>> {
    let float = || text.parse::<f64>().ok();
    // A number that is too large must not become infinite.
    let named = matches!(text, "NaN" | "Infinity" | "-Infinity");
    let exact = || float().filter(|it| it.fract() == 0.0 && it.abs() < EXACT_MAX);
    let integer = || text.parse::<i128>().ok().or_else(|| exact().map(|it| it as i128));
    Some(match kind {
        Type::Double => Value::Fixed64(float().filter(|it| named || it.is_finite())?.to_bits()),
        Type::Float => {
            Value::Fixed32(text.parse::<f32>().ok().filter(|it| named || it.is_finite())?.to_bits())
        }
        Type::Int32 | Type::Enum => Value::Varint(i32::try_from(integer()?).ok()? as u64),
        Type::Int64 => Value::Varint(i64::try_from(integer()?).ok()? as u64),
        Type::Uint32 => Value::Varint(u32::try_from(integer()?).ok()?.into()),
        Type::Uint64 => Value::Varint(integer()?.try_into().ok()?),
        Type::Sint32 => Value::Varint(wire::zigzag(i32::try_from(integer()?).ok()?.into())),
        Type::Sint64 => Value::Varint(wire::zigzag(integer()?.try_into().ok()?)),
        Type::Fixed32 => Value::Fixed32(integer()?.try_into().ok()?),
        Type::Fixed64 => Value::Fixed64(integer()?.try_into().ok()?),
        Type::Sfixed32 => Value::Fixed32(i32::try_from(integer()?).ok()? as u32),
        Type::Sfixed64 => Value::Fixed64(i64::try_from(integer()?).ok()? as u64),
        _ => return None,
    })
}

/// Accepts both alphabets of base64, with or without padding.
fn bytes(json: &Json) -> Result<Vec<u8>, Fault> {
    let text = json.as_str().map(|it| it.trim_end_matches('=').replace('-', "+").replace('_', "/"));
    let bytes = text.and_then(|it| BASE64_STANDARD_NO_PAD.decode(it).ok());
    bytes.ok_or_else(|| expected("bytes in base64", json))
}

fn put_unless_zero(out: &mut Vec<u8>, number: u32, value: Value<'_>) {
    if value.bits() != 0 || !value.bytes().is_empty() {
        wire::put(out, number, value);
    }
}

fn expected(what: &str, found: &Json) -> Fault {
    format!("expected {what}, found {:.60}", found.to_string()).into()
}
