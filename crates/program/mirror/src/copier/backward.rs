//! The way back: writes the committed records of promoted topics to one leader of the source, at the same offsets (N8).
//!
//! Kafka has no conditional append. So only the copier with the topic's lease writes, it checks the offset in every answer, and it reads
//! the log's end again after any doubt.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_invariants::{Mutant, mutant};
use thalweg_mirror_core::follow::stale;
use thalweg_mirror_core::survey::Pair;
use thalweg_mirror_core::way_back::{FILLERS_MAX, Sequences, Step, check_not_overtaken, steps};
use thalweg_mirror_core::{Direction, Halt};
use thalweg_record::{Batches, stamp_producer};
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, Sequence, TopicPartition};
use tokio::sync::watch;
use tokio::time::Instant;

use super::slots::{Job, Slots};
use super::{Copier, View};
use crate::Error;
use crate::logs::Logs;

/// After a write without a clear answer. The source may still be working on it.
const DOUBT_PAUSE: Duration = Duration::from_secs(3);

struct Writing {
    /// Since when the lease has been held without a break. After a break, another copier may have written.
    leased_since: Instant,
    /// Where the steps end.
    planned: Offset,
    steps: VecDeque<Step>,
    /// Of the last batch that was read here.
    leader_epoch: Option<LeaderEpoch>,
}

struct Worker {
    slots: Slots<Writing>,
    /// They outlive an error, so that a batch in doubt is not sent again under a new number.
    sequences: BTreeMap<TopicPartition, Sequences>,
}

pub(super) async fn run(copier: Arc<Copier>, name: String, jobs: watch::Receiver<Vec<Job>>) -> ! {
    let mut worker = Worker { slots: Slots::new(copier, name, jobs), sequences: BTreeMap::new() };
    loop {
        worker.slots.update().await;
        let slots = &worker.slots.all;
        worker.sequences.retain(|at, _| slots.contains_key(at));
        worker.check().await;
        worker.read().await;
        while worker.write().await {}
    }
}

impl Worker {
    async fn check(&mut self) {
        let copier = Arc::clone(&self.slots.copier);
        let view = copier.view();
        let (mut pairs, mut leases) = (Vec::new(), Vec::new());
        for pair in self.slots.unchecked() {
            match copier.writable_since(&view, &pair) {
                Some(since) => {
                    pairs.push(pair);
                    leases.push(since);
                }
                // It will not try again, so it would report its last failure for as long as another copier does the work.
                None => self.slots.get(&pair).forget_failure(),
            }
        }
        if pairs.is_empty() {
            return;
        }
        let clusters = &copier.clusters;
        let found = clusters.compared(&pairs, Direction::Back).await;
        let (log_ends, producer) =
            tokio::join!(clusters.source.log_ends(&pairs), clusters.writer.new_producer());
        for (((pair, leased_since), logs), log_end) in
            pairs.iter().zip(leases).zip(found).zip(log_ends)
        {
            let checked =
                logs.and_then(|logs| Ok((check_ends(logs, log_end?)?, producer.clone()?)));
            let (Logs { ours, theirs }, producer) = match checked {
                Ok(checked) => checked,
                Err(error) => {
                    self.slots.fail(pair, error, Duration::ZERO).await;
                    continue;
                }
            };
            let fresh = Sequences { producer, next: Sequence::ZERO, end: theirs.end };
            let known = self.sequences.entry(pair.at.clone()).or_insert(fresh);
            if known.end != theirs.end {
                *known = fresh;
            }
            let missed = ours.start.records_since(theirs.end);
            if missed > 0 {
                let text = format!(
                    "{missed} offsets of {} were deleted here before they were written back",
                    pair.at
                );
                copier.problems.loss(pair.at.topic.as_str(), text);
            }
            let steps = VecDeque::from_iter((missed > 0).then_some(Step::Fill(missed)));
            let planned = theirs.end.max(ours.start);
            self.slots.get(pair).state =
                Some(Writing { leased_since, planned, steps, leader_epoch: None });
        }
    }

    /// Reads the next records of every partition, and plans their steps.
    async fn read(&mut self) {
        let writing = self
            .slots
            .all
            .values()
            .filter_map(|slot| Some((slot.job.pair.clone(), slot.state.as_ref()?.planned)));
        let (mut wanted, copier): (Vec<_>, _) = (writing.collect(), Arc::clone(&self.slots.copier));
        if wanted.is_empty() {
            return;
        }
        // The answer is filled in the order of the request, so each partition must come first some time.
        let first = (copier.clusters.clock.monotonic_ns() / 1_000) as usize % wanted.len();
        wanted.rotate_left(first);
        for ((pair, _), read) in
            wanted.iter().zip(copier.clusters.target.fetch_committed(&wanted).await)
        {
            if let Err(error) = read.and_then(|(batches, end)| self.plan(pair, &batches, end)) {
                self.slots.fail(pair, error, Duration::ZERO).await;
            }
        }
    }

