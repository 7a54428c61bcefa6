//! Recognises a Kafka listener or a TLS listener that was given as a plain `--bootstrap`: it closes a gRPC connection without saying why.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use super::Failure;

const PATIENCE: Duration = Duration::from_secs(1);

/// Length, ApiVersions in version 0, a correlation id that is easy to find again, no client id.
const API_VERSIONS: &[u8] = b"\0\0\0\x0a\0\x12\0\0port\xff\xff";

/// The start of a TLS alert.
const ALERT: &[u8] = b"\x15\x03";

/// The same failure, with the real reason if its address answers in Kafka's protocol or in TLS.
pub(crate) fn explain(failure: Failure) -> Failure {
    let Failure::Unreachable { uri, .. } = &failure else { return failure };
    let Some(address) = uri.strip_prefix("http://") else { return failure };
    let head = answer_head(address).unwrap_or_default();
    let reason = if head.ends_with(b"port") {
        "this is a Kafka port; --bootstrap takes the gRPC port, 50051 by default".to_owned()
    } else if head.starts_with(ALERT) {
        format!("this port uses TLS; use --bootstrap https://{address}")
    } else {
        return failure;
    };
    Failure::Unreachable { uri: uri.clone(), reason }
}

/// Up to eight bytes of the answer to a Kafka request.
fn answer_head(address: &str) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    let mut addresses = address.to_socket_addrs()?;
    let connected =
        addresses.find_map(|address| TcpStream::connect_timeout(&address, PATIENCE).ok());
    let Some(mut socket) = connected else { return Ok(head) };
    socket.set_read_timeout(Some(PATIENCE))?;
    socket.write_all(API_VERSIONS)?;
    // Bytes that were read before an error count too.
    let _ = socket.take(8).read_to_end(&mut head);
    Ok(head)
}
