//! The filter of a record search: text, a key, or a CEL expression that runs within a budget.
//!
//! | module | job |
//! |---|---|
//! | `text` | finds text in any letter case |
//! | `escapes` | reads JSON's escapes |
//! | `expression` | checks a CEL expression once, and evaluates it for each record |
//! | `payload` | what the bytes of a key or value say; by their schema or by a guess |

mod escapes;
mod expression;
mod payload;
#[cfg(test)]
mod tests;
mod text;

use thalweg_record::Record;
use thalweg_schema::framing::Part;
use thalweg_types::PartitionIndex;

use expression::Expression;
pub use expression::Undecided;
pub use payload::{Decoded, Decoders, Schemas};
use text::Text;

/// A record must meet all of its conditions.
pub struct Filter {
    key: Option<Vec<u8>>,
    is_key_decoded: bool,
    text: Option<Text>,
    expression: Option<Expression>,
}

/// Why a filter is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    #[error("the {what} has {bytes} bytes, and the limit is {bytes_max}")]
    TooLong { what: &'static str, bytes: usize, bytes_max: usize },
    #[error("the expression is not valid CEL at column {column}: {reason}")]
    Syntax { column: isize, reason: String },
    #[error("the expression {0}")]
    Unsupported(String),
    #[error("the pattern {pattern:?} is not valid: {reason}")]
    Pattern { pattern: String, reason: String },
}

impl Filter {
    /// An empty `text` and a blank `expression` set no condition.
    pub fn new(key: Option<&[u8]>, text: &str, expression: &str) -> Result<Self, Invalid> {
        // An expression that was pasted from a file may begin with a byte-order mark.
        let expression = expression.trim_start_matches('\u{feff}').trim();
        Ok(Self {
            key: key.map(<[u8]>::to_vec),
            is_key_decoded: false,
            text: (!text.is_empty()).then(|| Text::new(text)).transpose()?,
            expression: (!expression.is_empty())
                .then(|| Expression::new(expression))
                .transpose()?,
        })
    }

    /// Whether the key may also be the text that a record's key is decoded to.
    #[must_use]
    pub fn or_decoded_key(self, is_key_decoded: bool) -> Self {
        Self { is_key_decoded, ..self }
    }

    /// The cheap conditions come first.
    pub fn matches(
        &self,
        partition: PartitionIndex,
        record: &Record<'_>,
        decoders: &Decoders,
    ) -> Result<bool, Undecided> {
        if self.key.as_deref().is_some_and(|key| !self.has_key(key, record, decoders))
            || self.text.as_ref().is_some_and(|text| !text.is_in(record, decoders))
        {
            return Ok(false);
        }
        self.expression.as_ref().map_or(Ok(true), |it| it.evaluate(partition, record, decoders))
    }

    fn has_key(&self, key: &[u8], record: &Record<'_>, decoders: &Decoders) -> bool {
        let decoded = || decoders.decode(Part::Key, record)?.ok();
        record.key == Some(key)
            || (self.is_key_decoded && decoded().is_some_and(|it| it.json.as_bytes() == key))
    }
}

impl Invalid {
    fn check_length(what: &'static str, text: &str, bytes_max: usize) -> Result<(), Self> {
        match text.len() {
            bytes if bytes > bytes_max => Err(Self::TooLong { what, bytes, bytes_max }),
            _ => Ok(()),
        }
    }
}
