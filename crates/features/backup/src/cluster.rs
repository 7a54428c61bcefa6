//! What backups need from the other nodes.

mod groups;
mod queues;
mod schemas;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use thalweg_controller_client::ControllerClient;
use thalweg_env::Clock;
use thalweg_metadata_core::{BackupChange, Image, Record};
use thalweg_metadata_feed::Feed;
use thalweg_proto::internal::broker::v1::{MendArchivesRequest, ProbeBucketRequest};
use thalweg_routes::{BrokerPort, CoordinatorPort, OffsetQuery};
use thalweg_rpc::Error;
use thalweg_share_core::Changes;
use thalweg_types::{
    BackupName, ClusterId, ErrorCode, IsolationLevel, LogIndex, NodeId, Offset, TopicPartition,
};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The time for the controllers to commit a change, and for this node to see it.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(30);
/// The time that a broker gets for repairs. Finished repairs are not undone, and the next round continues with the rest.
const REPAIR_TIME_MAX: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The controllers, coordinators and partition leaders of a cluster. Each call is one attempt.
#[async_trait]
pub trait Cluster: Send + Sync + 'static {
    /// Returns metadata that is at least as new as the change.
    async fn change(&self, change: BackupChange) -> Result<Arc<Image>, Error>;

    /// Returns when this node's metadata has the facts.
    async fn restore(
        &self,
        source: ClusterId,
        backup: BackupName,
        records: &[Record],
    ) -> Result<(), Error>;

    /// All groups, or an error: never only some.
    async fn groups(&self) -> Result<Vec<Group>, Error>;

    /// Empty for a group that does not exist.
    async fn offsets(&self, group: &Group) -> Result<Vec<GroupOffset<TopicPartition>>, Error>;

    /// Fails if the group has members.
    async fn commit(
        &self,
        group: &Group,
        offsets: &[GroupOffset<TopicPartition>],
    ) -> Result<(), Error>;

    async fn high_watermark(&self, at: &TopicPartition) -> Result<Offset, Error>;

    async fn last_stable_offset(&self, at: &TopicPartition) -> Result<Offset, Error>;

    /// The schemas, and the end of the log that they were read from.
    async fn schemas(&self) -> Result<(Schemas, Offset), Error>;

    /// Appends all or none, if the log still ends at `end`.
    async fn append_schemas(&self, records: &[(Bytes, Bytes)], end: Offset) -> Result<(), Error>;

    /// One step of a test of another broker's bucket. Returns its problem, or nothing.
    async fn probe_bucket(
        &self,
        broker: NodeId,
        request: ProbeBucketRequest,
    ) -> Result<String, Error>;

    /// Asks a broker to repair the marked objects. Returns the problems that it reports.
    async fn repair(&self, broker: NodeId, accept_data_loss: bool) -> Result<Vec<String>, Error>;

    /// Metadata that includes every change committed before the call. It sends a change without effect to learn the controller's position.
    async fn latest(&self) -> Result<Arc<Image>, Error> {
        self.change(BackupChange::Forget { below: 0 }).await
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Group {
    pub id: String,
    pub is_share_group: bool,
}

/// A committed offset, or the oldest unfinished one of a share group. Coordinators know partitions by name, and backups by id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupOffset<Partition> {
    pub at: Partition,
    /// `LOG_START` in an added partition in which the group has committed nothing.
    pub offset: Offset,
    pub metadata: String,
    /// A share group's whole progress. Without it, no record from `offset` on counts as finished.
    pub share_partition: Option<Changes>,
}

/// Stands for the first record of a partition, wherever the backup has it. Release 0.5.0 would restore it as no offset.
pub(crate) const LOG_START: Offset = Offset(-2);

/// The last value of each key in `__schemas`. They are not decoded, so those of a later release are kept too.
pub type Schemas = BTreeMap<Bytes, Bytes>;

/// The real cluster, as a broker reaches it.
pub struct Routed {
    pub feed: Feed,
    pub controller: ControllerClient,
    pub brokers: Arc<dyn BrokerPort>,
    pub coordinators: Arc<dyn CoordinatorPort>,
    pub clock: Arc<dyn Clock>,
}

impl Routed {
    fn controller(&self) -> ControllerClient {
        self.controller.within(CHANGE_TIME_MAX)
    }

