//! When two keys mean the same, although their bytes differ.
//!
//! Keys are the *same* if they say the same: `42` as text, as a JSON string, as a 64-bit integer, or in any version of a schema. They are
//! *alike* if one says more than the other, as after a field was added to the schema, or if they spell a number differently, as `42.0` does.
//! Only a person can tell whether those are the same.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::iter::successors;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use serde_json::value::RawValue;
use unicode_normalization::UnicodeNormalization as _;

/// Objects that are nested deeper are compared as they are written.
const DEPTH_MAX: usize = 8;
/// A topic's keys have a few shapes. If they have more, the indexes are built again as they are needed.
const SHAPES_MAX: usize = 16;
/// MongoDB's JSON writes an id of these types as an object with this one field.
const MONGODB_TYPES: [&str; 5] = ["$oid", "$uuid", "$numberInt", "$numberLong", "$numberDecimal"];

/// The fields of an object, each with its [`meaning`].
type Fields = BTreeMap<String, String>;
/// The sorted names of an object's fields.
type Shape = Vec<String>;
/// The numbers of keys, by what they have in common.
type Index<K> = HashMap<K, Vec<usize>>;

/// Keys to look for. They are numbered in the order in which they were added.
#[derive(Default)]
pub(super) struct Keys {
    count: usize,
    by_bytes: Index<Bytes>,
    by_meaning: Index<String>,
    /// Only the keys that [`whole_number`] spells differently.
    by_number: Index<String>,
    objects: Vec<(usize, Fields)>,
    /// For each shape that was looked up: the objects with more or fewer fields, by the values of the common ones.
    by_shape: HashMap<Shape, HashMap<Shape, Index<Vec<String>>>>,
}

impl Keys {
    /// All keys are added before the first is looked up.
    pub(super) fn add(&mut self, bytes: Bytes, text: Option<&str>) {
        self.by_bytes.entry(bytes).or_default().push(self.count);
        if let Some(text) = text {
            let meaning = meaning(text, 0);
            if let Some(number) = whole_number(&meaning) {
                self.by_number.entry(number).or_default().push(self.count);
            }
            self.by_meaning.entry(meaning).or_default().push(self.count);
            self.objects.extend(fields(text, 0).map(|it| (self.count, with_whole_numbers(it))));
        }
        self.count += 1;
    }

    /// With `field`, an object also stands for the value of that field. A number may be returned twice.
    pub(super) fn same(&self, bytes: &[u8], text: Option<&str>, field: Option<&str>) -> Vec<usize> {
        let part = text.zip(field).and_then(|(text, field)| value_of(text, field));
        let meanings = text.map(|it| meaning(it, 0)).into_iter().chain(part);
        let found = meanings.filter_map(|it| self.by_meaning.get(&it));
        found.chain(self.by_bytes.get(bytes)).flatten().copied().collect()
    }

    /// Of an object that has `field`, only that field counts.
    pub(super) fn alike(
        &mut self,
        bytes: &[u8],
        text: Option<&str>,
        field: Option<&str>,
    ) -> Vec<usize> {
        let Some(own) = text.and_then(|it| fields(it, 0)) else {
            // The bytes of an integer can happen to be letters.
            let short = bytes.try_into().map(|it| i64::from(i32::from_be_bytes(it)));
            let number = short.or_else(|_| bytes.try_into().map(i64::from_be_bytes)).ok();
            let meanings = number.map(|it| it.to_string()).into_iter();
            let meanings = meanings.chain(text.map(|it| meaning(it, 0)));
            return meanings.flat_map(|it| self.in_any_spelling(&it)).collect();
        };
        if let Some(value) = text.zip(field).and_then(|(text, field)| value_of(text, field)) {
            return self.in_any_spelling(&value);
        }
        let mut found = Vec::from_iter(own.values().flat_map(|it| self.in_any_spelling(it)));
        let own = with_whole_numbers(own);
        if self.by_shape.len() > SHAPES_MAX {
            self.by_shape.clear();
        }
        let shape = own.keys().cloned().collect();
        let indexes =
            self.by_shape.entry(shape).or_insert_with(|| overlapping(&self.objects, &own));
        let objects = indexes.iter().filter_map(|(common, index)| index.get(&values(&own, common)));
        found.extend(objects.flatten());
        found
    }

