//! Passwords and tokens. A setting names where one is kept, and is never the secret itself (S8).

use std::path::{Path, PathBuf};
use std::str::FromStr;

use serde::{Deserialize, Deserializer, de};
use zeroize::Zeroizing;

/// Enough for a token with many claims.
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// Opening and closing marks that come along when a value is copied from a shell script or a document.
const QUOTES: [(char, char); 4] =
    [('"', '"'), ('\'', '\''), ('\u{201c}', '\u{201d}'), ('\u{2018}', '\u{2019}')];

/// One line of secret text. It has no `Display`, its `Debug` text hides it, and it is wiped when dropped.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("Secret(hidden)")]
pub struct Secret(Zeroizing<String>);

/// Where a secret is kept: `file:PATH` or `env:NAME`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub enum SecretSource {
    #[display("file {}", _0.display())]
    File(PathBuf),
    #[display("variable {_0}")]
    Variable(String),
}

/// A secret cannot be read from its source.
#[derive(Debug, thiserror::Error)]
#[error("{origin}: {problem}")]
pub struct SecretError {
    pub origin: SecretSource,
    pub problem: SecretProblem,
}

/// What is wrong with a secret. It never repeats any part of it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SecretProblem {
    #[error("{0}")]
    Unreadable(String),
    #[error("it is empty")]
    Empty,
    #[error("it has more than one line")]
    SeveralLines,
    #[error("it contains a control character")]
    ControlCharacter,
    #[error("it is enclosed in quotes; remove them")]
    Quoted,
    #[error("expected NAME:PASSWORD")]
    NotNameAndPassword,
}

impl Secret {
    /// `text` without a byte-order mark and without blanks or line ends around it.
    ///
    /// # Errors
    /// Quotes are refused and not removed: other clients would send them as part of the password.
    pub fn new(text: &str) -> Result<Self, SecretProblem> {
        let text = text.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        let is_within = |(open, close): &(char, char)| {
            text.strip_prefix(*open).is_some_and(|rest| rest.ends_with(*close))
        };
        match text {
            "" => Err(SecretProblem::Empty),
            _ if text.contains(['\n', '\r']) => Err(SecretProblem::SeveralLines),
            _ if text.contains(char::is_control) => Err(SecretProblem::ControlCharacter),
            _ if QUOTES.iter().any(is_within) => Err(SecretProblem::Quoted),
            _ => Ok(Self(Zeroizing::new(text.to_owned()))),
        }
    }

    /// Reads a file in UTF-8, or in UTF-16 with a byte-order mark.
    pub fn from_file(path: &Path) -> Result<Self, SecretError> {
        SecretSource::File(path.to_owned()).read()
    }

    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Splits `NAME:PASSWORD` at the first colon.
    pub fn name_and_password(&self) -> Result<(String, Self), SecretProblem> {
        let (name, password) = self.0.split_once(':').ok_or(SecretProblem::NotNameAndPassword)?;
        let part = |text| match Self::new(text) {
            Err(SecretProblem::Empty) => Err(SecretProblem::NotNameAndPassword),
            part => part,
        };
        Ok((part(name)?.expose().to_owned(), part(password)?))
    }
}

impl SecretSource {
    pub fn read(&self) -> Result<Secret, SecretError> {
        let text = match self {
            Self::File(path) => {
                thalweg_text::read(path, FILE_BYTES_MAX).map_err(|error| error.to_string())
            }
            // The library's error would repeat the value.
            Self::Variable(name) => match std::env::var_os(name) {
                Some(value) => value.into_string().map_err(|_| "not UTF-8".to_owned()),
                None => Err("the variable is not set".to_owned()),
            },
        };
        let text = text.map(Zeroizing::new).map_err(SecretProblem::Unreadable);
        text.and_then(|text| Secret::new(&text))
            .map_err(|problem| SecretError { origin: self.clone(), problem })
    }

    /// For the field of a key of [`Kind::Secret`](crate::catalogue::Kind::Secret): empty is `None`.
    pub fn optional<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Self>, D::Error> {
        let text = String::deserialize(deserializer)?;
        (!text.is_empty()).then(|| text.parse()).transpose().map_err(de::Error::custom)
    }
}

impl FromStr for SecretSource {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_name = |name: &str| name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
        match text.split_once(':').filter(|(_, rest)| !rest.is_empty()) {
            Some(("file", path)) if !path.contains(char::is_control) => Ok(Self::File(path.into())),
            Some(("env", name)) if is_name(name) => Ok(Self::Variable(name.to_owned())),
            _ => Err("expected file:PATH or env:NAME"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<Secret, SecretError> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        Secret::from_file(file.path())
    }

    #[test]
    fn a_secret_is_the_same_however_it_was_saved() {
        let wide = "\u{feff}pä ss\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        let texts = ["pä ss", "pä ss\n", "pä ss\r\n\r\n", "\u{feff}pä ss", " pä ss\t"];
        for bytes in texts.map(Vec::from).into_iter().chain([wide]) {
            assert_eq!(read(&bytes).unwrap().expose(), "pä ss", "{bytes:?}");
        }
    }

    #[test]
    fn a_doubtful_secret_is_refused_with_the_cause_and_is_not_repeated() {
        for (bytes, cause) in [
            (&b"\r\n"[..], "empty"),
            (b"hunter2\nhunter3", "more than one line"),
            (b"hunter\x012", "control character"),
            (b"hunter\x002", "a zero byte"),
            (b"\"hunter2\"\n", "quotes"),
            ("\u{201c}hunter2\u{201d}".as_bytes(), "quotes"),
            (b"hunter\xe42", "UTF-8"),
        ] {
            let error = read(bytes).unwrap_err();
            assert!(error.to_string().contains(cause), "{error}");
            assert!(!format!("{error} {error:?}").contains("hunter"), "{error:?}");
        }
        assert_eq!(format!("{:?}", Secret::new("hunter2").unwrap()), "Secret(hidden)");
    }

    #[test]
    fn a_password_may_contain_colons() {
        let split = |text| Secret::new(text).unwrap().name_and_password();
        assert_eq!(split("al: a:b"), Ok(("al".to_owned(), Secret::new("a:b").unwrap())));
        assert_eq!(split("al:'b'"), Err(SecretProblem::Quoted));
        for text in ["al", "al:", ":b"] {
            assert_eq!(split(text), Err(SecretProblem::NotNameAndPassword));
        }
    }

    #[test]
    fn only_a_file_or_a_variable_is_a_source() {
        assert_eq!("file:/a:b".parse(), Ok(SecretSource::File("/a:b".into())));
        let unset: SecretSource = "env:THALWEG_NOT_SET".parse().unwrap();
        assert!(unset.read().unwrap_err().to_string().contains("is not set"));
        for text in ["admin:hunter2", "hunter2", "file:", "env:a b"] {
            assert!(text.parse::<SecretSource>().is_err(), "{text}");
        }
    }
}
