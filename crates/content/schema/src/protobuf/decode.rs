//! Decodes a Protobuf record into JSON.
//!
//! A record begins with the *message indexes*, which say which message of the schema it is: a count, then an index for each level of nesting, all as zigzag varints. A count of 0 means the first message.

use std::collections::BTreeMap;
use std::fmt::{self, Write};

use base64::display::Base64Display;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::prost_types::field_descriptor_proto::Type;

use super::places;
use super::types::{Count, Field, Message, Types};
use super::well_known::{self, ANY_BYTES, ANY_TYPE, ANY_VALUE, WellKnown};
use super::wire::{self, Value};
use crate::Mismatch;
use crate::json::quote;
use crate::limits::{DEPTH_MAX, decoded_bytes_max};

/// One occurrence of a field in the data: the field's position in `Message::fields`, and its value.
type Entry<'a> = (usize, Value<'a>);

struct Decoder<'a> {
    types: &'a Types,
    out: String,
    bytes_max: usize,
    /// Whether to show the fields that are zero or empty.
    shows_defaults: bool,
    /// How deeply the JSON is nested at the moment.
    depth: usize,
}

/// Why data does not fit its message. Each caller puts its field in front of the path as the error returns.
pub(super) struct Fault {
    path: String,
    what: String,
}

pub(super) fn record(types: &Types, data: &[u8]) -> Result<String, Mismatch> {
    let mut body = data;
    let (messages, bytes_max) =
        (candidate_messages(types, &mut body).map_err(Mismatch)?, decoded_bytes_max(data));
    if let [message] = messages[..] {
        return decode(types, message, body, bytes_max);
    }
    // Clients number messages behind a map differently, so only the data can tell which one the writer meant. Messages that declare all
    // fields of the data are tried first. If two messages of equal rank give different JSON, the record is ambiguous.
    let (best, others): (Vec<_>, Vec<_>) =
        messages.iter().partition(|it| declares_all_fields(it, body));
    let mut mismatch = None;
    for messages in [best, others] {
        let mut found: Option<(&Message, String)> = None;
        for message in messages {
            match (decode(types, message, body, bytes_max), &found) {
                (Err(error), _) => mismatch = Some(error),
                (Ok(json), Some((first, other))) if json != *other => {
                    let [a, b] = [*first, message].map(|it| types.short_name(it));
                    return Err(Mismatch(format!(
                        "it may be {a} or {b}, as clients number a message behind a map differently; {}",
                        places::CURE
                    )));
                }
                (Ok(json), _) => found = Some((message, json)),
            }
        }
        if let Some((_, json)) = found {
            return Ok(json);
        }
    }
    Err(mismatch.unwrap_or_else(|| Mismatch("the schema has no such message".to_owned())))
}

fn declares_all_fields(message: &Message, mut body: &[u8]) -> bool {
    std::iter::from_fn(|| wire::take(&mut body).ok()).all(|(it, _)| message.numbered(it).is_some())
}

pub(super) fn decode(
    types: &Types,
    message: &Message,
    body: &[u8],
    bytes_max: usize,
) -> Result<String, Mismatch> {
    let mut decoder =
        Decoder { types, out: String::new(), bytes_max, shows_defaults: true, depth: 0 };
    let whole = [(0, Value::Bytes(body))];
    let mut result = decoder.message(message, &whole);
    if decoder.out.len() > bytes_max {
        // Default values can make the JSON of a small record huge, so try again without them.
        decoder = Decoder { out: String::new(), shows_defaults: false, depth: 0, ..decoder };
        result = decoder.message(message, &whole);
    }
    result.map(|()| decoder.out).map_err(|fault| fault.of(types.short_name(message)))
}

