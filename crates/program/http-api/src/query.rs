//! The query parameters. One that no route takes is an error, because a misspelt one would otherwise silently change the meaning.

use std::fmt::Display;
use std::str::FromStr;

use http::Uri;

use crate::problem::Problem;

pub(crate) struct Query {
    given: Vec<(String, String)>,
    asked: Vec<&'static str>,
}

impl Query {
    pub(crate) fn of(uri: &Uri) -> Result<Self, Problem> {
        let pairs = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
        let given: Vec<_> = pairs.into_owned().collect();
        // The parser replaces bytes that are not UTF-8.
        match given.iter().find(|(_, value)| value.contains(char::REPLACEMENT_CHARACTER)) {
            Some((name, _)) => Err(Problem::input(format!("parameter {name:.40} is not UTF-8"))),
            None => Ok(Self { given, asked: Vec::new() }),
        }
    }

    /// Of a parameter that may be repeated.
    pub(crate) fn all(&mut self, name: &'static str) -> Vec<String> {
        self.asked.push(name);
        self.given.extract_if(.., |(given, _)| given == name).map(|(_, value)| value).collect()
    }

    pub(crate) fn text(&mut self, name: &'static str) -> Result<Option<String>, Problem> {
        let mut values = self.all(name);
        match values.len() {
            0 | 1 => Ok(values.pop()),
            _ => Err(Problem::input(format!("parameter {name} is given twice"))),
        }
    }

    pub(crate) fn parsed<T: FromStr<Err: Display>>(
        &mut self,
        name: &'static str,
    ) -> Result<Option<T>, Problem> {
        self.text(name)?.map(|text| parse(name, &text)).transpose()
    }

    /// What the given word stands for, or the first choice. Letter case does not count, and `_` is `-`.
    pub(crate) fn choice<T: Copy, const N: usize>(
        &mut self,
        name: &'static str,
        choices: [(&str, T); N],
    ) -> Result<T, Problem> {
        Ok(self.chosen(name, choices)?.unwrap_or(choices[0].1))
    }

    /// As [`Self::choice`], but `None` without the parameter.
    pub(crate) fn chosen<T: Copy, const N: usize>(
        &mut self,
        name: &'static str,
        choices: [(&str, T); N],
    ) -> Result<Option<T>, Problem> {
        let Some(word) = self.text(name)? else { return Ok(None) };
        let word = word.trim().to_lowercase().replace('_', "-");
        let chosen = choices.iter().find(|(known, _)| word == *known);
        chosen.map(|(_, meaning)| Some(*meaning)).ok_or_else(|| {
            let words = choices.map(|(word, _)| word).join(", ");
            Problem::input(format!("{name} must be one of: {words}"))
        })
    }

    pub(crate) fn finish(self) -> Result<(), Problem> {
        let Some((name, _)) = self.given.first() else { return Ok(()) };
        let known = self.asked.join(", ");
        Err(Problem::input(format!("unknown parameter {name:.40}; this request takes {known}")))
    }
}

pub(crate) fn parse<T: FromStr<Err: Display>>(name: &str, text: &str) -> Result<T, Problem> {
    text.trim().parse().map_err(|why| Problem::input(format!("{name}={text:.40}: {why}")))
}