    fn plan(&mut self, pair: &Pair, batches: &Bytes, end: Offset) -> Result<(), Error> {
        let now = self.slots.copier.clusters.clock.now();
        let slot = self.slots.get(pair);
        let (is_overdue, bytes_max) = (slot.is_overdue(now), slot.job.message_bytes_max);
        let Some(state) = &mut slot.state else { return Ok(()) };
        let mut epochs =
            Batches::new(batches).flatten().map(|(header, _)| header.leader_epoch).peekable();
        if state.leader_epoch.zip(epochs.peek()).is_some_and(|(last, first)| last != *first) {
            // After an unclean election here, these records may not continue the ones that were written back.
            slot.state = None;
            return Ok(());
        }
        state.leader_epoch = epochs.last().or(state.leader_epoch);
        let steps = steps(batches, state.planned..end, bytes_max)?;
        if is_overdue && steps.iter().any(|step| matches!(step, Step::Fill(_))) {
            return Err(stale(state.planned).into());
        }
        state.steps.extend(steps);
        state.planned = state.planned.max(end);
        if state.steps.is_empty() {
            slot.succeed();
        }
        Ok(())
    }

    /// Takes the next step of every partition. Returns false if there was none.
    async fn write(&mut self) -> bool {
        let copier = Arc::clone(&self.slots.copier);
        let view = copier.view();
        let (mut batches, mut counts, mut fills) = (Vec::new(), Vec::new(), Vec::new());
        for (at, slot) in &mut self.slots.all {
            let (pair, Some(state), Some(sequences)) =
                (&slot.job.pair, &mut slot.state, self.sequences.get(at))
            else {
                continue;
            };
            if copier.writable_since(&view, pair) != Some(state.leased_since) {
                slot.state = None;
                continue;
            }
            match state.steps.pop_front() {
                Some(Step::Fill(count)) => {
                    if count > FILLERS_MAX {
                        state.steps.push_front(Step::Fill(count - FILLERS_MAX));
                    }
                    fills.push((pair.clone(), count.min(FILLERS_MAX)));
                }
                Some(Step::Produce(mut batch, count)) => {
                    stamp_producer(
                        &mut batch,
                        sequences.producer,
                        ProducerEpoch(0),
                        sequences.next,
                    );
                    batches.push((pair.clone(), batch));
                    counts.push((pair.clone(), count));
                }
                None => {}
            }
        }
        if counts.is_empty() && fills.is_empty() {
            return false;
        }
        let (writer, survey) = (&copier.clusters.writer, &view.survey);
        let (produced, filled) =
            tokio::join!(writer.produce(survey, batches), writer.fill(survey, &fills));
        for ((pair, count), result) in counts.into_iter().zip(produced) {
            self.take_written(&pair, result.map(Some), count.into()).await;
        }
        for ((pair, count), result) in fills.into_iter().zip(filled) {
            match (&mut self.slots.get(&pair).state, result) {
                (Some(state), Err(error)) if mutant!(Mutant::M97) && error.code.is_none() => {
                    state.steps.push_front(Step::Fill(count));
                }
                (_, result) => self.take_written(&pair, result.map(|()| None), count).await,
            }
        }
        true
    }

    /// `result` has the offset that a batch got. Markers get none.
    async fn take_written(
        &mut self,
        pair: &Pair,
        result: Result<Option<Offset>, Error>,
        count: i64,
    ) {
        let Some(sequences) = self.sequences.get_mut(&pair.at) else { return };
        let error = match result {
            Ok(Some(offset)) if offset != sequences.end => Error::from(Halt::diverged(format!(
                "the records of offset {} got offset {offset} at the source, so something else has written there",
                sequences.end
            ))),
            Ok(offset) => {
                sequences.end.0 += count;
                if offset.is_some() {
                    sequences.next = sequences.next.advanced_by(count as i32);
                }
                return self.slots.get(pair).succeed();
            }
            Err(error) => error,
        };
        if matches!(
            error.code,
            Some(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId)
        ) {
            self.sequences.remove(&pair.at);
        }
        self.slots.fail(pair, error, DOUBT_PAUSE).await;
    }
}

impl Copier {
    fn writable_since(&self, view: &View, pair: &Pair) -> Option<Instant> {
        self.tracked
            .lock()
            .leased_since(pair)
            .filter(|_| self.clusters.writer.admits(&view.survey, &pair.at))
    }
}

fn check_ends(logs @ Logs { ours, theirs }: Logs, log_end: Offset) -> Result<Logs, Error> {
    check_not_overtaken(ours, theirs)?;
    let is_committed = log_end == theirs.end;
    is_committed
        .then_some(logs)
        .ok_or_else(|| Error::new("the source has not committed its last records yet"))
}
