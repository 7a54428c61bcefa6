//! Names, numbers and times as a page shows them.

use jiff::Timestamp;
use maud::{Html, html};
use thalweg_notation::{amounts, hidden};

/// Longer names are cut. Topic names are at most this long.
const NAME_CHARACTERS_MAX: usize = 249;

/// Writes hidden characters as escapes, except line breaks and tabs.
pub(crate) fn visible(text: &str) -> String {
    hidden::escaped(text, &['\n', '\t'])
}

/// One line of bounded length.
pub(crate) fn shortened(text: &str) -> String {
    let end = text.char_indices().nth(NAME_CHARACTERS_MAX).map_or(text.len(), |(at, _)| at);
    let more = if end < text.len() { "…" } else { "" };
    visible(&text[..end]).replace('\n', "\\n").replace('\t', "\\t") + more
}

/// A name that a client has chosen. It cannot change the direction of the text around it.
pub(crate) fn name(text: &str) -> Html {
    html! { bdi { (shortened(text)) } }
}

/// The same for a name with dots, after which it breaks where a line is too short.
pub(crate) fn dotted(text: &str) -> Html {
    html! { bdi { @for part in shortened(text).split_inclusive('.') { (part) wbr; } } }
}

/// Text that may be JSON, whole or cut. Each of its strings has a direction of its own, so right-to-left words cannot move the names,
/// numbers and brackets around them. Other text takes its direction from its first letter.
pub(crate) fn in_order(text: &str) -> Html {
    if text.is_ascii() {
        return html! { (text) };
    }
    if !text.trim_start().starts_with(['{', '[', '"']) {
        return html! { bdi { (text) } };
    }
    let mut is_escaped = false;
    let is_quote = move |character| {
        let was_escaped = std::mem::replace(&mut is_escaped, false);
        is_escaped = character == '\\' && !was_escaped;
        character == '"' && !was_escaped
    };
    html! {
        @for (index, part) in text.split(is_quote).enumerate() {
            @if index > 0 { "\"" }
            @if part.is_ascii() { (part) } @else { bdi { (part) } }
        }
    }
}

/// Other people's text, whole.
pub(crate) fn readable(text: &str) -> Html {
    in_order(&visible(text))
}

/// A message of the server as a sentence. Its backticks stay text, because a name inside it may have some too.
pub(crate) fn sentence(message: &str) -> Html {
    html! { (capitalised(message)) (full_stop(message)) }
}

pub(crate) fn capitalised(text: &str) -> String {
    let mut text = visible(text);
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}

pub(super) fn full_stop(message: &str) -> &'static str {
    if message.ends_with(['.', '?']) { "" } else { "." }
}

/// With thousands separated.
pub(crate) fn number(value: i64) -> String {
    let digits = value.unsigned_abs().to_string();
    let groups: Vec<_> = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy).collect();
    format!("{}{}", if value < 0 { "−" } else { "" }, groups.join(","))
}

/// `1 record`, `1,200 records`.
pub(crate) fn counted(count: impl TryInto<i64>, noun: &str) -> String {
    amounts::counted(number(count.try_into().unwrap_or(i64::MAX)), noun)
}

pub(crate) fn record_rate(per_second: f64) -> String {
    match per_second {
        0.0 => "0 records/s".to_owned(),
        ..10.0 => format!("{per_second:.1} records/s"),
        _ => format!("{} records/s", number(per_second.round() as i64)),
    }
}

pub(crate) fn byte_rate(per_second: f64) -> String {
    format!("{}/s", amounts::bytes(per_second as u64))
}

/// The value, or a dash if it is unknown.
pub(crate) fn known(value: Option<impl Into<String>>) -> Html {
    match value {
        Some(value) => html! { (value.into()) },
        None => html! { span.quiet aria-label="unknown" role="img" { "–" } },
    }
}

pub(crate) fn age(ms: Option<i64>) -> Html {
    known(ms.map(|ms| amounts::age(Some(ms))))
}

/// In UTC, so that a page reads the same for everybody it is sent to. The script shows local time to those who ask.
pub(crate) fn time(ms: i64) -> Html {
    match Timestamp::from_millisecond(ms).ok().filter(|_| ms >= 0) {
        Some(time) => {
            html! { time datetime=(time) { (time.strftime("%Y-%m-%d %H:%M:%S%.3f UTC")) } }
        }
        None => html! { span.quiet { "no valid time (" (ms) ")" } },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_text_on_one_line_of_bounded_length() {
        assert_eq!(
            name("<b>\"x\"\n\u{202e}").into_string(),
            "<bdi>&lt;b&gt;&quot;x&quot;\\n\\u{202e}</bdi>"
        );
        assert_eq!(shortened(&"ä".repeat(30_000)), "ä".repeat(249) + "…");
    }

    #[test]
    fn each_string_of_json_keeps_its_direction_to_itself() {
        let shown = in_order(r#"{"שם":"a\"ב\\","n":1,"ע"#).into_string().replace("&quot;", "'");
        assert_eq!(shown, r"{'<bdi>שם</bdi>':'<bdi>a\'ב\\</bdi>','n':1,'<bdi>ע</bdi>");
    }

    #[test]
    fn numbers_and_times_are_readable_at_their_limits() {
        assert_eq!([0, 999, 1000, -1_234_567].map(number), ["0", "999", "1,000", "−1,234,567"]);
        assert_eq!(counted(1, "record"), "1 record");
        assert!(time(86_400_001).into_string().contains(">1970-01-02 00:00:00.001 UTC<"));
        assert!(
            time(i64::MAX).into_string().contains("no valid time")
                && time(-1).into_string().contains("no valid time")
        );
    }
}
