//! Passes, which a console gives to a browser: a session, or the right to send one form.
//!
//! A pass is valid until its end, and no node knows of it. The metadata lists only those that became void earlier, so that every gateway
//! refuses a session after its logout, and a form after its first use.

use std::fmt;

use thalweg_types::Timestamp;

/// The void passes that are listed for one holder. With a full list, all passes that end earlier are void too. So no user can crowd out
/// another's entries, and no void pass becomes valid again.
const LISTED_MAX: usize = 100;

/// Passes are in order of their ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pass {
    pub end: Timestamp,
    /// Tells apart passes with the same end.
    pub number: u64,
}

/// The passes of one kind that one user has.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PassHolder {
    pub kind: PassKind,
    pub principal: String,
}

/// The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PassKind {
    Session = 1,
    Form = 2,
}

impl Pass {
    /// `listed` is in order.
    pub(crate) fn is_void_by(self, listed: &[Self]) -> bool {
        listed.contains(&self)
            || listed.len() >= LISTED_MAX && listed.first().is_some_and(|first| self < *first)
    }

    pub(crate) fn added_to(self, listed: &[Self]) -> Vec<Self> {
        let mut all = [listed, &[self]].concat();
        all.sort_unstable();
        all.split_off(all.len().saturating_sub(LISTED_MAX))
    }
}

impl fmt::Display for PassHolder {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            PassKind::Session => "sessions",
            PassKind::Form => "forms",
        };
        write!(formatter, "console {kind} of {:?}", self.principal)
    }
}
