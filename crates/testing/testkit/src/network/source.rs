//! Which process a connection comes from, as the system knows it.
//!
//! The kernel tells a socket's inode (`man sock_diag`), and `/proc/<pid>/fd` has the inodes that a process holds.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;

use rustix::net::{self, AddressFamily, SocketFlags, SocketType, netlink};

use super::Party;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const AF_INET: u8 = 2;
const IPPROTO_TCP: u8 = 6;
const ALL_STATES: [u8; 4] = [0xff; 4];
const ANY_INTERFACE: [u8; 4] = [0; 4];
const NO_COOKIE: [u8; 8] = [0xff; 8];

// The places in a response, which is a netlink header and an `inet_diag_msg`.
const KIND: Range<usize> = 4..6;
const REMOTE_PORT: Range<usize> = 22..24;
const INODE: Range<usize> = 84..88;

/// The party whose process holds the socket at `local` that is connected to `remote`.
pub(super) fn owner(
    local: SocketAddr,
    remote: SocketAddr,
    processes: &BTreeMap<Party, u32>,
) -> Option<Party> {
    let inode = inode_of(local, remote)?;
    let wanted = format!("socket:[{inode}]");
    let holds = |process: u32| {
        let Ok(files) = std::fs::read_dir(format!("/proc/{process}/fd")) else { return false };
        files.flatten().any(|file| {
            std::fs::read_link(file.path()).is_ok_and(|link| link.as_path() == Path::new(&wanted))
        })
    };
    processes.iter().find(|(_, process)| holds(**process)).map(|(party, _)| *party)
}

/// `None` if the socket is closed already. Reading `/proc/net/tcp` instead would walk the kernel's whole table for each connection.
fn inode_of(local: SocketAddr, remote: SocketAddr) -> Option<u32> {
    let (SocketAddr::V4(local), SocketAddr::V4(remote)) = (local, remote) else { return None };
    // A netlink header and an `inet_diag_req_v2`. The addresses have room for IPv6.
    let request = [
        &72_u32.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &[0; 8],
        &[AF_INET, IPPROTO_TCP, 0, 0],
        &ALL_STATES,
        &local.port().to_be_bytes(),
        &remote.port().to_be_bytes(),
        &local.ip().octets(),
        &[0; 12],
        &remote.ip().octets(),
        &[0; 12],
        &ANY_INTERFACE,
        &NO_COOKIE,
    ];
    let mut response = [0; 512];
    let (family, kind) = (AddressFamily::NETLINK, SocketType::DGRAM);
    net::socket_with(family, kind, SocketFlags::CLOEXEC, Some(netlink::SOCK_DIAG))
        .map(File::from)
        .map_err(io::Error::from)
        .and_then(|mut kernel| {
            kernel.write_all(&request.concat())?;
            kernel.read(&mut response)
        })
        .expect("the kernel answers questions about sockets");
    // Without such a connection, the kernel sends an error, or a listener with the local port.
    let is_found = response[KIND] == SOCK_DIAG_BY_FAMILY.to_ne_bytes()
        && response[REMOTE_PORT] == remote.port().to_be_bytes();
    response[INODE].first_chunk().copied().filter(|_| is_found).map(u32::from_ne_bytes)
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn this_very_process_is_found_by_its_connection_and_another_is_not() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let remote = listener.local_addr().unwrap();
        let stream = TcpStream::connect(remote).unwrap();
        let local = stream.local_addr().unwrap();
        let own = BTreeMap::from([
            (Party::Controller(1), u32::MAX),
            (Party::Broker(1), std::process::id()),
        ]);

        assert_eq!(owner(local, remote, &own), Some(Party::Broker(1)));

        let others = BTreeMap::from([(Party::Controller(1), u32::MAX)]);
        assert_eq!(owner(local, remote, &others), None);
        assert_eq!(owner(remote, remote, &own), None);
    }
}
