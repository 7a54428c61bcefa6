//! A client's acknowledgements, cumulative or by record, and what the session does when they do not come.

use std::time::Duration;

use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use tokio::time::Instant;

use super::SubscribeSession;
use crate::consumer::subscribe::keys::Keys;
use crate::consumer::subscribe::slots::{Slots, Standing, never_sent};
use crate::convert;
use crate::convert::Name;
use crate::decode::Form;

const DONE_RECORDS_MAX: usize = 100_000;

/// After an `ack` that may be one short, the client has so long to send the right one.
const SHORT_ACK_WAIT: Duration = Duration::from_secs(2);

/// How long records wait for a client's first acknowledgement, once no more of them can be listed.
const STYLE_WAIT: Duration = Duration::from_secs(5);

const PROBE_WAIT: Duration = Duration::from_secs(5);

/// The waits for acknowledgements that end without an error.
#[derive(Default)]
pub(super) struct Patience {
    short_ack_until: Option<Instant>,
    has_warned: bool,
    style_until: Option<Instant>,
}

impl Patience {
    pub(super) fn until(&self) -> Option<Instant> {
        self.short_ack_until.into_iter().chain(self.style_until).min()
    }
}

impl SubscribeSession {
    pub(super) fn acknowledge(
        &mut self,
        positions: proto::PartitionPositions,
    ) -> Result<(), Error> {
        let positions = self.positions(positions)?;
        let mut whole = Vec::new();
        for (name, next) in positions {
            let (whole_to, others) = match &mut self.keys {
                Some(keys) => keys.acknowledge(&name, next),
                None => (next, Vec::new()),
            };
            if !others.is_empty() {
                self.note_finished(others.into_iter().map(|it| (name.clone(), it)).collect())?;
            }
            whole.push((name, whole_to));
        }
        self.apply(|slots| whole.iter().try_for_each(|(name, to)| slots.acknowledge(name, *to)))?;
        let may_be_short = self.slots.may_ack_short() && !self.patience.has_warned;
        self.patience.short_ack_until = may_be_short.then(|| Instant::now() + SHORT_ACK_WAIT);
        Ok(())
    }

    pub(super) fn done(&mut self, done: proto::RecordRefs) -> Result<(), Error> {
        let mut records = self.records("done", done.records)?;
        if let Some(keys) = &self.keys {
            // Such a record counts only if it was sent before a seek or a rebalance.
            let unsent = records.extract_if(.., |(name, offset)| keys.is_waiting(name, *offset));
            for (name, offset) in unsent {
                if self.standing(&name, offset) == Standing::Other {
                    return Err(never_sent(&name, offset, Some(offset)));
                }
            }
        }
        self.note_finished(records)
    }

    /// The records that the message `what` names.
    pub(super) fn records(
        &self,
        what: &str,
        records: Vec<proto::RecordRef>,
    ) -> Result<Vec<(Name, i64)>, Error> {
        if self.options.form != Form::Records {
            return Err(Error::invalid_request(format!("{what} requires FETCH_FORMAT_RECORDS")));
        }
        convert::at_most("the number of records", records.len(), DONE_RECORDS_MAX)?;
        records.into_iter().map(|it| self.position(it.topic, it.partition, it.offset)).collect()
    }

    pub(super) fn note_finished(&mut self, records: Vec<(Name, i64)>) -> Result<(), Error> {
        if let Some(keys) = &mut self.keys {
            keys.may_pass = !self.options.transactional_commits;
            records.iter().for_each(|(name, offset)| keys.finish(name, *offset));
        }
        self.apply(|slots| slots.finish(records))
    }

    pub(super) fn standing(&self, name: &Name, offset: i64) -> Standing {
        let is_unsent = self.keys.as_ref().is_some_and(|keys| keys.is_waiting(name, offset));
        self.slots.standing(name, offset, is_unsent)
    }

    /// The number of records that the client has and has not finished.
    pub(super) fn held_count(&self) -> usize {
        self.slots.held_count() - self.keys.as_ref().map_or(0, Keys::waiting_count)
    }

    /// Whether the client owes an acknowledgement.
    pub(super) fn is_owed(&self) -> bool {
        self.slots.is_waiting() && (self.keys.is_none() || self.held_count() > 0)
    }

    fn apply(&mut self, change: impl FnOnce(&mut Slots) -> Result<(), Error>) -> Result<(), Error> {
        let held = self.pace.as_ref().map_or(0, |_| self.slots.held_count());
        change(&mut self.slots)?;
        if let Some(pace) = &mut self.pace {
            pace.finish(held - self.slots.held_count());
        }
        self.must_steer |= self.slots.take_reopened();
        self.plan_transaction();
        Ok(())
    }

    /// Acts on the waits for acknowledgements that are over.
    pub(super) fn miss_acknowledgements(&mut self, now: Instant) -> Result<(), Error> {
        let Patience { short_ack_until, style_until, .. } = &mut self.patience;
        *style_until = self.slots.awaits_style().then(|| style_until.unwrap_or(now + STYLE_WAIT));
        if style_until.take_if(|until| *until <= now).is_some() {
            self.slots.assume_cumulative();
        }
        // The client may just be slow with its last record, so this must not end the stream.
        if short_ack_until.take_if(|until| *until <= now).is_some()
            && let Some(message) = self.short_ack()
        {
            self.patience.has_warned = true;
            tracing::info!(group = self.options.group, "a subscriber may be stalled: {message}");
            self.warn(message)?;
        }
        if self.probing_until().is_some_and(|until| until <= now) {
            self.slots.stop_probing();
        }
        if now >= self.heard_at + self.options.idle_wait
            && self.is_owed()
            && let Some(((topic, partition), offset)) = self.slots.first_waiting()
        {
            let first = || format!("{topic}-{partition} is acknowledged up to offset {offset}");
            let message = format!(
                "the client has unacknowledged records and sent nothing for {} ms (idle_wait_ms); {}",
                self.options.idle_wait.as_millis(),
                self.short_ack().unwrap_or_else(first),
            );
            return Err(Error::new(ErrorCode::RequestTimedOut, message).not_applied());
        }
        Ok(())
    }

    /// A client may be slow, or need several records to begin. Then it gets them after all.
    pub(super) fn probing_until(&self) -> Option<Instant> {
        (self.slots.is_probing() && self.is_owed()).then(|| self.heard_at + PROBE_WAIT)
    }

    fn short_ack(&self) -> Option<String> {
        let ((topic, partition), offset) = self.slots.short_ack()?;
        Some(format!(
            "the last ack for {topic}-{partition} names offset {offset}, which leaves the record at \
             that offset unacknowledged. If it is finished, ack its offset + 1, or name it in done"
        ))
    }
}
