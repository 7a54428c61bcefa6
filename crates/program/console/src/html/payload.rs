//! The bytes of a key, value or header: as folded JSON, as text, as what the gateway has decoded, or else as hex.

use maud::{Markup, html};
use serde::de::IgnoredAny;
use thalweg_notation::amounts;
use thalweg_proto::consumer::v1::Decoded;

use super::text;

/// Deeper JSON is shown as text.
const DEPTH_MAX: usize = 16;

/// Bytes in one line of hex, few enough for a narrow screen.
const HEX_LINE_BYTES: usize = 8;
/// Hex takes much room, so less of it is shown.
const HEX_BYTES_MAX: usize = 2048;

const LINE_CHARACTERS_MAX: usize = 160;

/// The beginning of some bytes. It does not keep the rest in memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Payload {
    start: Vec<u8>,
    length: usize,
    /// The name of its binary format, and its content as JSON.
    decoded: Option<Box<(String, Payload)>>,
    /// Why it is not decoded, although it names a schema.
    problem: String,
}

impl Payload {
    pub(crate) fn cut(bytes: &[u8], bytes_max: usize) -> Self {
        Self {
            start: bytes[..bytes.len().min(bytes_max)].to_vec(),
            length: bytes.len(),
            decoded: None,
            problem: String::new(),
        }
    }

    pub(crate) fn with(self, decoded: Option<Decoded>, bytes_max: usize) -> Self {
        let cut = |it: Decoded| Box::new((it.format, Self::cut(it.json.as_bytes(), bytes_max)));
        match decoded {
            Some(Decoded { problem, .. }) if !problem.is_empty() => Self { problem, ..self },
            decoded => Self { decoded: decoded.map(cut), ..self },
        }
    }

    /// The format's name and the decoded JSON if there are any, or else the bytes themselves.
    fn readable(&self) -> (Option<&str>, &Self) {
        self.decoded.as_deref().map_or((None, self), |(format, json)| (Some(format), json))
    }

    pub(crate) fn length(&self) -> usize {
        self.length
    }

    /// All of it, if it is text.
    pub(crate) fn whole_text(&self) -> Option<&str> {
        self.text().filter(|text| text.len() == self.length)
    }

    /// `None` unless it is UTF-8 without control characters, apart from white space. The cut may have split the last character.
    fn text(&self) -> Option<&str> {
        let text = match str::from_utf8(&self.start) {
            Ok(text) => text,
            Err(error) if error.error_len().is_none() && self.start.len() < self.length => {
                str::from_utf8(&self.start[..error.valid_up_to()]).ok()?
            }
            Err(_) => return None,
        };
        let is_binary =
            |character: char| character.is_control() && !character.is_ascii_whitespace();
        (!text.contains(is_binary)).then_some(text)
    }

    fn json(&self) -> Option<&str> {
        let text = self.whole_text()?.trim();
        (text.starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok())
            .then_some(text)
    }
}

/// One line, for a list.
pub(crate) fn line(payload: Option<&Payload>) -> Markup {
    let Some(payload) = payload.filter(|payload| payload.length > 0) else {
        return nothing(payload);
    };
    let (format, readable) = payload.readable();
    let (kind, all) = match readable.text() {
        Some(text) => (format, text.to_owned()),
        None => (Some("hex"), hex(&payload.start[..payload.start.len().min(LINE_CHARACTERS_MAX)])),
    };
    let shown: String = all.chars().take(LINE_CHARACTERS_MAX).collect();
    html! {
        code { (text::in_order(&text::shortened(&shown))) @if shown.len() < all.len() { "…" } }
        @if let Some(kind) = kind { " " span.quiet { (kind) } }
    }
}

/// As much as was kept of it. With `is_raw`, nothing is folded or decoded.
pub(crate) fn block(payload: Option<&Payload>, is_raw: bool) -> Markup {
    let Some(payload) = payload.filter(|payload| payload.length > 0) else {
        return nothing(payload);
    };
    let (format, shown) = if is_raw { (None, payload) } else { payload.readable() };
    let (kind, shown_bytes, content) = match (shown.json(), shown.text()) {
        (Some(json), _) if !is_raw => {
            ("JSON", shown.length, html! { div.json { (folded("", json, 0)) } })
        }
        (_, Some(text)) => ("Text", text.len(), html! { pre { (visible(text)) } }),
        (_, None) => {
            let bytes = &shown.start[..shown.start.len().min(HEX_BYTES_MAX)];
            ("Binary", bytes.len(), html! { pre { (dump(bytes)) } })
        }
    };
    html! {
        (content)
        p.quiet {
            @if !payload.problem.is_empty() { "Not decoded: " (text::visible(&payload.problem)) ". " }
            (format.unwrap_or(kind)) ", " (amounts::bytes(payload.length as u64))
            @if shown_bytes < shown.length { "; the first " (amounts::bytes(shown_bytes as u64)) " are shown" }
        }
    }
}

