//! What live windows need from the node that leads their partitions.

use async_trait::async_trait;
use bytes::BytesMut;
use thalweg_kafka::{Request, Response};
use thalweg_share_core::{Read, Refusal, ShareConfig};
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

    fn view(&self, at: TopicIdPartition, isolation: IsolationLevel) -> Result<View, Refusal>;

    /// Where the log ended when that leader epoch did; `None` if the log does not know.
    fn epoch_end(
        &self,
        at: TopicIdPartition,
        epoch: LeaderEpoch,
    ) -> Result<Option<Offset>, Refusal>;

    /// The first record at or after this time.
    async fn offset_at(
        &self,
        at: TopicIdPartition,
        time: Timestamp,
    ) -> Result<Option<Offset>, Refusal>;

    /// At least one batch, if there is any.
    async fn read(
        &self,
        at: TopicIdPartition,
        from: Offset,
        bytes_max: usize,
        isolation: IsolationLevel,
    ) -> Result<Read, Refusal>;

    /// Returns when the readable end is beyond `end`, or the node no longer leads.
    async fn await_records(&self, at: TopicIdPartition, end: Offset, isolation: IsolationLevel);

    /// A call at the group's coordinator. The outcome of an error is unknown.
    async fn ask(&self, group: &GroupId, request: Request) -> Result<Response, Refusal>;

    /// Returns when the letter is committed. `origin` is the partition of the record that it is about.
    async fn append_letter(
        &self,
        topic: &TopicName,
        origin: PartitionIndex,
        batch: BytesMut,
    ) -> Result<(), Refusal>;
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
