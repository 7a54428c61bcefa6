//! One process of a transactional producer.
//!
//! It works through stages of calls, and repeats each call until it has an answer. If a write fails, it aborts. If an end fails, it asks
//! for the next epoch (KIP-360). If that fails too, it is fenced and stops. Under the first protocol it also asks for the next epoch after
//! an abort that leaves its sequences in doubt, as Kafka's clients do.

mod calls;

use std::collections::VecDeque;

use thalweg_metadata_core::Image;
use thalweg_txn_core::Producer;
use thalweg_types::TransactionProtocol::{V1, V2};
use thalweg_types::TransactionResult::{Abort, Commit};
use thalweg_types::{Offset, Sequence, Timestamp, TopicPartition, TransactionResult};

use super::work::{self, INPUTS_MAX, Stages, Work};
use super::{Owner, Setup, TOPICS, data_partition, offsets_partition, readers};
use crate::checker::Fate;
use crate::disk::Batch;
use crate::env::Env;
use crate::message::{CLIENTS, CallResult};
use crate::network::{MS, Time};
use crate::partition;
use crate::rng::Rng;
use calls::{Op, Outcome};

const CALL_TIMEOUT: Time = 700 * MS;
const RETRY_PAUSE: Time = 15 * MS;

/// After so many tries of a write, its transaction is aborted.
const TRIES_MAX: u32 = 25;

pub(crate) struct Life {
    /// Unique among all producers of the run.
    number: u64,
    pub(super) owner: Owner,
    work: Work,
    timeout_ms: i32,
    aborts_at_will: bool,
    transactions_left: u64,
    producer: Option<Producer>,
    sequences: [Sequence; TOPICS],
    /// In the topic that it copies; `None` if it must fetch its committed offset first.
    position: Option<Offset>,
    attempt: Option<usize>,
    tasks: Vec<Task>,
    stages: VecDeque<Vec<Op>>,
    /// When its last batch arrives. Later ones do not overtake it.
    line: Time,
    pub(super) resumes_at: Time,
    /// A script holds it up in its next transaction, when so many stages are left.
    pub(crate) stalls_with: Option<usize>,
    pub(super) is_fenced: bool,
    rng: Rng,
}

/// A call, with all its tries.
struct Task {
    op: Op,
    call: Option<u64>,
    /// When it is sent, or sent again.
    due: Time,
    tries: u32,
    /// A try without a definite answer may have been applied, or may still be.
    is_in_doubt: bool,
}

impl Life {
    pub(super) fn new(setup: &Setup, owner: usize, number: u64, rng: Rng) -> Self {
        let (protocol, work) = setup.producers[owner];
        Self {
            number,
            owner: Owner { number: owner, protocol },
            work,
            timeout_ms: setup.timeout_ms,
            aborts_at_will: setup.aborts_at_will,
            transactions_left: setup.transactions_max,
            producer: None,
            sequences: [Sequence::ZERO; TOPICS],
            position: None,
            attempt: None,
            tasks: Vec::new(),
            stages: VecDeque::from([vec![Op::Init]]),
            line: 0,
            resumes_at: 0,
            stalls_with: None,
            is_fenced: false,
            rng,
        }
    }

    // ---- Inputs ----

    pub(super) fn handle_tick(&mut self, env: &mut Env, image: &Image) {
        let is_writing = self.tasks.iter().any(|task| task.op.is_write());
        if self.aborts_at_will && is_writing && env.now >= self.resumes_at && self.rng.chance(30) {
            self.abort(env);
        }
        self.advance(env, image);
    }

    pub(super) fn handle_answer(
        &mut self,
        env: &mut Env,
        image: &Image,
        id: u64,
        result: &CallResult,
    ) {
        let Some(at) = self.tasks.iter().position(|task| task.call == Some(id)) else { return };
        let mut task = self.tasks.remove(at);
        (task.call, task.due) = (None, env.now + RETRY_PAUSE);
        let outcome = calls::outcome(env, result);
        task.is_in_doubt |= matches!(outcome, Outcome::Unknown);
        let is_tired = task.op.is_write() && task.tries >= TRIES_MAX;
        match outcome {
            Outcome::Unknown | Outcome::NotNow if !is_tired => self.tasks.insert(at, task),
            Outcome::Unknown | Outcome::NotNow | Outcome::Refused => self.fail(env, task),
            Outcome::Done => {}
            Outcome::Granted(producer) => self.granted(env, &task.op, producer),
            Outcome::Produced(base) => {
                let Op::Produce { partition, batch, floor } = task.op else { return };
                if env.oracle.value_at(partition, base) != Some(batch.value) {
                    env.oracle.violated("I1", || {
                        format!(
                            "{partition}: {} is acknowledged before it is committed",
                            batch.value
                        )
                    });
                }
                env.checker.acknowledged(batch.values(), base, floor);
            }
            Outcome::Position(position) => self.position = Some(position),
            Outcome::Fetched(batches, aborted) => {
                let Op::FetchInput(mut position) = task.op else { return };
                let inputs = readers::keep_committed(env, batches, aborted, &mut position);
                self.copy(env, image, &inputs, position);
            }
        }
        self.advance(env, image);
    }

