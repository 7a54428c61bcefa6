//! A client's acknowledgements, cumulative or by record, and what the session does when they do not come.

use std::time::Duration;

use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use tokio::time::Instant;

use super::SubscribeSession;
use crate::consumer::subscribe::slots::Slots;
use crate::convert;
use crate::decode::Form;

const DONE_RECORDS_MAX: usize = 100_000;

/// After an `ack` that may be one short, the client has so long to send the right one.
const SHORT_ACK_WAIT: Duration = Duration::from_secs(2);

/// How long records wait for a client's first acknowledgement, once no more of them can be listed.
const STYLE_WAIT: Duration = Duration::from_secs(5);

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
        self.apply(|slots| {
            positions.iter().try_for_each(|(name, next)| slots.acknowledge(name, *next))
        })?;
        let may_be_short = self.slots.may_ack_short() && !self.patience.has_warned;
        self.patience.short_ack_until = may_be_short.then(|| Instant::now() + SHORT_ACK_WAIT);
        Ok(())
    }

    pub(super) fn finish(&mut self, done: proto::RecordRefs) -> Result<(), Error> {
        if self.options.form != Form::Records {
            return Err(Error::invalid_request("done requires FETCH_FORMAT_RECORDS"));
        }
        convert::at_most("the number of records", done.records.len(), DONE_RECORDS_MAX)?;
        let named = |one: proto::RecordRef| self.position(one.topic, one.partition, one.offset);
        let records = done.records.into_iter().map(named).collect::<Result<_, _>>()?;
        self.apply(|slots| slots.finish(records))
    }

    fn apply(&mut self, change: impl FnOnce(&mut Slots) -> Result<(), Error>) -> Result<(), Error> {
        let held = self.pace.as_ref().map_or(0, |_| self.slots.held_count());
        change(&mut self.slots)?;
        if let Some(pace) = &mut self.pace {
            pace.finish(held - self.slots.held_count());
        }
        self.must_steer |= self.slots.take_reopened();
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
        if now >= self.heard_at + self.options.idle_wait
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

    fn short_ack(&self) -> Option<String> {
        let ((topic, partition), offset) = self.slots.short_ack()?;
        Some(format!(
            "the last ack for {topic}-{partition} names offset {offset}, which leaves the record at \
             that offset unacknowledged. If it is finished, ack its offset + 1, or name it in done"
        ))
    }
}
