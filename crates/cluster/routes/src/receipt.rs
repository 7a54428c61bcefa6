//! What the HTTP API needs of a `Produce` call beyond its response. It calls the gateway within the same process.

use std::sync::{Arc, OnceLock};

use thalweg_proto::producer::v1::ProducedPartition;

/// An extension of the request. If the call fails, the gateway notes here what became of each batch, for which a status has no room.
#[derive(Debug, Clone, Default)]
pub struct Receipt {
    /// Store nothing, and only find the batches that an earlier attempt has stored.
    pub is_look_up: bool,
    /// Stays empty if the call fails before it sends a batch.
    pub batches: Arc<OnceLock<Vec<ProducedPartition>>>,
}
