//! Transaction markers: who may write one, and when it takes effect.

use std::cmp::Ordering;
use std::time::Duration;

use thalweg_metadata_core::Image;
use thalweg_routes::MarkerAuthor;
use thalweg_types::{
    CoordinatorEpoch, Marker, PartitionIndex, TRANSACTIONS_TOPIC, TopicIdPartition,
};

use super::check_transactions;
use crate::append;
use crate::broker::Broker;
use crate::error::{AppendError, ConditionError, ProduceError, TransactionError};
use crate::partition::{Partition, Pending};

/// Longest wait for a marker's commit. Its sender then sends it again, and waits for the same offset.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(5);

impl Broker {
    /// Appends a marker, unless the log has it already (X5). It counts only after [`Broker::marker_committed`].
    ///
    /// # Errors
    ///
    /// Nothing was appended.
    pub async fn append_marker(
        &self,
        partition: &Partition,
        marker: Marker,
        author: MarkerAuthor,
    ) -> Result<Pending, AppendError> {
        check_marker(&self.image(), marker, author)?;
        check_transactions(&partition.name().topic)?;
        let _permit = self.admission.enter().await?;
        let pending = partition.append_marker(marker)?;
        if !pending.appended.duplicate {
            self.metrics.transactions.marked(marker.result);
            if author == MarkerAuthor::Operator {
                tracing::warn!(
                    partition = %partition.name(), producer_id = %marker.producer_id,
                    producer_epoch = %marker.producer_epoch,
                    "an operator aborted a transaction without its coordinator"
                );
            }
        }
        Ok(pending)
    }

    /// Waits, for a limited time, until the high watermark has passed a marker (X4).
    ///
    /// # Errors
    ///
    /// The marker may be committed later, or be lost with this leader.
    pub async fn marker_committed(&self, pending: Pending) -> Result<(), ProduceError> {
        append::acknowledged(pending, COMMIT_WAIT_MAX).await.map(drop)
    }
}

/// The log recognizes an operator's marker by its missing coordinator epoch, and allows it only to abort.
fn check_marker(image: &Image, marker: Marker, author: MarkerAuthor) -> Result<(), AppendError> {
    let invalid = |why| Err(TransactionError::InvalidMarker(why).into());
    match author {
        MarkerAuthor::Operator if marker.coordinator_epoch != CoordinatorEpoch::NONE => {
            invalid("an operator has no coordinator epoch")
        }
        MarkerAuthor::Operator => Ok(()),
        MarkerAuthor::Coordinator(_) if marker.coordinator_epoch.0 < 1 => {
            invalid("the coordinator epoch must be at least 1")
        }
        MarkerAuthor::Coordinator(partition) => {
            check_assignment(image, partition, marker.coordinator_epoch)
        }
    }
}

/// This is only the second line of defence, because the metadata may be stale. The first is the coordinator epoch in the producer's state.
fn check_assignment(
    image: &Image,
    partition: PartitionIndex,
    given: CoordinatorEpoch,
) -> Result<(), AppendError> {
    let topic = image.topic(TRANSACTIONS_TOPIC);
    let id = topic.map(|topic| TopicIdPartition { topic_id: topic.id, partition });
    let assigned = id.and_then(|id| image.coordinator_of(id));
    let current = assigned.map_or(CoordinatorEpoch(0), |assigned| assigned.epoch);
    match given.cmp(&current) {
        Ordering::Less => Err(TransactionError::Deposed { given, current }.into()),
        Ordering::Greater => Err(ConditionError::UnknownCoordinator { given, current }.into()),
        Ordering::Equal => Ok(()),
    }
}
