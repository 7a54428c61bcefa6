//! A field of a record, written as in a filter: `value.customer.city`, `value.items[0]` or `headers["trace-id"]`.

use std::borrow::Cow;
use std::fmt::{self, Display};
use std::str::FromStr;

use thalweg_proto::consumer::v1::{Decoded, FoundRecord};

use crate::json;
use crate::problem::Problem;

pub(crate) const FIELD_BYTES_MAX: usize = 256;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Field {
    part: Part,
    steps: Vec<Step>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Key,
    Value,
    Headers,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    Member(String),
    Item(usize),
}

/// What a record has in a field.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Content<'a> {
    /// Without the quotes and escapes of a JSON string.
    Text(Cow<'a, str>),
    /// Any other JSON, as it is written.
    Json(&'a str),
    Binary(&'a [u8]),
}

impl Part {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
            Self::Headers => "headers",
        }
    }

    pub(crate) fn whole(self) -> Field {
        Field { part: self, steps: Vec::new() }
    }
}

impl Field {
    pub(crate) fn then(&self, step: Step) -> Self {
        Self { part: self.part, steps: [&self.steps[..], &[step]].concat() }
    }

    /// The fields that an expression names. It need not be valid.
    pub(crate) fn named_by(expression: &str) -> Vec<Self> {
        let (mut fields, mut rest) = (Vec::new(), expression);
        while let Some(first) = rest.chars().next() {
            rest = if let Some((field, after)) = Self::at_start(rest) {
                if !field.steps.is_empty() && !fields.contains(&field) {
                    fields.push(field);
                }
                after
            } else if let Some((_, after)) = quoted(rest) {
                after
            } else {
                // A name after a dot belongs to something else, such as the variable of a loop.
                let after = &rest[first.len_utf8()..];
                if first == '.' || is_in_name(first) { name(after).1 } else { after }
            };
        }
        fields
    }

    /// The longest field that `text` begins with, and the rest. The name of a function is no part of it.
    fn at_start(text: &str) -> Option<(Self, &str)> {
        let (first, mut rest) = name(text);
        let part =
            [Part::Key, Part::Value, Part::Headers].into_iter().find(|it| it.name() == first);
        let mut field = part?.whole();
        while let Some((step, after)) = step(rest) {
            field.steps.push(step);
            rest = after;
        }
        Some((field, rest))
    }

    /// `None` if the record has no such field. If a name repeats, the last one counts, as in a filter.
    pub(crate) fn of<'a>(&self, found: &'a FoundRecord) -> Option<Content<'a>> {
        let record = found.record.as_ref()?;
        let (bytes, decoded) = match (self.part, &self.steps[..]) {
            (Part::Key, _) => (record.key.as_deref()?, &found.decoded_key),
            (Part::Value, _) => (record.value.as_deref()?, &found.decoded_value),
            (Part::Headers, [Step::Member(name)]) => {
                let header = record.headers.iter().rfind(|header| header.key == *name)?;
                return header.value.as_deref().map(Content::of_bytes);
            }
            (Part::Headers, _) => return None,
        };
        let mut json = match decoded {
            Some(Decoded { json, .. }) if !json.is_empty() => json,
            _ if self.steps.is_empty() => return Some(Content::of_bytes(bytes)),
            _ => str::from_utf8(bytes).ok()?.trim_start_matches('\u{feff}').trim(),
        };
        for step in &self.steps {
            json = match step {
                Step::Item(index) => json::items(json).nth(*index)?,
                Step::Member(wanted) => {
                    let is_wanted = |name| json::string(name).is_some_and(|it| it == *wanted);
                    json::members(json).filter(|(name, _)| is_wanted(name)).last()?.1
                }
            };
        }
        Some(json::string(json).map_or(Content::Json(json), Content::Text))
    }
}

impl<'a> Content<'a> {
    pub(crate) fn of_bytes(bytes: &'a [u8]) -> Self {
        str::from_utf8(bytes).map_or(Self::Binary(bytes), |text| Self::Text(text.into()))
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Text(text) => text.as_bytes(),
            Self::Json(json) => json.as_bytes(),
            Self::Binary(bytes) => bytes,
        }
    }
}

impl FromStr for Field {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self, Problem> {
        match Self::at_start(text.trim()) {
            Some((field, "")) if !field.steps.is_empty() && text.len() <= FIELD_BYTES_MAX => {
                Ok(field)
            }
            _ => Err(Problem::input(format!(
                "{text:.60?} is not a field: expected one such as value.customer.city, \
                 value.items[0] or headers[\"trace-id\"], of at most {FIELD_BYTES_MAX} bytes"
            ))),
        }
    }
}

