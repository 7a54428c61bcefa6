//! A version of a subject in the schema registry, as people write it.

use std::str::FromStr;

use thalweg_proto::registry::v1::Reference;

/// A subject, and one of its versions or -1 for the latest.
#[derive(Debug, Clone)]
pub struct Versioned {
    pub subject: String,
    pub version: i32,
}

impl FromStr for Versioned {
    type Err = !;

    fn from_str(text: &str) -> Result<Self, !> {
        let numbered = text
            .rsplit_once(':')
            .and_then(|(subject, version)| Some((subject, version.parse().ok()?)));
        let (subject, version) = numbered.unwrap_or((text, -1));
        Ok(Self { subject: subject.to_owned(), version })
    }
}

/// Parses `NAME=SUBJECT[:VERSION]`.
pub fn reference(text: &str) -> Result<Reference, &'static str> {
    let (name, target) = text.split_once('=').ok_or("expected a reference as NAME=SUBJECT")?;
    let Ok(Versioned { subject, version }) = target.parse();
    Ok(Reference { name: name.to_owned(), subject, version })
}
