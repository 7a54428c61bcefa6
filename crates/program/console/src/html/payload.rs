//! The bytes of a key, value or header: as folded JSON, as text, as what the gateway has decoded, or else as hex.

use std::ops::Range;

use maud::{Html, html};
use serde::de::IgnoredAny;
use thalweg_notation::amounts;
use thalweg_proto::consumer::v1::{Decoded, FoundRecord};

use super::tree::Tree;
use super::{text, widgets};
use crate::field::Part;
use crate::json;

/// Bytes in one line of hex, few enough for a narrow screen.
const HEX_LINE_BYTES: usize = 8;
/// Hex takes much room, so less of it is shown.
const HEX_BYTES_MAX: usize = 2048;

const LINE_CHARACTERS_MAX: usize = 160;

/// A line begins this far before a match, and only so much of the searched text is marked.
const CONTEXT_CHARACTERS: usize = 12;
const MARKED_CHARACTERS_MAX: usize = 40;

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

    /// With what the gateway has decoded.
    pub(crate) fn key_and_value(found: &FoundRecord, bytes_max: usize) -> [Option<Self>; 2] {
        let Some(record) = &found.record else { return [None, None] };
        [(&record.key, &found.decoded_key), (&record.value, &found.decoded_value)].map(
            |(bytes, decoded)| {
                let mut payload = Self::cut(bytes.as_ref()?, bytes_max);
                match decoded {
                    Some(Decoded { problem, .. }) if !problem.is_empty() => {
                        payload.problem = problem.clone()
                    }
                    Some(Decoded { format, json, .. }) => {
                        payload.decoded =
                            Some(Box::new((format.clone(), Self::cut(json.as_bytes(), bytes_max))));
                    }
                    None => {}
                }
                Some(payload)
            },
        )
    }

    /// The format's name and the decoded JSON if there are any, or else the bytes themselves.
    pub(crate) fn readable(&self) -> (Option<&str>, &Self) {
        self.decoded.as_deref().map_or((None, self), |(format, json)| (Some(format), json))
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

/// One line, for a list. If it contains `wanted` in any letter case, the line shows that part, and marks it.
pub(crate) fn line(payload: Option<&Payload>, wanted: &str) -> Html {
    let Some(payload) = payload.filter(|payload| payload.length > 0) else {
        return nothing(payload);
    };
    let (format, readable) = payload.readable();
    let (kind, all) = match readable.text() {
        Some(text) => (format, json::unescaped(text)),
        None => (Some("hex"), hex(&payload.start[..payload.start.len().min(LINE_CHARACTERS_MAX)])),
    };
    let part = |text: &str| {
        let end = text.char_indices().nth(LINE_CHARACTERS_MAX).map_or(text.len(), |(at, _)| at);
        html! { (text::in_order(&text::shortened(&text[..end]))) @if end < text.len() { "…" } }
    };
    html! {
        code {
            @match find(&all, wanted).filter(|_| kind != Some("hex")) {
                Some(found) => {
                    @let start = all[..found.start].char_indices().nth_back(CONTEXT_CHARACTERS).map_or(0, |(at, _)| at);
                    @if start > 0 { "…" }
                    (part(&all[start..found.start])) mark { (part(&all[found.clone()])) } (part(&all[found.end..]))
                }
                None => (part(&all)),
            }
        }
        @if let Some(kind) = kind { " " span.quiet { (kind) } }
    }
}

fn find(text: &str, wanted: &str) -> Option<Range<usize>> {
    let folded = |character: char| character.to_lowercase().next();
    let wanted: Vec<_> = wanted.chars().take(MARKED_CHARACTERS_MAX).map(folded).collect();
    text.char_indices().take_while(|_| !wanted.is_empty()).find_map(|(start, _)| {
        let mut rest = text[start..].chars();
        let is_match = wanted.iter().all(|it| rest.next().and_then(folded) == *it);
        is_match.then(|| start..text.len() - rest.as_str().len())
    })
}

/// As much as was kept of it. With `is_raw`, nothing is folded or decoded.
pub(crate) fn block(
    payload: Option<&Payload>,
    part: Part,
    tree: &mut Tree<'_>,
    is_raw: bool,
) -> Html {
    let Some(payload) = payload.filter(|payload| payload.length > 0) else {
        return nothing(payload);
    };
    let (format, shown) = if is_raw { (None, payload) } else { payload.readable() };
    let (kind, shown_bytes, content) = match (shown.json(), shown.text()) {
        (Some(json), _) if !is_raw => ("JSON", shown.length, tree.of(&part.whole(), json)),
        (_, Some(text)) => ("Text", text.len(), html! { pre { (text::readable(text)) } }),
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

/// Nothing, if the text was cut.
pub(crate) fn copy_button(payload: &Payload, label: &str) -> Html {
    payload.readable().1.whole_text().map(|it| widgets::copy_button(it, label)).unwrap_or_default()
}

fn nothing(payload: Option<&Payload>) -> Html {
    html! { span.quiet { @if payload.is_some() { "empty" } @else { "null" } } }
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
        block(Some(&Payload::cut(bytes, bytes_max)), Part::Value, &mut Tree::new(&[]), false)
            .into_string()
    }

    #[test]
    fn a_line_shows_the_match_wherever_it_is() {
        let text = format!("{} lives in Zürich.", "x".repeat(300));
        let markup = line(Some(&Payload::cut(text.as_bytes(), 1000)), "ZÜR").into_string();
        assert_eq!(markup, "<code>…xxx lives in <mark><bdi>Zür</bdi></mark>ich.</code>");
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
                let block = |is_raw| block(Some(&payload), Part::Value, &mut Tree::new(&[]), is_raw);
                let all = [block(false), block(true), line(Some(&payload), ""), line(Some(&payload), "<X")];
                prop_assert!(all.iter().all(|markup| !markup.clone().into_string().contains("<x")));
            }
        }
    }
}
