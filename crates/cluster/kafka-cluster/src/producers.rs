//! InitProducerId for producers that are idempotent and not transactional.

use thalweg_kafka::messages::InitProducerIdResponse;
use thalweg_types::ErrorCode;

use crate::Call;
use crate::refused::no_producer_id;

pub(crate) async fn init_producer_id(call: &Call<'_>) -> InitProducerIdResponse {
    match call.member.new_producer_id().await {
        Ok(id) => {
            InitProducerIdResponse { producer_id: id.0, producer_epoch: 0, ..Default::default() }
        }
        Err(error) => {
            tracing::warn!(%error, "failed to allocate a producer id");
            no_producer_id(ErrorCode::CoordinatorLoadInProgress)
        }
    }
}
