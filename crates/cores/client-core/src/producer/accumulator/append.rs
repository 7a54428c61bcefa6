//! How a record gets into a batch: directly, or through a loan of the open batch.

use thalweg_types::{Moment, PartitionIndex, TopicPartition};

use super::{Accumulator, LaneKey, TopicKey};
use crate::producer::Entry;
use crate::producer::batch::{Content, Draft};
use crate::producer::lane::Batch;
use crate::producer::sticky::Queue;

/// Where a record went.
#[derive(Debug)]
pub struct Appended<'a, T> {
    pub ticket: &'a T,
    pub partition: PartitionIndex,
    /// Among the records of its batch.
    pub position: u32,
    /// A batch was opened, so what is ready and the next deadline may have changed.
    pub has_opened: bool,
}

/// Why a record was not taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    MemoryFull,
    NoSuchPartition(PartitionIndex),
    Held(PartitionIndex),
    /// The transaction can only be aborted.
    Doomed,
}

/// An open batch that takes records without the accumulator. It keeps its place in its partition, and is not sent until it is given back.
/// If the batch ends meanwhile, its ticket's result also applies to the records that were added later.
#[derive(Debug)]
pub struct Loan {
    draft: Draft,
    topic: TopicKey,
    partition: usize,
    id: u64,
    size_bytes_before: usize,
}

