//! The reference of all keys, written from the catalogue into docs/reference/configuration.md.

use std::fmt::Write as _;

use crate::catalogue::{Default, KEYS, Key, Kind, RELATIONS, UNBOUNDED};
use crate::check;
use crate::print::{in_sections, split};

/// A longer description that an earlier key also has is replaced by a reference to that key.
const REPEATED_WORDS_MAX: usize = 8;

/// The table of every key, in Markdown.
pub fn reference() -> String {
    let mut text = String::new();
    for keys in in_sections().chunk_by(|a, b| split(a).0 == split(b).0) {
        let _ = write!(text, "\n### `[{}]`\n\n", split(keys[0]).0);
        let all_in_cluster_only = keys.iter().all(|key| key.in_cluster_only);
        if all_in_cluster_only {
            text.push_str("Cluster only.\n\n");
        }
        text.push_str("| key | default | allowed | meaning |\n|---|---|---|---|\n");
        for key in keys {
            let kafka = key.broker_config.map(|name| format!(" Kafka: `{name}`."));
            let cluster = key.in_cluster_only && !all_in_cluster_only;
            let _ = writeln!(
                text,
                "| `{}` | {} | {} | {}{}{} |",
                key.path,
                default(key.default),
                allowed(key.kind),
                meaning(key),
                kafka.unwrap_or_default(),
                if cluster { " Cluster only." } else { "" },
            );
        }
    }
    text.push_str(
        "\n### Constraints between keys\n\nThese apply in addition to each key's own range:\n\n",
    );
    for relation in RELATIONS {
        let _ = writeln!(text, "- `{}` is {relation}", relation.small);
    }
    text
}

fn default(default: Default) -> String {
    match default {
        Default::Required => "required".to_owned(),
        Default::Integer(number) => format!("`{number}`"),
        Default::Boolean(yes) => format!("`{yes}`"),
        Default::Text(text) => format!("`\"{text}\"`"),
        Default::Memory { bytes, divisor } => format!("`{bytes}` or 1/{divisor} of memory"),
        Default::Processors => "number of processors".to_owned(),
        Default::SameAs(other) => format!("as `{other}`"),
        Default::HostOf(listener) => format!("host of `{listener}`"),
    }
}

/// Shorter than in error messages, which also give examples.
fn allowed(kind: Kind) -> String {
    let quoted = |words: &[&str]| format!("`{}`", words.join("`, `"));
    match kind {
        Kind::Integer { min, max: UNBOUNDED.. } => format!("from {min}"),
        Kind::Integer { min, max } => format!("{min} to {max}"),
        Kind::Fraction => "0.0 to 1.0".to_owned(),
        Kind::Boolean => "boolean".to_owned(),
        Kind::Choice(words) => quoted(words),
        Kind::Choices(words) => format!("list of {}", quoted(words)),
        Kind::Protocol => quoted(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]),
        Kind::Address => "`IP:PORT`".to_owned(),
        Kind::Host => "host".to_owned(),
        Kind::Endpoints => "list of `HOST:PORT`".to_owned(),
        Kind::Voters => "list of `ID@HOST:PORT`".to_owned(),
        Kind::Listeners => "list of `NAME=PROTOCOL://IP:PORT@HOST:PORT`".to_owned(),
        Kind::Path | Kind::KeysFile => "path".to_owned(),
        Kind::PemFile => "PEM file".to_owned(),
        Kind::Name => "name".to_owned(),
        Kind::Text | Kind::Label | Kind::Filter => "text".to_owned(),
        Kind::Texts => "list".to_owned(),
        Kind::Secret | Kind::Location | Kind::Url | Kind::Networks | Kind::Origins => {
            check::allowed(kind)
        }
    }
}

fn meaning(key: &Key) -> String {
    let is_long = key.doc.split(' ').count() > REPEATED_WORDS_MAX;
    match KEYS.iter().find(|first| first.doc == key.doc) {
        Some(first) if is_long && first.path != key.path => format!("See `{}`.", first.path),
        _ => key.doc.to_owned(),
    }
}