impl Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.part.name())?;
        self.steps.iter().try_for_each(|step| match step {
            Step::Item(index) => write!(f, "[{index}]"),
            Step::Member(member) if is_name(member) => write!(f, ".{member}"),
            Step::Member(member) => write!(f, "[{}]", serde_json::Value::from(member.as_str())),
        })
    }
}

fn step(text: &str) -> Option<(Step, &str)> {
    if let Some((member, rest)) = text.strip_prefix('.').map(name) {
        let is_member = is_name(member) && !rest.trim_start().starts_with('(');
        return is_member.then(|| (Step::Member(member.to_owned()), rest));
    }
    let inner = text.strip_prefix('[')?.trim_start();
    let (step, rest) = match quoted(inner) {
        Some((literal, rest)) => {
            let as_json = format!("\"{literal}\"");
            (Step::Member(json::string(&as_json)?.into_owned()), rest)
        }
        None => (Step::Item(name(inner).0.parse().ok()?), name(inner).1),
    };
    Some((step, rest.trim_start().strip_prefix(']')?))
}

/// What stands between the quotes that `text` begins with, and the rest.
fn quoted(text: &str) -> Option<(&str, &str)> {
    let quote = text.chars().next().filter(|first| matches!(first, '"' | '\''))?;
    let mut is_escaped = false;
    text[1..].split_once(|character| {
        let was_escaped = std::mem::take(&mut is_escaped);
        is_escaped = character == '\\' && !was_escaped;
        character == quote && !was_escaped
    })
}

/// The letters, digits and underscores that `text` begins with, and the rest.
fn name(text: &str) -> (&str, &str) {
    text.split_at(text.find(|character| !is_in_name(character)).unwrap_or(text.len()))
}

fn is_in_name(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| !first.is_ascii_digit()) && text.chars().all(is_in_name)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_proto::consumer::v1::Record;

    use super::*;

    fn with_value(value: String) -> FoundRecord {
        let record = Record { value: Some(value.into()), ..Record::default() };
        FoundRecord { record: Some(record), ..FoundRecord::default() }
    }

    #[test]
    fn an_expression_names_fields_but_not_functions_strings_or_loop_variables() {
        let expression = r#"value.total>395 && has(value.note) && value.city.contains("value.x\"")
            || value.items.exists(it, it.value.size > 1) && headers['trace-id'] != myvalue.a
            && value["a b"][2] == value.total && key == 'ü'"#;
        let names: Vec<_> = Field::named_by(expression).iter().map(Field::to_string).collect();
        let expected =
            r#"value.total value.note value.city value.items headers["trace-id"] value["a b"][2]"#;
        assert_eq!(names.join(" "), expected);
    }

    #[test]
    fn a_field_keeps_its_digits_and_the_last_of_a_name_counts() {
        let found = with_value(
            "\u{feff}{\"a\": 1, \"\\u0061\": [12345678901234567890.10, NaN, \"Z\\u00fc\"]}\n"
                .into(),
        );
        let of = |text: &str| text.parse::<Field>().unwrap().of(&found);
        assert_eq!(of("value.a[0]"), Some(Content::Json("12345678901234567890.10")));
        assert_eq!(of("value.a[2]"), Some(Content::Text("Zü".into())));
        assert_eq!([of("value.a[3]"), of("value.a.b"), of("key.a")], [None, None, None]);
    }

    proptest! {
        #[test]
        fn a_member_of_any_name_can_be_written_and_found(name in r#"[a1_.\[\]"'\\ (ä\n,:{}]{0,8}"#) {
            let field = Part::Value.whole().then(Step::Member(name.clone()));
            prop_assert_eq!(field.to_string().parse(), Ok(field.clone()));
            let found = with_value(serde_json::json!({ name.clone(): name }).to_string());
            prop_assert_eq!(field.of(&found), Some(Content::Text(name.into())));
        }

        #[test]
        fn no_text_makes_it_fail(text in r#"(value|[\[\]{}"'\\.,:a0ä ]){0,16}"#) {
            for field in Field::named_by(&format!("value.a[0] {text}")) {
                field.of(&with_value(format!("{{\"a\":[{text}]}}")));
            }
        }
    }
}
