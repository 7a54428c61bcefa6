//! The names of a run's topics, groups, transactional ids and subjects.
//!
//! ```text
//!   thalweg-test-1798821264-5f0c93a17be2-queue
//!   └─ prefix ──┘└─ start ┘ └random┘└──┘ └part┘
//!                                 checksum
//! ```
//!
//! Only a name with the right checksum is ever removed. The checksum covers the cluster's id. So it protects a user's topic with a
//! similar name, and also the copy that a mirror has made of a test topic.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::time::{SystemTime, UNIX_EPOCH};

use fnv::FnvHasher;
use strum::VariantArray;
use thalweg_checker::history::Place;

pub(crate) const PREFIX: &str = "thalweg-test-";

/// The registry applies a topic's ACLs to the subject with this suffix.
const SUBJECT_SUFFIX: &str = "-value";

/// The names of one run.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Names {
    /// Seconds since 1970, by the clock of the machine that runs the test.
    pub(crate) start_s: u64,
    /// All that comes before the part.
    stem: String,
}

/// What a name is used for. A topic shares its name with the group or the transactional id that uses it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display, VariantArray)]
#[strum(serialize_all = "lowercase")]
pub(crate) enum Part {
    Heartbeat,
    Brokers,
    Group,
    Committed,
    Aborted,
    Queue,
    Schema,
    Load,
}

impl Names {
    pub(crate) fn new(cluster_id: &str) -> Self {
        let start_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        // The standard library draws the hasher's keys from the system's randomness.
        Self::with(cluster_id, start_s, RandomState::new().hash_one(start_s) as u32)
    }

    /// The run that a topic, group or subject of this cluster belongs to.
    pub(crate) fn owning(cluster_id: &str, name: &str) -> Option<Self> {
        let (start_s, rest) = name.strip_prefix(PREFIX)?.split_once('-')?;
        let random = u32::from_str_radix(rest.get(..8)?, 16).ok()?;
        let names = Self::with(cluster_id, start_s.parse().ok()?, random);
        let is_own = Part::VARIANTS.iter().any(|part| names.of(*part) == name);
        (is_own || names.subject() == name).then_some(names)
    }

    pub(crate) fn of(&self, part: Part) -> String {
        format!("{}{part}", self.stem)
    }

    pub(crate) fn place(&self, part: Part, partition: i32) -> Place {
        Place { topic: self.of(part), partition }
    }

    pub(crate) fn subject(&self) -> String {
        self.of(Part::Schema) + SUBJECT_SUFFIX
    }

    fn with(cluster_id: &str, start_s: u64, random: u32) -> Self {
        let run = format!("{start_s}-{random:08x}");
        let mut hasher = FnvHasher::default();
        hasher.write(format!("{cluster_id} {run}").as_bytes());
        Self { start_s, stem: format!("{PREFIX}{run}{:04x}-", hasher.finish() as u16) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_owns_its_names_and_no_other_run_does() {
        let (names, other) = (Names::new("east"), Names::new("east"));
        assert_ne!(names, other);
        for name in Part::VARIANTS.iter().map(|part| names.of(*part)).chain([names.subject()]) {
            assert_eq!(Names::owning("east", &name).as_ref(), Some(&names), "{name}");
        }
    }

    #[test]
    fn similar_names_and_those_of_another_cluster_belong_to_no_run() {
        let load = Names::with("east", 1_798_821_264, 0x5f0c_93a1).of(Part::Load);
        assert_eq!(Names::owning("west", &load), None);
        for name in [
            "thalweg-test",
            "thalweg-test-orders",
            "thalweg-test-1-äääää-load",
            &format!("{load}-copy"),
            &format!("{load}-value"),
            &load.replace("load", "orders"),
            &load.replace("1798821264", "1798821265"),
            &load.replace("1798821264", "01798821264"),
            &load.replace("5f0c", "5F0C"),
        ] {
            assert_eq!(Names::owning("east", name), None, "{name}");
        }
    }
}
