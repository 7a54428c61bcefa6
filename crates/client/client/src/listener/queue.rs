//! A member of a share group (KIP-932). Heartbeats bring its partitions, and a session with each leader acquires and acknowledges records.

mod acquired;
mod session;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_client_core::wire::error_code;
use thalweg_kafka_codec::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use thalweg_types::{
    ErrorCode, MemberId, NodeId, PartitionIndex, TopicId, TopicName, TopicPartition,
};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::work::Plan;
use crate::cluster::{Cluster, Tracked};
use crate::consumer::coordinator::{Coordinator, new_member_id};
use crate::{Error, ErrorKind, Operation};

/// Epochs that stand for something else.
const JOINS: i32 = 0;
const LEAVES: i32 = -1;

/// After this, the coordinator misses the member when its session ends.
const LEAVE_WAIT_MAX: Duration = Duration::from_secs(5);

/// What the tasks of one member share.
struct Member {
    plan: Arc<Plan>,
    cluster: Cluster,
    topic: TopicName,
    id: MemberId,
    workers: Semaphore,
    assigned: watch::Sender<Vec<Share>>,
    /// By partition and offset. They are not a session's, because a lock can outlast its connection and its leader.
    holds: watch::Sender<BTreeMap<Share, BTreeMap<i64, session::Hold>>>,
}

type Share = (TopicId, i32);

pub(super) async fn check_support(cluster: &Cluster) -> Result<(), Error> {
    let connection = cluster.any().await?;
    if connection.version::<ShareGroupHeartbeatRequest>().is_err()
        || connection.feature("share.version") < 1
    {
        let message = "the cluster does not serve share groups; use a listener with Order::Any instead of a queue";
        return Err(Error::new(Operation::Group, ErrorKind::Unsupported, message));
    }
    Ok(())
}

pub(super) async fn run(
    plan: Arc<Plan>,
    cluster: Cluster,
    topic: TopicName,
    _tracked: Arc<Vec<Tracked>>,
) {
    let workers = Semaphore::new(plan.workers);
    let member = Arc::new(Member {
        plan,
        cluster,
        topic,
        id: new_member_id(),
        workers,
        assigned: watch::Sender::default(),
        holds: watch::Sender::default(),
    });
    let coordinator = Coordinator::new(&member.cluster, &member.plan.group);
    let beating = async {
        member.plan.board.fail(member.beat(&coordinator).await);
        std::future::pending().await
    };
    tokio::select! {
        () = Box::pin(beating) => {}
        () = serve(&member) => {}
    }
    let _ = timeout(LEAVE_WAIT_MAX, member.heartbeat(&coordinator, LEAVES)).await;
}

/// Keeps a session with each node that leads an assigned partition, until the listener has stopped.
async fn serve(member: &Arc<Member>) {
    let (mut assigned, mut metadata) = (member.assigned.subscribe(), member.cluster.watch());
    let mut orders = member.plan.board.orders.subscribe();
    let mut wanted = BTreeMap::<NodeId, watch::Sender<Vec<Share>>>::new();
    let mut sessions = JoinSet::new();
    while orders.borrow_and_update().stop_by.is_none() {
        let mut by_leader = member.by_leader(&assigned.borrow_and_update());
        for node in by_leader.keys() {
            wanted.entry(*node).or_insert_with(|| {
                let (sender, receiver) = watch::channel(Vec::new());
                sessions.spawn(session::run(Arc::clone(member), *node, receiver));
                sender
            });
        }
        for (node, sender) in &wanted {
            let shares = by_leader.remove(node).unwrap_or_default();
            sender.send_if_modified(|known| std::mem::replace(known, shares) != *known);
        }
        tokio::select! {
            _ = assigned.changed() => {}
            _ = metadata.changed() => {}
            _ = orders.changed() => {}
        }
    }
    sessions.join_all().await;
    let cancelled = member.working() as u64;
    member.plan.board.count(|figures| figures.cancelled += cancelled);
}

impl Member {
    /// Until the coordinator refuses the member for good.
    async fn beat(&self, coordinator: &Coordinator<'_>) -> Error {
        let (mut epoch, mut backoff) = (JOINS, self.cluster.backoff());
        loop {
            match self.heartbeat(coordinator, epoch).await {
                Ok(response) => {
                    epoch = response.member_epoch;
                    if let Some(assignment) = response.assignment {
                        let shares = assignment.topic_partitions.into_iter().flat_map(|topic| {
                            topic
                                .partitions
                                .into_iter()
                                .map(move |index| (TopicId(topic.topic_id), index))
                        });
                        self.assigned.send_replace(shares.collect());
                    }
                    backoff.reset();
                    let interval_ms = response.heartbeat_interval_ms.max(1).unsigned_abs();
                    tokio::time::sleep(Duration::from_millis(interval_ms.into())).await;
                    continue;
                }
                Err(error) if error.retriable => tracing::debug!(%error, "retrying"),
                Err(Error {
                    code: Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch),
                    ..
                }) => epoch = JOINS,
                Err(error) => return error,
            }
            backoff.wait().await;
        }
    }

    /// Each heartbeat names the topic, so that each answer names the assignment and a lost answer does no harm.
    async fn heartbeat(
        &self,
        coordinator: &Coordinator<'_>,
        epoch: i32,
    ) -> Result<ShareGroupHeartbeatResponse, Error> {
        let request = ShareGroupHeartbeatRequest {
            group_id: self.plan.group.shared().into(),
            member_id: self.id.shared().into(),
            member_epoch: epoch,
            rack_id: self.plan.settings.rack.as_deref().map(Into::into),
            subscribed_topic_names: Some(vec![(&self.topic).into()]),
        };
        let response =
            Box::pin(coordinator.call(Duration::ZERO, |version| Ok((version, request)))).await?;
        coordinator.note(error_code(response.error_code));
        Error::check(Operation::Group, response.error_code, response.error_message.as_deref())?;
        Ok(response)
    }

    fn by_leader(&self, shares: &[Share]) -> BTreeMap<NodeId, Vec<Share>> {
        let mut by_leader = BTreeMap::<NodeId, Vec<Share>>::new();
        for share in shares {
            match self.leader(*share) {
                Some(leader) => by_leader.entry(leader).or_default().push(*share),
                None => self.cluster.refresh_soon(),
            }
        }
        by_leader
    }

    fn leader(&self, (id, index): Share) -> Option<NodeId> {
        let metadata = self.cluster.metadata();
        metadata.topic(self.topic.as_str()).filter(|topic| topic.id == id)?;
        metadata.partition(&self.partition(index))?.leader
    }

    /// How many records have work that runs or waits.
    fn working(&self) -> usize {
        self.holds
            .borrow()
            .values()
            .flat_map(BTreeMap::values)
            .filter(|hold| hold.is_working())
            .count()
    }

    fn partition(&self, index: i32) -> TopicPartition {
        TopicPartition { topic: self.topic.clone(), partition: PartitionIndex(index) }
    }
}
