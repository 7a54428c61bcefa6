//! A fetch session with one leader (KIP-227). Requests and answers then name only the partitions that have changed, so a thousand idle ones
//! cost the source nothing.

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_mirror_core::follow::Fetched;
use thalweg_mirror_core::survey::Pair;
use thalweg_types::{Offset, TopicPartition};

use super::ByPartition;

/// The epochs of a full request, which ends the old session: one opens a new session, and one does not.
const OPEN: i32 = 0;
const NONE: i32 = -1;

#[derive(Debug, Default)]
pub(super) struct SourceSession {
    id: i32,
    /// Of the last request.
    epoch: i32,
    /// What the source remembers of each partition, and its last answer without the batches.
    known: BTreeMap<TopicPartition, ((Pair, Offset), Fetched)>,
    /// A partition was passed over. Only a full request can put it first.
    is_crowded: bool,
}

impl SourceSession {
    /// The id, the epoch and the partitions of the next request.
    pub(super) fn next(&mut self, wanted: &[(Pair, Offset)]) -> (i32, i32, Vec<(Pair, Offset)>) {
        let known = |pair: &Pair| self.known.get(&pair.at).map(|(asked, _)| asked);
        let is_same = wanted.len() == self.known.len()
            && wanted.iter().all(|(pair, _)| known(pair).is_some_and(|it| it.0 == *pair));
        if self.id != 0 && is_same && !self.is_crowded {
            let changed = wanted.iter().filter(|it| known(&it.0) != Some(it)).cloned().collect();
            self.epoch = self.epoch.checked_add(1).unwrap_or(1);
            return (self.id, self.epoch, changed);
        }
        self.known.clear();
        self.epoch = if self.is_crowded { NONE } else { OPEN };
        (self.id, self.epoch, wanted.to_vec())
    }

    /// Adds the partitions that the answer leaves out because they have not changed.
    pub(super) fn complete(
        &mut self,
        id: i32,
        wanted: &[(Pair, Offset)],
        found: &mut ByPartition<Fetched>,
    ) {
        (self.id, self.is_crowded) = (id, false);
        for asked @ (Pair { at, .. }, from) in wanted {
            if let Some((_, last)) = self.known.remove(at) {
                found.entry(at.clone()).or_insert(Ok(last));
            }
            if let Some(Ok(fetched)) = found.get(at) {
                self.is_crowded |= fetched.is_short_of(*from);
                self.known.insert(
                    at.clone(),
                    (asked.clone(), Fetched { batches: Bytes::new(), ..*fetched }),
                );
            }
        }
        // The source would go on reporting a partition that has failed.
        if self.known.len() < wanted.len() {
            self.known.clear();
        }
    }

    /// After an answer that was lost, refused or withheld, the next request is a full one.
    pub(super) fn forget(&mut self) {
        self.known.clear();
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::{LeaderEpoch, NodeId, PartitionIndex, TopicId};

    use super::*;

    fn wanted(offsets: &[i64]) -> Vec<(Pair, Offset)> {
        let pair = |index| Pair {
            at: TopicPartition { topic: "t".parse().unwrap(), partition: PartitionIndex(index) },
            topic_id: TopicId::ZERO,
            epoch: 1,
            source_topic_id: TopicId::ZERO,
            leader: NodeId(1),
            leader_epoch: LeaderEpoch(0),
        };
        (0..).map(pair).zip(offsets.iter().copied().map(Offset)).collect()
    }

    #[test]
    fn only_changed_partitions_are_named_until_one_is_passed_over_or_leaves() {
        let mut session = SourceSession::default();
        // The source answers the named partitions, each with its end so far beyond the offset.
        let mut fetch = |offsets: &[i64], beyond: i64| {
            let (_, epoch, named) = session.next(&wanted(offsets));
            let answer = |from: Offset| Fetched {
                batches: Bytes::new(),
                start: Offset::ZERO,
                end: Offset(from.0 + beyond),
            };
            let mut found =
                named.iter().map(|(pair, from)| (pair.at.clone(), Ok(answer(*from)))).collect();
            session.complete(if epoch == NONE { 0 } else { 7 }, &wanted(offsets), &mut found);
            assert_eq!(found.len(), offsets.len());
            (epoch, named.len())
        };
        assert_eq!(
            [fetch(&[0, 0], 0), fetch(&[0, 0], 0), fetch(&[0, 4], 1)],
            [(OPEN, 2), (1, 0), (2, 1)]
        );
        assert_eq!(
            [fetch(&[0, 4], 0), fetch(&[0, 4], 0), fetch(&[0], 0)],
            [(NONE, 2), (OPEN, 2), (OPEN, 1)]
        );
    }
}
