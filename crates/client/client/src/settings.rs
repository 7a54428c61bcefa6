//! Typed settings under Kafka's names. Each builder declares its table with `settings!`.

use std::fmt;
use std::ops::RangeInclusive;

use crate::{Error, ErrorKind, Operation};

mod client;
#[cfg(test)]
pub(crate) mod tests;
mod value;

pub(crate) use client::{ClientSettings, Identification, Mechanism};
pub(crate) use value::{Secret, Value, choice};

/// An unknown name is answered with the nearest known one, if they are at least this similar (0 to 1).
const SIMILARITY_MIN: f64 = 0.5;

/// The settings of one builder.
pub(crate) trait Table: Default {
    /// The builder's name in messages.
    const OWNER: &'static str;
    /// Every name with its default.
    const DEFAULTS: &'static [(&'static str, &'static str)];

    /// Sets a known name. `None` if the name is unknown.
    fn parse(&mut self, name: &str, text: &str) -> Option<Result<(), String>>;

    /// Sets one value. Space around the name and the value is ignored, and so is a byte-order mark.
    fn set(&mut self, name: &str, value: &str) -> Result<(), Error> {
        let name = trim(name);
        match self.parse(name, trim(value)) {
            Some(result) => result.map_err(|problem| invalid(format!("{name}: {problem}"))),
            None => Err(unknown::<Self>(name)),
        }
    }
}

/// Declares a [`Table`]: `"name" => field: Type = "default";`, with `, in RANGE` before the semicolon to limit the value.
macro_rules! settings {
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $table:ident {
            $($(#[$doc:meta])* $name:literal => $field:ident: $type:ty = $default:literal $(, in $range:expr)?;)+
        }
    ) => {
        $(#[$attribute])*
        #[derive(Debug, Clone)]
        $visibility struct $table {
            $($(#[$doc])* $visibility $field: $type,)+
        }

        impl Default for $table {
            fn default() -> Self {
                Self {
                    $($field: $crate::settings::Value::parse($default).expect("a default is valid"),)+
                }
            }
        }

        impl $crate::settings::Table for $table {
            const OWNER: &'static str = stringify!($table);
            const DEFAULTS: &'static [(&'static str, &'static str)] = &[$(($name, $default)),+];

            fn parse(&mut self, name: &str, text: &str) -> Option<Result<(), String>> {
                match name {
                    $($name => Some(
                        <$type as $crate::settings::Value>::parse(text)
                            $(.and_then(|value| $crate::settings::within(value, $range)))?
                            .map(|value| self.$field = value),
                    ),)+
                    _ => None,
                }
            }
        }
    };
}
pub(crate) use settings;

pub(crate) fn within<T>(value: T, range: RangeInclusive<T>) -> Result<T, String>
where
    T: PartialOrd + fmt::Debug,
{
    if range.contains(&value) {
        return Ok(value);
    }
    Err(format!("must be from {:?} to {:?}, got {value:?}", range.start(), range.end()))
}

pub(crate) fn invalid(message: impl Into<std::sync::Arc<str>>) -> Error {
    Error::new(Operation::Configure, ErrorKind::InvalidSetting, message)
}

pub(crate) fn trim(text: &str) -> &str {
    text.trim_start_matches('\u{feff}').trim()
}

fn unknown<T: Table>(name: &str) -> Error {
    let owner = T::OWNER.trim_end_matches("Settings").to_lowercase();
    // A pasted `name=value` may hold a secret.
    let name: String = name.chars().take_while(|c| *c != '=').take(100).collect();
    let advice = if T::OWNER != ClientSettings::OWNER
        && ClientSettings::DEFAULTS.iter().any(|(known, _)| *known == name)
    {
        "; set it on the client".to_owned()
    } else {
        let spelled = name.to_lowercase().replace(['_', '-'], ".");
        T::DEFAULTS
            .iter()
            .map(|(known, _)| (strsim::normalized_damerau_levenshtein(known, &spelled), known))
            .filter(|(similarity, _)| *similarity >= SIMILARITY_MIN)
            .max_by(|a, b| a.0.total_cmp(&b.0))
            .map(|(_, nearest)| format!("; did you mean {nearest:?}?"))
            .unwrap_or_default()
    };
    invalid(format!("unknown {owner} setting {name:?}{advice}"))
}
