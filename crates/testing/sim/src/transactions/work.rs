//! What transactions write.

use thalweg_types::Offset;

use super::TOPICS;
use super::history::Payload;
use crate::rng::Rng;

/// The topic that [`Work::Copy`] reads.
pub(super) const INPUT_TOPIC: usize = 0;

/// Inputs of one transaction.
pub(super) const INPUTS_MAX: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    /// Any number of batches to any topics, several at a time.
    Queue,
    /// Takes an amount from the first topic, and then gives it to another one.
    Bank,
    /// Consume, transform, produce: one output for each committed record of the first topic, and its offset, in one transaction.
    Copy,
}

/// One batch: its topic and its records.
pub(super) type Write = (usize, Vec<Payload>);

/// The batches of each stage go out together, when those of the stage before are acknowledged.
pub(super) type Stages = Vec<Vec<Write>>;

pub(super) fn queue(rng: &mut Rng) -> Stages {
    let write = |rng: &mut Rng| (rng.index(TOPICS), vec![Payload::Item; 1 + rng.index(3)]);
    let stage = |rng: &mut Rng| (0..=rng.index(3)).map(|_| write(rng)).collect();
    (0..=rng.index(2)).map(|_| stage(rng)).collect()
}

pub(super) fn transfer(rng: &mut Rng) -> Stages {
    let (amount, target) = (rng.between(1, 1_000).cast_signed(), 1 + rng.index(TOPICS - 1));
    vec![vec![(0, vec![Payload::Amount(-amount)])], vec![(target, vec![Payload::Amount(amount)])]]
}

pub(super) fn copy(inputs: &[Offset]) -> Stages {
    let shares = inputs.chunks(inputs.len().div_ceil(TOPICS - 1));
    let outputs = shares.map(|share| share.iter().copied().map(Payload::Output).collect());
    vec![(INPUT_TOPIC + 1..).zip(outputs).collect()]
}
