//! Media types, and text in the encodings that programs send.

use std::borrow::Cow;

use http::{HeaderMap, header};
use thalweg_text::{Encoding, UTF_8};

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

    /// The body as text, in the encoding of its byte-order mark or else of its `charset`.
    pub(crate) fn decode<'a>(&self, body: &'a [u8]) -> Result<Cow<'a, str>, Problem> {
        if body.starts_with(&[0x1f, 0x8b]) {
            return Err(Problem::media("the body is compressed; send Content-Encoding: gzip"));
        }
        thalweg_text::decode(body, self.encoding()?).map_err(|malformed| {
            Problem::input(format!("{malformed}; send UTF-8, or name the charset"))
        })
    }

    /// Whether neither a byte-order mark nor the `charset` names another encoding.
    pub(crate) fn is_utf8(&self, body: &[u8]) -> bool {
        let marked = Encoding::for_bom(body).map(|(encoding, _)| encoding);
        marked.or_else(|| self.encoding().ok()) == Some(UTF_8)
    }

    fn encoding(&self) -> Result<&'static Encoding, Problem> {
        match self.charset.as_deref() {
            // The library takes ASCII for Windows-1252, which would garble UTF-8 under that name.
            None | Some("us-ascii" | "ascii") => Ok(UTF_8),
            Some(name) => Encoding::for_label_no_replacement(name.as_bytes()).ok_or_else(|| {
                Problem::media(format!("charset {name:.40} is not supported; send UTF-8"))
            }),
        }
    }
}
