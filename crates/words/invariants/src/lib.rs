//! The named invariants, and the macro that checks them.
//!
//! The specification, the model, the simulator and the running system all use this one catalogue. A broken invariant is a bug in
//! this project, never bad input, which is refused with typed errors much earlier. [`check!`] therefore panics,
//! in every build profile, where the violation is first seen and before it can reach a disk or a peer. That panic ends a node.
//!
//! The crate also supports mutation tests: [`mutant!`] marks a rule that a test can switch off, to see whether the tests notice.

use std::cell::Cell;

mod mutants;

pub use mutants::Mutant;
#[cfg(feature = "mutants")]
pub use mutants::Plant;
#[doc(hidden)]
pub use mutants::is_planted;

/// An invariant's name, as reports and docs/internals/rules.md use it, and its meaning in one sentence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Invariant {
    pub id: &'static str,
    pub meaning: &'static str,
}

macro_rules! catalogue {
    ($($name:ident = $id:literal $meaning:literal,)+) => {
        $(#[doc = $meaning] pub const $name: Invariant = Invariant { id: $id, meaning: $meaning };)+

        /// Every invariant that code in this repository checks.
        pub const ALL: &[Invariant] = &[$($name),+];
    };
}

catalogue! {
    QUORUM_SUPERSET = "I5" "A leader waits for every replica that may be elected after it.",
    HIGH_WATERMARK = "I6" "The high watermark never moves back under one leader and never passes the durable end.",
    EPOCHS = "I7" "Leader epochs never decrease along a log, and the epoch index agrees with the log.",
    OFFSETS = "I8" "Offsets are dense, strictly increasing, and never reused below the high watermark.",
    TRUNCATION = "I12" "A truncation leaves the log end at the cut, the durable end at or below it, and producer state equal to the log's.",
    ACK_DURABILITY = "I13" "An acknowledged record on an fsync topic is covered by a successful flush.",
    ISR_SANITY = "I15" "A leader is in sync; in-sync and eligible replicas are disjoint, assigned, and enough in-sync ones leave none eligible.",
    RETENTION = "I17" "Nothing at or above the high watermark is deleted, and the log start never moves back.",
    PRODUCER_STATE = "P3" "Producer state is a function of the log.",
}

/// Panics with the invariant's id, its meaning and the given detail unless the condition holds.
///
/// ```
/// use thalweg_invariants::{OFFSETS, check};
/// let (next, last) = (5, 4);
/// check!(OFFSETS, next == last + 1, "next {next} after {last}");
/// ```
#[macro_export]
macro_rules! check {
    ($invariant:expr, $condition:expr, $($detail:tt)+) => {
        if !$condition {
            $crate::broken($invariant, format_args!($($detail)+));
        }
    };
}

thread_local! {
    static IS_BROKEN: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread has found an invariant broken. A panic hook asks this, because a panic's message can quote a client's text.
pub fn is_broken() -> bool {
    IS_BROKEN.get()
}

#[doc(hidden)]
#[cold]
#[track_caller]
pub fn broken(invariant: Invariant, detail: std::fmt::Arguments<'_>) -> ! {
    IS_BROKEN.set(true);
    panic!("invariant {} broken ({}): {detail}", invariant.id, invariant.meaning)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_unique() {
        for (position, invariant) in ALL.iter().enumerate() {
            assert!(
                ALL[..position].iter().all(|other| other.id != invariant.id),
                "{}",
                invariant.id
            );
        }
    }

    #[test]
    #[should_panic(expected = "invariant I8 broken")]
    fn a_broken_invariant_panics_with_its_id() {
        check!(OFFSETS, 1 > 2, "1 after 2");
    }
}
