//! Finds the parts of a writer's data that a reader cannot read.
//!
//! Messages are matched by full name, fields by number. A rule's name says how the reader differs from the writer, whichever of them is new.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost_reflect::prost_types::field_descriptor_proto::Type;

use super::types::{Count, Field, Message, Types};
use super::wire::Value;
use crate::limits::{Budget, Exhausted, FAULTS_MAX};
use crate::{Incompatibility, New};

struct Check<'a> {
    reader: &'a Types,
    writer: &'a Types,
    new: New,
    /// Places of a reader's and a writer's message. Each pair is compared once, so recursive types end.
    seen: BTreeSet<(usize, usize)>,
    waiting: VecDeque<(usize, usize)>,
    faults: Vec<Incompatibility>,
}

pub(super) fn cannot_read(
    reader: &Types,
    writer: &Types,
    new: New,
    budget: &mut Budget,
) -> Result<Vec<Incompatibility>, Exhausted> {
    let (seen, waiting, faults) = Default::default();
    let mut check = Check { reader, writer, new, seen, waiting, faults };
    if reader.package != writer.package {
        let (new, old) = check.new_and_old(&reader.package, &writer.package);
        let fault =
            format!("the package is {new:?} in the new schema and {old:?} in the old schema");
        check.report(String::new(), "PACKAGE_CHANGED", fault, "keep the old package");
        return Ok(check.faults);
    }
    budget.spend(writer.messages.len())?;
    check.declared(&writer.roots);
    while let Some((read, written)) = check.waiting.pop_front()
        && check.faults.len() < FAULTS_MAX
    {
        let (read, written) = (&reader.messages[read], &writer.messages[written]);
        budget.spend(1 + read.fields.len() + written.fields.len())?;
        check.fields(read, written);
        check.oneofs(read, written);
    }
    Ok(check.faults)
}