    fn in_any_spelling(&self, meaning: &str) -> Vec<usize> {
        let number = whole_number(meaning);
        let plain = number.as_deref().unwrap_or(meaning);
        let indexes = [&self.by_meaning, &self.by_number].into_iter();
        indexes.filter_map(|it| it.get(plain)).flatten().copied().collect()
    }
}

/// The digits of a whole number that is written with a fraction or an exponent. Tools that keep numbers as floats write 42 as `42.0`.
fn whole_number(text: &str) -> Option<String> {
    let text = Some(text).filter(|it| it.len() < 64 && it.contains(['.', 'e', 'E']))?;
    let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let shift = exponent.parse::<i32>().ok()?.checked_sub(fraction.len().try_into().ok()?)?;
    let number: i128 = [whole, fraction].concat().parse().ok()?;
    let scale = 10_i128.checked_pow(shift.unsigned_abs())?;
    let number = match shift {
        0.. => number.checked_mul(scale),
        _ => (number % scale == 0).then_some(number / scale),
    };
    number.map(|it| it.to_string())
}

fn with_whole_numbers(fields: Fields) -> Fields {
    fields.into_iter().map(|(name, value)| (name, whole_number(&value).unwrap_or(value))).collect()
}

fn overlapping(objects: &[(usize, Fields)], own: &Fields) -> HashMap<Shape, Index<Vec<String>>> {
    let mut indexes = HashMap::<_, Index<_>>::new();
    for (number, other) in objects {
        let common = Shape::from_iter(other.keys().filter(|it| own.contains_key(*it)).cloned());
        if !common.is_empty() && common.len() == own.len().min(other.len()) {
            let values = values(other, &common);
            indexes.entry(common).or_default().entry(values).or_default().push(*number);
        }
    }
    indexes
}

fn values(fields: &Fields, names: &[String]) -> Vec<String> {
    names.iter().filter_map(|name| fields.get(name).cloned()).collect()
}

/// The meaning of a field. Dots lead into nested objects, unless a field has them in its name.
fn value_of(text: &str, field: &str) -> Option<String> {
    let text = unwrapped(text);
    let members = members(&text)?;
    members.get(field).map(|it| meaning(it.get(), 1)).or_else(|| {
        let (outer, rest) = field.split_once('.')?;
        let inner = members.get(outer)?.get();
        if MONGODB_TYPES.contains(&rest) { Some(meaning(inner, 1)) } else { value_of(inner, rest) }
    })
}

/// What a key of an unknown make may stand for, in lower case: itself, a part between brackets or quotes, a value in Avro or
/// Protobuf whose schema is unknown, or a little-endian integer. Of an object that has `field`, only that field counts.
pub(super) fn guesses(bytes: &[u8], text: Option<&str>, field: Option<&str>) -> Vec<String> {
    if let Some(value) = text.zip(field).and_then(|(text, field)| value_of(text, field)) {
        return parts(value.into());
    }
    let mut guesses = parts(text.map_or_else(|| String::from_utf8_lossy(bytes), Cow::from));
    // JSON may spell any letter as an escape.
    guesses.extend(
        text.filter(|it| it.contains('\\')).into_iter().flat_map(|it| parts(meaning(it, 0).into())),
    );
    let short = bytes.try_into().map(|it| i64::from(i32::from_le_bytes(it)));
    let number = short.or_else(|_| bytes.try_into().map(i64::from_le_bytes)).ok();
    guesses.extend(without_schema(bytes).chain(number.map(|it| it.to_string())));
    guesses
}

