//! Operators' requests to compact, scrub and describe replicas. The work itself runs in the background.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_proto::admin::v1::{DamageState, ReplicaStatus};
use thalweg_proto::compaction::{has_failed, is_off};
use thalweg_routes::maintenance::{Maintenance, MaintenanceCall};
use thalweg_rpc::Error;
use thalweg_storage::LogDir;
use thalweg_types::{BrokerEpoch, ErrorCode, NodeId, Timestamp, TopicIdPartition};

use crate::blocking::blocking;
use crate::broker::Broker;
use crate::compaction_report::compaction_report;
use crate::hosting::Hosted;
use crate::partition::Partition;
use crate::replication::Repairs;

/// Limits that keep responses small on a failing disk: damaged ranges of one replica, and replicas and ranges in the storage report.
const RANGES_MAX: usize = 1_000;
const TROUBLED_REPLICAS_MAX: usize = 100;
const TROUBLED_RANGES_MAX: usize = 10;

/// A broker's replicas for one request. It may take thousands of locks, so it belongs on a blocking thread.
pub(crate) struct LocalReplicas {
    node_id: NodeId,
    broker_epoch: BrokerEpoch,
    now: Timestamp,
    hosted: Arc<Hosted>,
    log_dir: Arc<LogDir>,
    repairs: Arc<Repairs>,
}

/// The worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Trouble {
    Lost,
    Damaged,
    CompactionFails,
    CompactionOff,
    WasDamaged,
}

impl Broker {
    /// Starts the work, and returns the state of each replica just before.
    pub async fn maintain_replicas(&self, call: MaintenanceCall) -> Vec<ReplicaStatus> {
        let MaintenanceCall { topic_id, partitions, maintenance } = call;
        let replicas = self.replicas();
        let maintain = move |partition| {
            let id = TopicIdPartition { topic_id, partition };
            replicas.maintain(id, maintenance).unwrap_or_else(|error| ReplicaStatus {
                partition: partition.0,
                node_id: replicas.node_id.0,
                error: Some(error.not_applied().to_detail()),
                ..Default::default()
            })
        };
        blocking(move || partitions.into_iter().map(maintain).collect()).await
    }

    pub(crate) fn replicas(&self) -> LocalReplicas {
        LocalReplicas {
            node_id: self.node_id,
            broker_epoch: self.broker_epoch,
            now: self.clock.now(),
            hosted: Arc::clone(&self.hosted),
            log_dir: Arc::clone(&self.log_dir),
            repairs: Arc::clone(&self.tasks.repairs),
        }
    }
}

impl LocalReplicas {
    /// The replicas that `thalweg doctor` reports, the worst first, and how many more there are.
    pub(crate) fn troubled(&self) -> (Vec<ReplicaStatus>, u32) {
        let all = self.hosted.all().into_iter().map(|it| self.status(&it, TROUBLED_RANGES_MAX));
        let mut troubled: Vec<_> = all.filter_map(|it| Some((trouble(&it)?, it))).collect();
        troubled.sort_by_cached_key(|(trouble, it)| (*trouble, it.topic.clone(), it.partition));
        let mut topics = BTreeSet::new();
        troubled.retain(|(trouble, it)| {
            *trouble != Trouble::CompactionOff
                || topics.insert(it.topic.clone())
                || !it.damage.is_empty()
        });
        let left_out = truncate(&mut troubled, TROUBLED_REPLICAS_MAX);
        (troubled.into_iter().map(|(_, status)| status).collect(), left_out)
    }

    fn maintain(
        &self,
        id: TopicIdPartition,
        maintenance: Maintenance,
    ) -> Result<ReplicaStatus, Error> {
        let partition = self.find(id)?;
        let mut status = self.status(&partition, RANGES_MAX);
        match (maintenance, &mut status.compaction) {
            (Maintenance::Describe, _) => {}
            (Maintenance::Compact, Some(compaction)) => {
                compaction.target_offset = Some(partition.request_compaction().0);
            }
            (Maintenance::Compact, None) => {
                let message = "the topic's cleanup.policy does not include compact";
                return Err(Error::new(ErrorCode::InvalidConfig, message));
            }
            (Maintenance::Scrub, _) => {
                partition.log().request_scrub();
                self.repairs.retry(id);
            }
            (Maintenance::DropDamaged, _) => self.repairs.accept_loss(&partition)?,
        }
        Ok(status)
    }

    fn find(&self, id: TopicIdPartition) -> Result<Arc<Partition>, Error> {
        let node = self.node_id;
        if let Some(failure) = self.log_dir.failure() {
            let message = format!("broker {node}: {failure}");
            return Err(Error::new(ErrorCode::KafkaStorageError, message));
        }
        self.hosted.get(id).ok_or_else(|| match self.hosted.backlog.failure(id) {
            Some(why) => Error::new(ErrorCode::KafkaStorageError, format!("broker {node} {why}")),
            None => {
                let message = format!("broker {node} has not created the replica yet");
                Error::new(ErrorCode::ReplicaNotAvailable, message)
            }
        })
    }

    fn status(&self, partition: &Partition, ranges_max: usize) -> ReplicaStatus {
        let (name, log) = (partition.name(), partition.log());
        // Progress is read before results, so that finished work is never reported with an earlier size or without its damage.
        let (compaction, unscrubbed_bytes) =
            (compaction_report(partition, self.now), log.unscrubbed_bytes());
        // What a leader compacts lies in the bucket.
        let remote = partition.remote_compaction().filter(|_| partition.is_leader());
        let remote_bytes =
            remote.map(|it| it.status.backlog).map(|it| it.clean_bytes + it.dirty_bytes);
        let mut damage = self.repairs.report(partition);
        ReplicaStatus {
            topic: name.topic.to_string(),
            partition: name.partition.0,
            node_id: self.node_id.0,
            error: None,
            broker_epoch: self.broker_epoch.0,
            size_bytes: remote_bytes.unwrap_or_else(|| log.size_bytes()),
            compaction,
            unscrubbed_bytes,
            damage_left_out: truncate(&mut damage, ranges_max),
            damage,
        }
    }
}

fn trouble(status: &ReplicaStatus) -> Option<Trouble> {
    let damage = status.damage.iter().map(|range| match range.state() {
        DamageState::Lost => Trouble::Lost,
        DamageState::Repairing | DamageState::Blocked => Trouble::Damaged,
        _ => Trouble::WasDamaged,
    });
    let compaction = match status.compaction.as_ref().map(|it| it.state()) {
        Some(state) if has_failed(state) => Some(Trouble::CompactionFails),
        Some(state) if is_off(state) => Some(Trouble::CompactionOff),
        _ => None,
    };
    damage.chain(compaction).min()
}

/// Returns how many items were removed.
fn truncate<T>(items: &mut Vec<T>, count_max: usize) -> u32 {
    let left_out = items.len().saturating_sub(count_max);
    items.truncate(count_max);
    u32::try_from(left_out).unwrap_or(u32::MAX)
}
