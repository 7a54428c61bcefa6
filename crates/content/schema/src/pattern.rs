//! A user's regular expression, matched within a budget.
//!
//! The time of a match is linear in the text, but the factor grows with the pattern: a short one can take a minute for a
//! megabyte. Charging for that worst case would also refuse ordinary patterns on long texts. So this module steps through a
//! lazily built automaton itself. A known transition costs a few nanoseconds, and only a new one is charged to the budget.

use regex_automata::Input;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::syntax;

/// The size of the automaton that is cached between matches. Beyond this size, the cache is cleared.
const CACHE_BYTES: usize = 512 << 10;

/// Building a state takes about a step, a microsecond, for this many of its bytes.
const STATE_BYTES_PER_STEP: usize = 100;

/// The compiler recurses.
const NESTING_MAX: u32 = 250;

pub struct Pattern {
    automaton: DFA,
    cache: Cache,
    /// Of the largest state so far. A new transition works through one state, and may build another.
    state_bytes: usize,
}

/// What the classes of a pattern and `(?i)` cover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Alphabet {
    Ascii,
    Unicode,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    #[error("compiled, it exceeds the size limit of {0} bytes")]
    TooLarge(usize),
    #[error("{0}")]
    Invalid(String),
}

impl Pattern {
    /// In the syntax of the crate `regex`. `bytes_max` bounds its compiled form.
    pub fn new(text: &str, alphabet: Alphabet, bytes_max: usize) -> Result<Self, Unusable> {
        let is_unicode = alphabet == Alphabet::Unicode;
        let syntax = syntax::Config::new().unicode(is_unicode).utf8(is_unicode);
        let tree = syntax::parse_with(text, &syntax.nest_limit(NESTING_MAX));
        let tree = tree.map_err(|error| Unusable::of(&error))?;
        let limits = thompson::Config::new().nfa_size_limit(Some(bytes_max)).utf8(is_unicode);
        let compiled = thompson::Compiler::new()
            .configure(limits.which_captures(WhichCaptures::None))
            .build_from_hir(&tree)
            .map_err(|error| {
                error.size_limit().map_or_else(|| Unusable::of(&error), Unusable::TooLarge)
            })?;
        let automaton = DFA::builder()
            .configure(DFA::config().cache_capacity(CACHE_BYTES).skip_cache_capacity_check(true))
            .build_from_nfa(compiled)
            .map_err(|error| Unusable::of(&error))?;
        Ok(Self { cache: automaton.create_cache(), automaton, state_bytes: 0 })
    }

    /// Whether it matches anywhere in `text`. `None` if that takes more than `steps_left`, which it reduces by what it has used.
    pub fn is_in(&mut self, text: &[u8], steps_left: &mut usize) -> Option<bool> {
        let Self { automaton, cache, state_bytes } = self;
        let mut state = automaton.start_state_forward(cache, &Input::new(text)).ok()?;
        for byte in text {
            if state.is_tagged() {
                return Some(state.is_match());
            }
            let known = automaton.next_state_untagged(cache, state, *byte);
            if !known.is_unknown() {
                state = known;
                continue;
            }
            *steps_left = steps_left.checked_sub(1 + *state_bytes / STATE_BYTES_PER_STEP)?;
            let bytes_before = cache.memory_usage();
            state = automaton.next_state(cache, state, *byte).ok()?;
            *state_bytes = cache.memory_usage().saturating_sub(bytes_before).max(*state_bytes);
        }
        // The automaton reports a match one byte late.
        Some(state.is_match() || automaton.next_eoi_state(cache, state).ok()?.is_match())
    }
}

impl Unusable {
    /// The lines before the last one repeat the pattern.
    fn of(error: &dyn std::fmt::Display) -> Self {
        let told = error.to_string();
        let reason = told.lines().last().unwrap_or_default();
        Self::Invalid(reason.trim_start_matches("error: ").to_owned())
    }
}
