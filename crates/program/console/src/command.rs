//! The command that does what a page does, quoted so that it is safe to paste into a shell.

use std::fmt::Display;

use maud::{Output, ToHtml, html};
use thalweg_notation::hidden::is_hidden;

use crate::html::widgets;

/// A command with a longer word is left out.
const WORD_BYTES_MAX: usize = 4096;

#[derive(Debug, Clone)]
pub(crate) struct Command {
    name: &'static str,
    operands: Vec<String>,
    options: Vec<(&'static str, Option<String>)>,
    input: Option<Input>,
}

/// Where its standard input comes from.
#[derive(Debug, Clone)]
enum Input {
    Line(String),
    Output(Box<Command>),
}

impl Command {
    /// `name` follows `thalweg`, such as `group reset`.
    pub(crate) fn new(name: &'static str) -> Self {
        Self { name, operands: Vec::new(), options: Vec::new(), input: None }
    }

    pub(crate) fn operand(mut self, operand: impl Display) -> Self {
        self.operands.push(operand.to_string());
        self
    }

    pub(crate) fn flag(mut self, flag: &'static str) -> Self {
        self.options.push((flag, None));
        self
    }

    pub(crate) fn option(self, option: &'static str, value: impl Display) -> Self {
        self.options(option, [value])
    }

    /// Once for each value.
    pub(crate) fn options(
        mut self,
        option: &'static str,
        values: impl IntoIterator<Item: Display>,
    ) -> Self {
        self.options.extend(values.into_iter().map(|value| (option, Some(value.to_string()))));
        self
    }

    pub(crate) fn reading(self, line: String) -> Self {
        Self { input: Some(Input::Line(line)), ..self }
    }

    /// Behind another command in a pipe.
    pub(crate) fn after(self, first: Self) -> Self {
        Self { input: Some(Input::Output(Box::new(first))), ..self }
    }

    /// `None` if a word is too long, or cannot be an argument.
    fn line(&self) -> Option<String> {
        let mut options = Vec::new();
        for (option, value) in &self.options {
            options.push(match value {
                None => (*option).to_owned(),
                Some(value) if option.ends_with('=') => format!("{option}{}", quoted(value)?),
                Some(value) if value.starts_with('-') => format!("{option}={}", quoted(value)?),
                Some(value) => format!("{option} {}", quoted(value)?),
            });
        }
        let operands: Vec<_> =
            self.operands.iter().map(|word| quoted(word)).collect::<Option<_>>()?;
        let arguments = if self.operands.iter().any(|operand| operand.starts_with('-')) {
            [options, vec!["--".to_owned()], operands].concat()
        } else {
            [operands, options].concat()
        };
        let command =
            format!("thalweg {} {}", self.name, arguments.join(" ")).trim_end().to_owned();
        Some(match &self.input {
            Some(Input::Output(first)) => format!("{} | {command}", first.line()?),
            Some(Input::Line(line)) => format!("printf '%s\\n' {} | {command}", quoted(line)?),
            None => command,
        })
    }
}

impl ToHtml for Command {
    fn append_html_to(&self, output: &mut Output) {
        output.push(match self.line() {
            Some(line) => {
                html! { div.copyable { pre.command { code { (line) } } (widgets::copy_button(&line, "Copy")) } }
            }
            None => html! { p.quiet { "This is too long for a command, or has a NUL character." } },
        });
    }
}

/// `shlex` leaves hidden characters as they are, and a terminal would obey them. So they are spelt out between its parts.
fn quoted(word: &str) -> Option<String> {
    if word.len() > WORD_BYTES_MAX || word.contains('\0') {
        return None;
    }
    // `shlex` quotes a config such as `retention.ms=7`, which could be an assignment only as a command's first word.
    let is_plain = |part: &str| shlex::try_quote(part).is_ok_and(|quoted| quoted == part);
    if word.split('=').all(is_plain) && !word.contains(is_hidden) {
        return Some(word.to_owned());
    }
    let (mut text, mut start) = (String::new(), 0);
    for (at, hidden) in word.match_indices(is_hidden) {
        text += &shlex::try_quote(&word[start..at]).ok()?;
        text.extend(hidden.bytes().map(|byte| format!("$'\\x{byte:02x}'")));
        start = at + hidden.len();
    }
    Some(text + &shlex::try_quote(&word[start..]).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_every_word_as_it_was_written() {
        let words = [
            "plain",
            "",
            "a b",
            "it's",
            "back\\slash'; echo x #",
            "$(echo x)`echo y`",
            "=1+2",
            "~",
            "*",
            "!!",
            "line\nbreak\r",
            "\u{1b}[2J",
            "größe\u{202e}",
            "<script>",
            "{a,b}",
        ];
        let quoted: Vec<_> = words.iter().map(|word| quoted(word).unwrap()).collect();
        assert!(!quoted.concat().contains(is_hidden));
        let script = format!("printf '%s\\0' {}", quoted.join(" "));
        let output = std::process::Command::new("bash").args(["-c", &script]).output().unwrap();
        let read: Vec<_> = str::from_utf8(&output.stdout).unwrap().split_terminator('\0').collect();
        assert_eq!(read, words);
    }

    #[test]
    fn a_name_cannot_become_an_option() {
        let reset = |group| Command::new("group reset").operand(group).option("--shift", -5).line();
        assert_eq!(reset("billing").unwrap(), "thalweg group reset billing --shift=-5");
        assert_eq!(reset("--dry-run").unwrap(), "thalweg group reset --shift=-5 -- --dry-run");
        assert_eq!(reset("billing\0x"), None);
    }
}
