//! Prints options and other values. Stored fingerprints depend on every byte of this.

use std::fmt::Write;

use prost_reflect::{DynamicMessage, Kind, ReflectMessage, Value};

use super::types::Types;

/// `name = value` for each option, in the order of their numbers.
pub(super) fn list(types: &Types, options: &DynamicMessage) -> Result<Vec<String>, String> {
    members(types, options, " =", |name| format!("(.{name})"))
}

fn members(
    types: &Types,
    message: &DynamicMessage,
    sign: &str,
    extension: fn(&str) -> String,
) -> Result<Vec<String>, String> {
    if let Some(unknown) = message.unknown_fields().next() {
        let (number, owner) = (unknown.number(), message.descriptor());
        return Err(format!("no import declares the option {number} of {}", owner.full_name()));
    }
    let fields = message.fields().map(|(field, value)| {
        let name = match field.kind() {
            Kind::Message(group) if field.is_group() => group.name().to_owned(),
            _ => field.name().to_owned(),
        };
        (field.number(), name, field.kind(), value)
    });
    let extensions = message.extensions();
    let extensions =
        extensions.map(|(it, value)| (it.number(), extension(it.full_name()), it.kind(), value));
    let mut all: Vec<_> = fields.chain(extensions).collect();
    all.sort_by_key(|it| it.0);
    let mut members = Vec::new();
    for (_, name, kind, value) in all {
        let values = items(types, &kind, value)?;
        members.extend(values.iter().map(|value| format!("{name}{sign} {value}")));
    }
    Ok(members)
}

/// One for each item of a list or a map, else one.
pub(super) fn items(types: &Types, kind: &Kind, value: &Value) -> Result<Vec<String>, String> {
    let one = |kind: &Kind, value: &Value| Ok::<_, String>(items(types, kind, value)?.concat());
    Ok(vec![match value {
        Value::List(list) => return list.iter().map(|it| one(kind, it)).collect(),
        Value::Map(map) => {
            let entry = kind.as_message().ok_or("a map has no entry type")?;
            let value_kind = entry.map_entry_value_field().kind();
            let mut pairs: Vec<_> = map.iter().collect();
            pairs.sort_by_key(|it| it.0);
            let pairs = pairs.into_iter().map(|(key, value)| {
                let (key, value) = (one(kind, &key.clone().into())?, one(&value_kind, value)?);
                Ok(format!("{{ key: {key}, value: {value} }}"))
            });
            return pairs.collect();
        }
        Value::Message(message) => match members(types, message, ":", |it| format!("[{it}]"))? {
            members if members.is_empty() => "{}".to_owned(),
            members => format!("{{ {} }}", members.join(", ")),
        },
        Value::EnumNumber(number) => {
            let at = kind.as_enum().and_then(|it| types.enum_names.get(it.full_name()));
            let ours = at.and_then(|at| types.enums[*at].names.get(number).cloned());
            // The enums of standard options need no import.
            let standard = || Some(kind.as_enum()?.get_value(*number)?.name().to_owned());
            ours.or_else(standard).unwrap_or_else(|| number.to_string())
        }
        Value::Bool(it) => it.to_string(),
        Value::I32(it) => it.to_string(),
        Value::I64(it) => it.to_string(),
        Value::U32(it) => it.to_string(),
        Value::U64(it) => it.to_string(),
        Value::F32(it) => format!("{it:?}").to_ascii_lowercase(),
        Value::F64(it) => format!("{it:?}").to_ascii_lowercase(),
        Value::String(text) => quote(text),
        Value::Bytes(bytes) => literal(bytes.iter().map(|it| char::from(*it))),
    }])
}

pub(super) fn quote(text: &str) -> String {
    escape(text.chars(), |it| it.is_ascii_control())
}

/// Each character stands for one byte.
fn literal(bytes: impl Iterator<Item = char>) -> String {
    escape(bytes, |it| it.is_ascii_control() || !it.is_ascii())
}

fn escape(text: impl Iterator<Item = char>, in_octal: fn(char) -> bool) -> String {
    let mut out = String::from('"');
    for it in text {
        match it {
            '"' | '\\' => out.extend(['\\', it]),
            '\n' => out.push_str("\\n"),
            // Writing to a `String` cannot fail.
            _ if in_octal(it) => drop(write!(out, "\\{:03o}", u32::from(it))),
            _ => out.push(it),
        }
    }
    out + "\""
}
