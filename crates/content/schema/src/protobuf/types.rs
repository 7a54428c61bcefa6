//! The messages and enums of a file and its imports, as checks and data need them.
//!
//! A descriptor pool is several times larger, and each step through it changes a counter that all threads share.

use std::collections::BTreeMap;

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{EnumDescriptor, FileDescriptor, MessageDescriptor, Syntax};

use super::well_known::WellKnown;
use super::wire::Value;

pub(super) struct Types {
    pub(super) package: String,
    /// The file's own outermost messages.
    pub(super) roots: Vec<usize>,
    pub(super) messages: Vec<Message>,
    pub(super) enums: Vec<Enum>,
    /// Places in `messages` and `enums`, by full name.
    pub(super) message_names: BTreeMap<String, usize>,
    pub(super) enum_names: BTreeMap<String, usize>,
}

pub(super) struct Message {
    /// With the package.
    pub(super) name: String,
    /// In the author's order, followed by the extensions. The next four fields hold indexes into this list.
    pub(super) fields: Vec<Field>,
    pub(super) numbers: BTreeMap<u32, usize>,
    /// Both the names and the JSON names.
    pub(super) names: BTreeMap<String, usize>,
    pub(super) required: Vec<usize>,
    /// The fields that have a value even if a record lacks them.
    pub(super) implicit: Vec<usize>,
    pub(super) oneofs: Vec<String>,
    pub(super) nested: Vec<usize>,
    pub(super) map_entry: bool,
    pub(super) well_known: Option<WellKnown>,
}

pub(super) struct Field {
    /// An extension's is its full name in square brackets.
    pub(super) name: String,
    pub(super) number: u32,
    pub(super) kind: Type,
    /// The place of its message or enum.
    pub(super) target: usize,
    pub(super) count: Count,
    pub(super) packed: bool,
    pub(super) oneof: Option<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Count {
    /// Zero is not written.
    Implicit,
    Optional,
    Required,
    Repeated,
    Map,
}

pub(super) struct Enum {
    pub(super) name: String,
    /// Of several names for one number, the first.
    pub(super) names: BTreeMap<i32, String>,
    pub(super) numbers: BTreeMap<String, i32>,
}

impl Types {
    pub(super) fn new(file: &FileDescriptor) -> Self {
        let pool = file.parent_pool();
        let mut this = Self {
            package: file.package_name().to_owned(),
            roots: Vec::new(),
            messages: Vec::new(),
            enums: pool.all_enums().map(|it| Enum::new(&it)).collect(),
            message_names: pool.all_messages().map(|it| it.full_name().into()).zip(0..).collect(),
            enum_names: pool.all_enums().map(|it| it.full_name().into()).zip(0..).collect(),
        };
        this.roots = file.messages().map(|it| this.message_names[it.full_name()]).collect();
        this.messages = pool.all_messages().map(|it| this.message(&it)).collect();
        this
    }

    fn message(&self, message: &MessageDescriptor) -> Message {
        let mut declared: Vec<_> = message.fields().collect();
        declared.sort_by(|a, b| a.path().cmp(b.path()));
        let own = declared.iter().map(|it| {
            let field = self.field(it.field_descriptor_proto(), it.is_map(), it.parent_file());
            let implicit = field.count == Count::Optional && !it.supports_presence();
            Field { count: if implicit { Count::Implicit } else { field.count }, ..field }
        });
        let extensions = message.extensions().map(|it| Field {
            name: it.json_name().to_owned(),
            oneof: None,
            ..self.field(it.field_descriptor_proto(), false, it.parent_file())
        });
        let fields: Vec<_> = own.chain(extensions).collect();
        let places = |wanted: &[Count]| {
            (0..fields.len()).filter(|at| wanted.contains(&fields[*at].count)).collect::<Vec<_>>()
        };
        let mut implicit = places(&[Count::Implicit, Count::Repeated, Count::Map]);
        implicit.retain(|at| *at < declared.len());
        let json_names = declared.iter().map(|it| it.json_name().to_owned()).zip(0..);
        Message {
            name: message.full_name().to_owned(),
            numbers: fields.iter().map(|it| it.number).zip(0..).collect(),
            names: json_names.chain(fields.iter().map(|it| it.name.clone()).zip(0..)).collect(),
            required: places(&[Count::Required]),
            implicit,
            oneofs: message.oneofs().map(|it| it.name().to_owned()).collect(),
            nested: message.child_messages().map(|it| self.message_names[it.full_name()]).collect(),
            map_entry: message.is_map_entry(),
            well_known: WellKnown::of(message),
            fields,
        }
    }

