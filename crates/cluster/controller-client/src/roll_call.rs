//! Lists connected clients: asks the controller for the clients of all nodes, and reports this node's own.

use std::cmp::Reverse;
use std::time::Duration;

use thalweg_login::{Connected, Roster};
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::NodeId;

use crate::ControllerClient;

/// In one report. The busiest are kept.
const CONNECTIONS_MAX: usize = 10_000;

/// By then the controller has stopped waiting.
const REPORT_TIME_MAX: Duration = Duration::from_secs(3);

impl ControllerClient {
    /// The sessions that this client holds answer roll calls with `roster`. Without one, they report no clients.
    #[must_use]
    pub fn reporting(self, roster: Roster) -> Self {
        Self { roster: Some(roster), ..self }
    }

    pub async fn list_clients(
        &self,
        request: admin::ListClientsRequest,
    ) -> Result<admin::ListClientsResponse, Error> {
        Ok(self.client.clone().list_clients(self.timed(request)).await?.into_inner())
    }

    pub(crate) async fn answer_roll_call(self, node_id: NodeId, roll_call: u64) {
        let mut connected = match &self.roster {
            Some(roster) => roster.list().await,
            None => Vec::new(),
        };
        connected.sort_by_key(|one| Reverse(one.bytes_per_second.iter().sum::<u64>()));
        let report = proto::ReportClientsRequest {
            node_id: node_id.0,
            roll_call,
            connections_left_out: connected.len().saturating_sub(CONNECTIONS_MAX) as u32,
            connections: connected.into_iter().take(CONNECTIONS_MAX).map(connection).collect(),
        };
        let report = self.within(REPORT_TIME_MAX).timed(report);
        if let Err(error) = self.client.clone().report_clients(report).await {
            tracing::debug!(%error, "cannot report this node's clients to the controller");
        }
    }
}

fn connection(connected: Connected) -> admin::ClientConnection {
    let Connected { protocol, address, names, age, bytes, bytes_per_second } = connected;
    admin::ClientConnection {
        node_id: 0,
        protocol: protocol.to_owned(),
        principal: names.principal.to_string(),
        client_id: names.client_id,
        software: names.software,
        address: address.map(|address| address.to_string()).unwrap_or_default(),
        age_ms: age.as_millis() as u64,
        bytes_in: bytes[0],
        bytes_out: bytes[1],
        bytes_in_per_second: bytes_per_second[0],
        bytes_out_per_second: bytes_per_second[1],
    }
}
