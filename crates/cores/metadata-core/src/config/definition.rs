//! What one config is: its type, its default, what may be written to it.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use super::unknown::Hint;

/// One config of the catalogue.
#[derive(Debug)]
pub struct Definition {
    pub name: &'static str,
    pub kind: Kind,
    /// `None`: not set, another config decides.
    pub default: Option<&'static str>,
    pub allowed: Allowed,
    /// For a topic config: the broker configs that supply its value, in order of precedence. For a broker config: itself followed by its
    /// fallbacks, or nothing.
    pub synonyms: &'static [Synonym],
    pub scope: Scope,
    pub doc: &'static str,
}

/// A broker config, and the factor that converts its unit to the topic config's.
#[derive(Debug, Clone, Copy)]
pub struct Synonym {
    pub name: &'static str,
    pub factor: i64,
}

/// Type of a config's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum Kind {
    #[display("true or false")]
    Boolean,
    #[display("a string")]
    String,
    #[display("a whole number")]
    Int,
    #[display("a whole number")]
    Short,
    #[display("a whole number")]
    Long,
    #[display("a number")]
    Double,
    /// Separated by commas.
    #[display("a list")]
    List,
}

/// Where a config can be changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// At run time.
    Dynamic,
    /// At run time, on topics and as the default of all brokers. The controller uses it, so it cannot differ between brokers.
    AllBrokers,
    /// In the settings file, at start.
    ReadOnly,
}

/// Values that a config takes, beyond being of its type.
#[derive(Debug, Clone, Copy)]
pub enum Allowed {
    Any,
    /// Inclusive.
    Range(i64, i64),
    /// Inclusive; for [`Kind::Double`].
    Fraction(f64, f64),
    /// Inclusive range, or one more value outside of it.
    RangeOr(i64, i64, i64),
    OneOf(&'static [&'static str]),
    /// The only allowed value, and the reason.
    Only(&'static str, &'static str),
    /// Any number of these; for [`Kind::List`].
    Among(&'static [&'static str]),
    /// A predicate, and its description for error messages. Duplicates in a list are kept.
    Such(fn(&str) -> bool, &'static str),
}