    fn field(&self, field: &FieldDescriptorProto, map: bool, file: FileDescriptor) -> Field {
        let name = field.type_name().trim_start_matches('.');
        let (kind, target) = match (self.message_names.get(name), self.enum_names.get(name)) {
            (Some(at), _) => (field.r#type(), *at),
            (_, Some(at)) => (Type::Enum, *at),
            _ => (field.r#type(), 0),
        };
        let count = match field.label() {
            Label::Repeated if map && kind == Type::Message => Count::Map,
            Label::Repeated => Count::Repeated,
            Label::Required => Count::Required,
            Label::Optional => Count::Optional,
        };
        // The pool's own answer misses an option that came as text.
        let packed = field.options.as_ref().and_then(|it| it.packed);
        let packed = packed.unwrap_or_else(|| file.syntax() == Syntax::Proto3)
            && Value::zero(kind).is_number();
        let oneof = field.oneof_index.filter(|_| !field.proto3_optional()).map(|at| at as usize);
        let (name, number) = (field.name().to_owned(), field.number() as u32);
        Field { name, number, kind, target, count, packed, oneof }
    }

    /// The name of `message` as people say it: without the package, if that is the file's own.
    pub(super) fn short_name<'a>(&self, message: &'a Message) -> &'a str {
        let rest = message.name.strip_prefix(&self.package);
        rest.and_then(|it| it.strip_prefix('.')).unwrap_or(&message.name)
    }

    /// The message that an `Any` names. The URL is never opened.
    pub(super) fn of_url(&self, url: &str) -> Option<&Message> {
        self.message_names.get(url.rsplit('/').next()?).map(|at| &self.messages[*at])
    }

    /// The type of `field`, without its label.
    pub(super) fn type_name(&self, field: &Field) -> String {
        match field.kind {
            Type::Message if field.count == Count::Map => {
                let [key, value] = self.entry(field).map(|it| self.type_name(it));
                format!("map<{key}, {value}>")
            }
            Type::Message => self.messages[field.target].name.clone(),
            Type::Group => format!("group {}", self.messages[field.target].name),
            Type::Enum => self.enums[field.target].name.clone(),
            scalar => keyword(scalar),
        }
    }

    /// The key and the value of a map.
    pub(super) fn entry(&self, map: &Field) -> [&Field; 2] {
        [0, 1].map(|at| &self.messages[map.target].fields[at])
    }
}

impl Message {
    pub(super) fn numbered(&self, number: u32) -> Option<&Field> {
        self.numbers.get(&number).map(|at| &self.fields[*at])
    }
}

impl Field {
    pub(super) fn is_message(&self) -> bool {
        matches!(self.kind, Type::Message | Type::Group)
    }
}

impl Enum {
    fn new(it: &EnumDescriptor) -> Self {
        let values = || it.enum_descriptor_proto().value.iter();
        Self {
            name: it.full_name().to_owned(),
            names: values().rev().map(|it| (it.number(), it.name().to_owned())).collect(),
            numbers: values().map(|it| (it.name().to_owned(), it.number())).collect(),
        }
    }
}

/// As a .proto file spells a scalar type.
pub(super) fn keyword(scalar: Type) -> String {
    scalar.as_str_name().trim_start_matches("TYPE_").to_ascii_lowercase()
}

/// The JSON name of a field that does not set one.
pub(super) fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |mut all, word| {
        let mut letters = word.chars();
        all.extend(letters.next().map(|it| it.to_ascii_uppercase()));
        all + letters.as_str()
    })
}
