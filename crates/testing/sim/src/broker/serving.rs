//! What clients ask of a broker.

use std::cmp::Ordering;

use thalweg_log_core::{AppendDecision, Continuation, Origin};
use thalweg_replication_core::{Fitness, Role};
use thalweg_types::{
    Acks, CoordinatorEpoch, ErrorCode, LeaderEpoch, Offset, Outcome, TopicIdPartition,
};

use super::transactions::Write;
use super::{Broker, Part, Waiter};
use crate::coordinators::standing;
use crate::disk::Batch;
use crate::env::Env;
use crate::message::{Call, CallResult, Host, Message};

/// Batches in one answer to a fetch.
pub(super) const FETCH_BATCHES_MAX: usize = 16;

impl Broker {
    pub(crate) fn handle_call(
        &mut self,
        env: &mut Env,
        (asker, id): (Host, u64),
        partition: TopicIdPartition,
        call: Call,
    ) {
        self.serve(env, (asker, id), partition, |broker, env, part| match call {
            Call::Produce(batch, acks) => {
                let end = part.log.end();
                let is_late_start = batch.header.base_sequence.0 > 0
                    && batch.header.request_id().is_none()
                    && part.log.core.producers().get(batch.header.producer_id).is_none();
                let result = broker.produce(env, (asker, id), part, (batch, acks));
                if part.log.end() > end {
                    if env.oracle.is_forgotten(partition, &batch, &part.log) {
                        batch.records().for_each(|(_, value)| env.checker.allow_repeat(value));
                    } else if env.oracle.was_overtaken(partition, &batch, &part.log) {
                        batch.records().for_each(|(_, value)| env.checker.allow_late(value));
                    }
                    env.oracle.appended(partition, &part.log, is_late_start);
                }
                result
            }
            Call::Fetch { from, of_anybody } => {
                let following = part.replica.may_serve_as_follower().filter(|_| of_anybody);
                env.stats.follower_reads += u64::from(following.is_some());
                Some(fetch(part, from, following))
            }
            Call::Write(batch, owner) => {
                broker.write(env, part, Write { asker: (asker, id), partition, batch, owner }, None)
            }
            Call::FetchStable { from } => Some(broker.fetch_stable(env, partition, part, from)),
            Call::Mark(marker) => broker.mark(env, (asker, id), part, marker),
            Call::End => Some(end(part)),
            Call::Locate => Some(locate(part)),
            Call::Append { continuation, epoch, batch } => broker
                .check_author(partition, epoch)
                .or_else(|| broker.append(env, (asker, id), part, (continuation, batch))),
        });
    }

    /// Sends the result of `call`, unless that leaves the answer for later.
    pub(super) fn serve(
        &mut self,
        env: &mut Env,
        (asker, id): (Host, u64),
        partition: TopicIdPartition,
        call: impl FnOnce(&mut Self, &mut Env, &mut Part) -> Option<CallResult>,
    ) {
        self.refresh_lease(env);
        let result = self.with(env, partition, call);
        let unknown = error(ErrorCode::UnknownTopicOrPartition);
        if let Some(result) = result.unwrap_or(Some(unknown)) {
            env.send(self.host, asker, Message::Answered { id, result });
        }
        if self.is_dirty {
            self.start_flush(env);
        }
    }

    /// DeleteRecords. The new log start can lie inside a batch.
    pub(crate) fn delete_records(&mut self, env: &mut Env, id: TopicIdPartition, to: Offset) {
        self.with(env, id, |broker, env, part| {
            if part.replica.may_serve_readers()
                && let Ok(to) = part.log.core.decide_log_start(to)
            {
                env.fault(|| {
                    format!("broker {} deletes the records of {id} below {to}", broker.host)
                });
                env.oracle.deletes(id, part.log.log_start(), to);
                part.log.move_log_start(to);
                part.replica.handle_local(part.log.view(), broker.moment(env));
            }
        });
    }

    /// `None`: it will be answered when it is committed.
    fn produce(
        &mut self,
        env: &mut Env,
        asker: (Host, u64),
        part: &mut Part,
        (batch, acks): (Batch, Acks),
    ) -> Option<CallResult> {
        let leader_epoch = match admit(part, acks) {
            Ok(_) if self.faults.disk_full => return Some(error(ErrorCode::KafkaStorageError)),
            Ok(epoch) => epoch,
            Err(refusal) => return Some(refusal),
        };
        env.writes += 1;
        let origin = Origin::Client { leader_epoch, min_timestamp: batch.header.base_timestamp };
        match part.log.append(batch, origin, env.writes, self.wall(env)) {
            Ok(decision) => self.answer_when_due(env, asker, part, (decision, &batch), acks),
            Err(refusal) => return Some(error(refusal.code())),
        }
        None
    }

