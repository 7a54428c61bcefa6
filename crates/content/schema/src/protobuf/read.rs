//! Reads one file, from text or from a descriptor in base64, without its imports.

use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use prost_reflect::prost_types::source_code_info::Location;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto, UninterpretedOption};
use prost_reflect::{DynamicMessage, ReflectMessage, Value};

use super::{places, shape, wire};
use crate::with_line_feeds;

/// Of brackets, and of the parts of a name. Their sum stays below the depth to which `prost` decodes an option.
const NESTING_MAX: usize = 40;
/// The limit on text between two punctuation marks. The parser copies the name after `extend` for each field.
const PHRASE_BYTES_MAX: usize = 2000;
/// The parser copies the options of an `extensions` statement for each of its ranges.
const RANGES_WITH_OPTIONS_MAX: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reading {
    Strict,
    Lenient,
    WithoutCustomOptions,
}

#[derive(Default)]
pub(super) struct File {
    pub(super) imports: Vec<Import>,
    /// An encoded `FileDescriptorProto` without name, imports and comments. `prost`'s struct would lose its custom options.
    pub(super) body: Vec<u8>,
    pub(super) extension_count: usize,
    /// It is a descriptor, or a text with a `message` for its maps. Its sender counts them among the nested messages.
    pub(super) counts_maps: bool,
    pub(super) declares_options: bool,
    pub(super) is_descriptor: bool,
    /// Kept from the linker, which would search all of them for each option and each error.
    pub(super) locations: Vec<Location>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Import {
    pub(super) name: String,
    pub(super) public: bool,
    pub(super) weak: bool,
}

impl File {
    pub(super) fn read(text: &str, reading: Reading) -> Result<Self, String> {
        let text = text.trim_start_matches('\u{feff}');
        if text.trim().is_empty() {
            return Err("it is empty".to_owned());
        }
        // Every statement has a character that base64 lacks.
        match BASE64_STANDARD.decode(text.split_ascii_whitespace().collect::<String>()) {
            Ok(bytes) => Self::from_descriptor(&bytes, reading),
            Err(_) => Self::from_text(text, reading),
        }
    }

    fn from_text(text: &str, reading: Reading) -> Result<Self, String> {
        let bare = prepare(&with_line_feeds(text))?;
        if bare.trim_start().starts_with("edition") {
            return Err(shape::NO_EDITIONS.to_owned());
        }
        // Only `Debug` has the line and the column, and not at the end of the text.
        let parsed = protox::file::File::from_source("", &bare)
            .map_err(|error| {
                let told = format!("{error:?}");
                let told = told.trim_start_matches(':');
                let told = if told.starts_with(|it: char| it.is_ascii_digit()) {
                format!("line {told}")
                } else {
                format!("line {}: {told}", bare.trim_end().lines().count())
                };
                // The parser has one message for both.
                told.replace("invalid group name", "invalid group name, or an import that is no plain relative path; nothing is fetched")
            })?;
        let mut file = FileDescriptorProto::from(parsed);
        let locations = file.source_code_info.take().unwrap_or_default().location;
        shape::check(&file, reading)?;
        let bytes = if reading == Reading::WithoutCustomOptions {
            let mut dynamic = file.transcode_to_dynamic();
            retain_unresolved(&mut dynamic, &mut |it| !it.name.iter().any(|it| it.is_extension));
            dynamic.encode_to_vec()
        } else {
            file.encode_to_vec()
        };
        Ok(Self { locations, ..Self::new(&file, &bytes)? })
    }

    fn from_descriptor(bytes: &[u8], reading: Reading) -> Result<Self, String> {
        let broken = |_| "it is neither .proto text nor a file descriptor in base64".to_owned();
        let file = FileDescriptorProto::decode(bytes).map_err(broken)?;
        let mut dynamic = DynamicMessage::decode(file.descriptor(), bytes).map_err(broken)?;
        // Uninterpreted options hold text whose depth was never checked. Compilers leave none, so refuse them.
        let mut resolved = true;
        retain_unresolved(&mut dynamic, &mut |_| {
            resolved = false;
            false
        });
        if !resolved {
            return Err("the descriptor has uninterpreted options".to_owned());
        }
        shape::check(&file, reading)?;
        Ok(Self { counts_maps: true, is_descriptor: true, ..Self::new(&file, bytes)? })
    }

    pub(super) fn built_in(file: &FileDescriptorProto) -> Result<Self, String> {
        Self::with_body(file, &file.encode_to_vec())
    }

    /// `bytes` encodes `file`.
    fn new(file: &FileDescriptorProto, bytes: &[u8]) -> Result<Self, String> {
        let declares_options = shape::declares_options(file);
        let changed = if declares_options {
            // The linker would write its options in the layout that it declares, and read them in the real one.
            let mut dynamic = file.transcode_to_dynamic();
            clear_options(&mut dynamic);
            Some(dynamic.encode_to_vec())
        } else {
            places::without_placeholders(file, bytes)
        };
        let this = Self::with_body(file, changed.as_deref().unwrap_or(bytes))?;
        Ok(Self { counts_maps: places::are_written_out(file), declares_options, ..this })
    }

