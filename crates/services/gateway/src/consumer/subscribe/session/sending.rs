//! How many records a session's client may get, and the messages that bring them.

use thalweg_rpc::Error;
use thalweg_rpc::unsent::MessageMemory;
use thalweg_types::Offset;
use thalweg_types::access::Operation::Read;
use tokio::time::Instant;

use super::SubscribeSession;
use super::reading::name_of;
use crate::consumer::messages::subscribed;
use crate::consumer::reader::{Cut, Piece};
use crate::consumer::subscribe::Messages;
use crate::consumer::subscribe::finishes::Finishes;
use crate::consumer::subscribe::options::PACED_RECORDS_MAX;
use crate::convert::Name;
use crate::decode::Limits;

/// So many records of a partition may always wait for their keys. With fewer, a few busy keys would
/// keep the reader from finding the others.
const WAITING_MIN: usize = 16;

impl SubscribeSession {
    /// How many more records the client may get.
    pub(super) fn room(&self) -> usize {
        match self.held_max() {
            Some(held_max) => held_max.saturating_sub(self.held_count()),
            None => self.slots.room(),
        }
    }

    /// `None` unless the client is paced.
    fn held_max(&self) -> Option<usize> {
        let held_max = self.pace.as_ref()?.held_max().max(self.options.concurrency);
        Some(if self.slots.is_probing() { 1 } else { held_max.min(PACED_RECORDS_MAX) })
    }

    /// How many records may be taken from the reader.
    pub(super) fn reading_room(&self) -> usize {
        if self.ending.is_some() || self.finishes().is_some_and(Finishes::holds_back) {
            return 0;
        }
        let keys = self.keys.as_ref();
        self.room().min(keys.map_or(usize::MAX, |keys| keys.room(self.options.max_bytes)))
    }

    pub(super) async fn send_records(&mut self, messages: &Messages) -> Result<(), Error> {
        // The wait for the records or for the client may have outlasted the lease.
        if !self.holding.may_send() {
            return Ok(());
        }
        let (room, slots) = (self.reading_room(), &self.slots);
        let cut = self.reader.cut(room, |partition| slots.room_in(&name_of(partition))).await?;
        let Some(Cut { mut pieces, lease }) = cut else { return Ok(()) };
        self.note_filtered(&mut pieces)?;
        if !self.is_owed() {
            self.heard_at = Instant::now();
        }
        let has_room_to_list = self.slots.has_room_to_list();
        for piece in &pieces {
            let name = piece.name();
            self.slots.sent(&name, piece.records_end, Offset(piece.answer.next_offset));
            self.slots.hold(&name, &piece.offsets, has_room_to_list);
            self.must_steer |= self.slots.wanted(&name).is_none();
        }
        pieces.retain(|piece| piece.bytes > 0);
        let waiting_max = self.held_max().unwrap_or(0).max(WAITING_MIN);
        let Some(keys) = &mut self.keys else {
            self.send(pieces, lease, messages).await;
            return Ok(());
        };
        for piece in pieces {
            let name = piece.name();
            keys.add(piece, waiting_max);
            self.must_steer |= keys.is_full(&name);
        }
        Ok(())
    }

    fn note_filtered(&mut self, pieces: &mut [Piece]) -> Result<(), Error> {
        self.reader.charge_filter(pieces);
        let reason = pieces.iter_mut().find_map(|it| it.scanned.undecided_reason.take());
        let Some(reason) = reason.filter(|_| !self.has_warned_of_filter) else { return Ok(()) };
        self.has_warned_of_filter = true;
        self.warn(format!("records for which the filter has no result are sent too: {reason}"))
    }

    // ---- In the order of keys ----

    /// Whether a record that has waited for its key can be sent.
    pub(super) fn has_ready(&self) -> bool {
        self.keys.as_ref().is_some_and(|keys| keys.has_ready(|name| self.is_open(name)))
    }

    /// A pause must not hold up the end of a partition or of the stream.
    fn is_open(&self, name: &Name) -> bool {
        !self.slots.is_paused(name) || self.slots.is_revoking(name) || self.ending.is_some()
    }

    pub(super) async fn send_ready(&mut self, messages: &Messages) -> Result<(), Error> {
        if !self.holding.may_send() {
            return Ok(());
        }
        if !self.is_owed() {
            self.heard_at = Instant::now();
        }
        let bytes = self.options.max_bytes.min(self.credit.left_bytes());
        let limits = Limits { bytes, first_bytes: usize::MAX, count: self.room() };
        let Some(mut keys) = self.keys.take() else { return Ok(()) };
        let pieces = keys.take(limits, |name| self.is_open(name));
        self.keys = Some(keys);
        // A permission may have been revoked while the records waited.
        let rights = self.rights()?;
        pieces.iter().try_for_each(|piece| rights.check(Read.on_topic(&piece.answer.topic)))?;
        self.send(pieces, self.room.outlet.lease(0), messages).await;
        Ok(())
    }

    /// Leaves the records after the last one sent to the next reader of these partitions.
    pub(super) fn take_back_unsent<'a>(&mut self, names: impl IntoIterator<Item = &'a Name>) {
        let Some(keys) = &mut self.keys else { return };
        for name in names {
            if let Some(offset) = keys.unsent_from(name) {
                keys.forget_from(name, offset);
                self.slots.take_back(name, offset);
                self.must_steer = true;
            }
        }
    }

    async fn send(&mut self, pieces: Vec<Piece>, mut lease: MessageMemory, messages: &Messages) {
        let charged_bytes = pieces.iter().map(|piece| piece.bytes as u64).sum();
        if charged_bytes > 0 {
            self.credit.charge(charged_bytes);
            let message = subscribed(pieces, charged_bytes);
            lease.resize(message.0.len());
            // The send fails only if the client is gone, which ends the stream.
            let _ = messages.send(Ok((message, Some(lease)))).await;
        }
    }
}
