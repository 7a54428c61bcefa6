//! Keeps a record back until the client has finished the earlier ones of its key.
//!
//! ```text
//!   offset    10    11     12    13     14      with 11 done, the next message has 13
//!   key        a     b      a     b      c
//!   state    held  held  waits  waits  held
//! ```
//!
//! To the slots, a record that waits here is unfinished like one that the client holds. So no
//! commit passes it.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes, BytesMut};
use prost::Message as _;
use thalweg_client_core::key_order::{Arrival, KeyOrder, Order, Ticket};
use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::unsent::Share;
use thalweg_types::{Moment, Offset};

use crate::consumer::reader::Piece;
use crate::convert::Name;
use crate::decode::{Limits, charged_bytes};

/// No more is read while so many records of a stream wait, or so many bytes.
const WAITING_MAX: usize = 10_000;
const WAITING_BYTES_MAX: usize = 8 << 20;

/// What a waiting record takes besides its bytes.
const ENTRY_BYTES: usize = 256;

pub(super) struct Keys {
    lines: BTreeMap<Name, Line>,
    /// Of the records that wait.
    memory: Share,
    /// The partition that begins the next message.
    turn: usize,
    /// A client that acknowledges by position could take a record for finished that it has never
    /// seen. So until the client names records, they are sent in the order of their offsets.
    pub(super) may_pass: bool,
    has_reopened: bool,
}

/// The unfinished records of one partition.
struct Line {
    order: KeyOrder<()>,
    waiting: BTreeMap<i64, Waiting>,
    waiting_bytes: usize,
    /// Each with whether a later record was sent before it.
    held: BTreeMap<i64, bool>,
    /// The offset after the highest one that was sent.
    sent_to: i64,
    /// Set while the partition is not read: it goes on when only so many records wait.
    full_until: Option<usize>,
    /// As of the last record that was read.
    answer: proto::FetchedPartition,
}

struct Waiting {
    /// As one element of the field `records`.
    encoded: Bytes,
    charged_bytes: usize,
}

impl Keys {
    pub(super) fn new(memory: Share) -> Self {
        Self { lines: BTreeMap::new(), memory, turn: 0, may_pass: false, has_reopened: false }
    }

    // ---- Reading ----

    /// How many records may be read for a message of `bytes`.
    pub(super) fn room(&self, bytes: usize) -> usize {
        let count = self.waiting_count();
        if self.waiting_bytes() >= WAITING_BYTES_MAX || self.memory.free_bytes() < 2 * bytes {
            usize::from(count == 0)
        } else {
            WAITING_MAX.saturating_sub(count)
        }
    }

    /// Takes records that were read. With `waiting_max` of them, their partition is full. That
    /// bounds how long a rebalance waits for a busy key.
    pub(super) fn add(&mut self, piece: Piece, waiting_max: usize) {
        let line = self.lines.entry(piece.name()).or_insert_with(Line::new);
        line.answer = piece.answer;
        let mut rest = piece.records;
        while !rest.is_empty() {
            let from = rest.clone();
            // The field's tag has one byte.
            rest.advance(1);
            let record = proto::Record::decode_length_delimited(&mut rest);
            let record = record.expect("the transcoder has written it");
            let (offset, key) = (Offset(record.offset), record.key.as_deref());
            line.order.push(&Arrival { offset, key, size_bytes: 0, due: None }, ());
            // A slice would keep the records around it alive.
            let encoded = Bytes::copy_from_slice(&from[..from.len() - rest.len()]);
            line.waiting_bytes += encoded.len() + ENTRY_BYTES;
            let waiting = Waiting { encoded, charged_bytes: charged_bytes(&record) };
            line.waiting.insert(record.offset, waiting);
        }
        // Those that can go at once do not count.
        let blocked_count = line.waiting.len() - line.order.ready_count();
        line.full_until = (blocked_count >= waiting_max).then_some(waiting_max / 2);
        self.count_memory();
    }

    pub(super) fn is_full(&self, name: &Name) -> bool {
        self.lines.get(name).is_some_and(|line| line.full_until.is_some())
    }

    /// Whether a partition has ceased to be full since the last call.
    pub(super) fn take_reopened(&mut self) -> bool {
        std::mem::take(&mut self.has_reopened)
    }

    // ---- Sending ----

    pub(super) fn has_ready(&self, is_open: impl Fn(&Name) -> bool) -> bool {
        self.lines.iter().any(|(name, line)| line.next(self.may_pass).is_some() && is_open(name))
    }

    /// The pieces of the next message.
    pub(super) fn take(
        &mut self,
        mut limits: Limits,
        is_open: impl Fn(&Name) -> bool,
    ) -> Vec<Piece> {
        let mut lines: Vec<_> = self.lines.iter_mut().filter(|(name, _)| is_open(name)).collect();
        self.turn = (self.turn + 1) % lines.len().max(1);
        lines.rotate_left(self.turn);
        let mut pieces = Vec::new();
        for (_, line) in lines {
            pieces.extend(line.take(&mut limits, self.may_pass));
            self.has_reopened |= line.full_until.take_if(|it| line.waiting.len() <= *it).is_some();
        }
        self.count_memory();
        pieces
    }

