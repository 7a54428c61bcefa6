//! Checks a descriptor before it is linked.
//!
//! The linker trusts its input: it panics on some descriptors that no compiler writes, and searches some lists once for each field.
//! The printer writes names as they are, so each must be an identifier.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
};

use super::read::Reading;

pub(super) const NO_EDITIONS: &str = "editions are not supported: use proto2 or proto3";
/// The limit for imports, for extensions, for the ranges of one type, and for the fields of one oneof.
pub(super) const LIST_MAX: usize = 1000;
const ENUM_VALUES_MAX: usize = 10_000;
/// The linker copies a message's full name for each of its fields.
const FULL_NAME_BYTES_MAX: usize = 512;
/// The parser of text accepts no more.
const MESSAGE_DEPTH_MAX: usize = 31;

type Checked = Result<(), String>;

pub(super) fn check(file: &FileDescriptorProto, reading: Reading) -> Checked {
    match file.syntax() {
        "" | "proto2" | "proto3" => {}
        "editions" => return Err(NO_EDITIONS.to_owned()),
        other => return Err(format!("the syntax {other:?} is unknown")),
    }
    at_most(LIST_MAX, file.dependency.len(), "the file", "imports")?;
    let mut package = String::new();
    if !file.package().is_empty() {
        for part in file.package().split('.') {
            package = join(&package, part)?;
        }
    }
    for service in &file.service {
        let name = join(&package, service.name())?;
        service.method.iter().try_for_each(|it| join(&name, it.name()).map(drop))?;
    }
    file.extension.iter().try_for_each(|it| field(&package, it))?;
    file.enum_type.iter().try_for_each(|it| enumeration(&package, it, reading))?;
    file.message_type.iter().try_for_each(|it| message(&package, it, reading, 1))
}

/// Whether `file` is a copy of `descriptor.proto`, which says what options are.
pub(super) fn declares_options(file: &FileDescriptorProto) -> bool {
    let names_options = |scope: &str, it: &DescriptorProto| {
        scope == "google.protobuf" && it.name().ends_with("Options")
    };
    let mut open: Vec<_> =
        file.message_type.iter().map(|it| (file.package().to_owned(), it)).collect();
    while let Some((scope, message)) = open.pop() {
        if names_options(&scope, message) {
            return true;
        }
        // Messages can stand in for the parts of the package's name.
        if let Some(name) =
            join(&scope, message.name()).ok().filter(|it| "google.protobuf".starts_with(it))
        {
            open.extend(message.nested_type.iter().map(|it| (name.clone(), it)));
        }
    }
    false
}

fn message(scope: &str, message: &DescriptorProto, reading: Reading, depth: usize) -> Checked {
    let name = join(scope, message.name())?;
    at_most(MESSAGE_DEPTH_MAX, depth, "the file", "levels of messages")?;
    if is_map_entry(message) && !fits_map_entry(message) {
        return Err(format!("{name} is a map entry, and must have only a key and a value"));
    }
    let reserved = message.reserved_range.iter().map(|it| (it.start(), it.end()));
    let ranges = reserved.chain(message.extension_range.iter().map(|it| (it.start(), it.end())));
    disjoint(&name, ranges.map(|(start, end)| (start.into(), i64::from(end) - 1)))?;
    unreserved(&name, &message.reserved_name, message.field.iter().map(|it| it.name()), reading)?;
    let mut members = BTreeMap::new();
    for oneof in message.field.iter().filter_map(|it| it.oneof_index) {
        let count = members.entry(oneof).or_insert(0);
        *count += 1;
        at_most(LIST_MAX, *count, &name, "fields in a oneof")?;
    }
    message.oneof_decl.iter().try_for_each(|it| join(&name, it.name()).map(drop))?;
    message.field.iter().chain(&message.extension).try_for_each(|it| field(&name, it))?;
    message.enum_type.iter().try_for_each(|it| enumeration(&name, it, reading))?;
    message.nested_type.iter().try_for_each(|it| self::message(&name, it, reading, depth + 1))
}

