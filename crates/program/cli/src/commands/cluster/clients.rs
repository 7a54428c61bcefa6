//! `thalweg cluster clients`.

use serde_json::json;
use thalweg_proto::admin::v1::{ClientConnection, ListClientsRequest};

use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::output;

const HEADING: [&str; 9] = [
    "user",
    "client id",
    "software",
    "address",
    "node",
    "protocol",
    "connected",
    "sends",
    "receives",
];

pub(super) async fn run(
    server: &Server,
    contains: String,
    max_connections: u32,
    format: OutputFormat,
) -> Result<(), Failure> {
    let listed =
        server.admin().list_clients(ListClientsRequest { contains, max_connections }).await;
    let listed = listed.map_err(|status| server.failed(status))?.into_inner();
    let facts: Vec<_> = listed.connections.iter().map(facts).collect();
    output::write(format, &facts, &HEADING, listed.connections.iter().map(row).collect())?;
    if listed.connections_left_out > 0 {
        let left_out = output::counted(listed.connections_left_out, "quieter connection");
        eprintln!("thalweg: left out: {left_out}");
    }
    match listed.silent_node_ids.as_slice() {
        [] => Ok(()),
        [id] => Err(Failure::Incomplete(format!("node {id} did not report"))),
        ids => Err(Failure::Incomplete(format!("nodes {} did not report", super::ids(ids)))),
    }
}

fn facts(connection: &ClientConnection) -> serde_json::Value {
    json!({
        "principal": connection.principal,
        "client_id": connection.client_id,
        "software": connection.software,
        "address": connection.address,
        "node_id": connection.node_id,
        "protocol": connection.protocol,
        "age_ms": connection.age_ms,
        "bytes_in": connection.bytes_in,
        "bytes_out": connection.bytes_out,
        "bytes_in_per_second": connection.bytes_in_per_second,
        "bytes_out_per_second": connection.bytes_out_per_second,
    })
}

fn row(connection: &ClientConnection) -> Vec<String> {
    let name = |name: &str| output::known(Some(name).filter(|name| !name.is_empty()));
    let rate = |bytes| format!("{}/s", output::bytes(bytes));
    vec![
        name(connection.principal.strip_prefix("User:").unwrap_or(&connection.principal)),
        name(&connection.client_id),
        name(&connection.software),
        name(&connection.address),
        connection.node_id.to_string(),
        connection.protocol.clone(),
        output::age(i64::try_from(connection.age_ms).ok()),
        rate(connection.bytes_in_per_second),
        rate(connection.bytes_out_per_second),
    ]
}