/// A button for the script, unless the text was cut. As JSON, the text keeps its line ends inside the attribute.
pub(crate) fn copy_button(payload: &Payload, label: &str) -> Markup {
    let json = payload.readable().1.whole_text().map(serde_json::Value::from);
    html! { @if let Some(json) = json { button.plain type="button" data-copy=(json) hidden { (label) } " " } }
}

fn visible(text: &str) -> Markup {
    text::in_order(&text::visible(text))
}

fn nothing(payload: Option<&Payload>) -> Markup {
    html! { span.quiet { @if payload.is_some() { "empty" } @else { "null" } } }
}

/// `json` is valid. Its own text is shown, so that members keep their order and numbers their digits.
fn folded(label: &str, json: &str, depth: usize) -> Markup {
    let is_object = json.starts_with('{');
    let inner = json.get(1..json.len() - 1).unwrap_or_default().trim();
    let label = html! { @if !label.is_empty() { span.member { (visible(label)) ": " } } };
    if !json.starts_with(['{', '[']) || inner.is_empty() || depth == DEPTH_MAX {
        return html! { div { (label) (visible(json)) } };
    }
    let items = split(inner, b',');
    let (brackets, noun) = if is_object { ("{…}", "field") } else { ("[…]", "item") };
    html! {
        details open[depth < 2] {
            summary { (label) (brackets) " " span.quiet { (text::counted(items.len(), noun)) } }
            @for item in items {
                @match split(item, b':').as_slice() {
                    [name, value] => (folded(name, value, depth + 1)),
                    _ => (folded("", item, depth + 1)),
                }
            }
        }
    }
}

/// Splits valid JSON at each `separator` outside strings and brackets.
fn split(json: &str, separator: u8) -> Vec<&str> {
    let (mut parts, mut start) = (Vec::new(), 0);
    let (mut depth, mut is_string, mut is_escaped) = (0_usize, false, false);
    for (at, byte) in json.bytes().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_string = !is_string,
            _ if is_string => {}
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth -= 1,
            _ if byte == separator && depth == 0 => {
                parts.push(json[start..at].trim());
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(json[start..].trim());
    parts
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" ")
}

/// Lines of position, hex and printable characters.
fn dump(bytes: &[u8]) -> String {
    let line = |(index, bytes): (usize, &[u8])| {
        let printable = |byte: &u8| if byte.is_ascii_graphic() { char::from(*byte) } else { '.' };
        let characters: String = bytes.iter().map(printable).collect();
        let (position, width) = (index * HEX_LINE_BYTES, HEX_LINE_BYTES * 3);
        format!("{position:04x}  {:width$} {characters}\n", hex(bytes))
    };
    bytes.chunks(HEX_LINE_BYTES).enumerate().map(line).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn shown(bytes: &[u8], bytes_max: usize) -> String {
        block(Some(&Payload::cut(bytes, bytes_max)), false).0
    }

    #[test]
    fn json_keeps_its_order_and_digits() {
        let markup =
            shown(br#"{"z": 12345678901234567890123, "a,:\"]": [1.10, {}], "b": "\\"}"#, 100);
        let places = [
            "3 fields",
            "12345678901234567890123",
            "a,:\\&quot;]",
            "2 items",
            "1.10",
            "{}",
            "b&quot;",
        ];
        assert!(places.map(|part| markup.find(part).unwrap()).is_sorted(), "{markup}");
    }

    #[test]
    fn deep_json_is_folded_only_so_far() {
        let markup = shown(&[[b'['; 20_000], [b']'; 20_000]].concat(), 65_536);
        assert_eq!(markup.matches("<details").count(), DEPTH_MAX);
    }

    #[test]
    fn a_cut_character_is_text_and_broken_utf8_is_hex() {
        assert!(
            shown("aäb".as_bytes(), 2)
                .contains("<pre>a</pre><p class=\"quiet\">Text, 4 B; the first 1 B")
        );
        assert!(shown(b"a\xc3", 100).contains("0000  61 c3 "));
        assert!(shown(b"a\0", 100).contains("Binary, 2 B"));
    }

    proptest! {
        #[test]
        fn no_bytes_become_markup(text in r#"[\[\]{}":,\\<>x1 ä\n]{0,12}"#, cut in 1_usize..40) {
            for bytes in [format!("{text}<x>"), format!("[{text}]"), format!("{{\"<x>\":[{text}]}}")] {
                let payload = Payload::cut(bytes.as_bytes(), cut);
                let all = [block(Some(&payload), false), block(Some(&payload), true), line(Some(&payload))];
                prop_assert!(all.iter().all(|markup| !markup.0.contains("<x")));
            }
        }
    }
}
