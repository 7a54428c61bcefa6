//! User names from the subjects of client certificates, by rules in Kafka's notation (KIP-371).
//!
//! ```text
//! RULE:^CN=(.*?),OU=Services.*$/$1/L, RULE:^CN=(.*?),OU=(.*?),.*$/$1@$2/, DEFAULT
//! ```
//!
//! The first rule whose pattern matches the whole subject gives the name. `L` or `U` changes its case. `DEFAULT` keeps the subject.

use std::str::FromStr;

use regex::bytes::{Captures, Regex, RegexBuilder};

use crate::Failure;

const POSIX_CLASSES: [&str; 13] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct",
    "space", "upper", "xdigit",
];

/// The default keeps every subject.
#[derive(Debug, Clone)]
pub struct SubjectRules(Vec<Rule>);

#[derive(Debug, Clone)]
enum Rule {
    Default,
    Replace { pattern: Regex, replacement: Vec<Piece>, case: fn(&str) -> String },
}

#[derive(Debug, Clone)]
enum Piece {
    Literal(char),
    Group(usize),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("rule {number}: {reason}")]
pub struct RulesError {
    /// Counted from 1.
    pub number: usize,
    pub reason: String,
}

impl SubjectRules {
    pub fn name(&self, subject: &str) -> Result<String, Failure> {
        let name = self.0.iter().find_map(|rule| rule.apply(subject));
        name.filter(|name| !name.is_empty()).ok_or(Failure::Subject)
    }
}

impl Rule {
    /// Reads one rule, and returns the text after it.
    fn parse(text: &str) -> Result<(Self, &str), String> {
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            return Ok((Self::Default, rest));
        }
        let expected = "expected DEFAULT or RULE:PATTERN/REPLACEMENT/, then L, U or nothing";
        let (pattern, rest) = text.strip_prefix("RULE:").and_then(until_slash).ok_or(expected)?;
        let (replacement, rest) = until_slash(rest).ok_or(expected)?;
        let (case, rest): (fn(&str) -> String, _) = match rest.split_at_checked(1) {
            Some(("L", rest)) => (str::to_lowercase, rest),
            Some(("U", rest)) => (str::to_uppercase, rest),
            _ => (str::to_owned, rest),
        };
        // As in Java, classes such as \w mean ASCII.
        let build = |pattern: &str| RegexBuilder::new(pattern).unicode(false).build();
        // Alone first: a stray parenthesis could otherwise escape the anchors.
        let pattern = from_java(pattern);
        let whole = build(&pattern).and_then(|_| build(&format!("^(?:{pattern})$")));
        let pattern = whole.map_err(|error| error.to_string())?;
        let replacement = pieces(replacement, &pattern)?;
        Ok((Self::Replace { pattern, replacement, case }, rest))
    }

    fn apply(&self, subject: &str) -> Option<String> {
        let Self::Replace { pattern, replacement, case } = self else {
            return Some(subject.to_owned());
        };
        let groups = pattern.captures(subject.as_bytes())?;
        let mut name = Vec::new();
        for piece in replacement {
            match piece {
                Piece::Literal(one) => name.extend(one.encode_utf8(&mut [0; 4]).bytes()),
                Piece::Group(number) => {
                    name.extend(groups.get(*number).map_or(&[][..], |it| it.as_bytes()))
                }
            }
        }
        str::from_utf8(&name).ok().map(case)
    }
}

/// Rewrites what Java's patterns have and the crate `regex` writes otherwise: POSIX classes, and a hyphen after a class in brackets.
fn from_java(pattern: &str) -> String {
    let escapes =
        Regex::new(r"(?-u)\\(?:([pP])\{([A-Za-z]+)\}|[dDsSwW]|.)(-?)").expect("it is valid");
    let rewritten = escapes.replace_all(pattern.as_bytes(), |found: &Captures<'_>| {
        let hyphen = if found[3].is_empty() { "" } else { r"\-" };
        match (found.get(2), found[0][1]) {
            (Some(class), sign) => {
                let class = String::from_utf8_lossy(class.as_bytes()).to_lowercase();
                let not = if sign == b'P' { "^" } else { "" };
                if POSIX_CLASSES.contains(&class.as_str()) {
                    format!("[[:{not}{class}:]]{hyphen}").into_bytes()
                } else {
                    found[0].to_vec()
                }
            }
            (None, class) if b"dDsSwW".contains(&class) => {
                [&found[0][..2], hyphen.as_bytes()].concat()
            }
            (None, _) => found[0].to_vec(),
        }
    });
    String::from_utf8_lossy(&rewritten).into_owned()
}