    /// Gives up the transaction, without waiting for the writes that are under way.
    pub(crate) fn abort(&mut self, env: &mut Env) {
        let is_open = |attempt: &usize| !env.history.attempt(*attempt).has_asked_to_commit;
        let Some(attempt) = self.attempt.filter(is_open) else { return };
        env.history.end(attempt, Abort);
        self.drop_calls(env);
        self.stages.push_back(vec![Op::End(Abort)]);
        self.stages.extend((self.owner.protocol == V1).then(|| vec![Op::Init]));
    }

    /// Begins no more transactions.
    pub(super) fn stop(&mut self) {
        self.transactions_left = 0;
    }

    // ---- Accessors ----

    pub(super) fn is_idle(&self) -> bool {
        self.tasks.is_empty() && self.stages.is_empty()
    }

    pub(crate) fn is_stalled(&self) -> bool {
        let is_there = self.stalls_with.is_some_and(|left| self.stages.len() == left);
        is_there && self.attempt.is_some() && self.tasks.is_empty()
    }

    // ---- Going on ----

    fn advance(&mut self, env: &mut Env, image: &Image) {
        if env.now < self.resumes_at || self.is_fenced {
            return;
        }
        if self.is_idle() && self.transactions_left > 0 {
            self.plan(env, image);
        }
        if self.tasks.is_empty() && !self.is_stalled() {
            let ops = self.stages.pop_front().into_iter().flatten();
            let task = |op| Task { op, call: None, due: 0, tries: 0, is_in_doubt: false };
            self.tasks.extend(ops.map(task));
        }
        let (mut tasks, now) = (std::mem::take(&mut self.tasks), env.now);
        for task in tasks.iter_mut().filter(|task| task.due <= now) {
            task.is_in_doubt |= task.call.take().is_some();
            self.send(env, image, task);
        }
        self.tasks = tasks;
    }

    fn send(&mut self, env: &mut Env, image: &Image, task: &mut Task) {
        let id = env.fresh_id();
        let Some((to, message)) = self.call(image, id, &task.op) else { return };
        (task.call, task.due) = (Some(id), env.now + CALL_TIMEOUT);
        task.tries += 1;
        match (self.attempt, &task.op) {
            (Some(attempt), Op::Add(_)) => env.lateness.note_add(id, attempt),
            (Some(attempt), Op::End(_) | Op::CommitOffset(_)) => {
                env.lateness.note_call(&env.history, id, attempt);
            }
            _ => {}
        }
        match (self.attempt, &task.op) {
            (Some(attempt), Op::End(Commit)) => env.history.ask_to_commit(attempt),
            (Some(attempt), Op::End(Abort)) => env.history.end(attempt, Abort),
            _ => {}
        }
        // A copy of a newcomer's first call would only fence the newcomer.
        let may_stray = self.producer.is_some();
        if may_stray && env.stray(CLIENTS, to, &message) {
            task.is_in_doubt = true;
        }
        self.line = env.send_behind(CLIENTS, to, self.line, message);
    }

    fn plan(&mut self, env: &mut Env, image: &Image) {
        let stages = match self.work {
            Work::Queue => work::queue(&mut self.rng),
            Work::Bank => work::transfer(&mut self.rng),
            Work::Copy => {
                let op = self.position.map_or(Op::FetchOffset, Op::FetchInput);
                return self.stages.push_back(vec![op]);
            }
        };
        self.begin(env, image, stages, None);
    }

