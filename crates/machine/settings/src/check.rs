//! Whether a value is what its key allows, alone and beside the others.

use std::net::SocketAddr;
use std::path::Path;

use config::{Value, ValueKind};

use crate::catalogue::{Default, Key, Kind};
use crate::endpoint::{Endpoints, Voters, is_host};
use crate::listeners::{Listeners, Protocol, network};
use crate::sasl::is_location;
use crate::secret::SecretSource;
use crate::sections::items;

/// A value in the one form its key has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Checked {
    Integer(i64),
    Boolean(bool),
    Text(String),
}

/// Longest value repeated in an error message.
const SHOWN_CHARS_MAX: usize = 80;

/// Brings a raw value into its key's form. Text becomes a number or boolean where the key is one, because environment variables and
/// flags are always text. `Err` says what is allowed.
pub(crate) fn value(key: &Key, raw: &Value) -> Result<Checked, String> {
    let checked = match (key.kind, &raw.kind) {
        (kind, ValueKind::Array(list)) if kind.is_list() => {
            let text = joined(list).map_err(|problem| format!("{} ({problem})", allowed(kind)))?;
            return value(key, &text.into());
        }
        (Kind::Integer { min, max }, kind) => {
            integer(kind).filter(|n| (min..=max).contains(n)).map(Checked::Integer)
        }
        (Kind::Fraction, _) => {
            let number = raw.to_string().trim().parse::<f64>().ok();
            number.filter(|n| (0.0..=1.0).contains(n)).map(|n| Checked::Text(n.to_string()))
        }
        (Kind::Boolean, ValueKind::Boolean(yes)) => Some(Checked::Boolean(*yes)),
        (Kind::Boolean, ValueKind::String(text)) => {
            text.trim().to_lowercase().parse().ok().map(Checked::Boolean)
        }
        (Kind::Protocol | Kind::Listeners, ValueKind::String(text)) => {
            let text = text.trim();
            let problem = match key.kind {
                Kind::Protocol => text.parse::<Protocol>().err(),
                _ => text.parse::<Listeners>().err(),
            };
            if let Some(problem) = problem {
                return Err(format!("{} ({problem})", allowed(key.kind)));
            }
            Some(Checked::Text(text.to_owned()))
        }
        (Kind::Choices(words), ValueKind::String(text)) => {
            let chosen: Vec<_> =
                items(text).map(|item| tidied(Kind::Choice(words), item)).collect();
            let fits = !chosen.is_empty() && chosen.iter().all(|word| words.contains(word));
            fits.then(|| Checked::Text(chosen.join(",")))
        }
        (kind, ValueKind::String(text)) => {
            let text = tidied(kind, text);
            let is_optional_list = kind == Kind::Endpoints && key.default == Default::Text("");
            let fits = text_fits(kind, text) || is_optional_list && text.is_empty();
            fits.then(|| Checked::Text(text.to_owned()))
        }
        _ => None,
    };
    checked.ok_or_else(|| allowed(key.kind))
}

/// A list as the text that a variable would have.
fn joined(list: &[Value]) -> Result<String, &'static str> {
    let texts = list.iter().map(|item| match &item.kind {
        // A rule that maps principals ends at a slash, so it can have commas. Any other item would become two.
        ValueKind::String(text) if text.contains(',') && !text.trim().starts_with("RULE:") => {
            Err("an item of a list must not have a comma")
        }
        ValueKind::String(text) => Ok(text.trim()),
        _ => Err("each item of a list must be in quotes"),
    });
    Ok(texts.collect::<Result<Vec<_>, _>>()?.join(","))
}

/// The value as error messages show it, bounded.
pub(crate) fn shown(key: &Key, raw: &Value) -> String {
    let is_hidden = matches!(
        key.kind,
        Kind::PemFile | Kind::Secret | Kind::Location | Kind::Url | Kind::KeysFile
    );
    let text = match &raw.kind {
        _ if is_hidden => "(hidden)".to_owned(),
        ValueKind::String(text) => format!("{text:?}"),
        ValueKind::Table(_) => "a table".to_owned(),
        ValueKind::Array(list) if key.kind.is_list() => {
            format!("{:?}", list.iter().map(Value::to_string).collect::<Vec<_>>())
        }
        ValueKind::Array(_) => "a list".to_owned(),
        _ => raw.to_string(),
    };
    if text.chars().count() <= SHOWN_CHARS_MAX {
        return text;
    }
    text.chars().take(SHOWN_CHARS_MAX).chain("...".chars()).collect()
}