pub(super) fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|it| it.map_entry()) || is_written_map_entry(message)
}

/// Java writes a map as a message with the option `map_entry`.
pub(super) fn is_written_map_entry(message: &DescriptorProto) -> bool {
    message.options.iter().flat_map(|it| &it.uninterpreted_option).any(|it| {
        it.identifier_value() == "true"
            && it.name.iter().all(|it| it.name_part == "map_entry" && !it.is_extension)
    })
}

fn fits_map_entry(entry: &DescriptorProto) -> bool {
    let [key, value] = &entry.field[..] else { return false };
    let plain =
        |it: &FieldDescriptorProto| it.label() == Label::Optional && it.r#type() != Type::Group;
    (key.name(), key.number(), value.name(), value.number()) == ("key", 1, "value", 2)
        && plain(key)
        && plain(value)
        && key.type_name().is_empty()
        && !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes)
        && entry.nested_type.len() + entry.enum_type.len() + entry.extension.len() == 0
}

fn field(scope: &str, field: &FieldDescriptorProto) -> Checked {
    let name = join(scope, field.name())?;
    if field.type_name().is_empty() && Type::try_from(field.r#type.unwrap_or(0)).is_err() {
        return Err(format!("{name} has no type"));
    }
    if field.r#type() == Type::Bytes {
        let escaped = field.default_value().replace(r"\\", "");
        let over_255 = |it: &[u8]| matches!(it, [b'\\', b'4'..=b'7', b'0'..=b'7', b'0'..=b'7']);
        if !escaped.is_ascii() || escaped.as_bytes().windows(4).any(over_255) {
            return Err(format!("the default of {name} has a bad escape"));
        }
    }
    Ok(())
}

fn enumeration(scope: &str, it: &EnumDescriptorProto, reading: Reading) -> Checked {
    let name = join(scope, it.name())?;
    at_most(ENUM_VALUES_MAX, it.value.len(), &name, "values")?;
    disjoint(&name, it.reserved_range.iter().map(|it| (it.start().into(), it.end().into())))?;
    unreserved(&name, &it.reserved_name, it.value.iter().map(|it| it.name()), reading)?;
    it.value.iter().try_for_each(|it| join(scope, it.name()).map(drop))
}

/// Ranges include both ends.
fn disjoint(owner: &str, ranges: impl Iterator<Item = (i64, i64)>) -> Checked {
    let mut ranges: Vec<_> = ranges.collect();
    at_most(LIST_MAX, ranges.len(), owner, "ranges")?;
    ranges.sort_unstable();
    if ranges.iter().any(|it| it.0 > it.1) || ranges.windows(2).any(|it| it[0].1 >= it[1].0) {
        return Err(format!("{owner} has ranges that are empty or overlap"));
    }
    Ok(())
}

fn unreserved<'a>(
    owner: &str,
    reserved: &[String],
    mut names: impl Iterator<Item = &'a str>,
    reading: Reading,
) -> Checked {
    let reserved: BTreeSet<_> = reserved.iter().map(String::as_str).collect();
    match names.find(|name| reading == Reading::Strict && reserved.contains(name)) {
        Some(name) => Err(format!("{owner} uses the reserved name {name:?}")),
        None => Ok(()),
    }
}

fn join(scope: &str, name: &str) -> Result<String, String> {
    let first = |it: char| it.is_ascii_alphabetic() || it == '_';
    if !name.starts_with(first) || !name.chars().all(|it| first(it) || it.is_ascii_digit()) {
        return Err(format!("{name:?} is not a valid name"));
    }
    let full = if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") };
    at_most(FULL_NAME_BYTES_MAX, full.len(), "a full name", "bytes")?;
    Ok(full)
}

pub(super) fn at_most(limit: usize, count: usize, owner: &str, unit: &str) -> Checked {
    if count > limit { Err(format!("{owner} has more than {limit} {unit}")) } else { Ok(()) }
}