/// Takes the message indexes from `data`, and returns the messages that they can mean. There is at least one.
fn candidate_messages<'a>(types: &'a Types, data: &mut &[u8]) -> Result<Vec<&'a Message>, String> {
    let mut next = || wire::take_varint(data).ok().map(wire::from_zigzag);
    let indexes = match next() {
        Some(0) => Some(vec![0]),
        Some(count) if (1..=DEPTH_MAX as i64).contains(&count) => {
            (0..count).map(|_| next()).collect()
        }
        _ => None,
    };
    let indexes = indexes.ok_or("the data does not begin with message indexes")?;
    let found = Some(places::meanings(types, &indexes)?).filter(|it| !it.is_empty());
    found.ok_or_else(|| format!("the schema has no message at the indexes {indexes:?}"))
}

impl Decoder<'_> {
    /// Writes a message. Protobuf merges all occurrences of a message field, which are the `parts`. Well-known types have their own JSON forms.
    fn message(&mut self, message: &Message, parts: &[Entry<'_>]) -> Result<(), Fault> {
        let entries = entries(message, parts)?;
        let last = |at| occurrences(&entries, at).last().map_or(Value::Varint(0), |it| it.1);
        let text = match message.well_known {
            Some(WellKnown::Any) if !entries.is_empty() => return self.any(last(0), last(1)),
            Some(WellKnown::Wrapper) => return self.field(&message.fields[0], &entries),
            Some(WellKnown::Value) => match entries.last() {
                // A `Value` holds JSON, whose author wrote 1 and not 1.0.
                Some((_, Value::Fixed64(bits))) if f64::from_bits(*bits) % 1.0 == 0.0 => {
                    return self
                        .write(format!("{:?}", f64::from_bits(*bits)).trim_end_matches(".0"));
                }
                Some((at, _)) => {
                    return self.field(&message.fields[*at], occurrences(&entries, *at));
                }
                None => return self.write("null"),
            },
            Some(WellKnown::Any) => return self.nest("{", "}", |_| Ok(())),
            Some(WellKnown::FieldMask) => {
                let paths: Result<Vec<_>, _> = entries.iter().map(|it| text(it.1)).collect();
                well_known::print_mask(&paths?)
            }
            Some(time) => time.print_time(last(0).bits() as i64, last(1).bits() as i32),
            None => None,
        };
        match text {
            Some(text) => self.write(&quote(&text)),
            None => self.nest("{", "}", |this| this.members(message, &entries)),
        }
    }

    /// Writes the fields in the order of their declaration. Absent fields without explicit presence get their default values.
    fn members(&mut self, message: &Message, entries: &[Entry<'_>]) -> Result<(), Fault> {
        let mut absent = message
            .implicit
            .iter()
            .take(if self.shows_defaults { usize::MAX } else { 0 })
            .peekable();
        for present in entries.chunk_by(|a, b| a.0 == b.0) {
            let at = present[0].0;
            while let Some(earlier) = absent.next_if(|it| **it <= at) {
                if *earlier < at {
                    self.member(&message.fields[*earlier], &[])?;
                }
            }
            self.member(&message.fields[at], present)?;
        }
        absent.try_for_each(|at| self.member(&message.fields[*at], &[]))
    }

    fn member(&mut self, field: &Field, entries: &[Entry<'_>]) -> Result<(), Fault> {
        self.comma();
        // A field's name never needs an escape.
        self.out.extend(["\"", &field.name, "\":"]);
        self.field(field, entries).map_err(|it| it.within(format_args!(".{}", field.name)))
    }

    fn field(&mut self, field: &Field, entries: &[Entry<'_>]) -> Result<(), Fault> {
        match field.count {
            Count::Map => self.nest("{", "}", |this| this.map(field, entries)),
            Count::Repeated => self.nest("[", "]", |this| this.list(field, entries)),
            _ => self.single(field, entries),
        }
    }

    fn list(&mut self, field: &Field, entries: &[Entry<'_>]) -> Result<(), Fault> {
        let (zero, mut count) = (Value::zero(field.kind), 0);
        let mut item = |value| {
            self.comma();
            count += 1;
            self.single(field, &[(0, value)])
                .map_err(|it| it.within(format_args!("[{}]", count - 1)))
        };
        for (_, value) in entries {
            match *value {
                Value::Bytes(mut packed) if zero.is_number() => {
                    while !packed.is_empty() {
                        item(wire::take_value(&mut packed, zero.wire_type())?)?;
                    }
                }
                value => item(value)?,
            }
        }
        Ok(())
    }

    /// Writes a map sorted by key, because writers use any order. The last entry of a key counts.
    fn map(&mut self, field: &Field, pairs: &[Entry<'_>]) -> Result<(), Fault> {
        let [key, value] = self.types.entry(field);
        let mut values = BTreeMap::new();
        for pair in pairs {
            let entries = entries(&self.types.messages[field.target], &[*pair])?;
            let start = self.out.len();
            self.single(key, occurrences(&entries, 0))?;
            let text = self.out.split_off(start);
            values.insert(if key.kind == Type::String { text } else { quote(&text) }, entries);
        }
        for (key, entries) in values {
            self.comma();
            self.out.extend([&key, ":"]);
            self.single(value, occurrences(&entries, 1))
                .map_err(|it| it.within(format_args!("[{key}]")))?;
        }
        Ok(())
    }

    /// Writes one value. Of several occurrences of a scalar, the last counts.
    fn single(&mut self, field: &Field, entries: &[Entry<'_>]) -> Result<(), Fault> {
        let value = entries.last().map_or(Value::Varint(0), |it| it.1);
        let bits = value.bits();
        match field.kind {
            Type::Message | Type::Group => {
                self.message(&self.types.messages[field.target], entries)
            }
            Type::String => self.write(&quote(text(value)?)),
            Type::Bytes => self.base64(value),
            Type::Bool => self.write(&(bits != 0)),
            Type::Int32 | Type::Sfixed32 => self.write(&(bits as i32)),
            Type::Int64 | Type::Sfixed64 => self.write(&(bits as i64)),
            Type::Uint32 | Type::Fixed32 => self.write(&(bits as u32)),
            Type::Uint64 | Type::Fixed64 => self.write(&bits),
            Type::Sint32 => self.write(&wire::from_zigzag((bits as u32).into())),
            Type::Sint64 => self.write(&wire::from_zigzag(bits)),
            Type::Float => self.float(f32::from_bits(bits as u32)),
            Type::Double => self.float(f64::from_bits(bits)),
            Type::Enum => {
                let values = &self.types.enums[field.target];
                match values.names.get(&(bits as i32)) {
                    _ if values.name == well_known::NULL => self.write("null"),
                    Some(name) => self.write(&format_args!("\"{name}\"")),
                    None => self.write(&(bits as i32)),
                }
            }
        }
    }

    /// Writes an `Any`, decoded if the schema has its type, and as base64 otherwise.
    fn any(&mut self, url: Value<'_>, value: Value<'_>) -> Result<(), Fault> {
        let (url, parts) = (text(url)?, [(0, value)]);
        let message = self.types.of_url(url);
        self.nest("{", "}", |this| {
            this.write(&format_args!("\"{ANY_TYPE}\":{}", quote(url)))?;
            match message {
                Some(message) if message.well_known.is_some() => {
                    this.write(&format_args!(",\"{ANY_VALUE}\":"))?;
                    this.message(message, &parts)
                }
                Some(message) => this.members(message, &entries(message, &parts)?),
                None => {
                    this.write(&format_args!(",\"{ANY_BYTES}\":"))?;
                    this.base64(value)
                }
            }
        })
    }

    fn base64(&mut self, value: Value<'_>) -> Result<(), Fault> {
        self.write(&format_args!("\"{}\"", Base64Display::new(value.bytes(), &BASE64_STANDARD)))
    }

    fn float(&mut self, number: impl Into<f64> + fmt::Debug + Copy) -> Result<(), Fault> {
        match number.into() {
            f64::INFINITY => self.write("\"Infinity\""),
            f64::NEG_INFINITY => self.write("\"-Infinity\""),
            wide if wide.is_nan() => self.write("\"NaN\""),
            _ => self.write(&format_args!("{number:?}")),
        }
    }

    fn nest(
        &mut self,
        open: &str,
        close: &str,
        inside: impl FnOnce(&mut Self) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        if self.depth == DEPTH_MAX {
            return Err(format!("it is nested more than {DEPTH_MAX} deep").into());
        }
        self.depth += 1;
        self.out.push_str(open);
        inside(self)?;
        self.depth -= 1;
        self.write(close)
    }

    fn comma(&mut self) {
        if !self.out.ends_with(['{', '[']) {
            self.out.push(',');
        }
    }

    fn write(&mut self, text: &(impl fmt::Display + ?Sized)) -> Result<(), Fault> {
        if write!(self.out, "{text}").is_err() || self.out.len() > self.bytes_max {
            return Err(format!("its JSON has more than {} bytes", self.bytes_max).into());
        }
        Ok(())
    }
}

/// The fields in `parts` that `message` declares, in its order. Of a oneof, only the last member stays.
fn entries<'a>(message: &Message, parts: &[Entry<'a>]) -> Result<Vec<Entry<'a>>, Fault> {
    let mut entries = Vec::new();
    // For each oneof: its last member, and the entry with which that member took over.
    let mut chosen = BTreeMap::new();
    for (_, part) in parts {
        let mut data = part.bytes();
        while !data.is_empty() {
            let (number, value) = wire::take(&mut data)?;
            let Some(&at) = message.numbers.get(&number) else { continue };
            let (field, found) = (&message.fields[at], value.wire_type());
            let zero = Value::zero(field.kind);
            let packed = field.count == Count::Repeated && zero.is_number() && found == 2;
            if found != zero.wire_type() && !packed {
                let what = format!("it has the wire type {found}, not {}", zero.wire_type());
                return Err(Fault::from(what).within(format_args!(".{}", field.name)));
            }
            if let Some(oneof) = field.oneof
                && chosen.get(&oneof).is_none_or(|(member, _)| *member != at)
            {
                chosen.insert(oneof, (at, entries.len()));
            }
            entries.push((at, value));
        }
    }
    // Drop the entries of a oneof that came before its last member took over.
    let mut seen = 0;
    entries.retain(|(at, _)| {
        seen += 1;
        message.fields[*at].oneof.is_none_or(|oneof| seen > chosen[&oneof].1)
    });
    entries.sort_by_key(|it| it.0);
    match message.required.iter().find(|at| occurrences(&entries, **at).is_empty()) {
        Some(at) => Err(Fault::missing(&message.fields[*at])),
        None => Ok(entries),
    }
}

/// The entries of the field at position `at`. `entries` is sorted by position.
fn occurrences<'a, 'b>(entries: &'a [Entry<'b>], at: usize) -> &'a [Entry<'b>] {
    &entries[entries.partition_point(|it| it.0 < at)..entries.partition_point(|it| it.0 <= at)]
}

fn text(value: Value<'_>) -> Result<&str, &'static str> {
    str::from_utf8(value.bytes()).map_err(|_| "it is not UTF-8")
}

impl Fault {
    pub(super) fn missing(field: &Field) -> Self {
        Self::from("this required field is missing").within(format_args!(".{}", field.name))
    }

    pub(super) fn within(self, step: fmt::Arguments<'_>) -> Self {
        // A map's key is part of the path, and can be as long as the record.
        Self { path: format!("{:.200}{}", step.to_string(), self.path), ..self }
    }

    pub(super) fn of(self, message: &str) -> Mismatch {
        Mismatch(format!("{message}{}: {}", self.path, self.what))
    }
}

impl<T: Into<String>> From<T> for Fault {
    fn from(what: T) -> Self {
        Self { path: String::new(), what: what.into() }
    }
}
