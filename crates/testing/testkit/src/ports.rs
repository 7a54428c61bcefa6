//! Ports that stay with their test while other tests open thousands of sockets.

use std::net::Ipv4Addr;

use tokio::net::TcpSocket;

/// Binds without listening. A server can still listen there, but no other socket gets the port while it starts or is down.
pub fn reserve_port() -> TcpSocket {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("an option of every socket");
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).expect("a port");
    socket
}
