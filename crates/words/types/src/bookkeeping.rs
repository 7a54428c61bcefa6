//! The groups in whose offsets Thalweg keeps records of its own. They have no members, and are no user's groups.

/// The group at a mirror's source whose offsets mark the partitions that have returned while the other cluster was down (N8).
pub const RETURN_GROUP: &str = "thalweg-mirror-returned";

const DEAD_LETTERS_SUFFIX: &str = ".dead-letters";

/// What a group's name is reserved for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum Bookkeeping<'a> {
    /// Which of a queue's dead letters were sent back or discarded (ADR 44).
    #[display(
        "it records which of its queue's dead letters were sent back or discarded; use `thalweg dlq`"
    )]
    DeadLetters { queue: &'a str },
    /// See [`RETURN_GROUP`].
    #[display(
        "it records which topics a mirror has given back to this cluster; use `thalweg mirror`"
    )]
    MirrorReturns,
}

impl<'a> Bookkeeping<'a> {
    /// By the name alone. A user's group may have such a name too, if there is no such queue or if consumers have joined it.
    pub fn named(group: &'a str) -> Option<Self> {
        match group.strip_suffix(DEAD_LETTERS_SUFFIX) {
            Some(queue) => Some(Self::DeadLetters { queue }),
            None => (group == RETURN_GROUP).then_some(Self::MirrorReturns),
        }
    }
}

/// The group of [`Bookkeeping::DeadLetters`]. It is also the transactional id of a redrive.
pub fn progress_group(queue: &str) -> String {
    format!("{queue}{DEAD_LETTERS_SUFFIX}")
}
