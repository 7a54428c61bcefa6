//! The patterns of one expression. They share a budget for each record.

use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_schema::pattern::{Alphabet, Pattern};

use super::characters::by_characters;
use crate::Invalid;

/// Of one compiled pattern. A `.` takes about 400 bytes.
const PATTERN_BYTES_MAX: usize = 512 << 10;

/// About 20 ms. Ordinary patterns need a few steps for the first records, and none later.
const STEPS_PER_RECORD: usize = 20_000;

/// Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct Patterns(Arc<Mutex<Shared>>);

#[derive(Default)]
struct Shared {
    compiled: Vec<Pattern>,
    steps_left: usize,
    is_spent: bool,
}

impl Patterns {
    /// Compiles a pattern and returns its number. Classes such as `\w`, and `(?i)`, cover ASCII only.
    pub(super) fn add(&self, text: &str) -> Result<usize, Invalid> {
        let pattern = Pattern::new(&by_characters(text), Alphabet::Ascii, PATTERN_BYTES_MAX);
        let pattern = pattern.map_err(|why| Invalid::Pattern {
            pattern: text.to_owned(),
            reason: why.to_string(),
        })?;
        let compiled = &mut self.0.lock().compiled;
        compiled.push(pattern);
        Ok(compiled.len() - 1)
    }

    pub(super) fn begin_record(&self) {
        let mut shared = self.0.lock();
        (shared.steps_left, shared.is_spent) = (STEPS_PER_RECORD, false);
    }

    /// The result means nothing once [`Self::is_spent`].
    pub(super) fn matches(&self, number: usize, text: &str) -> bool {
        let Shared { compiled, steps_left, is_spent } = &mut *self.0.lock();
        let found = (!*is_spent).then(|| compiled[number].is_in(text.as_bytes(), steps_left));
        *is_spent = found.flatten().is_none();
        found == Some(Some(true))
    }

    pub(super) fn is_spent(&self) -> bool {
        self.0.lock().is_spent
    }
}