    // ---- Finishing ----

    pub(super) fn finish(&mut self, name: &Name, offset: i64) {
        if let Some(line) = self.lines.get_mut(name)
            && line.held.remove(&offset).is_some()
        {
            line.order.finish(Ticket { assignment: 0, offset: Offset(offset) });
        }
    }

    /// Applies an `ack`. It covers no record that waits, and one that was passed only if it is the
    /// last before `next`: such a record may still be on its way to the client. Returns the offset
    /// up to which all is finished, and the covered records after that.
    pub(super) fn acknowledge(&mut self, name: &Name, next: i64) -> (i64, Vec<i64>) {
        let Some(line) = self.lines.get(name) else { return (next, Vec::new()) };
        let is_covered =
            |(offset, was_passed): &(&i64, &bool)| !**was_passed || **offset == next - 1;
        let held = || line.held.range(..next);
        let left = held().find(|it| !is_covered(it)).map(|(offset, _)| offset);
        let whole_to =
            left.into_iter().chain(line.waiting.keys().next()).fold(next, |a, b| a.min(*b));
        let mut covered: Vec<_> = held().filter(is_covered).map(|(offset, _)| *offset).collect();
        for offset in &covered {
            self.finish(name, *offset);
        }
        covered.retain(|offset| *offset > whole_to);
        (whole_to, covered)
    }

    pub(super) fn is_waiting(&self, name: &Name, offset: i64) -> bool {
        self.lines.get(name).is_some_and(|line| line.waiting.contains_key(&offset))
    }

    pub(super) fn waiting_count(&self) -> usize {
        self.lines.values().map(|line| line.waiting.len()).sum()
    }

    // ---- Forgetting ----

    /// The first record after all that were sent. From there on, records can be left to a later
    /// reader without any being repeated.
    pub(super) fn unsent_from(&self, name: &Name) -> Option<i64> {
        let line = self.lines.get(name)?;
        line.waiting.range(line.sent_to..).next().map(|(offset, _)| *offset)
    }

    pub(super) fn forget_from(&mut self, name: &Name, offset: i64) {
        let Some(line) = self.lines.get_mut(name) else { return };
        line.order.forget_from(Offset(offset));
        line.held.retain(|held, _| *held < offset);
        let forgotten = line.waiting.split_off(&offset).into_values();
        line.waiting_bytes -= forgotten.map(|it| it.encoded.len() + ENTRY_BYTES).sum::<usize>();
        (line.sent_to, line.full_until) = (line.sent_to.min(offset), None);
        line.answer.next_offset = line.answer.next_offset.min(offset);
        self.count_memory();
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&Name) -> bool) {
        self.lines.retain(|name, _| is_kept(name));
        self.count_memory();
    }

    fn waiting_bytes(&self) -> usize {
        self.lines.values().map(|line| line.waiting_bytes).sum()
    }

    /// [`Self::room`] has seen to it that this fits, but for a single record.
    fn count_memory(&mut self) {
        let bytes = self.waiting_bytes();
        self.memory.try_resize(bytes);
    }
}

impl Line {
    fn new() -> Self {
        Self {
            order: KeyOrder::without_commits(Order::Key),
            waiting: BTreeMap::new(),
            waiting_bytes: 0,
            held: BTreeMap::new(),
            sent_to: 0,
            full_until: None,
            answer: proto::FetchedPartition::default(),
        }
    }

    /// The record to send next.
    fn next(&self, may_pass: bool) -> Option<i64> {
        let Offset(ready) = self.order.first_ready()?;
        (may_pass || self.waiting.keys().next() == Some(&ready)).then_some(ready)
    }

    /// Takes what it sends from the limits.
    fn take(&mut self, limits: &mut Limits, may_pass: bool) -> Option<Piece> {
        let (mut records, mut bytes) = (BytesMut::new(), 0);
        while let Some(offset) = self.next(may_pass)
            && limits.count > 0
            && self.waiting[&offset].charged_bytes <= limits.first_bytes
        {
            self.order.start(1, Moment(0));
            let Waiting { encoded, charged_bytes } = self.waiting.remove(&offset)?;
            self.waiting_bytes -= encoded.len() + ENTRY_BYTES;
            self.held.insert(offset, offset < self.sent_to);
            self.sent_to = self.sent_to.max(offset + 1);
            records.extend_from_slice(&encoded);
            bytes += charged_bytes;
            limits.bytes = limits.bytes.saturating_sub(charged_bytes);
            (limits.first_bytes, limits.count) = (limits.bytes, limits.count - 1);
        }
        (bytes > 0).then(|| {
            let next_offset = *self.waiting.keys().next().unwrap_or(&self.answer.next_offset);
            let answer = proto::FetchedPartition { next_offset, ..self.answer.clone() };
            Piece { answer, bytes, records: records.freeze(), ..Piece::default() }
        })
    }
}
