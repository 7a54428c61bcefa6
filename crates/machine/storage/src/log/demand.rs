//! Which of a log's batches a consumer may still ask for, once they have left the tail. Only those are worth new memory in the backlog cache.

use thalweg_types::Offset;

/// How long a sign of demand counts.
const HORIZON_NS: u64 = 3_600_000_000_000;

#[derive(Debug, Default)]
pub(super) struct Demand {
    /// What has happened since the segment writer last came by.
    signs: Signs,
    /// The furthest offset that a consumer has asked for.
    read_to: Offset,
    /// On the monotonic clock. Before the first consumer, it counts from the first batches.
    wanted_until_ns: Option<u64>,
    wanted_again_until_ns: u64,
}

#[derive(Debug, Default, Clone, Copy)]
struct Signs {
    has_led: bool,
    is_read: bool,
    /// A consumer has asked a segment for what another one had got before.
    is_read_again: bool,
}

impl Demand {
    pub(super) fn led(&mut self) {
        self.signs.has_led = true;
    }

    pub(super) fn read(&mut self, from: Offset, is_in_segment: bool) {
        self.signs.is_read = true;
        self.signs.is_read_again |= is_in_segment && from < self.read_to;
        self.read_to = self.read_to.max(from);
    }

    /// The offset from which newly written batches should be cached, if any should. `has_more` says that further batches have come
    /// meanwhile. Those may be the last for a long time, so the signs count for them too.
    pub(super) fn take(&mut self, now_ns: u64, has_more: bool) -> Option<Offset> {
        let Signs { has_led, is_read, is_read_again } = std::mem::take(&mut self.signs);
        // Consumers do not come to other followers.
        if !has_led && !is_read {
            return None;
        }
        self.signs.has_led = has_more;
        if is_read_again {
            self.wanted_again_until_ns = now_ns + HORIZON_NS;
        }
        let until_ns = self.wanted_until_ns.filter(|_| !is_read).unwrap_or(now_ns + HORIZON_NS);
        self.wanted_until_ns = Some(until_ns);
        let from = if now_ns < self.wanted_again_until_ns { Offset(0) } else { self.read_to };
        (now_ns < until_ns).then_some(from)
    }
}
