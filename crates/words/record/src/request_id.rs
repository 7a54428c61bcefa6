//! How a batch says which request it belongs to (ADR 58).
//!
//! The format has no field for that, so the batch takes the form of an idempotent producer's, which every reader of the format accepts:
//!
//! ```text
//! producer id      bit 62, and 61 bits of a hash of the request id. Bit 52 is left to mirrors.
//! producer epoch   32,767, which no producer ever gets
//! base sequence    until when the id must be remembered, in ticks of four seconds since the Unix epoch
//! ```
//!
//! The time is in the batch so that a replica which copies last week's log does not take its requests for new ones.

use thalweg_types::{ProducerEpoch, ProducerId, Sequence, Timestamp};

use crate::header::BatchHeader;

const EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX);
const REQUEST_BIT: i64 = 1 << 62;
const HASH_BITS: i64 = (REQUEST_BIT - 1) & !(1 << 52);

/// With whole seconds, a sequence would run out in 2038.
const TICK_MS: i64 = 4_000;

/// The longest time from a request to its id's expiry.
pub const REQUEST_ID_WINDOW_MS_MAX: i64 = 3_600_000;

/// The longest time for which a broker that has the memory remembers an id after its expiry.
pub const REQUEST_ID_GRACE_MS_MAX: i64 = 24 * 3_600_000;

/// A request id as a log knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestId {
    pub hash: i64,
    pub expiry: Expiry,
}

/// The time from which a request id may be forgotten, in ticks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry(pub i32);

impl RequestId {
    pub fn new(hash: u64, until: Timestamp) -> Self {
        Self { hash: hash.cast_signed() & HASH_BITS, expiry: Expiry::at(until) }
    }

    /// The producer fields of its batch.
    pub fn to_producer(self) -> (ProducerId, ProducerEpoch, Sequence) {
        (ProducerId(REQUEST_BIT | self.hash), EPOCH, Sequence(self.expiry.0))
    }
}

impl Expiry {
    /// Rounds up.
    pub fn at(time: Timestamp) -> Self {
        let ticks = time.0.saturating_add(TICK_MS - 1) / TICK_MS;
        Self(i32::try_from(ticks.max(0)).unwrap_or(i32::MAX))
    }

    pub fn time(self) -> Timestamp {
        Timestamp(i64::from(self.0) * TICK_MS)
    }
}

impl BatchHeader {
    /// `Some` if the batch was written under a request id. Its producer fields then name no producer.
    pub fn request_id(&self) -> Option<RequestId> {
        let is_request = self.producer_epoch == EPOCH
            && self.producer_id.0 >= REQUEST_BIT
            && self.base_sequence.0 >= 0
            && !self.attributes.is_transactional()
            && !self.attributes.is_control();
        let expiry = Expiry(self.base_sequence.0);
        is_request.then_some(RequestId { hash: self.producer_id.0 & HASH_BITS, expiry })
    }
}
