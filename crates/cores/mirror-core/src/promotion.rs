//! When the writers can change sides without losing a record (N7).
//!
//! Kafka has no read-only topic, so the only sign that its producers have gone is that its ends stand still.

use std::collections::BTreeMap;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{Moment, Offset, TopicPartition};

use crate::{Bounds, Halt, Obstacle};

pub const STANDSTILL_MS: u64 = 5_000;

/// Watches the source's ends during a planned promotion.
#[derive(Debug, Default)]
pub struct Standstill(BTreeMap<TopicPartition, Seen>);

#[derive(Debug, Clone, Copy)]
struct Seen {
    end: Offset,
    since: Moment,
    has_moved: bool,
}

impl Standstill {
    /// What keeps one partition from being promoted. The bounds were read shortly before `now`.
    pub fn observe(
        &mut self,
        at: &TopicPartition,
        (ours, theirs): (Bounds, Bounds),
        now: Moment,
    ) -> Option<Obstacle> {
        let first = Seen { end: theirs.end, since: now, has_moved: false };
        let seen = self.0.entry(at.clone()).or_insert(first);
        if seen.end != theirs.end {
            *seen = Seen { has_moved: true, ..first };
        }
        let is_still = now.ms_since(seen.since) >= STANDSTILL_MS || mutant!(Mutant::M96);
        if seen.has_moved && !is_still {
            Some(Obstacle::Written(at.clone()))
        } else if theirs.stable < theirs.end {
            Some(Obstacle::OpenTransaction { at: at.clone(), first: theirs.stable })
        } else if ours.end < theirs.end {
            Some(Obstacle::Behind { at: at.clone(), lag: theirs.end.records_since(ours.end) })
        } else if ours.end > theirs.end {
            Some(Obstacle::Other(format!("{at} is longer here than at the source")))
        } else if !is_still {
            let seconds = STANDSTILL_MS / 1_000;
            Some(Obstacle::Other(format!("the source's ends must stand still for {seconds} s")))
        } else {
            None
        }
    }
}

/// What keeps a demoted log from following the source. The caller has found no contradiction between the two.
pub fn before_following(
    at: &TopicPartition,
    ours: Bounds,
    theirs: Bounds,
) -> Result<Option<Obstacle>, Halt> {
    if theirs.start > ours.end && !ours.is_empty() {
        // Following would delete all records here, and nothing shows that the source ever had them.
        return Err(Halt::diverged(format!(
            "it ends at offset {} here and begins at {} at the source, so the two cannot be compared",
            ours.end, theirs.start
        )));
    }
    Ok(if ours.stable < ours.end {
        Some(Obstacle::OpenTransaction { at: at.clone(), first: ours.stable })
    } else {
        let lag = ours.end.records_since(theirs.end);
        (lag > 0).then(|| Obstacle::Behind { at: at.clone(), lag })
    })
}

#[cfg(test)]
mod tests {
    use thalweg_types::PartitionIndex;

    use super::*;
    use crate::test_log::bounds;

    fn at() -> TopicPartition {
        TopicPartition { topic: "t".parse().unwrap(), partition: PartitionIndex(0) }
    }

    #[test]
    fn every_write_begins_the_wait_anew() {
        let mut watch = Standstill::default();
        let mut observe =
            |end, now| watch.observe(&at(), (bounds(0, end), bounds(0, end)), Moment(now));
        assert!(matches!(observe(5, 0), Some(Obstacle::Other(_))));
        assert_eq!(observe(6, 4_000), Some(Obstacle::Written(at())));
        assert_eq!(observe(6, 8_999), Some(Obstacle::Written(at())));
        assert_eq!(observe(6, 9_000), None);
    }

    #[test]
    fn an_open_transaction_or_a_missing_record_is_waited_for_however_long() {
        let open = Bounds { stable: Offset(3), ..bounds(0, 5) };
        for logs in [(open, open), (bounds(0, 4), bounds(0, 5)), (bounds(0, 6), bounds(0, 5))] {
            let mut watch = Standstill::default();
            assert!(
                [0, 60_000].iter().all(|now| watch.observe(&at(), logs, Moment(*now)).is_some())
            );
        }
    }

    #[test]
    fn a_demoted_log_follows_only_a_source_that_is_known_to_have_all_of_it() {
        assert_eq!(before_following(&at(), bounds(0, 5), bounds(5, 9)), Ok(None));
        assert!(matches!(before_following(&at(), bounds(0, 5), bounds(0, 4)), Ok(Some(_))));
        assert!(before_following(&at(), bounds(0, 5), bounds(6, 9)).is_err());
        assert_eq!(before_following(&at(), bounds(5, 5), bounds(6, 9)), Ok(None));
    }
}
