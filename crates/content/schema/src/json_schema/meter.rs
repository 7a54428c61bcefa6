//! Counts the steps and the depth of one validation or check, and runs its patterns.
//!
//! A pattern is compiled when it is first needed and is not kept in the schema, because a few bytes of it can take megabytes.

use std::collections::BTreeMap;

use super::value::weight;
use crate::limits::{Budget, DEPTH_MAX, Exhausted};
use crate::pattern::{Alphabet, Pattern, Unusable};

/// Each level of data may pass through a few combinations of schemas.
const NESTING_MAX: usize = 4 * DEPTH_MAX;
const PATTERN_BYTES_MAX: usize = 10_000;
/// The library does not report a compiled pattern's size. The first of these limits that the pattern fits sets its cost.
const COMPILED_BYTES: [usize; 5] = [16 << 10, 64 << 10, 256 << 10, 1 << 20, 4 << 20];
/// The steps for the automata of all patterns together. The limit does not grow with the data, as ordinary automata are soon complete.
const PATTERN_STEPS: usize = 200_000;
/// One step pays for this many bytes of text that an automaton reads.
const BYTES_PER_STEP: usize = 128;
const BLANKS: &str =
    r"\t-\r \xA0\x{1680}\x{2000}-\x{200A}\x{2028}\x{2029}\x{202F}\x{205F}\x{3000}\x{FEFF}";

pub(super) struct Meter<'a> {
    budget: &'a mut Budget,
    /// Steps that are spent before the budget's.
    spare: usize,
    nesting: usize,
    patterns: BTreeMap<&'a str, Option<Pattern>>,
    pattern_steps: usize,
}

impl<'a> Meter<'a> {
    pub(super) fn new(budget: &'a mut Budget, spare: usize) -> Self {
        Self { budget, spare, nesting: 0, patterns: BTreeMap::new(), pattern_steps: PATTERN_STEPS }
    }

    pub(super) fn spend(&mut self, steps: usize) -> Result<(), Exhausted> {
        let spared = steps.min(self.spare);
        self.spare -= spared;
        self.budget.spend(steps - spared)
    }

    /// Every recursion passes through here, and calls `leave` afterwards.
    pub(super) fn enter(&mut self) -> Result<(), Exhausted> {
        self.nesting += 1;
        if self.nesting > NESTING_MAX { Err(Exhausted) } else { self.spend(1) }
    }

    pub(super) fn leave(&mut self) {
        self.nesting -= 1;
    }

    /// `None` if the pattern is too large, or needs backtracking, as look-ahead does.
    pub(super) fn matches(
        &mut self,
        pattern: &'a str,
        text: &str,
    ) -> Result<Option<bool>, Exhausted> {
        self.spend(weight(pattern))?;
        if !self.patterns.contains_key(pattern) {
            let compiled = self.compile(pattern)?;
            self.patterns.insert(pattern, compiled);
        }
        self.spend(text.len() / BYTES_PER_STEP)?;
        let Some(Some(compiled)) = self.patterns.get_mut(pattern) else { return Ok(None) };
        compiled.is_in(text.as_bytes(), &mut self.pattern_steps).map(Some).ok_or(Exhausted)
    }

    fn compile(&mut self, pattern: &str) -> Result<Option<Pattern>, Exhausted> {
        let short = Some(pattern).filter(|it| it.len() <= PATTERN_BYTES_MAX);
        let Some(translated) = short.and_then(translate) else { return Ok(None) };
        for size in COMPILED_BYTES {
            self.spend(size / 16 + 4 * translated.len())?;
            match Pattern::new(&translated, Alphabet::Unicode, size) {
                Ok(compiled) => return Ok(Some(compiled)),
                Err(Unusable::TooLarge(_)) => {}
                Err(Unusable::Invalid(_)) => break,
            }
        }
        Ok(None)
    }
}

/// A pattern of ECMA 262 in the syntax of `regex`. `None` if a group, a class or an escape does not end.
pub(super) fn translate(pattern: &str) -> Option<String> {
    let (mut out, mut groups, mut in_class) = (String::new(), 0_usize, false);
    let mut chars = pattern.chars();
    while let Some(char) = chars.next() {
        match (char, in_class) {
            ('\\', _) => match chars.next()? {
                'd' => out.push_str("[0-9]"),
                'D' => out.push_str("[^0-9]"),
                'w' => out.push_str("[0-9A-Za-z_]"),
                'W' => out.push_str("[^0-9A-Za-z_]"),
                's' => out.extend(["[", BLANKS, "]"]),
                'S' => out.extend(["[^", BLANKS, "]"]),
                'b' if in_class => out.push_str(r"\x08"),
                'b' => out.push_str(r"(?-u:\b)"),
                'B' => out.push_str(r"(?-u:\B)"),
                '0' => out.push_str(r"\x00"),
                'c' => out.push_str(&format!(r"\x{:02X}", u32::from(chars.next()?) % 32)),
                other if other.is_ascii_alphanumeric() => out.extend(['\\', other]),
                other => out.push_str(&regex::escape(&other.to_string())),
            },
            ('[', false) if chars.as_str().starts_with(']') => {
                chars.next();
                out.push_str("[a&&b]");
            }
            ('[', false) if chars.as_str().starts_with("^]") => {
                chars.nth(1);
                out.push_str("(?s:.)");
            }
            ('[', false) | (']', true) => {
                in_class = !in_class;
                out.push(char);
            }
            // These would nest or combine classes.
            ('[' | '&' | '~', true) => out.extend(['\\', char]),
            ('-', true) if out.ends_with('-') && !out.ends_with(r"\-") => out.push_str(r"\-"),
            ('.', false) => out.push_str(r"[^\n\r\x{2028}\x{2029}]"),
            ('(' | ')', false) => {
                groups = groups.checked_add_signed(if char == '(' { 1 } else { -1 })?;
                out.push(char);
            }
            _ => out.push(char),
        }
    }
    (groups == 0 && !in_class).then_some(out)
}