    fn with_body(file: &FileDescriptorProto, bytes: &[u8]) -> Result<Self, String> {
        let import = |name: &String| Import { name: name.clone(), public: false, weak: false };
        let mut imports: Vec<_> = file.dependency.iter().map(import).collect();
        for (indexes, public) in [(&file.public_dependency, true), (&file.weak_dependency, false)] {
            for index in indexes {
                let import = imports.get_mut(*index as usize).ok_or("an import is missing")?;
                (import.public, import.weak) = (public, !public);
            }
        }
        let extension_count = file.extension.len() + extension_count(&file.message_type);
        Ok(Self { imports, body: body(file, bytes)?, extension_count, ..Self::default() })
    }
}

/// The package, declarations, options and syntax of `file`, whose encoding is `bytes`.
pub(super) fn body(file: &FileDescriptorProto, mut bytes: &[u8]) -> Result<Vec<u8>, String> {
    let mut body = Vec::with_capacity(bytes.len());
    while !bytes.is_empty() {
        if let (number @ (2 | 4..=8), value) = wire::take(&mut bytes)? {
            wire::put(&mut body, number, value);
        }
    }
    if file.syntax() == "proto3" {
        wire::put(&mut body, 12, wire::Value::Bytes(b"proto3"));
    }
    Ok(body)
}

fn extension_count(messages: &[DescriptorProto]) -> usize {
    messages.iter().map(|it| it.extension.len() + extension_count(&it.nested_type)).sum()
}

fn clear_options(part: &mut DynamicMessage) {
    part.clear_field_by_name("options");
    let lists = part.fields_mut().filter_map(|(_, value)| value.as_list_mut());
    lists.flatten().filter_map(Value::as_message_mut).for_each(clear_options);
}

/// Filters the options that are still text, in all parts of a descriptor.
fn retain_unresolved(part: &mut DynamicMessage, keep: &mut dyn FnMut(UninterpretedOption) -> bool) {
    for (field, value) in part.fields_mut() {
        match value {
            Value::List(options) if field.name() == "uninterpreted_option" => {
                options.retain(|it| {
                    keep(it.as_message().and_then(|it| it.transcode_to().ok()).unwrap_or_default())
                })
            }
            Value::List(parts) => {
                let parts = parts.iter_mut().filter_map(Value::as_message_mut);
                parts.for_each(|part| retain_unresolved(part, keep));
            }
            Value::Message(part) => retain_unresolved(part, keep),
            _ => {}
        }
    }
}

/// Prepares text for the parser: blanks the comments, which it does not accept in all places, and refuses what would exhaust its stack or memory.
fn prepare(text: &str) -> Result<String, String> {
    let mut bare = String::with_capacity(text.len());
    let [mut braces, mut angles, mut dots, mut phrase, mut commas, mut statement] = [0_usize; 6];
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let fault = |bare: &str, what: &str| {
            Err(format!("line {}: {what}", bare.matches('\n').count() + 1))
        };
        let (length, comment) = match rest.as_bytes() {
            [b'/', b'/', ..] | [b'#', ..] => (rest.find('\n').unwrap_or(rest.len()), true),
            [b'/', b'*', ..] => match rest[2..].find("*/") {
                Some(end) => (end + 4, true),
                None => return fault(&bare, "a comment does not end"),
            },
            [b'"' | b'\'', ..] => match string_length(rest, first) {
                Some(length) => (length, false),
                None => return fault(&bare, "a string does not end, or has a bad escape"),
            },
            _ => (first.len_utf8(), false),
        };
        let token;
        (token, rest) = rest.split_at(length);
        if comment {
            bare.extend(token.chars().map(|it| if it == '\n' { it } else { ' ' }));
            continue;
        }
        match first {
            // The lexer takes a stack frame for each character of a string that is not ASCII.
            '"' | '\'' if !token.is_ascii() => token.chars().for_each(|it| match it {
                '\0'..='\x7f' => bare.push(it),
                _ => bare.push_str(&format!("\\U{:08x}", u32::from(it))),
            }),
            // Go omits this dot even in the package `io.confluent`, which then hides `confluent`.
            '(' if names_meta_option(rest) => bare.push_str("(."),
            // The parser accepts options after a range, but not after a single number.
            '[' => match last_extension_number(&bare[statement..]) {
                Some(number) => bare.push_str(&format!(" to {number} [")),
                None => bare.push('['),
            },
            _ => bare.push_str(token),
        }
        match first {
            '{' => braces += 1,
            '}' => braces = braces.saturating_sub(1),
            '<' => angles += 1,
            '>' => angles = angles.saturating_sub(1),
            '.' => dots += 1,
            ',' => commas += 1,
            '[' if commas >= RANGES_WITH_OPTIONS_MAX
                && bare[statement..].trim_start().starts_with("extensions") =>
            {
                return fault(&bare, "too many ranges share their options");
            }
            _ => phrase += usize::from(!first.is_ascii_whitespace()),
        }
        if braces + angles > NESTING_MAX || dots > NESTING_MAX {
            return fault(&bare, &format!("it is nested more than {NESTING_MAX} deep"));
        }
        if phrase > PHRASE_BYTES_MAX {
            return fault(&bare, "a name is too long");
        }
        match first {
            ';' | '{' | '}' | '[' => (dots, phrase, commas, statement) = (0, 0, 0, bare.len()),
            '=' | ',' | ':' => (dots, phrase) = (0, 0),
            _ => {}
        }
    }
    Ok(bare)
}

fn last_extension_number(statement: &str) -> Option<u32> {
    statement.trim_start().strip_prefix("extensions")?.rsplit(',').next()?.trim().parse().ok()
}

fn names_meta_option(text: &str) -> bool {
    let names = ["file_meta)", "message_meta)", "field_meta)", "enum_meta)", "enum_value_meta)"];
    text.strip_prefix("confluent.").is_some_and(|it| names.iter().any(|name| it.starts_with(name)))
}

/// With both quotes.
fn string_length(text: &str, quote: char) -> Option<usize> {
    let mut escaped = false;
    let mut line = text.char_indices().skip(1).take_while(|(_, it)| *it != '\n');
    let (at, last) = line.find(|&(_, it)| {
        let stops = if escaped { !it.is_ascii() } else { it == quote };
        escaped = it == '\\' && !escaped;
        stops
    })?;
    (last == quote).then_some(at + 1)
}
