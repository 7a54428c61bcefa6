//! The interface between the runtime and the core it hosts.

use std::fmt::Display;

use bytes::Bytes;
use thalweg_types::coordination;
pub use thalweg_types::coordination::{Now, Token};
use thalweg_types::{ErrorCode, Moment};

/// A record of the internal topic. A record without a value is a tombstone for its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyValue {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// A core's effects, with the records encoded.
pub type Effects<R, O = !> = coordination::Effects<KeyValue, R, O>;

/// Encodes each record of `effects` as a key and a value.
pub fn encode_records<T, R, O>(
    effects: coordination::Effects<T, R, O>,
    encode: impl Fn(&T) -> (Bytes, Option<Bytes>),
) -> Effects<R, O> {
    let records = effects.records.iter().map(encode).map(|(key, value)| KeyValue { key, value });
    Effects { records: records.collect(), answers: effects.answers, orders: effects.orders }
}

/// Decodes a copy of a stored record, so that what the core keeps does not pin the megabytes that were read with it.
pub fn decode_record<T, E: Display>(
    key: &[u8],
    value: Option<&[u8]>,
    decode: impl FnOnce(&Bytes, Option<&Bytes>) -> Result<T, E>,
) -> Result<T, CorruptRecord> {
    let value = value.map(Bytes::copy_from_slice);
    decode(&Bytes::copy_from_slice(key), value.as_ref())
        .map_err(|error| CorruptRecord(error.to_string()))
}

/// A stored record that the core cannot read, though it knows the kind.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unreadable record: {0}")]
pub struct CorruptRecord(pub String);

/// The deterministic state machine that makes all decisions about one partition. Every load creates a new one.
pub trait Core {
    type Request;
    type Response;
    /// An input other than a call: a change of topics, or the result of an order.
    type Event;
    /// Work outside the partition, such as writing a transaction marker; `!` if the core has none. Each order yields one event.
    ///
    /// Orders are not stored. They are dropped with the core, so [`Core::start`] must order again what the records show as unfinished. An
    /// order may therefore run twice, also on a coordinator that has just been replaced.
    type Order;

    /// Takes in a stored record. Kinds it does not know are skipped.
    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), CorruptRecord>;

    /// Called when the replay has finished and this coordinator owns the partition.
    fn start(&mut self, now: Now) -> Effects<Self::Response, Self::Order>;

    fn handle(
        &mut self,
        token: Token,
        request: Self::Request,
        now: Now,
    ) -> Effects<Self::Response, Self::Order>;

    fn handle_event(
        &mut self,
        event: Self::Event,
        now: Now,
    ) -> Effects<Self::Response, Self::Order>;

    fn handle_deadline(&mut self, now: Now) -> Effects<Self::Response, Self::Order>;

    fn next_deadline(&self) -> Option<Moment>;

    /// Nobody waits for this answer any more.
    fn cancel(&mut self, token: Token);

    /// Whether the answer must reflect everything that any coordinator answered before the request arrived. If not, the answer may be stale
    /// by less than a lease. The runtime asks this only for calls that write no record.
    fn must_be_current(request: &Self::Request) -> bool;

    /// Whether the call is cheap enough to be decided on the caller's thread.
    fn is_light(_request: &Self::Request) -> bool {
        false
    }
}

/// Why a call was not, or not certainly, served by the core. The caller may retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("another coordinator serves this partition")]
    NotCoordinator,
    /// The core has not seen the call.
    #[error("the partition is being loaded")]
    Loading,
    /// The core had taken the call when the log failed. Its records may have been stored.
    #[error("the coordinator's log failed, and the partition is being loaded again")]
    Interrupted,
    #[error("too many requests are waiting for the coordinator's log")]
    Busy,
    #[error("the record to be stored exceeds the log's maximum batch size")]
    TooLarge,
}

impl Refusal {
    /// A code whose outcome is *not applied* only if the call certainly stored nothing.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::NotCoordinator => ErrorCode::NotCoordinator,
            Self::Loading => ErrorCode::CoordinatorLoadInProgress,
            Self::Interrupted | Self::Busy => ErrorCode::CoordinatorNotAvailable,
            Self::TooLarge => ErrorCode::UnknownServerError,
        }
    }
}
