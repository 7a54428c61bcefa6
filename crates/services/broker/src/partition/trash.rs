//! Handles the deletion and the restore of a partition's topic.

use std::sync::Arc;

use thalweg_types::{
    Acks, CoordinatorEpoch, LeaderEpoch, Marker, TopicName, TopicPartition, TransactionProtocol,
    TransactionResult,
};

use super::Partition;
use crate::error::AppendError;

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

    /// As the leader, aborts the open transactions that began before the leader epoch `before`. Returns how many.
    pub(crate) fn abort_transactions(&self, before: LeaderEpoch) -> Result<usize, AppendError> {
        if self.abandoned(before).is_empty() {
            return Ok(0);
        }
        self.enter(|entered| {
            let epoch = entered.inner.replica.admit_append(Acks::All)?;
            entered.inner.begin_epoch(&self.log)?;
            // Looked up again under the lock, so that no marker ends a later transaction of its producer.
            let markers = self.abandoned(before);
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
    fn abandoned(&self, before: LeaderEpoch) -> Vec<Marker> {
        self.log.inspect(|core| {
            let producers = core.producers();
            let open = producers.open_transactions().filter(|(_, open)| {
                core.epochs().epoch_at(open.first_offset).is_none_or(|epoch| epoch < before)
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
