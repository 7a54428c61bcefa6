//! Media types, and text in the encodings that programs send.

use std::borrow::Cow;

use http::{HeaderMap, header};
use thalweg_settings::text::Wide;

use crate::problem::Problem;

pub(crate) const JSON: &str = "application/json";
pub(crate) const JSON_LINES: &str = "application/x-ndjson";
pub(crate) const JSON_SEQUENCE: &str = "application/json-seq";
pub(crate) const EVENT_STREAM: &str = "text/event-stream";
pub(crate) const PROTOBUF: &str = "application/proto";

/// JSON lines have no registered type.
pub(crate) const JSON_LINES_NAMES: [&str; 11] = [
    JSON_LINES,
    "application/ndjson",
    "application/jsonl",
    "application/jsonlines",
    "application/x-jsonlines",
    "application/json-lines",
    "application/jsonl+json",
    "application/x-jsonl",
    "application/x-ldjson",
    "application/stream+json",
    "text/jsonl",
];

/// A request's `Content-Type`, in lower case. Empty without one.
#[derive(Debug, Clone)]
pub(crate) struct ContentType {
    pub(crate) media_type: String,
    charset: Option<String>,
}

/// Empty if the header is not ASCII.
pub(crate) fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// Whether `Accept` names this very type.
pub(crate) fn is_accepted(headers: &HeaderMap, media_type: &str) -> bool {
    let lists = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let mut named =
        lists.flat_map(|list| list.split(',')).filter_map(|item| item.split(';').next());
    named.any(|name| name.trim().eq_ignore_ascii_case(media_type))
}

impl ContentType {
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        let given = text(headers, header::CONTENT_TYPE.as_str()).unwrap_or_default();
        let given = given.to_ascii_lowercase();
        let mut parts = given.split(';').map(str::trim);
        let media_type = parts.next().unwrap_or_default().to_owned();
        let charset = parts.find_map(|part| part.strip_prefix("charset="));
        Self { media_type, charset: charset.map(|name| name.trim_matches('"').to_owned()) }
    }

    /// The body as text, without a byte-order mark. UTF-16 is recognised by its bytes, because programs that send a file do not declare it.
    pub(crate) fn decode<'a>(&self, body: &'a [u8]) -> Result<Cow<'a, str>, Problem> {
        if body.starts_with(&[0x1f, 0x8b]) {
            return Err(Problem::media("the body is compressed; send Content-Encoding: gzip"));
        }
        let wide = Wide::of(body).or(match self.charset.as_deref() {
            Some("utf-16le") => Some(Wide::Utf16Le),
            Some("utf-16be" | "utf-16") => Some(Wide::Utf16Be),
            _ => None,
        });
        if let Some(wide) = wide {
            let problem = || Problem::media(format!("cannot decode {wide}; send UTF-8"));
            let text = wide.decode(body).ok_or_else(problem)?;
            return Ok(text.trim_start_matches('\u{feff}').to_owned().into());
        }
        match (self.charset.as_deref(), str::from_utf8(body)) {
            (_, Ok(text)) if text.starts_with('\u{feff}') => {
                Ok(text['\u{feff}'.len_utf8()..].into())
            }
            (None | Some("utf-8" | "utf8" | "us-ascii"), Ok(text)) => Ok(text.into()),
            (None | Some("utf-8" | "utf8" | "us-ascii"), Err(error)) => {
                let before = &body[..error.valid_up_to()];
                let line = before.split(|byte| *byte == b'\n').count();
                Err(Problem::input(format!("line {line}: not UTF-8")))
            }
            (Some("iso-8859-1" | "latin1"), _) => {
                Ok(body.iter().copied().map(char::from).collect())
            }
            (Some(other), _) => {
                Err(Problem::media(format!("charset {other:.40} is not supported; send UTF-8")))
            }
        }
    }
}
