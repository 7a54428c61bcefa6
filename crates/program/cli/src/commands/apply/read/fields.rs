//! TOML values that remember their place in the file. Keys count in any letter case, and `-` in them as `_`.

use std::collections::BTreeMap;
use std::fmt::Display;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// `at` counts bytes from the start of the file.
#[derive(Debug)]
pub(super) struct Mistake {
    pub(super) at: usize,
    pub(super) reason: String,
}

/// The keys of a table that have not been taken yet.
pub(super) struct Fields<'a> {
    pub(super) at: usize,
    by_key: BTreeMap<String, Field<'a>>,
}

#[derive(Clone)]
pub(super) struct Field<'a> {
    at: usize,
    key: String,
    value: DeValue<'a>,
}

impl<'a> Fields<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, Mistake> {
        let table = DeTable::parse(text).map_err(|error| Mistake {
            at: error.span().map_or(0, |span| span.start),
            reason: format!("this is not TOML: {}", error.message()),
        })?;
        Self::of(0, table.into_inner())
    }

    fn of(at: usize, table: DeTable<'a>) -> Result<Self, Mistake> {
        let mut by_key = BTreeMap::new();
        for field in fields(table) {
            if let Some(twin) = by_key.insert(field.key.replace('-', "_"), field) {
                return Err(twin.mistake("it is given twice, in two spellings"));
            }
        }
        Ok(Self { at, by_key })
    }

    pub(super) fn allow_only(&self, keys: &[&str]) -> Result<(), Mistake> {
        match self.by_key.iter().find(|(key, _)| !keys.contains(&key.as_str())) {
            Some((_, field)) => Err(field.mistake(format!("expected one of: {}", keys.join(", ")))),
            None => Ok(()),
        }
    }

    pub(super) fn take(&mut self, key: &str) -> Option<Field<'a>> {
        self.by_key.remove(key)
    }

    pub(super) fn require(&mut self, key: &str) -> Result<Field<'a>, Mistake> {
        self.take(key).ok_or_else(|| self.mistake(format!("{key} is missing")))
    }

    /// The tables under the headings `[[key]]`.
    pub(super) fn blocks(&mut self, key: &str) -> Result<Vec<Self>, Mistake> {
        let items = self.take(key).map(Field::items).unwrap_or_default();
        let blocks = items.into_iter().map(|item| match item.value {
            DeValue::Table(table) => Self::of(item.at, table),
            _ => Err(item.mistake(format!("expected blocks that begin with [[{key}]]"))),
        });
        blocks.collect()
    }

    pub(super) fn mistake(&self, reason: impl Display) -> Mistake {
        Mistake { at: self.at, reason: reason.to_string() }
    }
}

impl Field<'_> {
    /// A number or flag counts with or without quotes.
    pub(super) fn text(&self) -> Result<String, Mistake> {
        match &self.value {
            DeValue::String(text) => Ok(text.to_string()),
            DeValue::Integer(number) => Ok(number.to_string()),
            DeValue::Float(number) => Ok(number.to_string()),
            DeValue::Boolean(flag) => Ok(flag.to_string()),
            _ => Err(self.mistake("expected one text or number")),
        }
    }

    pub(super) fn read<T, E: Display>(
        &self,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<T, Mistake> {
        parse(&self.text()?).map_err(|reason| self.mistake(reason))
    }

    /// A single value is a list of one.
    pub(super) fn items(self) -> Vec<Self> {
        let DeValue::Array(items) = self.value else { return vec![self] };
        let item = |item: Spanned<_>| Self {
            at: item.span().start,
            key: self.key.clone(),
            value: item.into_inner(),
        };
        items.into_iter().map(item).collect()
    }

    /// The values of a table by their dotted names. Without quotes around it, TOML takes `retention.ms` for a table.
    pub(super) fn leaves(self) -> Result<Vec<(String, Self)>, Mistake> {
        let DeValue::Table(table) = self.value else {
            return Err(
                self.mistake("expected names with values, such as \"retention.ms\" = \"1d\"")
            );
        };
        let mut leaves = Vec::new();
        for field in fields(table) {
            let name = field.key.clone();
            if matches!(&field.value, DeValue::Table(below) if !below.is_empty()) {
                let below = field.leaves()?.into_iter();
                leaves.extend(below.map(|(rest, leaf)| (format!("{name}.{rest}"), leaf)));
            } else {
                leaves.push((name, field));
            }
        }
        leaves.iter_mut().for_each(|(name, leaf)| leaf.key.clone_from(name));
        Ok(leaves)
    }

    pub(super) fn mistake(&self, reason: impl Display) -> Mistake {
        Mistake { at: self.at, reason: format!("{}: {reason}", self.key) }
    }
}

fn fields(table: DeTable<'_>) -> impl Iterator<Item = Field<'_>> {
    table.into_iter().map(|(key, value)| Field {
        at: key.span().start,
        key: key.get_ref().trim().to_lowercase(),
        value: value.into_inner(),
    })
}
