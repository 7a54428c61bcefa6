//! How much a client may send that no service has read yet (ADR 57).
//!
//! Each stream's window is about what the services take from the connection in two seconds. A writer that a quota holds to 5 kB/s thus
//! has 64 KiB waiting, and one that writes 100 MB/s has 4 MiB. All windows shrink as the server's budget for unread bytes fills.
//!
//! The connection's window is what is unread now, plus two streams' windows. So no number of stalled streams stops another.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use h2::server::Connection;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::request::{Inbound, RequestBody};
use crate::limits::{
    ENDLESS_WINDOW_BYTES, FIRST_WINDOW_BYTES, STREAM_WINDOW_BYTES, STREAMS_PER_CONNECTION_MAX,
};
use crate::link::Link;
use crate::rate::Rate;
use crate::simulation::Io;
use crate::unsent::{Budget, Chunk, Share};

/// A stream has this window however full the budget is.
const WINDOW_BYTES_MIN: usize = 16 << 10;

/// One stream's window may be this part of the free budget.
const BUDGET_PARTS: usize = 8;

/// A quiet connection is reviewed in its first turn after this time. Its pings cause such turns.
const REVIEW_PAUSE: Duration = Duration::from_secs(5);

/// Calls without any bytes cause no review, which is also when ended calls are forgotten.
const REQUESTS_MAX: usize = 4 * STREAMS_PER_CONNECTION_MAX as usize;

pub(super) struct Windows {
    link: Arc<Link>,
    requests: Vec<Weak<Mutex<Inbound>>>,
    stream_bytes: usize,
    /// The unread bytes, and what the client may send beyond the windows that every connection has.
    claimed: Share,
    rate: Rate,
    /// The time of the last review, and the link's counts then.
    reviewed_at: Instant,
    read_bytes: usize,
    taken_bytes: usize,
}

impl Windows {
    pub(super) fn new(link: Arc<Link>, unread: &Budget) -> Self {
        Self {
            link,
            requests: Vec::new(),
            stream_bytes: FIRST_WINDOW_BYTES as usize,
            claimed: unread.single_share(),
            rate: Rate::default(),
            reviewed_at: Instant::now(),
            read_bytes: 0,
            taken_bytes: 0,
        }
    }

    pub(super) fn add(&mut self, request: &RequestBody) {
        self.requests.push(Arc::downgrade(&request.inbound));
    }

    /// Sets the windows anew if that is due. Returns whether it has, and the connection must be polled again.
    pub(super) fn review(&mut self, connection: &mut Connection<impl Io, Chunk>) -> bool {
        let read_bytes = self.link.read_bytes.load(Relaxed);
        // The client can send two windows after a review, so it never runs out before the next.
        let is_due = read_bytes.wrapping_sub(self.read_bytes) >= self.stream_bytes
            || self.link.has_many_frames()
            || self.requests.len() >= REQUESTS_MAX
            || self.reviewed_at.elapsed() >= REVIEW_PAUSE;
        if !is_due {
            return false;
        }
        (self.reviewed_at, self.read_bytes) = (Instant::now(), read_bytes);
        let unread_bytes = self.join_frames();
        let wanted = self.wanted_bytes(unread_bytes);
        // The library refuses while the client has not acknowledged the last change. The next review then tries again.
        if wanted != self.stream_bytes && connection.set_initial_window_size(window(wanted)).is_ok()
        {
            self.stream_bytes = wanted;
        }
        connection.set_target_window_size(window(unread_bytes + 2 * self.stream_bytes));
        self.claimed.resize(
            unread_bytes + 2 * self.stream_bytes.saturating_sub(FIRST_WINDOW_BYTES as usize),
        );
        true
    }

    /// Returns the unread bytes of all requests.
    fn join_frames(&mut self) -> usize {
        let mut bytes = 0;
        self.requests.retain(|request| {
            request.upgrade().map(|request| bytes += request.lock().join_frames()).is_some()
        });
        self.link.note_joined();
        bytes
    }

    /// A power of two less one, as the first window is, so that it seldom changes.
    fn wanted_bytes(&mut self, unread_bytes: usize) -> usize {
        let taken_bytes = self.link.taken_bytes.load(Relaxed);
        let before = std::mem::replace(&mut self.taken_bytes, taken_bytes);
        let rate = self.rate.add(taken_bytes.wrapping_sub(before));
        let by_rate = self.stream_bytes.clamp(2 * rate, 8 * rate).max(FIRST_WINDOW_BYTES as usize);
        let bytes =
            by_rate.min(self.claimed.left_bytes().saturating_sub(unread_bytes) / BUDGET_PARTS);
        (1 << (bytes + 1).clamp(WINDOW_BYTES_MIN, STREAM_WINDOW_BYTES as usize).ilog2()) - 1
    }
}

fn window(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX).min(ENDLESS_WINDOW_BYTES)
}
