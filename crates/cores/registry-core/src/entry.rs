//! The records of `__schemas`. They are stored permanently.
//!
//! | key | value, as JSON | a tombstone |
//! |---|---|---|
//! | `schema/ID` | [`Stored`] | is never written (E1) |
//! | `version/NUMBER/SUBJECT` | [`Version`] | deletes the version for good |
//! | `settings/SUBJECT` | [`Settings`]; the global ones have an empty subject | unsets them |
//! | `reserved/`, `reserved/EPOCH/CLUSTER` | the highest id that is never given: on request, or after that [`Loss`] | is never written (E1) |

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Loss, Settings};

/// The schema id that records carry in front of their data. The first is 1.
pub type Id = i32;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Entry {
    Schema(Id, Arc<Stored>),
    Version { subject: String, number: i32, version: Option<Version> },
    Settings { subject: String, settings: Settings },
    Reserved { loss: Option<Loss>, id_max: Id },
}

/// The schema that an id stands for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stored {
    /// A UUID in lower case, which a record's header may carry instead of the id.
    pub guid: String,
    /// Equal for equal schemas (E3).
    pub fingerprint: String,
    /// Also equal for schemas that differ only in an ordering that has no meaning.
    pub normalized_fingerprint: String,
    pub format: String,
    /// Emptied when the last version with this id is deleted for good.
    pub text: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    pub version: i32,
    /// The number of a version can be given again after a hard delete, so only the id fixes the meaning.
    pub id: Id,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub id: Id,
    #[serde(rename = "deleted")]
    pub is_deleted: bool,
}

impl Entry {
    /// `None` for a kind that a later release has added (E4).
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Option<Self> {
        let (kind, rest) = str::from_utf8(key).ok()?.split_once('/')?;
        Some(match kind {
            "schema" => {
                Self::Schema(rest.parse().ok()?, Arc::new(serde_json::from_slice(value?).ok()?))
            }
            "version" => {
                let (number, subject) = rest.split_once('/')?;
                let version = value.map(serde_json::from_slice).transpose().ok()?;
                Self::Version { subject: subject.to_owned(), number: number.parse().ok()?, version }
            }
            "settings" => {
                let settings = value.map(serde_json::from_slice).transpose().ok()?;
                Self::Settings { subject: rest.to_owned(), settings: settings.unwrap_or_default() }
            }
            "reserved" => {
                let loss = match rest.split_once('/') {
                    Some((epoch, it)) => {
                        Some(Loss { cluster: it.to_owned(), epoch: epoch.parse().ok()? })
                    }
                    None => None,
                };
                Self::Reserved { loss, id_max: serde_json::from_slice(value?).ok()? }
            }
            _ => return None,
        })
    }

    pub fn key(&self) -> String {
        match self {
            Self::Schema(id, _) => format!("schema/{id}"),
            Self::Version { subject, number, .. } => format!("version/{number}/{subject}"),
            Self::Settings { subject, .. } => format!("settings/{subject}"),
            Self::Reserved { loss: None, .. } => "reserved/".to_owned(),
            Self::Reserved { loss: Some(it), .. } => {
                format!("reserved/{}/{}", it.epoch, it.cluster)
            }
        }
    }

    pub fn value(&self) -> Option<Vec<u8>> {
        let json = match self {
            Self::Schema(_, stored) => serde_json::to_vec(&**stored),
            Self::Version { version, .. } => serde_json::to_vec(version.as_ref()?),
            Self::Settings { settings, .. } if *settings == Settings::default() => return None,
            Self::Settings { settings, .. } => serde_json::to_vec(settings),
            Self::Reserved { id_max, .. } => serde_json::to_vec(id_max),
        };
        Some(json.expect("text and numbers"))
    }
}

impl Stored {
    /// The part that remains after a hard delete, which is enough to recognise the same schema again.
    #[must_use]
    pub fn without_text(&self) -> Self {
        Self {
            guid: self.guid.clone(),
            fingerprint: self.fingerprint.clone(),
            normalized_fingerprint: self.normalized_fingerprint.clone(),
            format: self.format.clone(),
            ..Self::default()
        }
    }

    /// About what it takes in memory, with its indexes.
    pub(crate) fn size_bytes(&self) -> usize {
        let references = self.references.iter().map(|it| 100 + it.name.len() + it.subject.len());
        600 + self.text.len() + references.sum::<usize>()
    }
}
