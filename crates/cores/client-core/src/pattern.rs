//! Regular expressions as clients send them: for subscriptions (KIP-848), and for lists of transactional ids (KIP-1152).
//!
//! Kafka specifies RE2 syntax, and that the whole name must match. The `regex` crate is close to RE2: linear time, no back-references, no
//! look-around, the same groups, flags, repetitions and POSIX classes. Characters that only RE2 reads as literals are escaped first. These
//! differences remain:
//!
//! - Unicode classes (`\pL`) and other than ASCII in brackets are refused, since topic names are ASCII; `\C` is refused as well.
//! - An expression is limited in length and in the size of its automaton. RE2 has such limits, but others.
//!
//! Internal topics match like others, as they do in Kafka.

use regex::bytes::{Regex, RegexBuilder};

use thalweg_types::TopicName;

/// Longest expression: the longest text of Kafka's protocol. librdkafka joins all patterns of a subscription into one.
pub const REGEX_BYTES_MAX: usize = i16::MAX as usize;

/// The automaton's size limit is a fixed amount plus an amount for each byte of the expression. It bounds the cost of matching one name,
/// and keeps repetitions from making a short expression large.
const PROGRAM_BYTES_FREE: usize = 64 * 1024;
const PROGRAM_BYTES_PER_BYTE: usize = 64;

/// Largest memory of an automaton's lazily built table.
const TABLE_BYTES_MAX: usize = 256 * 1024;

/// Deepest nesting of groups: the parser recurses.
const NESTING_MAX: u32 = 50;

/// A compiled expression.
#[derive(Debug, Clone)]
pub struct Pattern(Regex);

/// The expression is not valid, or too large.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPattern {
    #[error("the expression is too long: {0} bytes, the limit is {REGEX_BYTES_MAX}")]
    TooLong(usize),
    #[error("{0}")]
    Syntax(String),
}

impl Pattern {
    pub fn new(expression: &str) -> Result<Self, InvalidPattern> {
        if expression.len() > REGEX_BYTES_MAX {
            return Err(InvalidPattern::TooLong(expression.len()));
        }
        let unquoted = escape_literals(&unquote(expression));
        // Compiled alone first: an expression that closes the group around it would be valid inside it.
        compile(&unquoted)?;
        compile(&format!(r"\A(?:{unquoted})\z")).map(Self)
    }

    pub fn matches(&self, name: &TopicName) -> bool {
        self.matches_text(name.as_str())
    }

    /// Outside ASCII, `.` and classes match single bytes.
    pub fn matches_text(&self, text: &str) -> bool {
        self.0.is_match(text.as_bytes())
    }
}

fn compile(expression: &str) -> Result<Regex, InvalidPattern> {
    RegexBuilder::new(expression)
        .unicode(false)
        .octal(true)
        .nest_limit(NESTING_MAX)
        .size_limit(PROGRAM_BYTES_FREE + PROGRAM_BYTES_PER_BYTE * expression.len())
        .dfa_size_limit(TABLE_BYTES_MAX)
        .build()
        // The error's last line says what is wrong. The lines before it point at the position, which a one-line message cannot show.
        .map_err(|error| {
            let text = error.to_string();
            InvalidPattern::Syntax(text.lines().last().unwrap_or("invalid").to_owned())
        })
}

/// The expression with what stands between `\Q` and `\E`, or the end, escaped.
fn unquote(expression: &str) -> String {
    let mut unquoted = String::with_capacity(expression.len());
    let mut rest = expression;
    while let Some(place) = rest.find('\\') {
        let (before, escape) = rest.split_at(place);
        unquoted.push_str(before);
        if let Some(quoted) = escape.strip_prefix(r"\Q") {
            let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            unquoted.push_str(&regex::escape(literal));
            rest = after;
        } else {
            let next = escape.char_indices().nth(2).map_or(escape.len(), |(next, _)| next);
            let (escaped, after) = escape.split_at(next);
            unquoted.push_str(escaped);
            rest = after;
        }
    }
    unquoted + rest
}

