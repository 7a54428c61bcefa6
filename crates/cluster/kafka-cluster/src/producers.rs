//! InitProducerId for producers that are idempotent and not transactional.

use thalweg_kafka::messages::{InitProducerIdRequest, InitProducerIdResponse};
use thalweg_kafka::{Reason, Refused as _};
use thalweg_types::ErrorCode;

use crate::Call;

pub(crate) async fn init_producer_id(
    call: &Call<'_>,
    request: &InitProducerIdRequest,
) -> InitProducerIdResponse {
    match call.member.new_producer_id().await {
        Ok(id) => {
            InitProducerIdResponse { producer_id: id.0, producer_epoch: 0, ..Default::default() }
        }
        Err(error) => {
            tracing::warn!(%error, "failed to allocate a producer id");
            let code = ErrorCode::CoordinatorLoadInProgress;
            InitProducerIdResponse::refused(request, &Reason::new(code, call.context.api_version))
        }
    }
}