impl<T, E: Clone> Accumulator<T, E> {
    /// Appends a record to `partition`, or to the topic's sticky partition. `now` and `ticket` are only called when a batch opens.
    #[inline]
    pub fn append(
        &mut self,
        topic: TopicKey,
        partition: Option<PartitionIndex>,
        entry: &Entry<'_>,
        now: impl Fn() -> Moment,
        ticket: impl FnOnce(&TopicPartition) -> T,
    ) -> Result<Appended<'_, T>, Refusal> {
        if self.transaction.is_doomed {
            return Err(Refusal::Doomed);
        }
        let (index, has_drawn) = match partition {
            Some(partition) => (self.index(topic, partition)?, false),
            None => self.sticky_index(topic, entry, &now),
        };
        let key = self.topics[topic.0].lanes[index];
        let lane = &mut self.lanes[key.0];
        if lane.is_held {
            return Err(Refusal::Held(lane.partition.partition));
        }
        let pushed = lane.open_draft().and_then(|draft| push_counted(draft, entry));
        let ((position, bytes), has_opened) = match pushed {
            Some(pushed) => (pushed, false),
            None => self.make_room_and_push(key, entry, now, ticket)?,
        };
        if partition.is_none() {
            self.topics[topic.0].sticky.count(index, bytes);
        }
        let lane = &mut self.lanes[key.0];
        let batch = lane.waiting.back_mut().expect("the record is in the last batch");
        batch.record_count = position + 1;
        let (ticket, partition) = (&batch.ticket, lane.partition.partition);
        Ok(Appended { ticket, partition, position, has_opened: has_opened || has_drawn })
    }

    /// Lends the open batch of a partition.
    pub fn lend(&mut self, topic: TopicKey, partition: PartitionIndex) -> Option<Loan> {
        let partition = self.index(topic, partition).ok()?;
        let batch = self.lanes[self.topics[topic.0].lanes[partition].0].waiting.back_mut()?;
        let Content::Draft(draft) = batch.content.take()? else {
            unreachable!("a waiting batch has never been sealed");
        };
        Some(Loan { size_bytes_before: draft.size_bytes(), draft, topic, partition, id: batch.id })
    }

    pub fn give_back(&mut self, loan: Loan) {
        let topic = &mut self.topics[loan.topic.0];
        topic.sticky.count(loan.partition, loan.draft.size_bytes() - loan.size_bytes_before);
        let waiting = &mut self.lanes[topic.lanes[loan.partition].0].waiting;
        if let Some(batch) = waiting.iter_mut().rfind(|batch| batch.id == loan.id) {
            batch.record_count = loan.draft.record_count();
            batch.content = Some(Content::Draft(loan.draft));
        }
    }

    #[inline]
    fn index(&self, topic: TopicKey, partition: PartitionIndex) -> Result<usize, Refusal> {
        let index = usize::try_from(partition.0).ok();
        index
            .filter(|it| *it < self.partition_count(topic))
            .ok_or(Refusal::NoSuchPartition(partition))
    }

    /// The sticky partition, and whether it was drawn just now.
    #[inline]
    fn sticky_index(
        &mut self,
        topic: TopicKey,
        entry: &Entry<'_>,
        now: impl Fn() -> Moment,
    ) -> (usize, bool) {
        let (bytes, known) = (entry.bytes_max(), &self.topics[topic.0]);
        match known.sticky.with_room(bytes, self.rules.batch_bytes) {
            Some(index) if !self.lanes[known.lanes[index].0].is_held => (index, false),
            _ => (self.draw(topic, bytes, now()), true),
        }
    }

    #[cold]
    fn draw(&mut self, topic: TopicKey, record_bytes: usize, now: Moment) -> usize {
        let (rules, topic) = (&self.rules, &mut self.topics[topic.0]);
        // The previous partition gets no further record that would show its batch to be full, so that is checked here.
        if let Some(last) = topic.sticky.partition()
            && let Some(open) = self.lanes[topic.lanes[last].0].waiting.back_mut()
        {
            open.is_due |= open.size_bytes() + record_bytes > rules.batch_bytes;
        }
        let patience_ms = match rules.availability_timeout_ms {
            0 => u64::MAX,
            timeout_ms => timeout_ms.saturating_add(rules.linger_ms),
        };
        let lanes = topic.lanes[..topic.partition_count].iter().map(|key| &self.lanes[key.0]);
        topic.sticky.draw(lanes.map(|lane| {
            let is_slow = lane.oldest().is_some_and(|it| now.ms_since(it.opened) > patience_ms);
            let is_available = lane.leader.is_some() && !lane.is_held && !is_slow;
            Queue { batch_count: lane.len(), is_available }
        }))
    }

    /// Grows the open batch or opens the next. Also says whether it opened one.
    #[cold]
    fn make_room_and_push(
        &mut self,
        key: LaneKey,
        entry: &Entry<'_>,
        now: impl Fn() -> Moment,
        ticket: impl FnOnce(&TopicPartition) -> T,
    ) -> Result<((u32, usize), bool), Refusal> {
        let (rules, lane) = (&self.rules, &mut self.lanes[key.0]);
        let mut expected_bytes = lane.expected_bytes;
        if let Some(draft) = lane.open_draft() {
            let needed_bytes = draft.size_bytes() + entry.bytes_max();
            if needed_bytes <= rules.batch_bytes {
                let has_grown = draft.grow(rules, needed_bytes, expected_bytes);
                let pushed = has_grown.then(|| push_counted(draft, entry)).flatten();
                return Ok((pushed.ok_or(Refusal::MemoryFull)?, false));
            }
            expected_bytes = draft.size_bytes();
        }
        let needed_bytes = entry.batch_bytes_max();
        let draft = Draft::open(rules, &self.memory, needed_bytes, expected_bytes);
        let mut draft = draft.ok_or(Refusal::MemoryFull)?;
        let pushed = push_counted(&mut draft, entry).ok_or(Refusal::MemoryFull)?;
        if let Some(previous) = lane.waiting.back_mut() {
            previous.is_due = true;
        }
        lane.expected_bytes = expected_bytes;
        lane.waiting.push_back(Batch {
            id: self.next_batch_id,
            opened: now(),
            ticket: ticket(&lane.partition),
            content: Some(Content::Draft(draft)),
            record_count: 0,
            is_due: needed_bytes >= rules.batch_bytes,
        });
        self.next_batch_id += 1;
        if !std::mem::replace(&mut lane.is_active, true) {
            self.active.push(key);
        }
        Ok((pushed, true))
    }
}

impl Loan {
    /// Appends a record and gives its position. `None` if the buffer is full: give the loan back, and append there.
    #[inline]
    pub fn push(&mut self, entry: &Entry<'_>) -> Option<u32> {
        self.draft.push(entry)
    }
}

/// The record's position, and the bytes that it took.
#[inline]
fn push_counted(draft: &mut Draft, entry: &Entry<'_>) -> Option<(u32, usize)> {
    let before = draft.size_bytes();
    Some((draft.push(entry)?, draft.size_bytes() - before))
}
