//! Share groups. Thalweg's own share-partitions and sessions run on each node, over the logs and the coordinator of the state.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::BytesMut;
use thalweg_kafka::{Request, Response};
use thalweg_kafka_coordination::answer_group_call;
use thalweg_share::{Host, Sessions, SharePartitionManager, View};
use thalweg_share_core::{Hidden, Read, ShareConfig, ShareError};
use thalweg_types::coordination::Now;
use thalweg_types::{
    ErrorCode, GroupId, IsolationLevel, LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp,
    TopicIdPartition, TopicName,
};

use crate::calls::Coordinator;
use crate::shared::Shared;
use crate::state::{Log, TopicKey, own_client};

struct Leader {
    shared: Arc<Shared>,
    id: NodeId,
}

pub(crate) fn sessions(shared: &Arc<Shared>, id: NodeId) -> Sessions {
    Sessions::new(Arc::new(SharePartitionManager::new(Leader { shared: Arc::clone(shared), id })))
}

impl Leader {
    /// Looks at a log that this node leads.
    fn led<T>(
        &self,
        at: TopicIdPartition,
        look: impl FnOnce(&Log, TopicName) -> T,
    ) -> Result<T, ShareError> {
        let (mut state, key) = (self.shared.state(), TopicKey::Id(at.topic_id));
        let is_running = !state.nodes[&self.id].is_stopped;
        let name = state.topics.get(key)?.name.clone();
        match state.topics.log(key, at.partition.0)? {
            log if is_running && log.leader() == self.id => Ok(look(log, name)),
            _ => Err(ErrorCode::NotLeaderOrFollower.into()),
        }
    }
}

#[async_trait]
impl Host for Leader {
    fn now(&self) -> Now {
        self.shared.state().group_now()
    }

    fn config(&self, group: &GroupId) -> ShareConfig {
        let state = self.shared.state();
        ShareConfig::of(|name| Some(state.group_configs.get(group)?.get(name)?.as_str()))
    }

    fn view(&self, at: TopicIdPartition, isolation: IsolationLevel) -> Result<View, ShareError> {
        self.led(at, |log, topic| View {
            topic,
            epoch: log.rules().leader_epoch(),
            start: log.rules().offsets().log_start(),
            end: log.end(isolation),
        })
    }

    fn epoch_end(
        &self,
        at: TopicIdPartition,
        epoch: LeaderEpoch,
    ) -> Result<Option<Offset>, ShareError> {
        self.led(at, |log, _| log.rules().end_offset_for_epoch(epoch).map(|end| end.end_offset))
    }

    async fn offset_at(
        &self,
        at: TopicIdPartition,
        time: Timestamp,
    ) -> Result<Option<Offset>, ShareError> {
        let records = self.led(at, |log, _| log.records(0, IsolationLevel::ReadUncommitted))?;
        Ok(records.iter().find(|record| record.timestamp >= time).map(|record| record.offset))
    }

    async fn read(
        &self,
        at: TopicIdPartition,
        from: Offset,
        bytes_max: usize,
        isolation: IsolationLevel,
    ) -> Result<Read, ShareError> {
        self.led(at, |log, _| {
            let mut bytes = 0;
            let batches = log.batches(from, isolation).map_while(|(_, batch)| {
                let fits = bytes == 0 || bytes + batch.len() <= bytes_max;
                bytes += batch.len();
                fits.then(|| batch.clone())
            });
            let aborted = log.aborted(from, log.end(isolation));
            let hidden = aborted.filter(|_| isolation == IsolationLevel::ReadCommitted).copied();
            Read { from, batches: batches.collect(), hidden: Hidden::new(hidden.collect()) }
        })
    }

    async fn await_records(&self, at: TopicIdPartition, end: Offset, isolation: IsolationLevel) {
        let mut changes = self.shared.changes();
        let is_quiet = || self.view(at, isolation).is_ok_and(|view| view.end <= end);
        while is_quiet() && changes.changed().await.is_ok() {}
    }

    async fn ask(&self, _: &GroupId, request: Request) -> Result<Response, ShareError> {
        let cores = Coordinator { shared: &self.shared, client: own_client(), admission: Ok(()) };
        let response = Box::pin(answer_group_call(&cores, 0, request)).await;
        Ok(response.expect("share-partitions make only calls about groups"))
    }

    async fn append_dead_letter(
        &self,
        topic: &TopicName,
        origin: PartitionIndex,
        batch: BytesMut,
    ) -> Result<(), ShareError> {
        self.shared.change(|state| {
            let now = state.clock.wall();
            let missing = |code| {
                ShareError::new(code, format!("the dead-letter topic {topic} does not exist"))
            };
            let logs = &mut state.topics.get(TopicKey::Name(topic.as_str())).map_err(missing)?.logs;
            let index = origin.0 as usize % logs.len();
            let appended = logs[index].append_own(&batch, now);
            appended.map(drop).map_err(|error| ShareError::new(error.code(), error.to_string()))
        })
    }
}
