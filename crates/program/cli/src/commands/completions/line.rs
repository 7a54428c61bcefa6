//! Splits an unfinished command line into words, as a shell would, and quotes what is added to it.
//!
//! The shells hand over their words with the quotes still in them, and their own way to remove those would also run `$(...)`.

use std::iter::Peekable;
use std::str::Chars;
use std::{env, mem};

pub(super) struct CommandLine {
    /// The first one is the program.
    pub(super) words: Vec<String>,
    /// The index of the word that ends at the cursor.
    pub(super) cursor: usize,
    quoting: Quoting,
}

/// What is still open at the end of a text.
#[derive(Default, Clone, Copy)]
struct Quoting {
    quote: Option<char>,
    has_backslash: bool,
}

#[derive(Default)]
struct Splitter {
    words: Vec<String>,
    word: Option<String>,
    quoting: Quoting,
    /// Whether the word is the file of a redirection, which the program never sees.
    is_redirected: bool,
}

impl CommandLine {
    /// Takes the text before and after the cursor. `None` if the cursor is in no argument.
    pub(super) fn parse(before: &str, after: &str) -> Option<Self> {
        let Splitter { mut words, word, quoting, is_redirected } = Splitter::of(before);
        let assignments = words.iter().take_while(|word| word.contains('=')).count();
        words.drain(..assignments);
        let cursor = words.len();
        words.push(word.unwrap_or_default());
        // The rest of the cursor's word does not narrow the candidates.
        let mut rest = Splitter::of(after.trim_start_matches(|it: char| !it.is_whitespace()));
        rest.end_word();
        words.append(&mut rest.words);
        (cursor > 0 && !is_redirected).then_some(Self { words, cursor, quoting })
    }

    pub(super) fn typed(&self) -> &str {
        &self.words[self.cursor]
    }

    /// What bash must insert at the cursor to add `text` to the word. `None` if the open quote cannot hold it.
    pub(super) fn quoted(&self, text: &str) -> Option<String> {
        let mut quoted = String::new();
        for character in text.chars() {
            let is_special = match (self.quoting.quote, character) {
                // Within double quotes, `!` repeats an earlier command, and no escape prevents that cleanly.
                (Some('\''), '\'') | (Some('"'), '"' | '!') => return None,
                (Some('\''), _) => false,
                (Some(_), _) => "$`\\".contains(character),
                (None, _) => !character.is_alphanumeric() && !"._-+,/:".contains(character),
            };
            quoted.extend(is_special.then_some('\\').into_iter().chain([character]));
        }
        // The backslash is left when it was all that the candidates had in common.
        match self.quoting.has_backslash {
            true => quoted.strip_prefix('\\').map(str::to_owned),
            false => Some(quoted),
        }
    }
}

impl Splitter {
    fn of(text: &str) -> Self {
        let (mut splitter, mut rest) = (Self::default(), text.chars().peekable());
        while let Some(character) = rest.next() {
            splitter.take(character, &mut rest);
        }
        splitter
    }

    fn take(&mut self, character: char, rest: &mut Peekable<Chars<'_>>) {
        let text = match (self.quoting.quote, character) {
            (Some(quote), _) if quote == character => return self.quoting.quote = None,
            (Some('\''), _) => character.to_string(),
            (quote, '\\') => match rest.next() {
                None => return self.quoting.has_backslash = true,
                Some('\n') => return,
                Some(next) if quote.is_none() || "$`\\\"".contains(next) => next.to_string(),
                Some(next) => format!("\\{next}"),
            },
            (_, '$') => variable(rest),
            (Some(_), _) => character.to_string(),
            (None, '\'' | '"') => {
                self.quoting.quote = Some(character);
                String::new()
            }
            (None, '~') if self.word.is_none() && rest.peek() == Some(&'/') => {
                env::var("HOME").unwrap_or_default()
            }
            (None, '<' | '>') => {
                // As in `2>&1` and `&>`.
                self.word.take_if(|word| word == "&" || word.parse::<u8>().is_ok());
                self.end_word();
                return self.is_redirected = true;
            }
            (None, ' ' | '\t' | '\n') => return self.end_word(),
            (None, _) => character.to_string(),
        };
        self.word.get_or_insert_default().push_str(&text);
    }

    fn end_word(&mut self) {
        if let Some(word) = self.word.take()
            && !mem::take(&mut self.is_redirected)
        {
            self.words.push(word);
        }
    }
}

/// The value of the variable whose name follows. One that is not exported stays as a name, which no address or profile has.
fn variable(rest: &mut Peekable<Chars<'_>>) -> String {
    let has_braces = rest.next_if_eq(&'{').is_some();
    let in_name = |it: &char| it.is_ascii_alphanumeric() || *it == '_';
    let name: String = std::iter::from_fn(|| rest.next_if(in_name)).collect();
    rest.next_if(|it| has_braces && *it == '}');
    env::var(&name).unwrap_or_else(|_| format!("${name}"))
}