/// The text and its parts between brackets or quotes, in lower case. A backslash may have escaped the quote after a part.
fn parts(text: Cow<'_, str>) -> Vec<String> {
    let decoded = Vec::from_iter(text.split(['"', '\\']).filter_map(from_base64));
    let whole = composed(text).to_lowercase();
    let parts = whole.split(|it: char| it.is_control() || "{}[](),=\"".contains(it));
    // Python prints `{'id': 42}`. Elsewhere an apostrophe belongs to its word.
    let parts = parts.flat_map(|it| it.split("': "));
    let parts =
        parts.chain([whole.as_str()]).map(|it| it.trim_matches([' ', ':', '\'', '\\', '\u{feff}']));
    let parts = parts.filter(|it| !it.is_empty());
    parts
        .flat_map(|it| whole_number(it).into_iter().chain([it.to_owned()]))
        .chain(decoded)
        .collect()
}

/// Kafka Connect writes a decimal as its bytes in base64, so 42 is `Kg==`. MongoDB does the same with a UUID.
fn from_base64(text: &str) -> Option<String> {
    let bytes = BASE64_STANDARD.decode(Some(text).filter(|it| it.len() <= 24)?).ok()?;
    let sign = i128::from(bytes.first()?.cast_signed() >> 7);
    let number = bytes.iter().fold(sign, |number, byte| number << 8 | i128::from(*byte));
    Some(match bytes.len() {
        16 => {
            let hex = format!("{number:032x}");
            [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &hex[part]).join("-")
        }
        _ => number.to_string(),
    })
}

/// The single string or number that the bytes would be in Avro or Protobuf, with or without a registry's prefix.
fn without_schema(bytes: &[u8]) -> impl Iterator<Item = String> {
    let body = match bytes {
        // No schema has the id 0, so those bytes are a small integer.
        [0, a, b, c, d, body @ ..] if [*a, *b, *c, *d] != [0; 4] => body,
        _ => bytes,
    };
    let lower = |text| composed(String::from_utf8_lossy(text)).to_lowercase();
    let avro = varint(body).and_then(|(number, rest)| match rest {
        // A single letter is not taken for a number.
        [] if bytes.len() > 1 => {
            Some(((number >> 1).cast_signed() ^ -(number & 1).cast_signed()).to_string())
        }
        _ => (number == 2 * rest.len() as u64).then(|| lower(rest)),
    });
    // After the prefix, a zero names the schema's first message.
    let protobuf = match body.strip_prefix(&[0]).unwrap_or(body) {
        [0x08, value @ ..] => varint(value).map(|(number, _)| number.cast_signed().to_string()),
        [0x0a, value @ ..] => {
            varint(value).and_then(|(length, rest)| rest.get(..length as usize)).map(lower)
        }
        _ => None,
    };
    avro.into_iter().chain(protobuf)
}

fn varint(mut bytes: &[u8]) -> Option<(u64, &[u8])> {
    Some((prost::encoding::decode_varint(&mut bytes).ok()?, bytes))
}

/// A key loses its wrappings, an object its blanks and the order of its fields, and text the way in which its accents are composed.
/// Numbers keep every digit.
pub(super) fn meaning(text: &str, depth: usize) -> String {
    let object = fields(text, depth).map(|fields| format!("{fields:?}"));
    object.unwrap_or_else(|| composed(unwrapped(text)))
}

fn composed(text: Cow<'_, str>) -> String {
    if text.is_ascii() { text.into_owned() } else { text.nfc().collect() }
}

fn fields(text: &str, depth: usize) -> Option<Fields> {
    let text = unwrapped(text);
    let raw = members(&text).filter(|_| depth < DEPTH_MAX)?;
    Some(raw.into_iter().map(|(name, json)| (name, meaning(json.get(), depth + 1))).collect())
}

fn members(text: &str) -> Option<BTreeMap<String, &RawValue>> {
    text.starts_with('{').then(|| serde_json::from_str(text).ok())?
}

