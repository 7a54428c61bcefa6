//! Accepts connections and deals them to the event loops. Nothing that can go wrong with one connection, or with the number of open
//! files, ends the loop.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{Stream, StreamExt as _};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::counters::Counters;
use super::places::{ConnectionPermit, Places};
use super::wire::{ByteStream, UnregisteredWire, Wire};
use super::{Accepted, Entrance};

/// What the kernel takes of a connection's answers beyond those that are on the wire.
#[cfg(target_os = "linux")]
const KERNEL_UNSENT_BYTES_MAX: u32 = 512 * 1024;

/// First and longest pause after a failed accept. Without one, a process out of file descriptors would spin.
const BACK_OFF_MIN: Duration = Duration::from_millis(5);
const BACK_OFF_MAX: Duration = Duration::from_secs(1);

pub(super) struct Acceptor {
    queues: Vec<mpsc::Sender<Accepted>>,
    counters: Arc<Counters>,
    places: Places,
    accepted_count: AtomicU64,
}

impl Acceptor {
    pub(super) fn new(
        queues: Vec<mpsc::Sender<Accepted>>,
        counters: Arc<Counters>,
        places: Places,
    ) -> Self {
        Self { queues, counters, places, accepted_count: AtomicU64::new(0) }
    }

    /// Runs until it is dropped.
    pub(super) async fn accept_sockets(self, sockets: Vec<(Arc<Entrance>, std::net::TcpListener)>) {
        let mut loops = Vec::with_capacity(sockets.len());
        for (entrance, socket) in sockets {
            loops.push(self.accept_at(entrance, socket));
        }
        join_all(loops).await;
    }

    async fn accept_at(&self, entrance: Arc<Entrance>, listener: std::net::TcpListener) {
        let listener = match TcpListener::from_std(listener) {
            Ok(listener) => listener,
            Err(error) => {
                tracing::error!(%error, "cannot register the Kafka listener's socket for polling");
                return;
            }
        };
        let mut back_off = BACK_OFF_MIN;
        loop {
            let (socket, peer) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) if is_of_one_connection(&error) => continue,
                Err(error) => {
                    self.counters.accept_errors.fetch_add(1, Ordering::Relaxed);
                    tracing::warn!(%error, ?back_off, "cannot accept Kafka connections");
                    tokio::time::sleep(back_off).await;
                    back_off = (back_off * 2).min(BACK_OFF_MAX);
                    continue;
                }
            };
            back_off = BACK_OFF_MIN;
            // A proxy's connection counts for its client, whose address comes later.
            let place = if entrance.policy.as_ref().is_some_and(|policy| policy.is_proxy(peer)) {
                self.places.take_unassigned(&self.counters)
            } else {
                self.places.take(peer.ip(), &self.counters)
            };
            let Some(place) = place else { continue };
            // Best effort. Without this limit, the kernel keeps megabytes for every slow reader, at this process's expense.
            #[cfg(target_os = "linux")]
            let _ = socket2::SockRef::from(&socket).set_tcp_notsent_lowat(KERNEL_UNSENT_BYTES_MAX);
            // Answers are small and awaited; waiting to fill a packet would delay them.
            let prepared = socket.set_nodelay(true).and_then(|()| socket.into_std());
            let Ok(socket) = prepared else {
                continue;
            };
            self.hand_over(&entrance, Wire::Plain(socket), peer, place).await;
        }
    }

    /// Runs until it is dropped or `incoming` ends.
    pub(super) async fn accept_streams<S: ByteStream>(
        self,
        entrance: Arc<Entrance>,
        incoming: impl Stream<Item = (S, SocketAddr)>,
    ) {
        let mut incoming = pin!(incoming);
        while let Some((stream, peer)) = incoming.next().await {
            if let Some(place) = self.places.take(peer.ip(), &self.counters) {
                self.hand_over(&entrance, Wire::Stream(Box::pin(stream)), peer, place).await;
            }
        }
    }

    async fn hand_over(
        &self,
        entrance: &Arc<Entrance>,
        wire: UnregisteredWire,
        peer: SocketAddr,
        place: ConnectionPermit,
    ) {
        let earlier = self.accepted_count.fetch_add(1, Ordering::Relaxed);
        let turn = usize::try_from(earlier).unwrap_or_default() % self.queues.len().max(1);
        let entrance = Arc::clone(entrance);
        if let Some(queue) = self.queues.get(turn) {
            // A closed queue means that the listener is stopping.
            let _ = queue.send(Accepted { entrance, wire, peer, number: earlier + 1, place }).await;
        }
    }
}

/// Errors that the connection brought with it; the next one may be accepted at once.
fn is_of_one_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::Interrupted
    )
}
