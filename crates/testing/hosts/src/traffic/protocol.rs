//! The calls that producers and readers make, over either protocol.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use thalweg_rpc::Error;
use thalweg_testkit::history::Place;
use thalweg_types::{ErrorCode, ProducerEpoch, ProducerId};

/// Size limit of one fetch response.
pub(super) const FETCH_BYTES_MAX: usize = 64 << 10;

/// How long a fetch may wait for records.
pub(super) const FETCH_WAIT_MAX: Duration = Duration::from_millis(400);

/// The batches of one partition.
pub(super) type Fetched = Result<Vec<Bytes>, ErrorCode>;

pub(super) trait Protocol {
    async fn init_producer(&self) -> Option<(ProducerId, ProducerEpoch)>;

    /// Appends with `acks=all` and returns the base offset. Batches for one partition keep the order of their first polls.
    async fn produce(&self, place: &Place, batch: BytesMut) -> Result<i64, Error>;

    /// Reads each partition from its offset. Results are in the order of `wanted`.
    async fn fetch(&self, wanted: &[(&Place, i64)]) -> Vec<Fetched>;

    async fn latest_offset(&self, place: &Place) -> Option<i64>;
}
