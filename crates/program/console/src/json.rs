//! Takes JSON apart without parsing it, so that members keep their order and numbers their digits. Other text gives other parts, but no
//! failure. `serde_json` would refuse a whole record for one `NaN`, which Python writes.

use std::borrow::Cow;

use thalweg_notation::hidden::is_hidden;

/// The name in quotes and the value of each member. Nothing, unless `json` is an object.
pub(crate) fn members(json: &str) -> impl Iterator<Item = (&str, &str)> {
    split(inside(json, '{', '}'), b',').filter_map(|member| {
        let mut parts = split(member, b':');
        Some((parts.next()?, parts.next()?))
    })
}

/// Nothing, unless `json` is a list.
pub(crate) fn items(json: &str) -> impl Iterator<Item = &str> {
    split(inside(json, '[', ']'), b',')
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

fn inside(json: &str, open: char, close: char) -> &str {
    json.strip_prefix(open).and_then(|rest| rest.strip_suffix(close)).unwrap_or_default().trim()
}

/// Splits at each `separator` outside strings and brackets.
fn split(mut rest: &str, separator: u8) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let (mut depth, mut is_string, mut is_escaped) = (0_usize, false, false);
        let end = rest.bytes().position(|byte| {
            match byte {
                _ if is_escaped => is_escaped = false,
                b'\\' => is_escaped = true,
                b'"' => is_string = !is_string,
                _ if is_string => {}
                b'{' | b'[' => depth += 1,
                b'}' | b']' => depth = depth.saturating_sub(1),
                _ => return byte == separator && depth == 0,
            }
            false
        });
        let part;
        (part, rest) = match end {
            Some(end) => (&rest[..end], &rest[end + 1..]),
            None if rest.is_empty() => return None,
            None => (rest, ""),
        };
        Some(part.trim())
    })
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
