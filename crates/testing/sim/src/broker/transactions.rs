//! A broker's part in transactions: it verifies first batches under a guard, appends markers, and serves committed records.
//!
//! Every unverified batch asks its own question, and nothing waits in line. So the rules of `log-core` alone keep the batches in order.

use thalweg_log_core::{AppendDecision, AppendError, Guard, Origin};
use thalweg_txn_core::Producer;
use thalweg_types::{Acks, ErrorCode, Marker, Offset, TopicIdPartition};

use super::serving::{FETCH_BATCHES_MAX, admit, error};
use super::{Broker, Part};
use crate::coordinators::Asking;
use crate::disk::Batch;
use crate::env::Env;
use crate::message::{CallResult, Host, Message};
use crate::network::{SECOND, Time};
use crate::partition;
use crate::transactions::{Owner, state_partition};

/// Until a batch is refused because its coordinator has not answered.
const VERIFICATION_TIMEOUT: Time = 2 * SECOND;

/// A transactional batch, and who sent it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Write {
    pub(super) asker: (Host, u64),
    pub(super) partition: TopicIdPartition,
    pub(super) batch: Batch,
    pub(super) owner: Owner,
}

/// A write that waits for its coordinator.
pub(super) struct Question {
    write: Write,
    guard: Guard,
    asked_at: Time,
}

impl Broker {
    /// `guard`: the one under which the coordinator has said yes. `None`: it will be answered later.
    pub(super) fn write(
        &mut self,
        env: &mut Env,
        part: &mut Part,
        write: Write,
        guard: Option<Guard>,
    ) -> Option<CallResult> {
        let leader_epoch = match admit(part, Acks::All) {
            Ok(_) if self.faults.disk_full => return Some(error(ErrorCode::KafkaStorageError)),
            Ok(epoch) => epoch,
            Err(refusal) => return Some(refusal),
        };
        let Some(name) = partition::name_of(&self.image, write.partition) else {
            return Some(error(ErrorCode::UnknownTopicOrPartition));
        };
        let header = &write.batch.header;
        let producer = Producer { id: header.producer_id, epoch: header.producer_epoch };
        let is_verified = guard.is_some_and(|it| part.guards.holds(it, header, leader_epoch));
        let (protocol, min_timestamp) = (write.owner.protocol, header.base_timestamp);
        let origin = Origin::Transaction { leader_epoch, min_timestamp, protocol, is_verified };
        env.writes += 1;
        let decided = part.log.append(write.batch, origin, env.writes, self.wall(env));
        env.judge.counts.lost_guards +=
            u64::from(guard.is_some() && !is_verified && decided.is_err());
        match decided {
            Ok(decision) => {
                if matches!(decision, AppendDecision::Append { .. }) {
                    part.guards.opened(header);
                    env.judge.check_appended(producer, name);
                }
                self.answer_when_due(env, write.asker, part, (decision, &write.batch), Acks::All);
                None
            }
            Err(AppendError::Unverified { .. }) => {
                let guard = match part.guards.note(header, leader_epoch) {
                    Ok(guard) => guard,
                    Err(refusal) => return Some(error(refusal.code())),
                };
                let ask = Asking::Transactions(Box::new(write.owner.verification(producer, name)));
                let id = env.fresh_id();
                let Some((to, message)) =
                    Message::transact(&self.image, id, &state_partition(), ask, None)
                else {
                    return Some(error(ErrorCode::NotEnoughReplicas));
                };
                self.questions.insert(id, Question { write, guard, asked_at: env.now });
                env.stray(self.host, to, &message);
                env.send(self.host, to, message);
                None
            }
            Err(refusal) => Some(error(refusal.code())),
        }
    }

    /// A coordinator's answer to a question.
    pub(crate) fn handle_verdict(&mut self, env: &mut Env, id: u64, verdict: ErrorCode) {
        let Some(Question { write, guard, .. }) = self.questions.remove(&id) else { return };
        self.serve(env, write.asker, write.partition, |broker, env, part| match verdict {
            ErrorCode::None => broker.write(env, part, write, Some(guard)),
            code => Some(error(code)),
        });
    }

    pub(super) fn expire_questions(&mut self, env: &mut Env) {
        let is_old = |question: &Question| question.asked_at + VERIFICATION_TIMEOUT <= env.now;
        let old: Vec<u64> =
            self.questions.iter().filter(|(_, it)| is_old(it)).map(|(id, _)| *id).collect();
        for id in old {
            self.handle_verdict(env, id, ErrorCode::NotEnoughReplicas);
        }
    }

    /// `None`: it will be answered when it is committed (X4). A full disk has a reserve for markers.
    pub(super) fn mark(
        &mut self,
        env: &mut Env,
        asker: (Host, u64),
        part: &mut Part,
        marker: Marker,
    ) -> Option<CallResult> {
        let epoch = match admit(part, Acks::All) {
            Ok(epoch) => epoch,
            Err(refusal) => return Some(refusal),
        };
        part.guards.ended(&marker);
        env.writes += 1;
        let batch = Batch::marker(&marker, env.judge.value_of(marker));
        match part.log.append_marker((&marker, batch), epoch, env.writes, self.wall(env)) {
            Ok(decision) => {
                self.answer_when_due(env, asker, part, (decision, &batch), Acks::All);
                None
            }
            Err(refusal) => {
                env.judge.counts.refused_markers += 1;
                Some(error(refusal.code()))
            }
        }
    }

    /// A `read_committed` fetch, at the leader or at a follower.
    pub(super) fn fetch_stable(
        &self,
        env: &mut Env,
        id: TopicIdPartition,
        part: &Part,
        from: Offset,
    ) -> CallResult {
        let may_serve =
            part.replica.may_serve_readers() || part.replica.may_serve_as_follower().is_some();
        let Some(name) = partition::name_of(&self.image, id).filter(|_| may_serve) else {
            return error(ErrorCode::NotLeaderOrFollower);
        };
        let offsets = part.log.core.offsets();
        env.judge.check_stable(&name, offsets, env.oracle.true_end(id));
        let stable = part.log.disk.batches_in(from..offsets.last_stable());
        let batches: Vec<Batch> = stable.take(FETCH_BATCHES_MAX).copied().collect();
        let read =
            batches.first().zip(batches.last()).map(|(first, last)| first.base()..last.end());
        let aborted = read.map(|read| part.log.aborted(&read)).unwrap_or_default();
        CallResult::Stable { batches, aborted }
    }
}
