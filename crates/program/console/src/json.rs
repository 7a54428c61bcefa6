//! Takes JSON apart without parsing it, so that members keep their order and numbers their digits. Other text gives other parts, but no
//! failure.

use std::borrow::Cow;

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
