//! A member of a streams group (KIP-1071). The topology has one task for each partition of the topic, so the member acts as one of the
//! consumer protocol does, and its heartbeats are translated.

use std::sync::Arc;

use thalweg_group_core::Refusal;
use thalweg_group_core::record::{CurrentAssignment, CurrentTasks};
use thalweg_group_core::request::ConsumerHeartbeat;
use thalweg_group_core::response::ConsumerHeartbeatAnswer;
use thalweg_group_core::streams::{
    Answer, Heartbeat, InternalTopic, Pairs, Role, Subtopology, Task, Tasks, Topology,
};
use thalweg_types::{ErrorCode, MemberEpoch, PartitionIndex, TopicId};

use super::member::Member;
use super::{topic_id, topic_name};

const SUBTOPOLOGY: &str = "0";

impl Member {
    pub(super) fn as_streams(&self, beat: ConsumerHeartbeat) -> Heartbeat {
        let joins = beat.member_epoch.0 == 0;
        let owned = beat.owned.map(|lists| {
            let partitions = lists.into_iter().flat_map(|(_, partitions)| partitions);
            let active = partitions.map(|at| (Role::Active, Task::new(&SUBTOPOLOGY.into(), at.0)));
            active.chain(self.standby.iter().cloned()).collect()
        });
        Heartbeat {
            group: beat.group,
            member: beat.member,
            member_epoch: beat.member_epoch,
            instance: beat.instance,
            rack: None,
            rebalance_timeout_ms: beat.rebalance_timeout_ms.filter(|_| joins),
            topology: joins.then(|| Arc::new(topology())),
            owned,
            process: joins.then(|| format!("p{}", self.number / 2).into()),
            endpoint: None,
            tags: None,
            offsets: None,
            end_offsets: None,
            endpoints_epoch: 0,
            shuts_down: false,
        }
    }

    pub(super) fn hear_streams(&mut self, answer: Result<Answer, Refusal>) {
        let answer = match answer {
            Ok(answer) => answer,
            Err(refusal) => return self.hear_error(refusal.error),
        };
        if let Some(tasks) = &answer.tasks {
            let standby =
                tasks.iter().filter(|(role, _)| *role == Role::Standby).cloned().collect();
            if self.standby != standby {
                (self.standby, self.said) = (standby, None);
            }
        }
        self.hear_beat(&ConsumerHeartbeatAnswer {
            error: ErrorCode::None,
            error_message: None,
            member: None,
            member_epoch: MemberEpoch(answer.member_epoch),
            heartbeat_interval_ms: 0,
            assignment: answer.tasks.as_ref().map(partitions),
        });
    }
}

/// The topic is its own changelog, as that of a table can be, so its tasks have standby tasks.
fn topology() -> Topology {
    let changelog = InternalTopic {
        name: topic_name(),
        partitions: 0,
        replication_factor: 0,
        configs: Pairs::new(),
    };
    let part = Subtopology {
        id: SUBTOPOLOGY.into(),
        sources: vec![topic_name()],
        changelogs: vec![changelog],
        ..Subtopology::default()
    };
    Topology { epoch: 0, subtopologies: vec![part] }
}

/// The partitions that a member's active tasks read.
pub(super) fn as_partitions(current: &CurrentTasks) -> CurrentAssignment {
    CurrentAssignment {
        epoch: current.epoch,
        previous_epoch: current.previous_epoch,
        state: current.state,
        assigned: partitions(&current.assigned),
        pending_revocation: partitions(&current.pending_revocation),
    }
}

fn partitions(tasks: &Tasks) -> Vec<(TopicId, Vec<PartitionIndex>)> {
    let active = tasks.iter().filter(|(role, _)| *role == Role::Active);
    vec![(topic_id(), active.map(|(_, task)| PartitionIndex(task.partition)).collect())]
}
