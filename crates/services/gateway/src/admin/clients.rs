//! Lists the connected clients. The active controller collects them from every node.

use std::time::Duration;

use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::{CallContext, Error};

use crate::convert;
use crate::shared::Shared;

const CONNECTIONS_MAX: u32 = 10_000;
const TEXT_BYTES_MAX: usize = 256;
const CALL_TIME_MAX: Duration = Duration::from_secs(10);

pub(super) async fn list(
    shared: &Shared,
    request: proto::ListClientsRequest,
    context: &CallContext,
) -> Result<proto::ListClientsResponse, Error> {
    convert::at_most("max_connections", request.max_connections, CONNECTIONS_MAX)?;
    convert::at_most("the length of contains", request.contains.len(), TEXT_BYTES_MAX)?;
    shared.controller_for(context, CALL_TIME_MAX).list_clients(request).await
}
