//! Writes the table from which `src/stubs/cost.rs` tells what a message will take in memory.

use std::collections::BTreeMap;

use protox::prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};

/// With it, a request has room for 262,144 items that are answered one by one.
const ANSWER_BYTES: usize = 384;

/// The place of each message in the table, by its full name.
pub(crate) fn places(pool: &DescriptorPool) -> BTreeMap<String, usize> {
    pool.all_messages().map(|message| message.full_name().to_owned()).zip(0..).collect()
}

/// For each message, its lists and the fields that lead to lists.
pub(crate) fn table(pool: &DescriptorPool) -> String {
    let places = places(pool);
    let entry = |field: FieldDescriptor| {
        let nested = field.kind().as_message().filter(|it| has_lists(it)).cloned();
        let nested = nested.map(|message| places[message.full_name()]);
        let item_bytes =
            if is_list(&field) { item_bytes(&field).max(answer_bytes(&field)) } else { 0 };
        let (tag, is_packable) = (field.number(), is_number(&field) && is_list(&field));
        (item_bytes > 0 || nested.is_some()).then(|| {
            format!(
                "Field {{ tag: {tag}, item_bytes: {item_bytes}, is_packable: {is_packable}, \
                 nested: {nested:?} }},"
            )
        })
    };
    let row = |message: MessageDescriptor| {
        format!("&[{}],\n", message.fields().filter_map(entry).collect::<String>())
    };
    format!("&[\n{}]", pool.all_messages().map(row).collect::<String>())
}

fn is_list(field: &FieldDescriptor) -> bool {
    field.is_list() || field.is_map()
}

fn is_number(field: &FieldDescriptor) -> bool {
    !matches!(field.kind(), Kind::Message(_) | Kind::String | Kind::Bytes)
}

/// A message that contained itself without a list in between would overflow the stack here, and so fail the build.
fn has_lists(message: &MessageDescriptor) -> bool {
    message.fields().any(|it| is_list(&it) || it.kind().as_message().is_some_and(has_lists))
}

/// The public services limit how many items a request has. Between nodes they do not, and each item gets a result of its own.
fn answer_bytes(field: &FieldDescriptor) -> usize {
    let request = field.parent_message();
    let services = field.parent_pool().services();
    let mut methods = services.flat_map(|service| service.methods().collect::<Vec<_>>());
    let is_answered = request.package_name().starts_with("thalweg.internal.")
        && field.kind().as_message().is_some()
        && methods.any(|method| method.input() == *request && has_lists(&method.output()));
    if is_answered { ANSWER_BYTES } else { 0 }
}

/// About the size of its Rust type, and not less.
fn item_bytes(field: &FieldDescriptor) -> usize {
    match field.kind() {
        Kind::Message(message) => message_bytes(&message).max(1),
        Kind::String => size_of::<String>(),
        Kind::Bytes => 4 * size_of::<usize>(),
        _ if field.supports_presence() => size_of::<Option<u64>>(),
        _ => size_of::<u64>(),
    }
}

fn message_bytes(message: &MessageDescriptor) -> usize {
    let bytes = |field: FieldDescriptor| {
        if is_list(&field) { size_of::<Vec<u8>>() } else { item_bytes(&field) }
    };
    let plain = message.fields().filter(|field| field.containing_oneof().is_none()).map(bytes);
    let choices = message.oneofs().filter_map(|oneof| oneof.fields().map(bytes).max());
    plain.chain(choices).sum()
}
