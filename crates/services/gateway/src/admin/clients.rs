//! Lists the connected clients. The active controller collects them from every node.

use std::time::Duration;

use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;

use crate::call::Call;
use crate::convert;

const CONNECTIONS_MAX: u32 = 10_000;
const TEXT_BYTES_MAX: usize = 256;
const CALL_TIME_MAX: Duration = Duration::from_secs(10);

pub(super) async fn list(
    call: &Call,
    request: proto::ListClientsRequest,
) -> Result<proto::ListClientsResponse, Error> {
    convert::at_most("max_connections", request.max_connections, CONNECTIONS_MAX)?;
    convert::at_most("the length of contains", request.contains.len(), TEXT_BYTES_MAX)?;
    call.controller_within(CALL_TIME_MAX).list_clients(request).await
}
