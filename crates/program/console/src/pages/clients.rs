//! The open connections of all nodes, the busiest first.

use std::time::Duration;

use maud::{Html, html};
use thalweg_notation::amounts;
use thalweg_proto::admin::v1::{ClientConnection, ListClientsRequest};

use crate::command::Command;
use crate::html::widgets::Column::{self, Number, Text};
use crate::html::widgets::{self, cell};
use crate::html::{Page, text};
use crate::listing::Listing;
use crate::problem::Problem;
use crate::visit::Visit;

/// How long the controller waits for a silent node.
const ROLL_CALL_TIME: Duration = Duration::from_secs(3);

const COLUMNS: [Column; 8] = [
    Text("User"),
    Text("Client id"),
    Text("Software"),
    Text("Address"),
    Text("Node"),
    Number("Connected"),
    Number("Sends"),
    Number("Receives"),
];

pub(super) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let (listing, contains) = (Listing::of(visit), visit.text("name").trim());
    let request = ListClientsRequest { contains: contains.to_owned(), max_connections: 0 };
    let listed =
        visit.gateway.waiting(ROLL_CALL_TIME).admin().list_clients(request).await?.into_inner();
    let mut connections = listed.connections;
    connections
        .sort_by_cached_key(|connection| name(connection, visit.text("sort")).to_lowercase());
    listing.sort(&mut connections, figure);
    let slice = widgets::slice(visit, "skip", &connections)?;
    let heading = |column: &str, is_number| listing.heading(column, is_number);
    let silent: Vec<_> = listed.silent_node_ids.iter().map(i32::to_string).collect();
    let content = html! {
        h1 { "Clients" }
        (listing.form("user, client id, software or address"))
        div #clients data-live {
            @if !silent.is_empty() { p role="status" { "This list lacks the nodes that did not report: " (silent.join(", ")) "." } }
            @if connections.is_empty() {
                (widgets::empty("No such client is connected by Kafka or gRPC.", html! {}))
            } @else {
                (widgets::table_with_headings("Clients", COLUMNS, slice.items.iter().map(row), heading))
            }
            (slice.links)
            @if listed.connections_left_out > 0 {
                p.quiet { "And " (text::counted(listed.connections_left_out, "quieter connection")) "." }
            }
        }
        (widgets::same_as(&Command::new("cluster clients").options("--contains", Some(contains).filter(|it| !it.is_empty()))))
    };
    Ok(Page::new("Clients", content).live())
}

fn name<'a>(connection: &'a ClientConnection, column: &str) -> &'a str {
    match column {
        "User" => connection.principal.strip_prefix("User:").unwrap_or(&connection.principal),
        "Client id" => &connection.client_id,
        "Software" => &connection.software,
        "Address" => &connection.address,
        _ => "",
    }
}

fn figure(connection: &ClientConnection, column: &str) -> Option<f64> {
    Some(match column {
        // It is sorted like text, with the lowest first.
        "Node" => -f64::from(connection.node_id),
        "Connected" => connection.age_ms as f64,
        "Sends" => connection.bytes_in_per_second as f64,
        "Receives" => connection.bytes_out_per_second as f64,
        _ => return None,
    })
}

fn row(connection: &ClientConnection) -> [Html; 8] {
    let flow = |per_second: u64, all| {
        html! { (text::byte_rate(per_second as f64)) span.quiet { " · " (amounts::bytes(all)) } }
    };
    let [user, client_id, software, address] = ["User", "Client id", "Software", "Address"]
        .map(|column| text::name(name(connection, column)));
    [
        user,
        client_id,
        software,
        address,
        cell(format!("{}, {}", connection.node_id, connection.protocol)),
        text::age(i64::try_from(connection.age_ms).ok()),
        flow(connection.bytes_in_per_second, connection.bytes_in),
        flow(connection.bytes_out_per_second, connection.bytes_out),
    ]
}
