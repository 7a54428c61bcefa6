//! A record names its message by its index among its siblings. Clients disagree on whether a map's nested entry message takes an index.
//!
//! | client | counts a map |
//! |---|---|
//! | Python and Go | where their own file declares it. Go sends a text in which all maps come first, and reads by the registry's text. |
//! | JavaScript | never |
//! | Java | only where a text has a `message` for it: the text that it sends has one, and it reads by the registry's |
//!
//! Go cannot parse an entry that is written out. So the stored form of such a text has an empty *placeholder* for the entry, and declares the map
//! behind all messages. No text suits all clients, so a record of a message that follows a map is decoded only if its data leaves no doubt.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use prost_reflect::{DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage, Value};

use super::shape;
use super::types::{Message, Types};

/// The name of a placeholder is this and the name of its entry.
const PLACEHOLDER: &str = "PlaceOf";
/// The limit on candidate messages, each of which is tried on the record's data.
const MEANINGS_MAX: usize = 16;
pub(super) const CURE: &str = "declare it at the top level of the file";

pub(super) fn placeholder(entry: &MessageDescriptor) -> String {
    let name = entry.name();
    format!("message {PLACEHOLDER}{name} {{}} // Keeps the indexes of the messages below.\n")
}

/// Whether the text of `file` has a `message` for a map: its entry, or a placeholder.
pub(super) fn are_written_out(file: &FileDescriptorProto) -> bool {
    any(&file.message_type, &|it| shape::is_written_map_entry(it) || !placeholders(it).is_empty())
}

/// `bytes`, which encode `file`, with the entry of each placeholder in its place. `None` if there is no placeholder.
pub(super) fn without_placeholders(file: &FileDescriptorProto, bytes: &[u8]) -> Option<Vec<u8>> {
    if !any(&file.message_type, &|it| !placeholders(it).is_empty()) {
        return None;
    }
    // `prost`'s struct would lose the custom options.
    let mut dynamic = DynamicMessage::decode(file.descriptor(), bytes).ok()?;
    let messages = dynamic.get_field_by_name_mut("message_type")?.as_list_mut()?;
    file.message_type.iter().zip(messages).try_for_each(|(it, value)| fill(it, value))?;
    Some(dynamic.encode_to_vec())
}

fn fill(message: &DescriptorProto, value: &mut Value) -> Option<()> {
    let values = value.as_message_mut()?.get_field_by_name_mut("nested_type")?.as_list_mut()?;
    message.nested_type.iter().zip(&mut *values).try_for_each(|(it, value)| fill(it, value))?;
    let placeholders = placeholders(message);
    placeholders.iter().for_each(|(entry, placeholder)| values.swap(*entry, *placeholder));
    let mut places = 0..;
    values.retain(|_| places.next().is_some_and(|at| !placeholders.contains_key(&at)));
    Some(())
}

fn any(messages: &[DescriptorProto], test: &dyn Fn(&DescriptorProto) -> bool) -> bool {
    messages.iter().any(|it| test(it) || any(&it.nested_type, test))
}

/// The place of each placeholder in `outer`, by the place of its entry.
fn placeholders(outer: &DescriptorProto) -> BTreeMap<usize, usize> {
    let nested = || outer.nested_type.iter().zip(0..);
    let empty =
        nested().filter(|(it, _)| it.field.len() + it.nested_type.len() + it.enum_type.len() == 0);
    let mut named: BTreeMap<_, usize> =
        empty.filter_map(|(it, at)| Some((it.name().strip_prefix(PLACEHOLDER)?, at))).collect();
    let entries = nested().filter(|(it, _)| shape::is_map_entry(it));
    entries.filter_map(|(it, at)| Some((at, named.remove(it.name())?))).collect()
}

/// The messages whose place depends on whether maps count.
pub(super) fn disputed(file: &FileDescriptor) -> Vec<MessageDescriptor> {
    let mut found = Vec::new();
    let mut open: Vec<_> = file.messages().map(|it| (it, false)).collect();
    while let Some((message, is_disputed)) = open.pop() {
        let mut follows_map = is_disputed;
        for nested in message.child_messages() {
            follows_map |= nested.is_map_entry();
            open.extend((!nested.is_map_entry()).then_some((nested, follows_map)));
        }
        found.extend(is_disputed.then_some(message));
    }
    found
}

/// Refuses a disputed message that can only be meant for records, because nothing in the file uses it.
pub(super) fn check(file: &FileDescriptor, types: &Types) -> Result<(), String> {
    let disputed = disputed(file);
    if disputed.is_empty() {
        return Ok(());
    }
    let fields = types.messages.iter().flat_map(|it| &it.fields);
    let mut used: BTreeSet<_> = fields
        .filter(|it| it.is_message())
        .map(|it| types.messages[it.target].name.clone())
        .collect();
    for service in file.services() {
        let sides = service.methods().flat_map(|it| [it.input(), it.output()]);
        used.extend(sides.map(|it| it.full_name().to_owned()));
    }
    let is_namespace = |it: &MessageDescriptor| {
        it.fields().len() == 0 && it.child_messages().len() + it.child_enums().len() > 0
    };
    match disputed.iter().rev().find(|it| !used.contains(it.full_name()) && !is_namespace(it)) {
        Some(message) => Err(refusal(message.full_name())),
        None => Ok(()),
    }
}

pub(super) fn refusal(message: &str) -> String {
    format!(
        "{message} is nested behind a map, so clients number it differently and would read its records as another message; {CURE}"
    )
}

/// Whether a map has a place before the message at `indexes`, or before one that holds it.
pub(super) fn follows_map(types: &Types, indexes: &[usize]) -> bool {
    let mut level = &types.roots;
    indexes.iter().any(|index| {
        let before = &level[..*index];
        level = &types.messages[level[*index]].nested;
        before.iter().any(|at| types.messages[*at].map_entry)
    })
}

/// The messages that `indexes` can stand for, depending on the client.
pub(super) fn meanings<'a>(types: &'a Types, indexes: &[i64]) -> Result<Vec<&'a Message>, String> {
    let (mut levels, mut found) = (vec![&types.roots], Vec::new());
    for index in indexes {
        found = levels.iter().flat_map(|level| at(types, level, *index)).collect();
        if found.len() > MEANINGS_MAX {
            return Err(format!(
                "clients number messages behind a map differently, so the indexes {indexes:?} can mean many; {CURE}"
            ));
        }
        levels = found.iter().map(|it| &it.nested).collect();
    }
    Ok(found)
}

/// A client counts any number of the maps that come before a message.
fn at<'a>(types: &'a Types, level: &'a [usize], index: i64) -> impl Iterator<Item = &'a Message> {
    let with_maps = (0..).zip(level.iter().map(|at| &types.messages[*at]));
    let without_maps = (0..=index).zip(with_maps.filter(|(_, it)| !it.map_entry));
    without_maps.filter(move |(_, (place, _))| index <= *place).map(|(_, (_, message))| message)
}