    async fn see(&self, index: LogIndex) -> Result<Arc<Image>, Error> {
        let seen = timeout(CHANGE_TIME_MAX, self.feed.wait_for(index)).await;
        seen.map_err(|_| Error::timed_out(CHANGE_TIME_MAX))?
            .map_err(|stopped| Error::new(ErrorCode::BrokerNotAvailable, stopped.to_string()))
    }
}

#[async_trait]
impl Cluster for Routed {
    async fn change(&self, change: BackupChange) -> Result<Arc<Image>, Error> {
        self.see(self.controller().change_backups(&change).await?).await
    }

    async fn restore(
        &self,
        source: ClusterId,
        backup: BackupName,
        records: &[Record],
    ) -> Result<(), Error> {
        self.see(self.controller().restore(source, backup, records).await?).await.map(drop)
    }

    async fn groups(&self) -> Result<Vec<Group>, Error> {
        groups::list(self).await
    }

    async fn offsets(&self, group: &Group) -> Result<Vec<GroupOffset<TopicPartition>>, Error> {
        if group.is_share_group {
            queues::read(self, &group.id).await
        } else {
            groups::committed(self, &group.id).await
        }
    }

    async fn commit(
        &self,
        group: &Group,
        offsets: &[GroupOffset<TopicPartition>],
    ) -> Result<(), Error> {
        if group.is_share_group {
            queues::write(self, &group.id, offsets).await
        } else {
            groups::commit(self, &group.id, offsets).await
        }
    }

    /// A new leader refuses this until it knows how far its predecessors had committed (R3).
    async fn high_watermark(&self, at: &TopicPartition) -> Result<Offset, Error> {
        latest_offset(&*self.brokers, at, IsolationLevel::ReadUncommitted).await
    }

    async fn last_stable_offset(&self, at: &TopicPartition) -> Result<Offset, Error> {
        latest_offset(&*self.brokers, at, IsolationLevel::ReadCommitted).await
    }

    async fn schemas(&self) -> Result<(Schemas, Offset), Error> {
        schemas::read(self).await
    }

    async fn append_schemas(&self, records: &[(Bytes, Bytes)], end: Offset) -> Result<(), Error> {
        schemas::append(self, records, end).await
    }

    async fn probe_bucket(
        &self,
        broker: NodeId,
        request: ProbeBucketRequest,
    ) -> Result<String, Error> {
        let mut client = self.brokers.routed().client(broker)?;
        let probed = timeout(CHANGE_TIME_MAX, client.probe_bucket(request)).await;
        Ok(probed.map_err(|_| Error::timed_out(CHANGE_TIME_MAX))??.into_inner().problem)
    }

    async fn repair(&self, broker: NodeId, accept_data_loss: bool) -> Result<Vec<String>, Error> {
        let mut client = self.brokers.routed().client(broker)?;
        let repairing = client.mend_archives(MendArchivesRequest { accept_data_loss });
        let repaired = timeout(REPAIR_TIME_MAX, repairing).await;
        Ok(repaired.map_err(|_| Error::timed_out(REPAIR_TIME_MAX))??.into_inner().problems)
    }
}

/// Repeats a call until it succeeds or `end` has come, and then returns its last error. A refusal that waiting cannot end is returned at once.
pub(crate) async fn patiently<T, F: Future<Output = Result<T, Error>>>(
    end: Instant,
    call: impl Fn() -> F,
) -> Result<T, Error> {
    let mut last = Error::timed_out(end.saturating_duration_since(Instant::now()));
    while let Ok(result) = timeout_at(end, call()).await {
        last = match result {
            Err(error) if error.retriable && Instant::now() + RETRY_PAUSE < end => error,
            result => return result,
        };
        sleep(RETRY_PAUSE).await;
    }
    Err(last)
}

async fn latest_offset(
    brokers: &dyn BrokerPort,
    at: &TopicPartition,
    isolation: IsolationLevel,
) -> Result<Offset, Error> {
    let listed =
        brokers.list_offset(at.topic.clone(), at.partition, OffsetQuery::Latest, isolation);
    Ok(listed.await?.ok_or(ErrorCode::OffsetNotAvailable)?.offset)
}
