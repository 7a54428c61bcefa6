//! The bounds on schemas, on checks and on data.

use crate::{Invalid, Source};

pub const SCHEMA_BYTES_MAX: usize = 1_000_000;
/// The limit for direct and indirect references together.
pub const REFERENCES_MAX: usize = 1000;
/// A schema with all its references. They are parsed together.
pub const LINKED_BYTES_MAX: usize = 8_000_000;
/// The nesting limit for schemas and for data. Every recursion to this depth fits a thread's stack.
pub const DEPTH_MAX: usize = 100;
/// The size limit of decoded JSON for each byte of data, plus [`DECODED_BYTES_BASE`]. It is needed because empty items take no bytes.
const DECODED_BYTES_PER_BYTE: usize = 32;
const DECODED_BYTES_BASE: usize = 256 << 10;
const DECODED_BYTES_MAX: usize = 32 << 20;
/// A check reports this many faults at most.
pub(crate) const FAULTS_MAX: usize = 20;

/// The steps that remain for the checks of one request. A step takes about a microsecond or less.
#[derive(Debug)]
pub struct Budget(usize);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Exhausted;

impl Default for Budget {
    fn default() -> Self {
        Self(2_000_000)
    }
}

impl Budget {
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), Exhausted> {
        let left = self.0.checked_sub(steps);
        self.0 = left.unwrap_or(0);
        left.map(drop).ok_or(Exhausted)
    }
}

pub(crate) fn decoded_bytes_max(data: &[u8]) -> usize {
    (DECODED_BYTES_BASE + data.len().saturating_mul(DECODED_BYTES_PER_BYTE)).min(DECODED_BYTES_MAX)
}

pub(crate) fn check_size(text: &str, references: &[Source<'_>]) -> Result<(), Invalid> {
    let linked = text.len() + references.iter().map(|it| it.text.len()).sum::<usize>();
    let sizes = [
        (text.len(), "bytes", SCHEMA_BYTES_MAX),
        (references.len(), "references", REFERENCES_MAX),
        (linked, "bytes with its references", LINKED_BYTES_MAX),
    ];
    match sizes.into_iter().find(|(size, _, limit)| size > limit) {
        Some((size, unit, limit)) => {
            Err(Invalid(format!("the schema has {size} {unit}, and the limit is {limit}")))
        }
        None => Ok(()),
    }
}
