//! The types that pass between a coordinator's core and the code that hosts it.

use crate::agreed_time::AgreedTime;
use crate::time::{Moment, Timestamp};

/// The member epoch of an OffsetCommit that resets a running group. It means nothing in Kafka's
/// protocol.
pub const RESETTING_EPOCH: i32 = i32::MIN;

/// Begins the transactional ids that gateways make up for the `finish` of their subscribers.
pub const FINISH_ID_PREFIX: &str = "__finish/";

/// Identifies one call from its arrival to its answer. The host never gives a core the same token twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// The time of an input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// For deadlines.
    pub moment: Moment,
    /// For what is stored or shown to people.
    pub wall: Timestamp,
    /// For what expires by a stored time.
    pub agreed: AgreedTime,
}

impl Now {
    /// See [`AgreedTime::assumed`].
    pub const fn assumed(moment: Moment, wall: Timestamp) -> Self {
        Self { moment, wall, agreed: AgreedTime::assumed(wall) }
    }
}

/// The result of one input. The core has already changed its state to match.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Effects<Record, Response, Order = !> {
    /// To be appended in this order.
    pub records: Vec<Record>,
    /// May be sent once `records` and all earlier records are committed.
    pub answers: Vec<(Token, Response)>,
    /// Work outside the core's partition. It may start once `records` and all earlier records are committed.
    pub orders: Vec<Order>,
}

impl<Record, Response, Order> Effects<Record, Response, Order> {
    pub fn is_empty(&self) -> bool {
        self.records.is_empty() && self.answers.is_empty() && self.orders.is_empty()
    }
}

impl<Record, Response, Order> Default for Effects<Record, Response, Order> {
    fn default() -> Self {
        Self { records: Vec::new(), answers: Vec::new(), orders: Vec::new() }
    }
}
