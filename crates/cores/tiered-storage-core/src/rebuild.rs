//! Rebuilds the list of a lost manifest or page from the objects that still exist.

use std::collections::BTreeMap;
use std::ops::Range;

use thalweg_types::Offset;

use crate::entry::Entry;

/// Consecutive entries, and the gaps for which no object was found.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Chain {
    pub entries: Vec<Entry>,
    pub gaps: Vec<Range<Offset>>,
}

/// The entries that hold `offsets`. Where several end at one offset, the first of `candidates` is taken.
///
/// `bytes` is the total size in the lost list, including entries below `offsets` that had not expired yet. A chain without gaps but with a
/// different size must consist of other objects, such as a clone's, so none of it is trusted.
pub fn chain(candidates: &[Entry], offsets: Range<Offset>, bytes: u64) -> Chain {
    let by_end: BTreeMap<_, _> = candidates.iter().rev().map(|entry| (entry.end, entry)).collect();
    let (mut chain, mut at, mut sum) = (Chain::default(), offsets.end, 0_u64);
    while at > offsets.start {
        let next = by_end.range(..=at).next_back().filter(|(end, _)| **end > offsets.start);
        let end = next.map_or(offsets.start, |(end, _)| *end);
        chain.gaps.extend((end < at).then_some(end..at));
        let Some((_, entry)) = next else { break };
        chain.entries.push(**entry);
        (at, sum) = (entry.start, sum.saturating_add(entry.bytes));
    }
    while sum < bytes
        && let Some(expired) = by_end.get(&at)
    {
        (at, sum) = (expired.start, sum.saturating_add(expired.bytes));
    }
    if chain.gaps.is_empty() && sum != bytes && !offsets.is_empty() {
        return Chain { entries: Vec::new(), gaps: vec![offsets] };
    }
    chain.entries.reverse();
    chain.gaps.reverse();
    chain
}

#[cfg(test)]
mod tests {
    use thalweg_types::{ClusterId, LeaderEpoch, ObjectId, ObjectName, Timestamp, Uuid};

    use super::*;

    /// With one byte for each offset.
    fn entry((start, end): (i64, i64)) -> Entry {
        let (cluster, name) = (Uuid::from_bytes([1; 16]), ObjectName::first_of(LeaderEpoch(0)));
        Entry {
            object: ObjectId { cluster: ClusterId(cluster), name },
            start: Offset(start),
            end: Offset(end),
            bytes: end.abs_diff(start),
            index_bytes: 1,
            max_timestamp: Timestamp::NONE,
            appended_at: Timestamp::NONE,
        }
    }

    #[test]
    fn it_takes_the_preferred_objects_names_the_gaps_and_distrusts_another_size() {
        let found = |candidates: &[(i64, i64)], start, bytes| {
            let candidates: Vec<_> = candidates.iter().copied().map(entry).collect();
            let Chain { entries, gaps } = chain(&candidates, Offset(start)..Offset(30), bytes);
            let entries = Vec::from_iter(entries.iter().map(|it| (it.start.0, it.end.0)));
            (entries, Vec::from_iter(gaps.iter().map(|it| (it.start.0, it.end.0))))
        };
        let merged = [(20, 30), (20, 25), (0, 20), (10, 20), (0, 10)];
        assert_eq!(found(&merged, 0, 30), (vec![(0, 20), (20, 30)], vec![]));
        assert_eq!(found(&merged, 22, 30), (vec![(20, 30)], vec![]));
        assert_eq!(found(&merged, 0, 29), (vec![], vec![(0, 30)]));
        assert_eq!(found(&[(10, 20)], 5, 30), (vec![(10, 20)], vec![(5, 10), (20, 30)]));
        assert_eq!(found(&[], 30, 30), (vec![], vec![]));
    }
}