/// What a kind of key allows, in words.
pub(crate) fn allowed(kind: Kind) -> String {
    match kind {
        Kind::Integer { min, max } => format!("a whole number from {min} to {max}"),
        Kind::Fraction => "a number from 0 to 1".to_owned(),
        Kind::Boolean => "true or false".to_owned(),
        Kind::Choice(words) => format!("one of: {}", words.join(", ")),
        Kind::Choices(words) => format!("one or more of: {}", words.join(", ")),
        Kind::Address => "an IP address and a port, such as 127.0.0.1:9092".to_owned(),
        Kind::Host => "a host name or an IP address, without a port".to_owned(),
        Kind::Endpoints => {
            "distinct addresses, such as controller-1:9190,controller-2:9190".to_owned()
        }
        Kind::Voters => "distinct ids above 0 with distinct addresses, such as \
                         1@controller-1:9190,2@controller-2:9190"
            .to_owned(),
        Kind::Name => "letters, digits, '.', '_' and '-'".to_owned(),
        Kind::Label => "a line of up to 249 bytes, without double quotes or backslashes".to_owned(),
        Kind::Path => "a path".to_owned(),
        Kind::PemFile => "the path of a PEM file".to_owned(),
        Kind::Secret => "`file:PATH` or `env:NAME`, never the secret itself".to_owned(),
        Kind::Location => "a path, or an https address without a password".to_owned(),
        Kind::Url => "a URL without credentials or parameters".to_owned(),
        Kind::KeysFile => "a path, never the credentials themselves".to_owned(),
        Kind::Networks => "IP addresses or networks, such as 10.0.0.7,172.18.0.0/16".to_owned(),
        Kind::Origins => {
            "origins without a path, such as https://shop.example,http://localhost:3000".to_owned()
        }
        Kind::Text => "one line of text".to_owned(),
        Kind::Texts => "a comma-separated list on one line".to_owned(),
        Kind::Protocol => "PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL".to_owned(),
        Kind::Listeners => {
            "listeners such as `outside=SSL://0.0.0.0:9094@kafka.example.com:9094`".to_owned()
        }
        Kind::Filter => "a log filter, such as info or info,thalweg_storage=debug".to_owned(),
    }
}

impl Checked {
    /// As TOML text.
    pub(crate) fn to_toml(&self) -> String {
        match self {
            Self::Integer(number) => number.to_string(),
            Self::Boolean(yes) => yes.to_string(),
            Self::Text(text) => toml::Value::String(text.clone()).to_string(),
        }
    }

    /// Without quotes.
    pub(crate) fn plain(&self) -> String {
        match self {
            Self::Text(text) => text.clone(),
            other => other.to_toml(),
        }
    }
}

impl From<Checked> for ValueKind {
    fn from(checked: Checked) -> Self {
        match checked {
            Checked::Integer(number) => Self::I64(number),
            Checked::Boolean(yes) => Self::Boolean(yes),
            Checked::Text(text) => Self::String(text),
        }
    }
}

fn integer(kind: &ValueKind) -> Option<i64> {
    match kind {
        ValueKind::I64(number) => Some(*number),
        ValueKind::U64(number) => i64::try_from(*number).ok(),
        ValueKind::I128(number) => i64::try_from(*number).ok(),
        ValueKind::U128(number) => i64::try_from(*number).ok(),
        ValueKind::String(text) => text.trim().replace('_', "").parse().ok(),
        _ => None,
    }
}

/// Without blanks around it, such as the carriage return of an environment file, and a choice in its own letter case.
fn tidied(kind: Kind, text: &str) -> &str {
    let trimmed = text.trim();
    match kind {
        Kind::Choice(words) => {
            words.iter().find(|word| word.eq_ignore_ascii_case(trimmed)).unwrap_or(&trimmed)
        }
        // A node that has stored its data under such a name must find it again.
        Kind::Path if trimmed != text && Path::new(&text.replace("{n}", "1")).exists() => text,
        _ => trimmed,
    }
}

fn text_fits(kind: Kind, text: &str) -> bool {
    match kind {
        Kind::Choice(words) => words.contains(&text),
        Kind::Address => text.parse::<SocketAddr>().is_ok(),
        Kind::Host => is_host(text),
        Kind::Endpoints => !text.is_empty() && text.parse::<Endpoints>().is_ok(),
        Kind::Voters => !text.is_empty() && text.parse::<Voters>().is_ok(),
        Kind::Name => {
            text.len() <= 249
                && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_'))
        }
        Kind::Label => {
            text.len() <= 249 && !text.contains(|c: char| c.is_control() || matches!(c, '"' | '\\'))
        }
        Kind::Path => !text.is_empty() && !text.contains('\0'),
        Kind::Filter => !text.is_empty(),
        // The content of a file in place of its path would be printed with the settings (S8).
        Kind::PemFile => !text.contains(['\0', '\n']) && !text.contains("-----BEGIN"),
        Kind::Secret => text.is_empty() || text.parse::<SecretSource>().is_ok(),
        Kind::Url => {
            !(text.contains(char::is_control) || text.contains("://") && text.contains(['@', '?']))
        }
        Kind::KeysFile => !text.contains(char::is_control) && !text.contains(['=', '{']),
        Kind::Location => is_location(text),
        Kind::Networks => items(text).all(|item| network(item).is_some()),
        Kind::Origins => items(text).all(is_origin),
        Kind::Text | Kind::Texts => !text.contains(char::is_control),
        Kind::Integer { .. }
        | Kind::Choices(_)
        | Kind::Fraction
        | Kind::Boolean
        | Kind::Protocol
        | Kind::Listeners => false,
    }
}

/// As a browser sends it, or as its address bar shows it. A wildcard would let every site use its visitors' credentials.
pub(crate) fn is_origin(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let host = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    let host = host.map(|host| host.strip_suffix('/').unwrap_or(host)).unwrap_or_default();
    !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:[]".contains(c))
}
