//! Version 2 of the PROXY protocol: a header before a connection's first byte, in which a proxy names the client.
//!
//! ```text
//! | signature 12 | version, command 1 | family, transport 1 | length 2 | source, destination, their ports | extensions |
//! |<---------------------------- start ------------------------------>|<------------------ length ------------------>|
//! ```

use std::net::{IpAddr, SocketAddr};

/// No Kafka request, TLS handshake or HTTP/2 preface begins with its first byte.
pub const SIGNATURE: [u8; 12] = *b"\r\n\r\n\0\r\nQUIT\n";

pub const START_BYTES: usize = 16;

/// Room for the extensions of cloud load balancers.
const REST_BYTES_MAX: usize = 4096;

/// Version 2 with the command for the proxy's own connections, such as health checks, and with that for a client's.
const LOCAL: u8 = 0x20;
const PROXY: u8 = 0x21;

const TCP_V4: u8 = 0x11;
const TCP_V6: u8 = 0x21;

/// The fixed part of a header.
#[derive(Debug, Clone, Copy)]
pub struct Start {
    command: u8,
    family: u8,
    rest_bytes: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed PROXY header: {0}")]
pub struct HeaderError(&'static str);

/// The header for a client at `source` that has connected to `destination`.
pub fn header(source: SocketAddr, destination: SocketAddr) -> Vec<u8> {
    let wide = |ip| match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
        IpAddr::V6(ip) => ip.octets(),
    };
    let (family, mut rest) = match (source.ip(), destination.ip()) {
        (IpAddr::V4(from), IpAddr::V4(to)) => (TCP_V4, [from.octets(), to.octets()].concat()),
        (from, to) => (TCP_V6, [wide(from), wide(to)].concat()),
    };
    rest.extend([source, destination].iter().flat_map(|end| end.port().to_be_bytes()));
    [&SIGNATURE[..], &[PROXY, family, 0, rest.len() as u8], &rest].concat()
}

impl Start {
    pub fn parse(bytes: &[u8; START_BYTES]) -> Result<Self, HeaderError> {
        let [signature @ .., command, family, high, low] = *bytes;
        let rest_bytes = usize::from(u16::from_be_bytes([high, low]));
        match command {
            _ if signature != SIGNATURE => Err(HeaderError("the signature is wrong")),
            _ if rest_bytes > REST_BYTES_MAX => Err(HeaderError("it is too long")),
            LOCAL | PROXY => Ok(Self { command, family, rest_bytes }),
            _ => Err(HeaderError("the version or command is unknown")),
        }
    }

    pub fn rest_bytes(self) -> usize {
        self.rest_bytes
    }

    /// The client's address. `None` if the header names none that is reached over TCP.
    pub fn source(self, rest: &[u8]) -> Result<Option<SocketAddr>, HeaderError> {
        let source = match (self.command, self.family) {
            (PROXY, TCP_V4) => source::<4>(rest),
            (PROXY, TCP_V6) => source::<16>(rest),
            _ => return Ok(None),
        };
        source.map(Some).ok_or(HeaderError("it is too short for its addresses"))
    }
}

fn source<const N: usize>(rest: &[u8]) -> Option<SocketAddr>
where
    IpAddr: From<[u8; N]>,
{
    let (ip, rest) = rest.split_first_chunk::<N>()?;
    let [high, low, _, _] = *rest.get(N..)?.first_chunk()?;
    Some(SocketAddr::new(IpAddr::from(*ip).to_canonical(), u16::from_be_bytes([high, low])))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(bytes: &[u8]) -> Result<Option<SocketAddr>, HeaderError> {
        let (start, rest) = bytes.split_first_chunk().unwrap();
        let start = Start::parse(start)?;
        start.source(&rest[..start.rest_bytes()])
    }

    #[test]
    fn a_header_has_the_layout_of_the_specification_and_damage_is_noticed() {
        let bytes = header("1.2.3.4:258".parse().unwrap(), "5.6.7.8:9".parse().unwrap());
        assert_eq!(bytes[12..], [0x21, 0x11, 0, 12, 1, 2, 3, 4, 5, 6, 7, 8, 1, 2, 0, 9]);
        let changed = |at: usize, byte| {
            let mut bytes = bytes.clone();
            bytes[at] = byte;
            read(&bytes)
        };
        assert_eq!(changed(12, LOCAL), Ok(None));
        assert_eq!(changed(13, 0), Ok(None));
        for (at, byte) in [(3, 0), (12, 0x11), (12, 0x22), (13, TCP_V6), (14, 0x11), (15, 11)] {
            assert!(changed(at, byte).is_err(), "{at}");
        }
    }

    proptest! {
        #[test]
        fn the_source_is_read_as_it_was_written(from: (IpAddr, u16), to: (IpAddr, u16)) {
            let source = SocketAddr::new(from.0.to_canonical(), from.1);
            prop_assert_eq!(read(&header(from.into(), to.into())), Ok(Some(source)));
        }
    }
}