    fn copy(&mut self, env: &mut Env, image: &Image, inputs: &[Offset], end: Offset) {
        let end = inputs.get(INPUTS_MAX).copied().unwrap_or(end);
        let inputs = &inputs[..inputs.len().min(INPUTS_MAX)];
        if inputs.is_empty() {
            self.resumes_at = self.resumes_at.max(env.now + 50 * MS);
        } else if self.begin(env, image, work::copy(inputs), Some(end)).is_none() {
            return;
        }
        self.position = Some(end);
    }

    /// `None` if the metadata lacks a topic.
    fn begin(
        &mut self,
        env: &mut Env,
        image: &Image,
        stages: Stages,
        offset: Option<Offset>,
    ) -> Option<()> {
        let producer = self.producer?;
        let ids = (0..TOPICS).map(|topic| partition::id_of(image, &data_partition(topic)));
        let ids = ids.collect::<Option<Vec<_>>>()?;
        let attempt = env.history.begin(self.owner, producer, offset);
        self.attempt = Some(attempt);
        self.transactions_left = self.transactions_left.saturating_sub(1);
        if self.owner.protocol == V1 {
            let topics = stages.iter().flatten().map(|(topic, _)| data_partition(*topic));
            let all: Vec<TopicPartition> =
                topics.chain(offset.map(|_| offsets_partition())).collect();
            self.stages.push_back(vec![Op::Add(all)]);
        }
        for stage in stages {
            let ops = stage.into_iter().map(|(topic, payloads)| {
                let (partition, count) = (ids[topic], payloads.len() as i32);
                let value = env.checker.begin(partition, self.number, payloads.len() as u64);
                (value..)
                    .zip(payloads)
                    .for_each(|(value, it)| env.history.write(attempt, value, it));
                let identity = (producer.id, producer.epoch, self.sequences[topic]);
                self.sequences[topic] = identity.2.advanced_by(count);
                let batch = Batch::new(identity, count, value, Timestamp::NONE).in_transaction();
                Op::Produce { partition, batch, floor: env.checker.floor(partition) }
            });
            let ops = ops.collect();
            self.stages.push_back(ops);
        }
        self.stages.extend(offset.map(|offset| vec![Op::CommitOffset(offset)]));
        let result = if self.aborts_at_will && self.rng.chance(200) { Abort } else { Commit };
        self.stages.push_back(vec![Op::End(result)]);
        Some(())
    }

    // ---- Results ----

    fn granted(&mut self, env: &mut Env, op: &Op, producer: Producer) {
        if matches!(op, Op::Init) || self.owner.protocol == V2 {
            env.judge.check_epoch(producer, self.number);
            (self.producer, self.sequences) = (Some(producer), [Sequence::ZERO; TOPICS]);
        }
        if let (Op::End(result), Some(attempt)) = (op, self.attempt) {
            env.judge.check_told(attempt, *result);
            self.finish(env, Some(*result));
        }
    }

    fn fail(&mut self, env: &mut Env, task: Task) {
        let result = match task.op {
            Op::Init => {
                env.history.counts.fenced += 1;
                self.is_fenced = true;
                return self.drop_calls(env);
            }
            Op::FetchOffset | Op::FetchInput(_) => return,
            Op::Produce { .. } | Op::CommitOffset(_) => {
                self.tasks.push(task);
                return self.abort(env);
            }
            Op::End(Commit) if task.is_in_doubt => None,
            Op::Add(_) | Op::End(_) => Some(Abort),
        };
        self.drop_calls(env);
        self.finish(env, result);
        self.stages.push_back(vec![Op::Init]);
    }

    /// `result`: if it is known.
    fn finish(&mut self, env: &mut Env, result: Option<TransactionResult>) {
        if let Some((attempt, result)) = self.attempt.take().zip(result) {
            env.history.end(attempt, result);
        }
        // After a rebalance it would fetch its offset, perhaps before the marker has made it stable (F39).
        if result != Some(Commit) || self.rng.chance(500) {
            self.position = None;
        }
        let pause = if self.rng.chance(600) { 0 } else { self.rng.between(MS, 400 * MS) };
        self.resumes_at = self.resumes_at.max(env.now + pause);
    }

    fn drop_calls(&mut self, env: &mut Env) {
        self.stages.clear();
        for task in self.tasks.drain(..) {
            let Op::Produce { batch, .. } = task.op else { continue };
            let is_open = task.is_in_doubt || task.call.is_some();
            env.checker.ended(batch.values(), if is_open { Fate::Unknown } else { Fate::Failed });
        }
    }
}
