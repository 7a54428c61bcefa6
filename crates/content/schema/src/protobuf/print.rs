//! Prints a linked file as .proto text. Stored fingerprints depend on every byte of this.
//!
//! Records name their message by its index among its siblings, and maps and groups each take an index. So no form reorders messages.

use std::cell::OnceCell;
use std::collections::{BTreeMap, VecDeque};

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor,
    ReflectMessage, ServiceDescriptor, Syntax, Value,
};

use super::link::Linked;
use super::options::{self, quote};
use super::places;
use super::types::{camel_case, keyword};
use crate::Form;

const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

type Printed<T = String> = Result<T, String>;

struct Printer<'a> {
    linked: &'a Linked,
    form: Form,
    /// Only a [`spelling`] has it.
    loss: Option<Loss>,
    /// The whole descriptor. Only it has the options of extension ranges.
    dynamic: OnceCell<Option<DynamicMessage>>,
}

/// What Confluent's registry does not keep of a file.
#[derive(Clone, Copy, Default)]
pub(super) struct Loss {
    /// The registry drops the custom options of a descriptor, except for Confluent's own.
    pub(super) custom_options: bool,
    /// Its `normalize` sorts also the first value of an enum and aliases, and rounds a default to three decimals.
    pub(super) by_normalizing: bool,
}

/// A field, a oneof or an `extend`.
#[derive(Default)]
struct Statement {
    text: String,
    /// The full names of the map entries and groups that it declares.
    declares: Vec<String>,
}

pub(super) fn file(linked: &Linked, form: Form) -> Printed {
    whole(linked, form, None)
}

/// For comparing. It hides the places of oneofs and maps, which Confluent's registry changes.
pub(super) fn spelling(linked: &Linked, form: Form, loss: Loss) -> Printed {
    let by_normalizing = loss.by_normalizing && form == Form::Normalized;
    whole(linked, form, Some(Loss { by_normalizing, ..loss }))
}

fn whole(linked: &Linked, form: Form, loss: Option<Loss>) -> Printed {
    let printer = Printer { linked, form, loss, dynamic: OnceCell::new() };
    let file = &linked.file;
    let mut head = format!("syntax = \"proto{}\";\n", if printer.proto3() { 3 } else { 2 });
    if !file.package_name().is_empty() {
        head += &format!("package {};\n", file.package_name());
    }
    let mut imports = linked.imports.clone();
    printer.sort(Form::Identity, &mut imports, Clone::clone);
    let imports = imports.iter().map(|it| {
        let kind = if it.public {
            "public "
        } else if it.weak {
            "weak "
        } else {
            ""
        };
        format!("import {kind}{};\n", quote(&it.name))
    });
    let mut parts = vec![head, imports.collect(), printer.option_lines(&file.options())?];
    let extensions = printer.extensions(file.package_name(), file.extensions().collect())?;
    parts.extend(printer.interleave(VecDeque::new(), extensions, file.messages())?);
    parts.extend(printer.enums(file.enums().collect())?);
    let mut services: Vec<_> = file.services().collect();
    printer.sort(Form::Identity, &mut services, |it| it.name().to_owned());
    for service in &services {
        parts.push(printer.service(service)?);
    }
    parts.retain(|it| !it.is_empty());
    Ok(parts.join("\n"))
}