impl Check<'_> {
    /// A record can hold any message that the writer's own file declares.
    fn declared(&mut self, level: &[usize]) {
        for &at in level {
            let written = &self.writer.messages[at];
            match self.reader.message_names.get(&written.name) {
                _ if written.map_entry => {}
                Some(&read) => {
                    self.follow(read, at);
                    self.declared(&written.nested);
                }
                None => {
                    let (fault, cure) = self.pick(
                        ("the new schema lacks this message", "keep the message"),
                        ("the old schema lacks this message", "declare it in an imported file"),
                    );
                    let path = self.writer.short_name(written).to_owned();
                    self.report(path, "MESSAGE_REMOVED", fault, cure);
                }
            }
        }
    }

    fn follow(&mut self, read: usize, written: usize) {
        if self.seen.insert((read, written)) {
            self.waiting.push_back((read, written));
        }
    }

    fn fields(&mut self, reader: &Message, writer: &Message) {
        for read in &reader.fields {
            let written = writer.numbered(read.number);
            if let Some(written) = written {
                self.field(reader, read, written);
            }
            if read.count == Count::Required && written.is_none_or(|it| it.count != Count::Required)
            {
                let (fault, cure) = self.pick(
                    ("only the new schema requires this field", "make it optional"),
                    ("only the old schema requires this field", "keep it as a required field"),
                );
                self.report(self.path(reader, &read.name), "REQUIRED_FIELD_ADDED", fault, cure);
            }
        }
        let oneofs: BTreeSet<_> =
            reader.fields.iter().filter_map(|it| it.oneof).map(|at| &reader.oneofs[at]).collect();
        for written in writer.fields.iter().filter(|it| reader.numbered(it.number).is_none()) {
            let (rule, what, cure) = match written.oneof {
                Some(at) if oneofs.contains(&writer.oneofs[at]) => {
                    ("ONEOF_FIELD_REMOVED", "member of a oneof", "add it outside the oneof")
                }
                _ if written.count == Count::Required => {
                    ("REQUIRED_FIELD_REMOVED", "required field", "make it optional")
                }
                _ => continue,
            };
            let (side, cure) = self.pick(("new", "keep the field"), ("old", cure));
            let fault = format!("the {side} schema lacks this {what}");
            self.report(self.path(writer, &written.name), rule, fault, cure);
        }
    }

    fn field(&mut self, owner: &Message, read: &Field, written: &Field) {
        let Some(rule) = self.changed_type(read, written) else { return };
        let describe = |types: &Types, field: &Field| {
            let label = if field.count == Count::Repeated { "repeated " } else { "" };
            format!("{label}{}", types.type_name(field))
        };
        let (new, old) =
            self.new_and_old(describe(self.reader, read), describe(self.writer, written));
        let number = read.number;
        let fault =
            format!("field {number} is {new} in the new schema and {old} in the old schema");
        let cure = format!("keep it as {old}, and add a field with a new number");
        self.report(self.path(owner, &self.pick(read, written).name), rule, fault, &cure);
    }

    /// The rule that the two types break, if any.
    fn changed_type(&mut self, read: &Field, written: &Field) -> Option<&'static str> {
        let kind = |it: &Field| {
            (
                it.count == Count::Map,
                matches!(it.kind, Type::Message | Type::Group).then_some(it.kind),
            )
        };
        match kind(read) {
            ours if ours != kind(written) => Some("FIELD_KIND_CHANGED"),
            (true, _) => {
                let mut pairs = self.reader.entry(read).into_iter().zip(self.writer.entry(written));
                pairs.find_map(|(read, written)| self.changed_type(read, written))
            }
            (_, Some(_)) => {
                if self.reader.messages[read.target].name
                    != self.writer.messages[written.target].name
                {
                    return Some("FIELD_NAMED_TYPE_CHANGED");
                }
                self.follow(read.target, written.target);
                None
            }
            _ if family(read.kind) != family(written.kind) => Some("FIELD_SCALAR_KIND_CHANGED"),
            // A list of numbers may be packed, and then a reader of one number skips it.
            _ => (written.count == Count::Repeated
                && read.count != Count::Repeated
                && Value::zero(read.kind).is_number())
            .then_some("FIELD_NUMERIC_LABEL_CHANGED"),
        }
    }

    /// A reader keeps one member of a oneof, so the writer must not be able to set two.
    fn oneofs(&mut self, reader: &Message, writer: &Message) {
        let mut members: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for read in &reader.fields {
            if let (Some(oneof), Some(written)) = (read.oneof, writer.numbered(read.number)) {
                members.entry(oneof).or_default().push(written);
            }
        }
        for (oneof, written) in members {
            let first = written[0];
            let apart =
                written[1..].iter().find(|it| it.oneof.is_none() || it.oneof != first.oneof);
            let Some(other) = apart else { continue };
            let rule = if written.iter().any(|it| it.oneof.is_some()) {
                "FIELD_MOVED_TO_EXISTING_ONEOF"
            } else {
                "MULTIPLE_FIELDS_MOVED_TO_ONEOF"
            };
            let (side, cure) = self.pick(
                ("new", "leave the old fields where they were"),
                ("old", "keep the fields in their oneof"),
            );
            let fault = format!(
                "{} and {} share a oneof only in the {side} schema",
                first.name, other.name
            );
            self.report(self.path(reader, &reader.oneofs[oneof]), rule, fault, cure);
        }
    }

    fn path(&self, owner: &Message, member: &str) -> String {
        format!("{}.{member}", self.reader.short_name(owner))
    }

    fn pick<T>(&self, if_reader_is_new: T, if_writer_is_new: T) -> T {
        self.new_and_old(if_reader_is_new, if_writer_is_new).0
    }

    fn new_and_old<T>(&self, reader: T, writer: T) -> (T, T) {
        if self.new == New::Reader { (reader, writer) } else { (writer, reader) }
    }

    fn report(&mut self, path: String, rule: &'static str, fault: impl Into<String>, cure: &str) {
        if self.faults.len() < FAULTS_MAX {
            self.faults.push(Incompatibility {
                path,
                rule,
                fault: fault.into(),
                cure: cure.into(),
            });
        }
    }
}

/// The types of one family have the same wire encoding.
fn family(scalar: Type) -> Type {
    match scalar {
        Type::Int32 | Type::Uint32 | Type::Uint64 | Type::Bool | Type::Enum => Type::Int64,
        Type::Sint32 => Type::Sint64,
        Type::Sfixed32 => Type::Fixed32,
        Type::Sfixed64 => Type::Fixed64,
        Type::String => Type::Bytes,
        other => other,
    }
}
