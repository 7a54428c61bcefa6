//! The entry of the produce path: checks schemas, and sends a batch to `append` or to `transactions`.

use std::time::Duration;

use bytes::BytesMut;
use thalweg_record::BatchHeader;
use thalweg_routes::Transaction;
use thalweg_storage::Appended;
use thalweg_types::Acks;
use tokio::sync::MutexGuard;

use crate::append::Submitted;
use crate::broker::Broker;
use crate::error::{AppendError, ProduceError};
use crate::partition::{Condition, Partition};

impl Broker {
    /// The entry of every batch that a listener receives. A plain batch goes to [`Broker::append_if`]. A transactional one, whose request
    /// must name a `transaction`, may have to wait for its coordinator.
    ///
    /// # Errors
    ///
    /// Nothing was appended.
    pub async fn submit(
        &self,
        partition: &Partition,
        batch: BytesMut,
        acks: Acks,
        condition: Option<&Condition>,
        transaction: Option<&Transaction>,
    ) -> Result<Submitted, AppendError> {
        let header = BatchHeader::parse(&batch).ok();
        let refused = |_: &AppendError| header.iter().for_each(|it| partition.handle_refusal(it));
        let _turn = self.check_schemas(partition, &batch).await.inspect_err(refused)?;
        let is_transactional = header.is_some_and(|it| it.attributes.is_transactional());
        let Some(transaction) = transaction.filter(|_| is_transactional) else {
            return self
                .append_if(partition, batch, acks, condition)
                .await
                .inspect_err(refused)
                .map(Submitted::Appended);
        };
        let bytes = batch.len();
        // Boxed, so that the future of every other append stays small.
        let submitted =
            Box::pin(self.submit_transactional(partition, batch, acks, condition, transaction))
                .await;
        match &submitted {
            Ok(Submitted::Appended(pending)) => {
                self.metrics.count_append(partition, Ok(pending), bytes)
            }
            Ok(Submitted::Waiting(_)) => {}
            Err(error) => self.metrics.count_append(partition, Err(error), bytes),
        }
        submitted.inspect_err(refused)
    }

    /// Hold the result until the batch is appended, so that no later one passes it.
    pub(crate) async fn check_schemas<'a>(
        &self,
        partition: &'a Partition,
        batch: &[u8],
    ) -> Result<Option<MutexGuard<'a, ()>>, AppendError> {
        let parts = partition.rules().checks_schemas;
        if parts == [false, false] {
            return Ok(None);
        }
        let turn = Box::pin(self.schemas.check(&self.feed, partition, batch, parts)).await;
        turn.map(Some)
            .inspect_err(|error| self.metrics.count_append(partition, Err(error), batch.len()))
    }

    /// Waits, at most `wait` in all, until a submitted batch is appended and may be acknowledged.
    ///
    /// # Errors
    ///
    /// [`ProduceError::outcome`] tells whether it may have been appended.
    pub async fn completed(
        &self,
        submitted: Submitted,
        wait: Duration,
    ) -> Result<Appended, ProduceError> {
        let (pending, wait) = match submitted {
            Submitted::Appended(pending) => (pending, wait),
            Submitted::Waiting(waiting) => {
                let (pending, left) = Box::pin(waiting.appended(wait)).await;
                (pending?, left)
            }
        };
        self.acknowledged(pending, wait).await
    }
}
