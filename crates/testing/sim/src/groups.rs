//! Simulated groups: the members are clients of coordinators, which decide by `group-core` what each of them reads.
//!
//! What is read is not there: every partition of the one topic has a record at every offset, and reading moves a position. What matters is
//! whose position it is, and what is committed of it (G1 to G4). Members do what the protocols ask of clients, as far as they know: they come
//! and go, die, stand still and go on, with what they held true before; now and then a commit of theirs arrives long after its time.

mod classic;
mod consumer;
mod hosted;
mod judge;
mod member;
mod members;
mod streams;
mod view;

use thalweg_types::{TopicId, TopicName, Uuid};

pub(crate) use hosted::Hosted;
pub(crate) use judge::Judge;
pub(crate) use members::{Members, Where};

/// The topic that all groups read.
pub(crate) const TOPIC: &str = "work";
const PARTITIONS: i32 = 5;

fn topic_id() -> TopicId {
    TopicId(Uuid::from_random_bits(0x77_6f72_6b00))
}

fn topic_name() -> TopicName {
    TopicName::new(TOPIC).expect("a plain word is a topic's name")
}

/// What was seen of groups in a run.
#[derive(Debug, Clone, Copy, Default)]
pub struct GroupCounts {
    /// Commits that were acknowledged, and that were refused by the rules.
    pub commits: u64,
    pub refused: u64,
    /// Of those, sent long before, by members that had heard of a later generation or epoch.
    pub strays_refused: u64,
    pub fetches: u64,
    /// Generations and member epochs that the log tells of.
    pub generations: u64,
}
