//! Compares the causes of dead letters. One failure often has many, because each names a request, an address or a time.

use std::collections::BTreeSet;
use std::fmt;

/// Causes with the same [`cause_kind`]. They are shown as the first, with `…` for each word in which they differ.
#[derive(Debug)]
pub struct SimilarCauses {
    first: String,
    /// Positions among the words that have a digit.
    differing: BTreeSet<usize>,
}

/// Equal for causes that differ only in words with a digit, such as numbers and ids.
pub fn cause_kind(cause: &str) -> String {
    words(&plain(cause)).map(|word| if has_digit(word) { "0" } else { word }).collect()
}

impl SimilarCauses {
    pub fn new(first: &str) -> Self {
        Self { first: first.to_owned(), differing: BTreeSet::new() }
    }

    pub fn add(&mut self, cause: &str) {
        let [first, other] =
            [self.first.as_str(), cause].map(|it| words(it).filter(|word| has_digit(word)));
        let pairs = first.zip(other).enumerate();
        self.differing.extend(pairs.filter(|(_, (one, other))| one != other).map(|(at, _)| at));
    }

    pub fn first(&self) -> &str {
        &self.first
    }

    pub fn are_equal(&self) -> bool {
        self.differing.is_empty()
    }
}

impl fmt::Display for SimilarCauses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut differs = (0..).map(|at| self.differing.contains(&at));
        words(&self.first).try_for_each(|word| {
            f.write_str(if has_digit(word) && differs.next() == Some(true) { "…" } else { word })
        })
    }
}

/// Browsers and shells change line breaks, so causes are compared with only one kind of them.
pub(crate) fn plain(text: &str) -> String {
    text.split(['\r', '\n']).filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

/// Words, and the text between them. A UUID is one word. Words are ASCII, because some languages have no spaces around a number.
fn words(mut rest: &str) -> impl Iterator<Item = &str> {
    let is_in_word = |it: char| it.is_ascii_alphanumeric() || matches!(it, '-' | '_');
    std::iter::from_fn(move || {
        let is_word = is_in_word(rest.chars().next()?);
        let word;
        (word, rest) =
            rest.split_at(rest.find(|it| is_in_word(it) != is_word).unwrap_or(rest.len()));
        Some(word)
    })
}

fn has_digit(word: &str) -> bool {
    word.bytes().any(|byte| byte.is_ascii_digit())
}
