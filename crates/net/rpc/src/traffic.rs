//! Counts the bytes between nodes, by purpose and by the peer's rack.
//!
//! The node that opens a connection counts both directions, because it knows the peer's rack from the metadata. So each byte is counted
//! once. A connection holds its counters, and a read or write costs one addition.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, ReadBuf};

use crate::watched::Watcher;

/// Bounds the label values of the metrics.
const RACKS_MAX: usize = 64;

/// Stands for the racks beyond [`RACKS_MAX`]. No rack can have this name.
const OTHER_RACKS: &str = "(other)";

/// What a connection carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    Produce,
    Fetch,
    Replication,
}

/// The counters of one node. All clones share them.
#[derive(Debug, Clone, Default)]
pub struct Traffic(Arc<Mutex<BTreeMap<String, Meters>>>);

type Meters = BTreeMap<Purpose, Arc<Meter>>;

/// The bytes that were exchanged with one rack for one purpose, without the overhead of TLS and TCP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RackTraffic {
    /// Empty for peers without a rack.
    pub peer_rack: String,
    pub purpose: Purpose,
    pub sent_bytes: u64,
    pub received_bytes: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Meter {
    sent: AtomicU64,
    received: AtomicU64,
}

impl Purpose {
    pub fn name(self) -> &'static str {
        match self {
            Self::Produce => "produce",
            Self::Fetch => "fetch",
            Self::Replication => "replication",
        }
    }
}

impl Traffic {
    /// The node's own rack always has its own counters, however many others come first.
    pub fn new(own_rack: &str) -> Self {
        Self(Arc::new(Mutex::new([(own_rack.to_owned(), Meters::new())].into())))
    }

    /// The totals since the start, in order of rack and purpose.
    pub fn totals(&self) -> Vec<RackTraffic> {
        let mut totals = Vec::new();
        for (rack, meters) in self.0.lock().iter() {
            totals.extend(meters.iter().map(|(purpose, meter)| RackTraffic {
                peer_rack: rack.clone(),
                purpose: *purpose,
                sent_bytes: meter.sent.load(Ordering::Relaxed),
                received_bytes: meter.received.load(Ordering::Relaxed),
            }));
        }
        totals
    }

    pub(crate) fn meter(&self, purpose: Purpose, peer_rack: &str) -> Arc<Meter> {
        let mut racks = self.0.lock();
        let has_room = racks.len() < RACKS_MAX || racks.contains_key(peer_rack);
        let rack = if has_room { peer_rack } else { OTHER_RACKS };
        Arc::clone(racks.entry(rack.to_owned()).or_default().entry(purpose).or_default())
    }
}

impl Watcher for Arc<Meter> {
    fn poll_read(
        &mut self,
        io: Pin<&mut impl AsyncRead>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(io.poll_read(context, buffer))?;
        self.received.fetch_add((buffer.filled().len() - before) as u64, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }

    fn note_written(&self, bytes: usize) {
        self.sent.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;
    use crate::watched::Watched;

    #[tokio::test]
    async fn only_the_bytes_that_a_connection_has_taken_or_given_are_counted() {
        let traffic = Traffic::new("a");
        let (io, mut peer) = tokio::io::duplex(10);
        let mut metered = Watched { io, watcher: traffic.meter(Purpose::Fetch, "b") };
        metered.write_all(b"four").await.unwrap();
        assert_eq!(metered.write_vectored(&[IoSlice::new(&[0; 99])]).await.unwrap(), 6);
        let mut received = [0; 25];
        tokio::try_join!(peer.write_all(&[1; 25]), metered.read_exact(&mut received)).unwrap();
        let (peer_rack, purpose) = ("b".to_owned(), Purpose::Fetch);
        let expected = RackTraffic { peer_rack, purpose, sent_bytes: 10, received_bytes: 25 };
        assert_eq!(traffic.totals(), [expected]);
    }

    #[test]
    fn racks_beyond_the_limit_share_their_counters_but_never_the_own_rack() {
        let traffic = Traffic::new("999");
        for rack in 0..1000 {
            traffic.meter(Purpose::Produce, &rack.to_string());
        }
        let racks: Vec<_> = traffic.totals().into_iter().map(|it| it.peer_rack).collect();
        assert_eq!(racks.len(), RACKS_MAX + 1);
        assert_eq!([racks[0].as_str(), racks[RACKS_MAX].as_str()], [OTHER_RACKS, "999"]);
    }
}
