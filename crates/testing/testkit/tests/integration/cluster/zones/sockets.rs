//! The kernel's count of the bytes on TCP connections, from `ss`.

use std::collections::BTreeMap;

use thalweg_testkit::{finish, ss};

use super::Crossed;

/// By the socket's own address and its peer's.
pub(super) type Sockets = BTreeMap<(String, String), Socket>;

pub(super) struct Socket {
    zone: usize,
    received_bytes: f64,
}

/// The open sockets of the processes in `zones`, which has the zone of each process id.
pub(super) fn list(zones: &BTreeMap<u32, usize>) -> Sockets {
    let mut ss = ss("sockets").expect("it was found before");
    let listed = finish(ss.args(["-tinpHO", "state", "established"]), b"").expect_success();
    let socket = |line: &str| {
        let number_after = |name: &str| -> Option<u32> {
            line.split_once(name)?.1.split([' ', ',']).next()?.parse().ok()
        };
        let zone = *zones.get(&number_after("pid=")?)?;
        let received_bytes = number_after("bytes_received:").unwrap_or(0).into();
        // Python's gRPC reaches IPv4 addresses through IPv6 sockets.
        let plain = |address: &str| address.replace("[::ffff:", "").replace(']', "");
        let mut addresses = line.split_whitespace().skip(2).map(plain);
        Some(((addresses.next()?, addresses.next()?), Socket { zone, received_bytes }))
    };
    listed.lines().filter_map(socket).collect()
}

/// The bytes that have gone from one zone to another between two lists.
pub(super) fn crossed(before: &Sockets, after: &Sockets) -> Crossed {
    let mut crossed = Crossed::default();
    for (ends, socket) in after {
        let peer = after.get(&(ends.1.clone(), ends.0.clone()));
        if let Some(peer) = peer.filter(|peer| peer.zone != socket.zone) {
            let earlier = before.get(ends).map_or(0.0, |it| it.received_bytes);
            crossed[peer.zone][socket.zone] += socket.received_bytes - earlier;
        }
    }
    crossed
}
