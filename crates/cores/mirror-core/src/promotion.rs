//! When the writers can change sides without losing a record (N7).

use thalweg_types::TopicPartition;

use crate::{Bounds, Halt, Obstacle};

/// What keeps a partition from being promoted, apart from the source's producers.
pub fn before_promoting(at: &TopicPartition, ours: Bounds, theirs: Bounds) -> Option<Obstacle> {
    if theirs.stable < theirs.end {
        Some(Obstacle::OpenTransaction { at: at.clone(), first: theirs.stable })
    } else if ours.end < theirs.end {
        Some(Obstacle::Behind { at: at.clone(), lag: theirs.end.records_since(ours.end) })
    } else {
        (ours.end > theirs.end)
            .then(|| Obstacle::Other(format!("{at} is longer here than at the source")))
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
    use thalweg_types::{Offset, PartitionIndex};

    use super::*;
    use crate::test_log::bounds;

    fn at() -> TopicPartition {
        TopicPartition { topic: "t".parse().unwrap(), partition: PartitionIndex(0) }
    }

    #[test]
    fn only_equal_logs_without_an_open_transaction_are_promoted() {
        let (open, five) = (Bounds { stable: Offset(3), ..bounds(0, 5) }, bounds(0, 5));
        for (ours, theirs) in [(open, open), (bounds(0, 4), five), (bounds(0, 6), five)] {
            assert!(before_promoting(&at(), ours, theirs).is_some());
        }
        assert_eq!(before_promoting(&at(), five, five), None);
    }

    #[test]
    fn a_demoted_log_follows_only_a_source_that_is_known_to_have_all_of_it() {
        assert_eq!(before_following(&at(), bounds(0, 5), bounds(5, 9)), Ok(None));
        assert!(matches!(before_following(&at(), bounds(0, 5), bounds(0, 4)), Ok(Some(_))));
        assert!(before_following(&at(), bounds(0, 5), bounds(6, 9)).is_err());
        assert_eq!(before_following(&at(), bounds(5, 5), bounds(6, 9)), Ok(None));
    }
}
