//! Values whose whole schema is `bytes`. Avro puts a length before them, and Confluent's format leaves it out.
//!
//! Release 0.2.0 wrote the length, under the same schema id. Nothing but the length itself tells such a record from a bare one.

use std::borrow::Cow;
use std::sync::LazyLock;

use bytes::BytesMut;
use serde_avro_fast::Schema;

/// Of the canonical form, which is the same with a logical type or other attributes.
static BYTES_FINGERPRINT: LazyLock<[u8; 8]> =
    LazyLock::new(|| *r#""bytes""#.parse::<Schema>().expect("a valid schema").rabin_fingerprint());

/// The longest varint of a length that fits in a record.
const LENGTH_BYTES_MAX: usize = 5;

/// How such values are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Bare {
    Always,
    /// Bytes that begin with the length of their remainder count as length-prefixed. A value that happens to begin so keeps its prefix.
    OrWithLength,
}

impl Bare {
    /// Turns the Avro datum in `bytes[start..]` into what is stored.
    pub(super) fn strip_length(self, schema: &Schema, bytes: &mut BytesMut, start: usize) {
        if is_bytes(schema)
            && let Some(size) = length_size(&bytes[start..])
            && !self.sees_length(&bytes[start + size..])
        {
            bytes.copy_within(start + size.., start);
            bytes.truncate(bytes.len() - size);
        }
    }

    /// The Avro datum for what is stored.
    pub(super) fn with_length<'a>(self, schema: &Schema, stored: &'a [u8]) -> Cow<'a, [u8]> {
        if !is_bytes(schema) || self.sees_length(stored) {
            return stored.into();
        }
        varint(stored.len()).chain(stored.iter().copied()).collect()
    }

    fn sees_length(self, stored: &[u8]) -> bool {
        self == Self::OrWithLength && length_size(stored).is_some()
    }
}

fn is_bytes(schema: &Schema) -> bool {
    *schema.rabin_fingerprint() == *BYTES_FINGERPRINT
}

/// The size of the varint at the start of `bytes`, if it is exactly the length of the rest.
fn length_size(bytes: &[u8]) -> Option<usize> {
    (1..=bytes.len().min(LENGTH_BYTES_MAX))
        .find(|size| varint(bytes.len() - size).eq(bytes[..*size].iter().copied()))
}

/// Avro's zigzag encoding of a number that is not negative.
fn varint(length: usize) -> impl Iterator<Item = u8> {
    let rests =
        std::iter::successors(Some(length << 1), |rest| Some(rest >> 7).filter(|it| *it > 0));
    rests.map(|rest| if rest < 0x80 { rest as u8 } else { rest as u8 | 0x80 })
}
