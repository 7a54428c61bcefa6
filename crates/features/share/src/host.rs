//! The services that share-partitions need from the node that leads their partitions.

use async_trait::async_trait;
use bytes::BytesMut;
use thalweg_kafka::{Request, Response};
use thalweg_share_core::{Read, ShareConfig, ShareError};
use thalweg_types::coordination::Now;
use thalweg_types::{
    GroupId, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicIdPartition,
    TopicName,
};

/// Every call about a partition fails unless this node leads it.
#[async_trait]
pub trait Host: Send + Sync + 'static {
    fn now(&self) -> Now;

    fn config(&self, group: &GroupId) -> ShareConfig;

    /// Also fails while this node's lease is in doubt.
    fn view(&self, at: TopicIdPartition, isolation: IsolationLevel) -> Result<View, ShareError>;

    /// The epoch in which this node leads, also while its lease is in doubt.
    fn leader_epoch(&self, at: TopicIdPartition) -> Option<LeaderEpoch> {
        self.view(at, IsolationLevel::ReadUncommitted).ok().map(|view| view.epoch)
    }

    /// The end offset of that leader epoch, or `None` if the log does not know the epoch.
    fn epoch_end(
        &self,
        at: TopicIdPartition,
        epoch: LeaderEpoch,
    ) -> Result<Option<Offset>, ShareError>;

    /// The first record at or after this time.
    async fn offset_at(
        &self,
        at: TopicIdPartition,
        time: Timestamp,
    ) -> Result<Option<Offset>, ShareError>;

    /// Returns at least one batch if the log has any, even if that batch exceeds `bytes_max`.
    async fn read(
        &self,
        at: TopicIdPartition,
        from: Offset,
        bytes_max: usize,
        isolation: IsolationLevel,
    ) -> Result<Read, ShareError>;

    /// Returns when the readable end is beyond `end`, or the node no longer leads.
    async fn await_records(&self, at: TopicIdPartition, end: Offset, isolation: IsolationLevel);

    /// Calls the group's coordinator. After an error, it is unknown whether the call took effect.
    async fn ask(&self, group: &GroupId, request: Request) -> Result<Response, ShareError>;

    /// Returns when the dead letter is committed. `origin` is the partition of the original record.
    async fn append_dead_letter(
        &self,
        topic: &TopicName,
        origin: PartitionIndex,
        batch: BytesMut,
    ) -> Result<(), ShareError>;
}

/// A partition as its leader sees it.
#[derive(Debug, Clone)]
pub struct View {
    pub topic: TopicName,
    pub epoch: LeaderEpoch,
    pub start: Offset,
    /// The first offset that the group may not read yet.
    pub end: Offset,
}
