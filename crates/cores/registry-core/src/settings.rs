//! Compatibility levels, modes, and whether schemas are normalized. Their names are stored.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::Refusal;

/// What is set on a subject, or for all subjects.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub level: Option<Level>,
    pub mode: Option<Mode>,
    /// Every registration and look-up acts as if it had asked to normalize.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub normalize: Option<bool>,
}

/// The compatibility level: which versions a new schema must be compatible with.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Level {
    None,
    /// The new schema can read data written with the latest version.
    #[default]
    Backward,
    BackwardTransitive,
    /// The latest version can read data written with the new schema.
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Mode {
    #[default]
    ReadWrite,
    ReadOnly,
    /// Schemas come with their ids and versions, and are not checked for compatibility.
    Import,
}

const LEVELS: [(Level, &str); 7] = [
    (Level::None, "NONE"),
    (Level::Backward, "BACKWARD"),
    (Level::BackwardTransitive, "BACKWARD_TRANSITIVE"),
    (Level::Forward, "FORWARD"),
    (Level::ForwardTransitive, "FORWARD_TRANSITIVE"),
    (Level::Full, "FULL"),
    (Level::FullTransitive, "FULL_TRANSITIVE"),
];
const MODES: [(Mode, &str); 3] =
    [(Mode::ReadWrite, "READWRITE"), (Mode::ReadOnly, "READONLY"), (Mode::Import, "IMPORT")];

impl Level {
    pub fn is_backward(self) -> bool {
        !matches!(self, Self::None | Self::Forward | Self::ForwardTransitive)
    }

    pub fn is_forward(self) -> bool {
        !matches!(self, Self::None | Self::Backward | Self::BackwardTransitive)
    }

    pub fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }
}

/// Letter case, blanks, `-` and `_` do not count. The error says what is allowed.
fn named<T: Copy>(all: &[(T, &str)], text: &str) -> Result<T, String> {
    let bare = |text: &str| text.to_ascii_uppercase().replace([' ', '-', '_'], "");
    all.iter().find(|(_, name)| bare(name) == bare(text)).map(|(it, _)| *it).ok_or_else(|| {
        let names: Vec<_> = all.iter().map(|(_, name)| *name).collect();
        format!("'{text:.40}': it must be one of {}", names.join(", "))
    })
}

impl FromStr for Level {
    type Err = Refusal;

    fn from_str(text: &str) -> Result<Self, Refusal> {
        named(&LEVELS, text).map_err(Refusal::InvalidLevel)
    }
}

impl FromStr for Mode {
    type Err = Refusal;

    fn from_str(text: &str) -> Result<Self, Refusal> {
        named(&MODES, text).map_err(Refusal::InvalidMode)
    }
}

impl fmt::Display for Level {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(LEVELS[*self as usize].1)
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(MODES[*self as usize].1)
    }
}