    pub(super) fn answer_when_due(
        &mut self,
        env: &mut Env,
        (asker, id): (Host, u64),
        part: &mut Part,
        (decision, batch): (AppendDecision, &Batch),
        acks: Acks,
    ) {
        let (AppendDecision::Append { base_offset: base, .. }
        | AppendDecision::Duplicate { base_offset: base, .. }) = decision;
        self.is_dirty |= matches!(decision, AppendDecision::Append { .. });
        part.waiters.push(Waiter {
            asker,
            id,
            base,
            end: decision.awaited_end(&batch.header),
            acks,
        });
        part.replica.handle_local(part.log.view(), self.moment(env));
        self.answer_waiting(env, part);
    }
}

impl Broker {
    /// As the broker knows the assignment.
    fn check_author(&self, id: TopicIdPartition, given: CoordinatorEpoch) -> Option<CallResult> {
        let current = self.image.coordinator_of(id).map_or(CoordinatorEpoch(0), |c| c.epoch);
        match given.cmp(&current) {
            Ordering::Less => Some(error(ErrorCode::NotCoordinator)),
            Ordering::Greater => Some(error(ErrorCode::UnknownLeaderEpoch)),
            Ordering::Equal => None,
        }
    }

    /// `None`: it will be answered when it is committed.
    fn append(
        &mut self,
        env: &mut Env,
        asker: (Host, u64),
        part: &mut Part,
        (continuation, batch): (Continuation, Option<Batch>),
    ) -> Option<CallResult> {
        let Role::Leader(leader) = part.replica.role() else {
            return Some(error(ErrorCode::NotLeaderOrFollower));
        };
        let (epoch, end) = (leader.epoch(), part.log.end());
        if let Err(wrong) = part.chain.admit(&continuation, epoch, end) {
            let host = self.host;
            env.note(|| format!("broker {host}: {wrong}"));
            return Some(error(ErrorCode::InvalidUpdateVersion));
        }
        let Some(batch) = batch else { return self.wait(env, asker, part, end) };
        let refused = self.produce(env, asker, part, (batch, Acks::All));
        if refused.is_none() {
            part.chain.appended(epoch, continuation.chain);
        }
        refused
    }

    /// A check is answered when everything below the end is committed.
    fn wait(
        &mut self,
        env: &mut Env,
        (asker, id): (Host, u64),
        part: &mut Part,
        end: Offset,
    ) -> Option<CallResult> {
        if !part.replica.may_serve_readers() {
            return Some(error(ErrorCode::NotLeaderOrFollower));
        }
        part.waiters.push(Waiter { asker, id, base: end, end, acks: Acks::All });
        self.answer_waiting(env, part);
        None
    }
}

/// The epoch in which the leader appends.
pub(super) fn admit(part: &Part, acks: Acks) -> Result<LeaderEpoch, CallResult> {
    let admitted = part.replica.admit_append(acks);
    admitted.map_err(|it| CallResult::Error { code: it.code(), outcome: it.outcome() })
}

fn locate(part: &Part) -> CallResult {
    match part.replica.role() {
        Role::Leader(leader) if part.replica.may_serve_readers() => {
            let offsets = part.log.core.offsets();
            let start = leader.epoch_start_offset();
            CallResult::Standing(standing(leader.epoch(), start, offsets))
        }
        _ => error(ErrorCode::NotLeaderOrFollower),
    }
}

/// `following`: the epoch in which a follower answers.
fn fetch(part: &mut Part, from: Offset, following: Option<LeaderEpoch>) -> CallResult {
    if following.is_none() && !part.replica.may_serve_readers() {
        return error(ErrorCode::NotLeaderOrFollower);
    }
    let epoch = following.unwrap_or_else(|| part.replica.epoch());
    let (log_start, high_watermark) = (part.log.log_start(), part.log.high_watermark());
    if from < log_start {
        let batches = Vec::new();
        return CallResult::Fetched { epoch, batches, log_start, high_watermark };
    }
    if from > part.log.end() {
        return error(ErrorCode::OffsetOutOfRange);
    }
    let mut batches = Vec::new();
    for batch in part.log.disk.batches_from(from).take(FETCH_BATCHES_MAX) {
        if batch.base() >= high_watermark {
            break;
        }
        if !batch.is_intact() {
            part.replica.handle_fitness(Fitness::Suspect);
            return error(ErrorCode::KafkaStorageError);
        }
        batches.push(*batch);
    }
    CallResult::Fetched { epoch, batches, log_start, high_watermark }
}

fn end(part: &Part) -> CallResult {
    if !part.replica.may_serve_readers() {
        return error(ErrorCode::NotLeaderOrFollower);
    }
    match part.replica.true_high_watermark() {
        Some(end) => CallResult::End { end, epoch: part.replica.epoch() },
        None => error(ErrorCode::OffsetNotAvailable),
    }
}

pub(super) fn error(code: ErrorCode) -> CallResult {
    CallResult::Error { code, outcome: Outcome::NotApplied }
}
