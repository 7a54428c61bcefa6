//! Recognises a Kafka listener that was given as `--bootstrap`: it closes a gRPC connection without saying why.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use super::Failure;

const PATIENCE: Duration = Duration::from_secs(1);

/// Length, ApiVersions in version 0, a correlation id that is easy to find again, no client id.
const API_VERSIONS: &[u8] = b"\0\0\0\x0a\0\x12\0\0port\xff\xff";

/// The same failure, with the real reason if its address answers in Kafka's protocol.
pub(super) fn explain(failure: Failure) -> Failure {
    match failure {
        Failure::Unreachable { uri, .. } if speaks_kafka(&uri).unwrap_or(false) => {
            let reason = "this is a Kafka port; --bootstrap takes the gRPC port, 50051 by default";
            Failure::Unreachable { uri, reason: reason.to_owned() }
        }
        other => other,
    }
}

fn speaks_kafka(uri: &str) -> io::Result<bool> {
    let mut addresses = uri.trim_start_matches("http://").to_socket_addrs()?;
    let connected =
        addresses.find_map(|address| TcpStream::connect_timeout(&address, PATIENCE).ok());
    let Some(mut socket) = connected else { return Ok(false) };
    socket.set_read_timeout(Some(PATIENCE))?;
    socket.write_all(API_VERSIONS)?;
    let mut head = [0; 8];
    socket.read_exact(&mut head)?;
    Ok(head.ends_with(b"port"))
}