/// Escapes what is plain text to RE2, but an error or an operator to the `regex` crate: a brace that begins no repetition, and in
/// brackets `[`, `&`, `~` and a hyphen after a class such as `\w`.
fn escape_literals(expression: &str) -> String {
    let mut escaped = String::with_capacity(expression.len());
    let (mut rest, mut is_in_brackets, mut is_after_class) = (expression, false, false);
    while let Some(first) = rest.chars().next() {
        let up_to = |end: &str| rest.find(end).map(|at| at + end.len());
        let (length, is_literal) = match first {
            '\\' if rest.starts_with(r"\x{") => (up_to("}").unwrap_or(rest.len()), false),
            '\\' => (rest.char_indices().nth(2).map_or(rest.len(), |(at, _)| at), false),
            '[' if !is_in_brackets => {
                is_in_brackets = true;
                // A closing bracket that comes first closes nothing.
                let opening = ["[^]", "[^", "[]", "["].into_iter().find(|it| rest.starts_with(it));
                (opening.map_or(1, str::len), false)
            }
            '[' => {
                up_to(":]").filter(|_| rest.starts_with("[:")).map_or((1, true), |end| (end, false))
            }
            ']' => (1, !std::mem::take(&mut is_in_brackets)),
            '&' | '~' => (1, true),
            '-' => (1, is_in_brackets && is_after_class),
            '{' => (1, !begins_repetition(&rest[1..])),
            other => (other.len_utf8(), false),
        };
        let (token, after) = rest.split_at(length);
        if is_literal {
            escaped.push('\\');
        }
        escaped.push_str(token);
        is_after_class = matches!(token, r"\w" | r"\d" | r"\s" | r"\W" | r"\D" | r"\S");
        rest = after;
    }
    escaped
}

/// Whether what follows a brace is `n}`, `n,}` or `n,m}`.
fn begins_repetition(text: &str) -> bool {
    let after_digits = |text: &'_ str| text.bytes().take_while(u8::is_ascii_digit).count();
    let min = after_digits(text);
    let rest = text[min..].strip_prefix(',').map_or(&text[min..], |max| &max[after_digits(max)..]);
    min > 0 && rest.starts_with('}')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(expression: &str, name: &str) -> bool {
        Pattern::new(expression).unwrap().matches(&TopicName::new(name).unwrap())
    }

    #[test]
    fn the_whole_name_must_match() {
        assert!(matches("foo", "foo") && !matches("foo", "foobar") && !matches("foo", "afoo"));
        assert!(matches("foo.*", "foobar") && matches("a|foo", "foo"));
        assert!(matches("(?i)FOO", "foo") && matches("[[:alpha:]]+", "foo"));
        assert!(matches(r"t-\d+", "t-12") && !matches(r"t-\d+", "t-x"));
        assert!(matches("a|ab", "ab"), "the shorter alternative does not decide");
    }

    #[test]
    fn quoted_text_is_literal() {
        assert!(matches(r"\Qa.b\E.*", "a.bc") && !matches(r"\Qa.b\E.*", "axbc"));
        assert!(matches(r"x\Q.y", "x.y") && !matches(r"x\Q.y", "xzy"));
        assert!(matches(r"a\.b", "a.b") && !matches(r"\\Qa", "a"));
    }

    #[test]
    fn what_re2_reads_as_text_is_text() {
        let matches = |expression, text| Pattern::new(expression).unwrap().matches_text(text);
        assert!(
            matches(r"[\w-.]+", "a-b.c") && matches(r"[\d-_]+", "1-_") && !matches(r"[\d-_]", "A")
        );
        assert!(matches(r"${env}|a{,3}|{a}", "a{,3}") && matches(r"a{2}b{1,}c{1,2}", "aabcc"));
        assert!(matches("[[]a", "[a") && matches("[a&&b]", "&") && matches("[]a]+]", "]a]"));
        assert!(matches(r"\101\x{42}[^]x][a-c-]", "AB.-") && matches("[[:digit:]x]+", "1x"));
    }

    #[test]
    fn what_is_no_expression_is_refused() {
        for expression in ["(", "[a", "a)|(b", "*", r"(a)\k", "(?=a)", r"\pL", r"\", "(?x)a#"] {
            assert!(Pattern::new(expression).is_err(), "{expression}");
        }
    }

    #[test]
    fn what_costs_too_much_is_refused() {
        for expression in ["((a{100}){100}){100}", "(?:a?){60000}"] {
            assert!(Pattern::new(expression).is_err(), "{expression}");
        }
        assert!(Pattern::new(&"(".repeat(2_000)).is_err());
        assert_eq!(
            Pattern::new(&"a".repeat(REGEX_BYTES_MAX + 1)).err(),
            Some(InvalidPattern::TooLong(REGEX_BYTES_MAX + 1))
        );
    }

    #[test]
    fn a_thousand_patterns_of_one_subscription_fit() {
        let each = (0..1_000).map(|number| format!(r"(^shop\.orders\.region{number:03}\..*)"));
        let all = each.collect::<Vec<_>>().join("|");
        assert!(matches(&all, "shop.orders.region999.eu") && !matches(&all, "shop.orders.region"));
    }
}
