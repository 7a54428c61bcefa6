//! Exactly once into a database: the position of each partition is stored in the same transaction as the work's results.
//!
//! A member raises the partition's claim when it gets the partition, and reads from the stored position. Each transaction moves the
//! position on only if claim and position are still what the member believes. Otherwise it rolls back, and the member claims again.
//! That covers a member that was replaced without knowing it, and a commit whose outcome is unknown.
//! The group's epochs could not serve as claims, because they start again when a group is deleted.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use thalweg_types::{GroupId, Offset, TopicId, TopicPartition};

use super::WorkError;
use crate::cluster::Cluster;

/// A database that stores, for each group and partition, a claim and the next offset.
pub trait Ledger: Send + Sync + 'static {
    /// An open transaction. Dropping it must roll it back.
    type Transaction: Send;

    /// Raises the partition's claim durably and returns it. The first call creates the row, without an offset.
    fn claim(
        &self,
        group: &str,
        partition: &TopicPartition,
    ) -> impl Future<Output = Result<Claim, WorkError>> + Send;

    /// As [`claim`](Self::claim), and stores both ids with the row. If the row had this cluster's id and another topic id, the topic was
    /// created again, and the offset becomes 0 in the same transaction. In another cluster it stays, because a mirror keeps the offsets.
    ///
    /// The default ignores the ids, so a listener that claims the row of a deleted topic skips records of its successor.
    fn claim_with_ids(
        &self,
        group: &str,
        partition: &TopicPartition,
        _cluster_id: &str,
        _topic_id: &str,
    ) -> impl Future<Output = Result<Claim, WorkError>> + Send {
        self.claim(group, partition)
    }

    /// Opens a transaction.
    fn begin(&self) -> impl Future<Output = Result<Self::Transaction, WorkError>> + Send;

    /// Sets the partition's offset to `next`, only if its row still equals `held`. Returns whether it did.
    ///
    /// It is the first statement of each transaction. A claim that comes later must wait for that transaction, or make it fail.
    fn advance(
        &self,
        transaction: &mut Self::Transaction,
        group: &str,
        partition: &TopicPartition,
        held: Claim,
        next: Offset,
    ) -> impl Future<Output = Result<bool, WorkError>> + Send;

    /// Makes the transaction durable.
    fn commit(
        &self,
        transaction: Self::Transaction,
    ) -> impl Future<Output = Result<(), WorkError>> + Send;
}

/// The row of one group and partition in a [`Ledger`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Claim {
    /// Raised whenever a member takes the partition.
    pub number: i64,
    /// The next offset to work on. Without one, the member starts as a consumer of the group would.
    pub next: Option<Offset>,
}

/// A member's view of one row.
pub(super) struct LedgerClaim {
    group: GroupId,
    partition: TopicPartition,
    topic_id: Option<TopicId>,
    held: Mutex<Claim>,
}

#[derive(Debug, thiserror::Error)]
#[error("the ledger's row has changed, or cannot be reached")]
pub(super) struct Fenced;

/// A type-erased ledger.
pub(super) trait Books: Send + Sync {
    /// `before` is the member's last lease of this partition.
    fn lease<'a>(
        &'a self,
        cluster: &'a Cluster,
        group: &'a GroupId,
        partition: &'a TopicPartition,
        before: Option<&'a LedgerClaim>,
    ) -> BoxFuture<'a, Result<Arc<LedgerClaim>, WorkError>>;

    /// Whether the row still matches the lease. If not, the record may have been applied after all.
    fn holds<'a>(&'a self, lease: &'a LedgerClaim, offset: Offset) -> BoxFuture<'a, bool>;

    /// Moves the position past a record that has become a dead letter.
    fn skip<'a>(
        &'a self,
        lease: &'a LedgerClaim,
        offset: Offset,
    ) -> BoxFuture<'a, Result<(), WorkError>>;
}

impl LedgerClaim {
    pub(super) fn next(&self) -> Option<Offset> {
        self.held.lock().next
    }

    /// A transaction that has moved the position past `offset`.
    pub(super) async fn begin<L: Ledger>(
        &self,
        ledger: &L,
        offset: Offset,
    ) -> Result<L::Transaction, WorkError> {
        let held = *self.held.lock();
        let group = self.group.as_str();
        let advancing = async {
            let mut transaction = ledger.begin().await?;
            let has_moved = ledger
                .advance(&mut transaction, group, &self.partition, held, behind(offset))
                .await?;
            Ok::<_, WorkError>(has_moved.then_some(transaction))
        };
        // A database that is down is not the record's fault, and must not use up its retries.
        let transaction = advancing.await.inspect_err(|error| {
            tracing::warn!(partition = %self.partition, %error, "cannot begin a transaction in the ledger");
        });
        transaction.ok().flatten().ok_or_else(|| Fenced.into())
    }

    pub(super) async fn commit<L: Ledger>(
        &self,
        ledger: &L,
        transaction: L::Transaction,
        offset: Offset,
    ) -> Result<(), WorkError> {
        ledger.commit(transaction).await?;
        self.held.lock().next = Some(behind(offset));
        Ok(())
    }
}

impl<L: Ledger> Books for L {
    fn lease<'a>(
        &'a self,
        cluster: &'a Cluster,
        group: &'a GroupId,
        partition: &'a TopicPartition,
        before: Option<&'a LedgerClaim>,
    ) -> BoxFuture<'a, Result<Arc<LedgerClaim>, WorkError>> {
        Box::pin(async move {
            // An outdated id would reset the position that another member has reached in the new topic.
            let metadata = cluster.refresh().await?;
            let topic = metadata.topic(partition.topic.as_str()).ok_or("its topic is unknown")?;
            let topic_id = Some(topic.id).filter(|id| !id.is_zero());
            if let Some(before) = before
                && before.topic_id.zip(topic_id).is_some_and(|(old, new)| old != new)
            {
                // This brings a ledger that stores no ids to offset 0. It fails if the row is no longer this member's.
                let _ = self.skip(before, Offset(-1)).await;
            }
            let held = match metadata.cluster_id.as_deref().zip(topic_id) {
                Some((cluster_id, id)) => {
                    self.claim_with_ids(group.as_str(), partition, cluster_id, &id.to_string())
                        .await?
                }
                None => self.claim(group.as_str(), partition).await?,
            };
            let (group, partition) = (group.clone(), partition.clone());
            Ok(Arc::new(LedgerClaim { group, partition, topic_id, held: Mutex::new(held) }))
        })
    }

    fn holds<'a>(&'a self, lease: &'a LedgerClaim, offset: Offset) -> BoxFuture<'a, bool> {
        Box::pin(async move { lease.begin(self, offset).await.is_ok() })
    }

    fn skip<'a>(
        &'a self,
        lease: &'a LedgerClaim,
        offset: Offset,
    ) -> BoxFuture<'a, Result<(), WorkError>> {
        Box::pin(async move { lease.commit(self, lease.begin(self, offset).await?, offset).await })
    }
}

fn behind(offset: Offset) -> Offset {
    Offset(offset.0.saturating_add(1))
}
