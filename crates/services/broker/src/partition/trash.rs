//! Handles the deletion and the restore of a partition's topic, and the transactions that no coordinator will end.

use std::sync::Arc;

use thalweg_log_core::is_mirrored;
use thalweg_types::{
    Acks, CoordinatorEpoch, LeaderEpoch, Marker, TopicName, TopicPartition, TransactionProtocol,
    TransactionResult,
};

use super::Partition;
use crate::error::AppendError;

/// Which open transactions will never get their marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Abandoned {
    /// Those that began before this leader epoch.
    Before(LeaderEpoch),
    /// Those of the source, unless the topic still mirrors it (N7).
    Mirrored,
}

impl Partition {
    /// Takes the topic's present name. The log keeps its folder.
    pub(crate) fn rename(&self, topic: &TopicName) {
        if !self.is_named(topic) {
            let name = TopicPartition { topic: topic.clone(), partition: self.id.partition };
            self.traffic.store(self.hub.topics.of(topic));
            self.name.store(Arc::new(name));
        }
    }

    pub(crate) fn is_named(&self, topic: &TopicName) -> bool {
        self.name.load().topic == *topic
    }

    /// As the leader, aborts these open transactions. Returns how many.
    pub(crate) fn abort_transactions(&self, which: Abandoned) -> Result<usize, AppendError> {
        if self.abandoned(which).is_empty() {
            return Ok(0);
        }
        self.enter(|entered| {
            if entered.inner.mirror.as_ref().is_some_and(|mirror| mirror.state.admits_copier()) {
                return Ok(0);
            }
            let epoch = entered.inner.replica.admit_append(Acks::All)?;
            entered.inner.begin_epoch(&self.log)?;
            // Looked up again under the lock, so that no marker ends a later transaction of its producer.
            let markers = self.abandoned(which);
            let appended = markers.iter().try_for_each(|marker| {
                entered.inner.guards.ended(marker);
                self.log.append_marker(marker, epoch).map(drop)
            });
            entered.handle_local();
            entered.settle();
            appended?;
            Ok(markers.len())
        })
    }

    /// Like an operator's, these markers have no coordinator epoch, and use the transaction's own producer epoch.
    fn abandoned(&self, which: Abandoned) -> Vec<Marker> {
        self.log.inspect(|core| {
            let producers = core.producers();
            let open = producers.open_transactions().filter(|(id, open)| match which {
                Abandoned::Before(before) => {
                    core.epochs().epoch_at(open.first_offset).is_none_or(|epoch| epoch < before)
                }
                Abandoned::Mirrored => is_mirrored(*id),
            });
            let marker = |(producer_id, _)| {
                Some(Marker {
                    producer_id,
                    producer_epoch: producers.get(producer_id)?.epoch,
                    coordinator_epoch: CoordinatorEpoch::NONE,
                    result: TransactionResult::Abort,
                    protocol: TransactionProtocol::V1,
                })
            };
            open.filter_map(marker).collect()
        })
    }
}