/// Splits at the first slash that has no backslash before it.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|character| {
        let is_end = character == '/' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        is_end
    })
}

fn pieces(replacement: &str, pattern: &Regex) -> Result<Vec<Piece>, String> {
    let (mut pieces, mut characters) = (Vec::new(), replacement.chars());
    while let Some(character) = characters.next() {
        pieces.push(match character {
            '\\' => Piece::Literal(characters.next().unwrap_or('\\')),
            '$' => {
                let group = match characters.next() {
                    Some('{') => {
                        let name: String =
                            characters.by_ref().take_while(|it| *it != '}').collect();
                        pattern.capture_names().position(|known| known == Some(&name))
                    }
                    digit => digit.and_then(|it| it.to_digit(10)).map(|number| number as usize),
                };
                let group = group.filter(|number| *number < pattern.captures_len());
                Piece::Group(
                    group.ok_or("`$` must be followed by the number of a group, or its {name}")?,
                )
            }
            other => Piece::Literal(other),
        });
    }
    Ok(pieces)
}

impl Default for SubjectRules {
    fn default() -> Self {
        Self(vec![Rule::Default])
    }
}

impl FromStr for SubjectRules {
    type Err = RulesError;

    fn from_str(mut text: &str) -> Result<Self, RulesError> {
        let mut rules = Vec::new();
        while !text.trim().is_empty() {
            let wrong = |reason| RulesError { number: rules.len() + 1, reason };
            let (rule, rest) = Rule::parse(text.trim()).map_err(wrong)?;
            text = match rest.trim().strip_prefix(',') {
                Some(rest) => rest,
                None if rest.is_empty() => rest,
                None => return Err(wrong("expected a comma after it".to_owned())),
            };
            rules.push(rule);
        }
        Ok(if rules.is_empty() { Self::default() } else { Self(rules) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_gives_the_name() {
        let rules = r"RULE:^CN=(.*?),OU=Services.*$/$1/L, RULE:CN=(\w+),O=a\/(.*)/$1x@$2\//U,RULE:CN=b/c/,RULE:O=.*//";
        let rules: SubjectRules = rules.parse().unwrap();
        assert_eq!(rules.name("CN=MÜller,OU=Services,C=DE").unwrap(), "müller");
        assert_eq!(rules.name("CN=al,O=a/b").unwrap(), "ALX@B/");
        assert_eq!(rules.name("CN=b").unwrap(), "c");
        for subject in ["CN=bo", "OU=CN=b", "O=empty"] {
            assert_eq!(rules.name(subject), Err(Failure::Subject), "{subject}");
        }
        for text in ["", "RULE:x/y/ , DEFAULT"] {
            assert_eq!(text.parse::<SubjectRules>().unwrap().name("CN=al").unwrap(), "CN=al");
        }
    }

    #[test]
    fn patterns_and_replacements_are_read_as_java_reads_them() {
        for rule in [
            r"RULE:^CN=([\w-.]+),.*$/$1/",
            r"RULE:CN=(\p{Alnum}+-[\p{Lower}-.]+\P{Alpha}),O=\\p\{Alnum\}/$1/",
            r"RULE:CN=(?<user>[^,]*),.*/${user}/",
        ] {
            let rules: SubjectRules = rule.parse().unwrap();
            assert_eq!(rules.name(r"CN=a1-b.2,O=\p{Alnum}").unwrap(), "a1-b.2", "{rule}");
        }
    }

    #[test]
    fn a_wrong_rule_is_named_with_the_cause() {
        for (text, cause) in [
            ("DEFAULT,RULE:a/b", "rule 2: expected DEFAULT or RULE"),
            ("RULE:a/b/X", "expected a comma"),
            ("RULE:(a)/$2/", "number of a group"),
            ("RULE:a)|(b/c/", "unopened group"),
        ] {
            let error = text.parse::<SubjectRules>().unwrap_err().to_string();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
