//! Takes JSON apart one level at a time, so that members keep their order and numbers their digits.

use std::borrow::Cow;
use std::fmt;

use serde::Deserializer as _;
use serde::de::{MapAccess, Visitor};
use serde_json::value::RawValue;
use thalweg_notation::hidden::is_hidden;

/// The name in quotes and the value of each member. Nothing, unless `json` is an object.
pub(crate) fn members(json: &str) -> impl Iterator<Item = (&str, &str)> {
    let read = || serde_json::Deserializer::from_str(json).deserialize_map(Members);
    json.starts_with('{').then(read).and_then(Result::ok).into_iter().flatten()
}

/// Nothing, unless `json` is a list.
pub(crate) fn items(json: &str) -> impl Iterator<Item = &str> {
    let read = || serde_json::from_str::<Vec<&RawValue>>(json);
    json.starts_with('[').then(read).and_then(Result::ok).into_iter().flatten().map(RawValue::get)
}

/// The text of a string. `None` for other JSON.
pub(crate) fn string(json: &str) -> Option<Cow<'_, str>> {
    let inner = json.strip_prefix('"')?.strip_suffix('"')?;
    match inner.contains('\\') {
        true => serde_json::from_str(json).ok().map(Cow::Owned),
        false => Some(inner.into()),
    }
}

/// JSON, whole or cut, with characters in place of escapes such as `\u00fc`. Those of quotes, backslashes and hidden characters stay, so it means
/// the same. Text that does not begin like JSON is not changed.
pub(crate) fn unescaped(mut json: &str) -> String {
    let is_json = json.trim_start().starts_with(['{', '[', '"']);
    let mut plain = String::with_capacity(json.len());
    while is_json && let Some(at) = json.find('\\') {
        plain.push_str(&json[..at]);
        json = &json[at..];
        let unit =
            |at: usize| u16::from_str_radix(json.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
        let decoded = char::decode_utf16([0, 6].into_iter().map_while(unit)).next();
        let length = match decoded {
            Some(Ok(character)) if !is_hidden(character) && !matches!(character, '"' | '\\') => {
                plain.push(character);
                6 * character.len_utf16()
            }
            _ => {
                let length = json.floor_char_boundary(2);
                plain.push_str(&json[..length]);
                length
            }
        };
        json = &json[length..];
    }
    plain + json
}

/// A map would drop the members whose names repeat.
struct Members;

impl<'a> Visitor<'a> for Members {
    type Value = Vec<(&'a str, &'a str)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let entries = std::iter::from_fn(|| map.next_entry::<&RawValue, &RawValue>().transpose());
        entries.map(|entry| entry.map(|(name, value)| (name.get(), value.get()))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_escapes_of_visible_characters_are_replaced() {
        assert_eq!(unescaped(r#"["Z\u00FC\u0072ich \ud83d\ude00\u00"#), r#"["Zürich 😀\u00"#);
        for kept in [r#""\\u00fc \u0022 \u005c \u202e \u0000 \ud83d \n \ü \"#, r"C:\u00fc"] {
            assert_eq!(unescaped(kept), kept);
        }
    }
}