/// The value or name cannot be accepted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidConfig {
    // Programs match Kafka's text, with its capital letter.
    #[error("Unknown {what} config name: {name}{}", hint.map(|hint| format!("; {hint}")).unwrap_or_default())]
    Unknown {
        what: &'static str,
        name: String,
        /// What may have been meant.
        hint: Option<Hint>,
    },
    #[error("config {name} is not supported: {reason}")]
    Unsupported { name: String, reason: &'static str },
    #[error("config remote.storage.enable is refused: {0}")]
    TieredStorage(String),
    #[error("invalid value {value:?} for config {name}: {allowed}")]
    Value { name: &'static str, value: String, allowed: String },
    #[error("config {name} is not a list and does not support append or subtract")]
    NotAList { name: &'static str },
    #[error(
        "the value of config {name} is too long: {bytes} bytes, the limit is {VALUE_BYTES_MAX}"
    )]
    TooLong { name: &'static str, bytes: usize },
    #[error("config {name} needs a value")]
    Missing { name: &'static str },
    #[error("config {name} must be {must} {other} ({limit}), but is {value}")]
    Related {
        name: &'static str,
        value: u64,
        /// `at least`, `at most` or `more than`.
        must: &'static str,
        other: &'static str,
        limit: u64,
    },
    #[error("config {name} cannot be changed at runtime: edit the settings file and restart")]
    ReadOnly { name: &'static str },
    #[error(
        "config {name} cannot differ between brokers: set it as the default for all brokers \
         (without a broker id) or on topics"
    )]
    NotPerBroker { name: &'static str },
}

/// Every node holds every value in memory and in its metadata: the longest that make sense are lists of some thousand partitions.
const VALUE_BYTES_MAX: usize = 256 << 10;

/// Longest value that an error message repeats.
pub(super) const SHOWN_CHARS_MAX: usize = 100;

impl Definition {
    /// `value` as it is stored and shown, if the config takes it: without blanks, in one spelling, each item of a list once.
    pub fn normalize(&self, value: &str) -> Result<String, InvalidConfig> {
        if value.len() > VALUE_BYTES_MAX {
            return Err(InvalidConfig::TooLong { name: self.name, bytes: value.len() });
        }
        let text = value.trim();
        let normal = match self.kind {
            Kind::Boolean => boolean(text).map(|flag| flag.to_string()),
            Kind::String => Some(text.to_owned()),
            Kind::Short => self.integer::<i16>(text),
            Kind::Int => self.integer::<i32>(text),
            Kind::Long => self.integer::<i64>(text),
            Kind::Double => {
                let number = text.parse().ok().filter(|number| self.allowed.admits_double(*number));
                number.map(|number| format!("{number:?}").to_uppercase())
            }
            Kind::List if matches!(self.allowed, Allowed::Such(..)) => {
                Some(list(text).collect::<Vec<_>>().join(","))
            }
            Kind::List => self.allowed.admits_list(text).then(|| list_with(text, "")),
        };
        normal.filter(|normal| self.allowed.admits_text(normal)).ok_or_else(|| self.refusal(value))
    }

    fn integer<T: FromStr + Into<i64>>(&self, text: &str) -> Option<String> {
        let number = text.parse::<T>().ok()?.into();
        self.allowed.admits_integer(number).then(|| number.to_string())
    }

    fn refusal(&self, value: &str) -> InvalidConfig {
        InvalidConfig::Value {
            name: self.name,
            value: value.chars().take(SHOWN_CHARS_MAX).collect(),
            allowed: match self.allowed {
                Allowed::Any => format!("it must be {}", self.kind),
                Allowed::OneOf(_) | Allowed::Only(..) | Allowed::Such(..) => {
                    format!("it must be {}", self.allowed)
                }
                _ => format!("it must be {} {}", self.kind, self.allowed),
            },
        }
    }
}

impl Allowed {
    fn admits_integer(&self, number: i64) -> bool {
        match self {
            Self::Range(min, max) => (*min..=*max).contains(&number),
            Self::RangeOr(min, max, other) => (*min..=*max).contains(&number) || number == *other,
            _ => true,
        }
    }

    fn admits_double(&self, number: f64) -> bool {
        match self {
            Self::Fraction(min, max) => (*min..=*max).contains(&number),
            _ => number.is_finite(),
        }
    }

    fn admits_text(&self, value: &str) -> bool {
        match self {
            Self::OneOf(choices) => choices.contains(&value),
            Self::Only(only, _) => value == *only,
            Self::Such(admits, _) => admits(value),
            _ => true,
        }
    }

    fn admits_list(&self, value: &str) -> bool {
        let Self::Among(choices) = self else { return true };
        // A value of only commas is a typing error, not an empty list.
        (value.is_empty() || list(value).next().is_some())
            && list(value).all(|item| choices.contains(&item))
    }
}

impl Kind {
    /// The number of the type in a DescribeConfigs answer (KIP-569).
    pub fn wire_code(self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::String => 2,
            Self::Int => 3,
            Self::Short => 4,
            Self::Long => 5,
            Self::Double => 6,
            Self::List => 7,
        }
    }
}

impl fmt::Display for Allowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => Ok(()),
            Self::Range(min, i64::MAX) => write!(f, "of at least {min}"),
            Self::Range(min, max) => write!(f, "from {min} to {max}"),
            Self::Fraction(min, max) => write!(f, "from {min} to {max}"),
            Self::RangeOr(min, max, other) => write!(f, "from {min} to {max}, or {other}"),
            Self::OneOf(choices) => write!(f, "one of {}", choices.join(", ")),
            Self::Only(only, reason) => write!(f, "{only}, because {reason}"),
            Self::Such(_, words) => f.write_str(words),
            Self::Among(choices) => write!(f, "with items from: {}", choices.join(", ")),
        }
    }
}

fn boolean(value: &str) -> Option<bool> {
    let value = value.trim();
    match value {
        _ if value.eq_ignore_ascii_case("true") => Some(true),
        _ if value.eq_ignore_ascii_case("false") => Some(false),
        _ => None,
    }
}

/// Items of a list, without the blanks around them; empty items do not count.
pub(super) fn list(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// The list with those of `items` appended that it does not have yet.
pub(crate) fn list_with(value: &str, items: &str) -> String {
    let mut present = BTreeSet::new();
    let all = list(value).chain(list(items)).filter(|item| present.insert(*item));
    all.collect::<Vec<_>>().join(",")
}

/// The list without those of its items that are among `items`.
pub(crate) fn list_without(value: &str, items: &str) -> String {
    let taken: BTreeSet<_> = list(items).collect();
    list(value).filter(|item| !taken.contains(item)).collect::<Vec<_>>().join(",")
}
