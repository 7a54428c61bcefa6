//! `thalweg cluster add-voter` and `remove-voter`. Both print the resulting quorum.

use thalweg_proto::admin::v1 as proto;

use super::nodes;
use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};

pub(super) async fn add(
    server: &Server,
    (controller_id, endpoint): (u64, String),
    format: OutputFormat,
) -> Result<(), Failure> {
    let request = proto::AddVoterRequest { controller_id, endpoint };
    server.admin().add_voter(request).await.map_err(|status| server.failed(status))?;
    nodes::quorum(server, format).await
}

pub(super) async fn remove(
    server: &Server,
    controller_id: u64,
    format: OutputFormat,
) -> Result<(), Failure> {
    let request = proto::RemoveVoterRequest { controller_id };
    server.admin().remove_voter(request).await.map_err(|status| server.failed(status))?;
    nodes::quorum(server, format).await
}
