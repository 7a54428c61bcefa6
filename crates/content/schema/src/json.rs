//! JSON that keeps the order of its members and the spelling of its numbers.
//!
//! `serde_json::Value` sorts members and rounds numbers. People read a schema in their own order, and a decimal must keep its digits.

use std::collections::BTreeSet;
use std::fmt::{self, Write};
use std::io::Read;

use serde::Deserialize;
use serde_json::Deserializer;
use serde_json::value::RawValue;

use crate::limits::DEPTH_MAX;
use crate::{Strictness, with_line_feeds};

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
        Ok(Self::parse_schema(text, Strictness::Strict)?.0)
    }

    /// In lenient mode, the last of two members with one name counts, as in other parsers. The text is then returned too, without comments.
    pub(crate) fn parse_schema(
        text: &str,
        strictness: Strictness,
    ) -> Result<(Self, Option<String>), String> {
        let mut bare = String::with_capacity(text.len());
        json_comments::StripComments::new(with_line_feeds(text).as_bytes())
            .read_to_string(&mut bare)
            .map_err(|_| "it is not JSON: a string or a comment does not end".to_owned())?;
        let whole: &RawValue = serde_json::from_str(&bare).map_err(not_json)?;
        let mut twice = None;
        let json = Self::take(&mut whole.get(), 0, &mut twice)?;
        match (twice, strictness) {
            (Some(name), Strictness::Strict) => {
                Err(format!("an object has the member {name:?} twice"))
            }
            (twice, _) => Ok((json, twice.map(|_| whole.get().to_owned()))),
        }
    }

    /// Takes a value from the front of text whose syntax has been checked. `serde_json` keeps a spelling only in a raw value, and raw
    /// containers would be read again at each level.
    fn take(rest: &mut &str, depth: usize, twice: &mut Option<String>) -> Result<Self, String> {
        let is_array = take_bracket(rest, '[');
        if !is_array && !take_bracket(rest, '{') {
            return Ok(match take_scalar(rest)? {
                "null" => Self::Null,
                text @ ("true" | "false") => Self::Bool(text == "true"),
                text if text.starts_with('"') => Self::String(unquote(text)?),
                text => Self::Number(text.to_owned()),
            });
        }
        if depth == DEPTH_MAX {
            return Err(format!("it is nested more than {DEPTH_MAX} deep"));
        }
        if is_array {
            let mut items = Vec::new();
            while !take_bracket(rest, ']') {
                items.push(Self::take(rest, depth + 1, twice)?);
            }
            return Ok(Self::Array(items));
        }
        let mut members = Vec::new();
        while !take_bracket(rest, '}') {
            members.push((unquote(take_scalar(rest)?)?, Self::take(rest, depth + 1, twice)?));
        }
        let mut order: Vec<usize> = (0..members.len()).collect();
        order.sort_by_key(|at| &members[*at].0);
        let runs = order.chunk_by(|a, b| members[*a].0 == members[*b].0);
        let repeats: Vec<_> = runs.filter(|run| run.len() > 1).collect();
        let mut dropped = BTreeSet::<usize>::new();
        for run in repeats {
            twice.get_or_insert_with(|| members[run[0]].0.clone());
            members.swap(run[0], run[run.len() - 1]);
            dropped.extend(&run[1..]);
        }
        let mut places = 0..;
        members.retain(|_| places.next().is_some_and(|at| !dropped.contains(&at)));
        Ok(Self::Object(members))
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
        // Writing to a `String` cannot fail.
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

fn unquote(text: &str) -> Result<String, String> {
    serde_json::from_str(text).map_err(not_json)
}

/// Skips blanks and separators, and then `bracket` if it is next.
fn take_bracket(rest: &mut &str, bracket: char) -> bool {
    *rest = rest.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
    rest.strip_prefix(bracket).inspect(|after| *rest = after).is_some()
}

/// `rest` begins with the scalar itself, as [`take_bracket`] leaves it.
fn take_scalar<'a>(rest: &mut &'a str) -> Result<&'a str, String> {
    let text = <&RawValue>::deserialize(&mut Deserializer::from_str(rest)).map_err(not_json)?.get();
    *rest = &rest[text.len()..];
    Ok(text)
}

fn not_json(error: impl fmt::Display) -> String {
    format!("it is not JSON: {error}")
}

impl fmt::Display for Json {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(out, None)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn order_and_spelling_are_kept_whatever_stands_between_the_values() {
        let text = r#"{|"z,:"|:|[|1.50|,|-0|,|1E+400|,|[|]|,|{|}|]|,|""|:|"]}\"é"|,|"a"|:|[|true|,|false|,|null|]|}"#;
        for blank in ["", " ", "\r\n\t", "/* ] */", "// ]\r"] {
            let json = Json::parse(&format!("|{text}|").replace('|', blank)).unwrap();
            assert_eq!(json.to_string(), text.replace('|', ""));
        }
    }

    #[test]
    fn what_is_not_json_is_refused() {
        for text in ["", "[1,,2]", "[1:2]", "[1 2]", "[1,]", "[1}", "{1:2}", "1 2", r#"["\ud800"]"#]
        {
            assert!(Json::parse(text).unwrap_err().contains("not JSON"), "{text}");
        }
        assert!(Json::parse(r#"[{"a":1,"\u0061":2}]"#).unwrap_err().contains("twice"));
    }

    #[test]
    fn depth_does_not_multiply_the_cost() {
        let cost = |depth: usize| {
            let text = "[".repeat(depth) + &" ".repeat(20_000) + &"]".repeat(depth);
            let began = Instant::now();
            assert_eq!(Json::parse(&text).is_ok(), depth <= DEPTH_MAX);
            began.elapsed()
        };
        for depth in [DEPTH_MAX, DEPTH_MAX + 1] {
            let (flat, deep): (Vec<_>, Vec<_>) = (0..20).map(|_| (cost(1), cost(depth))).unzip();
            let (flat, deep) = (flat.into_iter().min().unwrap(), deep.into_iter().min().unwrap());
            assert!(deep < flat * 5, "{deep:?} at depth {depth}, {flat:?} at depth 1");
        }
    }
}