impl Printer<'_> {
    fn message(&self, message: &MessageDescriptor) -> Printed {
        let proto = message.descriptor_proto();
        let mut body = self.option_lines(&message.options())?;
        let ranges = proto.reserved_range.iter().map(|it| (it.start(), it.end() - 1));
        body += &self.reserved(ranges.collect(), &proto.reserved_name, FIELD_NUMBER_MAX);
        let mut ranges: Vec<_> = proto.extension_range.iter().enumerate().collect();
        self.sort(Form::Normalized, &mut ranges, |it| it.1.start());
        for (at, it) in ranges {
            let options = it.options.as_ref().and_then(|_| self.range_options(message, at));
            let options = options.map_or(Ok(Vec::new()), |it| self.options(&it))?;
            let range = range((it.start(), it.end() - 1), FIELD_NUMBER_MAX);
            body += &format!("extensions {range}{};\n", brackets(&options));
        }
        let fields = self.fields(message)?;
        let extensions =
            self.extensions(message.full_name(), message.child_extensions().collect())?;
        body.extend(self.interleave(fields, extensions, message.child_messages())?);
        body.extend(self.enums(message.child_enums().collect())?);
        Ok(block(&body))
    }

    fn nested(&self, message: &MessageDescriptor) -> Printed {
        Ok(format!("message {} {}", message.name(), self.message(message)?))
    }

    /// Prints fields as early as possible, such that each message keeps its place. One map can take the place of another.
    fn interleave(
        &self,
        fields: VecDeque<Statement>,
        extensions: VecDeque<Statement>,
        messages: impl Iterator<Item = MessageDescriptor>,
    ) -> Printed<Vec<String>> {
        let mut queues = [fields, extensions];
        let mut owners = BTreeMap::new();
        for (owner, queue) in queues.iter().enumerate() {
            owners.extend(queue.iter().flat_map(|it| &it.declares).map(|it| (it.clone(), owner)));
        }
        let mut messages: Vec<_> = messages.collect();
        let is_declared = |it: &MessageDescriptor| owners.contains_key(it.full_name());
        let mut out = Vec::new();
        if messages.iter().all(|it| it.is_map_entry() || !is_declared(it)) {
            let last = messages.iter().rposition(|it| !is_declared(it)).unwrap_or(0);
            let holds_places = self.form == Form::Stored
                && self.linked.counts_maps
                && messages[..last].iter().any(is_declared);
            // All messages come first, so that the maps take no place before them.
            if holds_places || self.loss.is_some() {
                for (at, message) in messages.drain(..).enumerate() {
                    if !is_declared(&message) {
                        out.push(self.nested(&message)?);
                    } else if holds_places && at < last {
                        out.push(places::placeholder(&message));
                    }
                }
            }
        }
        // A oneof can declare several groups at once.
        let mut declared = 0;
        for message in messages {
            while queues[0].front().is_some_and(|it| it.declares.is_empty()) {
                out.extend(queues[0].pop_front().map(|it| it.text));
            }
            let Some(owner) = owners.get(message.full_name()) else {
                out.push(self.nested(&message)?);
                continue;
            };
            while declared == 0 {
                let next = queues[*owner].pop_front().ok_or("the groups are out of order")?;
                declared = next.declares.len();
                out.push(next.text);
            }
            declared -= 1;
        }
        out.extend(queues.into_iter().flatten().map(|it| it.text));
        Ok(out)
    }

    fn fields(&self, message: &MessageDescriptor) -> Printed<VecDeque<Statement>> {
        let mut fields: Vec<_> = message.fields().collect();
        fields.sort_by(|a, b| a.path().cmp(b.path()));
        if !fields.iter().any(FieldDescriptor::is_group) {
            self.sort(Form::Normalized, &mut fields, FieldDescriptor::number);
            if self.loss.is_some() {
                let is_in_oneof =
                    |it: &FieldDescriptorProto| it.oneof_index.is_some() && !it.proto3_optional();
                fields.sort_by_key(|it| is_in_oneof(it.field_descriptor_proto()));
            }
        }
        let mut statements = VecDeque::new();
        let mut oneofs = BTreeMap::new();
        for field in &fields {
            let proto = field.field_descriptor_proto();
            let mut options = Vec::new();
            if field.json_name() != camel_case(field.name()) {
                options.push(format!("json_name = {}", quote(field.json_name())));
            }
            options.extend(
                self.default(proto, &field.kind(), || Value::default_value_for_field(field))?,
            );
            options.extend(self.options(&field.options())?);
            let printed = self.field(message.full_name(), proto, &field.kind(), &options)?;
            let Some(oneof) = field.containing_oneof().filter(|_| !proto.proto3_optional()) else {
                statements.push_back(printed);
                continue;
            };
            let (at, _) = oneofs.entry(proto.oneof_index).or_insert_with(|| {
                statements.push_back(Statement::default());
                (statements.len() - 1, oneof)
            });
            statements[*at].text += &printed.text;
            statements[*at].declares.extend(printed.declares);
        }
        for (at, oneof) in oneofs.into_values() {
            let body = self.option_lines(&oneof.options())? + &statements[at].text;
            statements[at].text = format!("oneof {} {}", oneof.name(), block(&body));
        }
        Ok(statements)
    }

    fn extensions(
        &self,
        scope: &str,
        mut all: Vec<ExtensionDescriptor>,
    ) -> Printed<VecDeque<Statement>> {
        if !all.iter().any(ExtensionDescriptor::is_group) {
            let key = |it: &ExtensionDescriptor| {
                (it.containing_message().full_name().to_owned(), it.number())
            };
            self.sort(Form::Identity, &mut all, key);
        }
        let print = |it: &ExtensionDescriptor| {
            let (proto, kind) = (it.field_descriptor_proto(), it.kind());
            let default = self.default(proto, &kind, || Value::default_value_for_extension(it))?;
            let options: Vec<_> = default.into_iter().chain(self.options(&it.options())?).collect();
            let Statement { text, declares } = self.field(scope, proto, &kind, &options)?;
            let text = format!("extend .{} {}", it.containing_message().full_name(), block(&text));
            Ok(Statement { text, declares })
        };
        all.iter().map(print).collect()
    }

    fn field(
        &self,
        scope: &str,
        field: &FieldDescriptorProto,
        kind: &Kind,
        options: &[String],
    ) -> Printed<Statement> {
        let name = field.name();
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if field.proto3_optional() => "optional ",
            Label::Optional if self.proto3() || field.oneof_index.is_some() => "",
            Label::Optional => "optional ",
        };
        let tail = format!("= {}{}", field.number(), brackets(options));
        let sibling = kind.as_message().filter(|it| {
            it.parent_file() == self.linked.file
                && it.full_name().rsplit_once('.').map_or("", |it| it.0) == scope
        });
        let text = match sibling {
            Some(group)
                if field.r#type() == Type::Group && group.name().to_ascii_lowercase() == name =>
            {
                format!("{label}group {} {tail} {}", group.name(), self.message(group)?)
            }
            _ if field.r#type() == Type::Group => {
                return Err(format!("the group {name} must have a message of its name beside it"));
            }
            Some(entry)
                if entry.is_map_entry()
                    && field.label() == Label::Repeated
                    && entry.name() == camel_case(&format!("_{name}")) + "Entry" =>
            {
                let types: Vec<_> = entry.descriptor_proto().field.iter().map(type_name).collect();
                format!("map<{}> {name} {tail};\n", types.join(", "))
            }
            _ => {
                let text = format!("{label}{} {name} {tail};\n", type_name(field));
                return Ok(Statement { text, declares: Vec::new() });
            }
        };
        Ok(Statement {
            text,
            declares: sibling.iter().map(|it| it.full_name().to_owned()).collect(),
        })
    }

    fn default(
        &self,
        field: &FieldDescriptorProto,
        kind: &Kind,
        value: impl Fn() -> Value,
    ) -> Printed<Option<String>> {
        let text = match (&field.default_value, kind) {
            (None, _) => return Ok(None),
            (Some(name), Kind::Enum(_)) => name.clone(),
            _ => {
                let value = match (value(), self.loses().by_normalizing) {
                    (Value::F32(it), true) => Value::F32(format!("{it:.3}").parse().unwrap_or(it)),
                    (Value::F64(it), true) => Value::F64(format!("{it:.3}").parse().unwrap_or(it)),
                    (value, _) => value,
                };
                options::items(&self.linked.types, kind, &value)?.concat()
            }
        };
        Ok(Some(format!("default = {text}")))
    }

    fn enums(&self, mut all: Vec<EnumDescriptor>) -> Printed<Vec<String>> {
        self.sort(Form::Identity, &mut all, |it| it.name().to_owned());
        let print = |it: &EnumDescriptor| {
            let proto = it.enum_descriptor_proto();
            let mut body = self.option_lines(&it.options())?;
            let ranges = proto.reserved_range.iter().map(|it| (it.start(), it.end()));
            body += &self.reserved(ranges.collect(), &proto.reserved_name, i32::MAX);
            let mut values: Vec<_> = it.values().collect();
            values.sort_by(|a, b| a.path().cmp(b.path()));
            // The first value is the default, and the first of several names is the one in JSON.
            self.sort(Form::Normalized, values.get_mut(1..).unwrap_or_default(), |it| it.number());
            if self.loses().by_normalizing {
                values.sort_by(|a, b| (a.number(), a.name()).cmp(&(b.number(), b.name())));
            }
            for value in values {
                let options = brackets(&self.options(&value.options())?);
                body += &format!("{} = {}{options};\n", value.name(), value.number());
            }
            Ok(format!("enum {} {}", it.name(), block(&body)))
        };
        all.iter().map(print).collect()
    }

    fn service(&self, service: &ServiceDescriptor) -> Printed {
        let mut body = self.option_lines(&service.options())?;
        let mut methods: Vec<_> = service.methods().collect();
        self.sort(Form::Normalized, &mut methods, |it| it.name().to_owned());
        for method in methods {
            let side = |stream, it: MessageDescriptor| {
                format!("({}.{})", if stream { "stream " } else { "" }, it.full_name())
            };
            let input = side(method.is_client_streaming(), method.input());
            let output = side(method.is_server_streaming(), method.output());
            let options = self.option_lines(&method.options())?;
            let end =
                if options.is_empty() { ";\n".into() } else { format!(" {}", block(&options)) };
            body += &format!("rpc {}{input} returns {output}{end}", method.name());
        }
        Ok(format!("service {} {}", service.name(), block(&body)))
    }

    /// Ranges include both ends.
    fn reserved(&self, mut ranges: Vec<(i32, i32)>, names: &[String], max: i32) -> String {
        let mut names: Vec<_> = names.iter().map(|it| quote(it)).collect();
        if self.form == Form::Normalized {
            names.sort_unstable();
            ranges.sort_unstable();
            ranges.dedup_by(|next, last| {
                let touches = last.1 + 1 == next.0;
                last.1 = if touches { next.1 } else { last.1 };
                touches
            });
        }
        let lists = [ranges.into_iter().map(|it| range(it, max)).collect(), names];
        let lists = lists.iter().filter(|it| !it.is_empty());
        lists.map(|it| format!("reserved {};\n", it.join(", "))).collect()
    }

    fn range_options(&self, message: &MessageDescriptor, at: usize) -> Option<DynamicMessage> {
        let file = self.dynamic.get_or_init(|| {
            let file = &self.linked.file;
            let global = file.file_descriptor_proto().descriptor();
            let layout = file.parent_pool().get_message_by_name(global.full_name());
            DynamicMessage::decode(layout.unwrap_or(global), &file.encode_to_vec()[..]).ok()
        });
        let mut part = file.as_ref()?;
        // A path is pairs of a field's number and a place in its list. Field 5 has the ranges.
        for step in message.path().chunks(2).chain([&[5, at as i32][..]]) {
            let (_, list) = part.fields().find(|it| it.0.number() as i32 == step[0])?;
            part = list.as_list()?.get(step[1] as usize)?.as_message()?;
        }
        part.get_field_by_name("options")?.as_message().cloned()
    }

    fn options(&self, options: &DynamicMessage) -> Printed<Vec<String>> {
        let mut all = options::list(&self.linked.types, options)?;
        if self.loses().custom_options {
            all.retain(|it| !it.starts_with('(') || it.starts_with("(.confluent."));
        }
        Ok(all)
    }

    fn loses(&self) -> Loss {
        self.loss.unwrap_or_default()
    }

    fn option_lines(&self, options: &DynamicMessage) -> Printed {
        Ok(self.options(options)?.iter().map(|it| format!("option {it};\n")).collect())
    }

    /// Sorts in the form `from`, and in `Normalized`. Equal items keep their order.
    fn sort<T, K: Ord>(&self, from: Form, items: &mut [T], key: impl Fn(&T) -> K) {
        if self.form == from || self.form == Form::Normalized {
            items.sort_by_cached_key(key);
        }
    }

    fn proto3(&self) -> bool {
        self.linked.file.syntax() == Syntax::Proto3
    }
}

/// A named type has its full name after a dot, which no other name can hide.
fn type_name(field: &FieldDescriptorProto) -> String {
    match field.type_name() {
        "" => keyword(field.r#type()),
        name => name.to_owned(),
    }
}

fn range((first, last): (i32, i32), max: i32) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last == max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}

fn brackets(options: &[String]) -> String {
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}

fn block(body: &str) -> String {
    if body.is_empty() {
        return "{}\n".to_owned();
    }
    body.lines().fold("{\n".to_owned(), |all, line| all + "  " + line + "\n") + "}\n"
}
