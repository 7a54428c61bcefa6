//! JSON that keeps the order of its members and the spelling of its numbers.
//!
//! `serde_json::Value` sorts the one and rounds the other. People read a schema in their own order, and a decimal must keep its digits.

use std::fmt::{self, Write};
use std::io::Read;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::limits::DEPTH_MAX;

/// `Display` writes it compactly.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Json {
    Null,
    Bool(bool),
    Number(String),
    String(String),
    Array(Vec<Json>),
    /// No name occurs twice.
    Object(Vec<(String, Json)>),
}

impl Json {
    /// Accepts comments. The error is a sentence.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut bare = String::with_capacity(text.len());
        json_comments::StripComments::new(text.as_bytes())
            .read_to_string(&mut bare)
            .map_err(|_| "it is not JSON: a string or a comment does not end".to_owned())?;
        Self::from_raw(read(&bare)?, 0)
    }

    fn from_raw(raw: &RawValue, depth: usize) -> Result<Self, String> {
        let text = raw.get();
        Ok(match text.as_bytes().first() {
            Some(b'[' | b'{') if depth == DEPTH_MAX => {
                return Err(format!("it is nested more than {DEPTH_MAX} deep"));
            }
            Some(b'[') => {
                let items = read::<Vec<&RawValue>>(text)?.into_iter();
                Self::Array(
                    items.map(|it| Self::from_raw(it, depth + 1)).collect::<Result<_, _>>()?,
                )
            }
            Some(b'{') => {
                let Members(members) = read(text)?;
                let mut names: Vec<&String> = members.iter().map(|(name, _)| name).collect();
                names.sort_unstable();
                if let Some(pair) = names.windows(2).find(|pair| pair[0] == pair[1]) {
                    return Err(format!("an object has the member {:?} twice", pair[0]));
                }
                let member = |(name, raw)| Ok((name, Self::from_raw(raw, depth + 1)?));
                Self::Object(members.into_iter().map(member).collect::<Result<_, String>>()?)
            }
            Some(b'"') => Self::String(read(text)?),
            Some(b't' | b'f') => Self::Bool(text == "true"),
            Some(b'n') => Self::Null,
            _ => Self::Number(text.to_owned()),
        })
    }

    /// A member of an object, found by a linear search.
    pub(crate) fn get(&self, name: &str) -> Option<&Self> {
        match self {
            Self::Object(members) => members.iter().find(|it| it.0 == name).map(|it| &it.1),
            _ => None,
        }
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(text) => Some(text),
            _ => None,
        }
    }

    /// Sorts the members of every object by name.
    pub(crate) fn sort_members(&mut self) {
        match self {
            Self::Array(items) => items.iter_mut().for_each(Self::sort_members),
            Self::Object(members) => {
                members.sort_unstable_by(|a, b| a.0.cmp(&b.0));
                members.iter_mut().for_each(|(_, value)| value.sort_members());
            }
            _ => {}
        }
    }

    pub(crate) fn indented(&self) -> String {
        let mut out = String::new();
        // A string accepts every write.
        let _ = self.write(&mut out, Some(0));
        out + "\n"
    }

    fn write(&self, out: &mut dyn Write, depth: Option<usize>) -> fmt::Result {
        let (brackets, parts): (_, Vec<(Option<&str>, &Self)>) = match self {
            Self::Null => return out.write_str("null"),
            Self::Bool(value) => return write!(out, "{value}"),
            Self::Number(text) => return out.write_str(text),
            Self::String(text) => return out.write_str(&quote(text)),
            Self::Array(items) => (['[', ']'], items.iter().map(|it| (None, it)).collect()),
            Self::Object(members) => {
                (['{', '}'], members.iter().map(|(name, it)| (Some(name.as_str()), it)).collect())
            }
        };
        let line = |out: &mut dyn Write, depth: Option<usize>| {
            depth.map_or(Ok(()), |depth| write!(out, "\n{:1$}", "", 2 * depth))
        };
        let inner = depth.map(|depth| depth + 1);
        out.write_char(brackets[0])?;
        for (at, (name, value)) in parts.iter().enumerate() {
            out.write_str(if at > 0 { "," } else { "" })?;
            line(out, inner)?;
            if let Some(name) = name {
                write!(out, "{}:{}", quote(name), if depth.is_some() { " " } else { "" })?;
            }
            value.write(out, inner)?;
        }
        line(out, depth.filter(|_| !parts.is_empty()))?;
        out.write_char(brackets[1])
    }
}

/// `text` as a JSON string.
pub(crate) fn quote(text: &str) -> String {
    serde_json::to_string(text).unwrap_or_default()
}

fn read<'a, T: Deserialize<'a>>(text: &'a str) -> Result<T, String> {
    serde_json::from_str(text).map_err(|error| format!("it is not JSON: {error}"))
}

impl fmt::Display for Json {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(out, None)
    }
}

struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Deserialize<'a> for Members<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'a> Visitor<'a> for Members<'a> {
    type Value = Self;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