/// Tools wrap each other's keys. Debezium, for example, writes MongoDB's JSON as a string into Kafka Connect's envelope.
fn unwrapped(text: &str) -> Cow<'_, str> {
    let layers = successors(Some(Cow::from(text)), |outer| inside(outer).map(Cow::from));
    layers.take(DEPTH_MAX).last().unwrap_or_default()
}

/// What is behind a byte-order mark, between the quotes of a JSON string, in Kafka Connect's envelope, or in one of [`MONGODB_TYPES`].
fn inside(text: &str) -> Option<String> {
    if let Some(rest) = text.strip_prefix('\u{feff}') {
        return Some(rest.to_owned());
    }
    if text.starts_with('"') {
        return serde_json::from_str(text).ok();
    }
    let members =
        (text.contains("\"payload\"") || text.contains("\"$")).then(|| members(text))??;
    let is_schema = |it: &&RawValue| it.get().starts_with('{') || it.get() == "null";
    let content = match members.len() {
        1 => MONGODB_TYPES.iter().find_map(|name| members.get(*name)),
        2 if members.get("schema").is_some_and(is_schema) => members.get("payload"),
        _ => None,
    };
    content.map(|it| it.get().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_suspected_inside_wrappings_but_not_inside_other_words() {
        for (wanted, found, expected) in [
            ("42", "Struct{id=42}", true),
            ("42", r#"{"c": {"id": 42}}"#, true),
            ("42", "*\0\0\0", true),
            ("a-b", "A-B", true),
            ("ann@shops.example.com", "*ann@shops.example.com", true),
            ("ann", r#"Struct{id={\"name\": \"ann\"}}"#, true),
            ("zo\u{eb}", r#"{"c": {"id": "\"Zo\\u00eb\""}}"#, true),
            ("zo\u{eb}", "Struct{id=zoe\u{308}}", true),
            ("42", "{'id': 42}", true),
            ("o'neil", "Struct{id=O'Neil}", true),
            ("42", r#"{"id":"Kg=="}"#, true),
            ("-129", r#"{"id":"/38="}"#, true),
            ("43", r#"{"id":"Kg=="}"#, false),
            (
                "0f1e2d3c-4b5a-6978-8796-a5b4c3d2e1f0",
                r#"{"id":"{\"$binary\": \"Dx4tPEtaaXiHlqW0w9Lh8A==\",\"$type\": \"04\"}"}"#,
                true,
            ),
            ("ann", "jo.ann", false),
            ("ann", r"shop\ann", false),
            ("42", "order:42", false),
            ("42", "Struct{id=42.0}", true),
            ("42", "42.5", false),
        ] {
            let guesses = guesses(found.as_bytes(), Some(found), None);
            assert_eq!(guesses.iter().any(|it| it == wanted), expected, "{wanted} in {found}");
        }
    }

    #[test]
    fn a_named_field_is_searched_for_the_key_and_the_other_fields_are_not() {
        let has =
            |found: &str| guesses(found.as_bytes(), Some(found), Some("id")).contains(&"7".into());
        assert!(has(r#"{"schema": {}, "payload": {"id": "Bw=="}}"#));
        assert!(has(r#"{"id": {"long": 7}}"#) && !has(r#"{"id": 8, "shop": 7}"#));
    }

    #[test]
    fn a_key_is_suspected_in_avro_and_protobuf_whose_schema_is_unknown() {
        let uuid = "0f8fad5b-d9cb-469f-a165-70867728950e";
        for (wanted, found, expected) in [
            ("10000", &b"\0\0\0\0\x01\xa0\x9c\x01"[..], true),
            ("10000", b"\0\0\0\0\0\xa0\x9c\x01", false),
            ("-2", b"\0\0\0\0\x01\x03", true),
            ("7", b"\0\0\0\0\x01\0\x08\x07", true),
            ("20000", b"\x08\xa0\x9c\x01", true),
            (uuid, &[b"\x0a\x24", uuid.as_bytes()].concat(), true),
            ("42", b"T", false),
        ] {
            let is_guessed = guesses(found, None, None).iter().any(|it| it == wanted);
            assert_eq!(is_guessed, expected, "{wanted} in {found:?}");
        }
    }

    #[test]
    fn keys_are_the_same_or_alike_by_what_they_say() {
        for (wanted, found, field, expected) in [
            ("ann", r#""\u0061nn""#, None, "same"),
            ("ann", "anna", None, "other"),
            ("7", "07", None, "other"),
            ("42", "42.0", None, "alike"),
            ("42.00", "42", None, "alike"),
            ("12345678", "1.2345678E7", None, "alike"),
            ("42", "42.01", None, "other"),
            ("42", "1e999999", None, "other"),
            ("42", r#"{"id":42.0}"#, None, "alike"),
            ("42", r#"{"id":42.0}"#, Some("id"), "alike"),
            ("42", r#"{"id":43.0,"shop":42.0}"#, Some("id"), "other"),
            (r#"{"id":42}"#, r#"{"id":42.0,"shop":1}"#, None, "alike"),
            ("1633837924", "abcd", None, "alike"),
            (r#"{"a": 1, "b": {"c": "x"}}"#, r#"{"b":{"c":"x"},"a":1}"#, None, "same"),
            (r#"{"a":18446744073709551617}"#, r#"{"a":18446744073709551618}"#, None, "other"),
            (r#"{"id":7}"#, r#"{"id":7,"shop":1}"#, None, "alike"),
            (r#"{"id":7,"shop":1}"#, r#"{"id":7}"#, None, "alike"),
            (r#"{"id":7,"shop":1}"#, r#"{"id":8,"shop":1}"#, None, "other"),
            ("7", r#"{"id":7,"shop":1}"#, None, "alike"),
            ("7", r#"{"id":7,"shop":1}"#, Some("id"), "same"),
            ("7", r#"{"id":7,"shop":1}"#, Some("Id"), "alike"),
            ("7", r#"{"id":8,"shop":7}"#, Some("id"), "other"),
            ("7", r#"{"c":{"id":7}}"#, Some("c.id"), "same"),
            ("7", r#"{"schema":{"type":"struct"},"payload":{"id":7}}"#, Some("id"), "same"),
            ("ann", r#"{"schema":null,"payload":"ann"}"#, None, "same"),
            ("ann", r#"{"schema":"public","payload":"ann"}"#, None, "alike"),
            ("64b7", r#"{"id":"{\"$oid\": \"64b7\"}"}"#, None, "alike"),
            ("64b7", r#"{"id":"{\"$oid\": \"64b7\"}"}"#, Some("id"), "same"),
            ("64b7", r#"{"id":"{\"$oid\": \"64b8\"}"}"#, Some("id"), "other"),
            ("64b7", r#"{"id":{"$oid":"64b7"}}"#, Some("id.$oid"), "same"),
            (
                "7",
                r#"{"schema":null,"payload":{"id":"{\"$numberLong\":\"7\"}"}}"#,
                Some("id"),
                "same",
            ),
            ("ann", r#"{"id":"\"ann\""}"#, Some("id"), "same"),
            ("7", r#""{\"id\":7}""#, Some("id"), "same"),
            ("ann", "\u{feff}ann", None, "same"),
            ("7", "\u{feff}{\"id\":7}", Some("id"), "same"),
            ("zo\u{eb}", "zoe\u{308}", None, "same"),
            ("zoe\u{308}", r#"{"id":"zo\u00eb"}"#, Some("id"), "same"),
            ("zoe", "zoe\u{308}", None, "other"),
        ] {
            let mut keys = Keys::default();
            keys.add(wanted.into(), Some(wanted));
            let same = keys.same(found.as_bytes(), Some(found), field);
            let verdict = match (same.len(), keys.alike(found.as_bytes(), Some(found), field).len())
            {
                (0, 0) => "other",
                (0, _) => "alike",
                _ => "same",
            };
            assert_eq!(verdict, expected, "{wanted} and {found}");
        }
    }
}
