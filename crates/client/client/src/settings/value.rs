//! The types that a setting can have, and how each is read from text.

use std::time::Duration;

use thalweg_types::{Acks, CompressionType, IsolationLevel};
use zeroize::Zeroizing;

/// Longer times are capped at this, about 25 days. The protocol has 31 bits for milliseconds, and Java writes "no limit" as 2^63 - 1.
const TIME_MS_MAX: u64 = i32::MAX as u64;

/// The protocol's strings have a 15-bit length.
const TEXT_BYTES_MAX: usize = i16::MAX as usize;

pub(crate) trait Value: Sized {
    /// The value, or what is wrong with the text.
    fn parse(text: &str) -> Result<Self, String>;
}

/// Text that `Debug` hides and that is wiped when dropped.
#[derive(Clone, derive_more::Debug)]
#[debug("(hidden)")]
pub(crate) struct Secret(Zeroizing<String>);

/// Declares an enum that is a [`Value`]: `Variant = "spelling"`. Case is ignored.
macro_rules! choice {
    (
        $(#[$attribute:meta])*
        $visibility:vis enum $name:ident { $($(#[$doc:meta])* $variant:ident = $text:literal),+ $(,)? }
    ) => {
        $(#[$attribute])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        $visibility enum $name {
            $($(#[$doc])* $variant,)+
        }

        impl $crate::settings::Value for $name {
            fn parse(text: &str) -> Result<Self, String> {
                $(if text.eq_ignore_ascii_case($text) {
                    return Ok(Self::$variant);
                })+
                Err(format!("{text:?} is not one of: {}", [$($text),+].join(", ")))
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(match self { $(Self::$variant => $text),+ })
            }
        }
    };
}
pub(crate) use choice;

macro_rules! numbers {
    ($($type:ty),+) => {$(
        impl Value for $type {
            fn parse(text: &str) -> Result<Self, String> {
                text.parse().map_err(|_| {
                    format!("{text:?} is not a whole number from {} to {}", Self::MIN, Self::MAX)
                })
            }
        }
    )+};
}
numbers!(i16, i32, i64, u32, u64, usize);

macro_rules! modes {
    ($($type:ty),+) => {$(
        impl Value for $type {
            fn parse(text: &str) -> Result<Self, String> {
                text.to_lowercase().parse::<Self>().map_err(|error| error.to_string())
            }
        }
    )+};
}
modes!(Acks, CompressionType, IsolationLevel);

impl Value for bool {
    fn parse(text: &str) -> Result<Self, String> {
        text.to_lowercase().parse().map_err(|_| format!("{text:?} is not one of: true, false"))
    }
}

impl Value for Duration {
    fn parse(text: &str) -> Result<Self, String> {
        let ms: u64 =
            text.parse().map_err(|_| format!("{text:?} is not a whole number of milliseconds"))?;
        Ok(Self::from_millis(ms.min(TIME_MS_MAX)))
    }
}

impl Value for String {
    fn parse(text: &str) -> Result<Self, String> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("must have at most {TEXT_BYTES_MAX} bytes, got {}", text.len()));
        }
        Ok(text.to_owned())
    }
}

/// The empty text is `None`.
impl<T: Value> Value for Option<T> {
    fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() { Ok(None) } else { T::parse(text).map(Some) }
    }
}

/// Items separated by commas.
impl<T: Value> Value for Vec<T> {
    fn parse(text: &str) -> Result<Self, String> {
        text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(T::parse).collect()
    }
}

impl Secret {
    pub(crate) fn new(text: String) -> Self {
        Self(Zeroizing::new(text))
    }

    pub(crate) fn expose(&self) -> &str {
        &self.0
    }
}

impl Value for Secret {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(Self::new(text.to_owned()))
    }
}
