//! What the task of a served connection, its socket and its calls know of each other. The figures are counts and hints.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize};

use tokio::sync::Semaphore;

use crate::limits::{ENDLESS_WINDOW_BYTES, FIRST_WINDOW_BYTES};

/// The HTTP/2 library takes about 256 bytes for each unread frame. After so many, the frames of each stream are joined.
const UNJOINED_FRAMES_MAX: usize = 2_048;

#[derive(Debug)]
pub(crate) struct Link {
    /// Bytes that the socket has read. Like the two counts below, it wraps around.
    pub(crate) read_bytes: AtomicUsize,
    /// Bytes of requests that services have taken.
    pub(crate) taken_bytes: AtomicUsize,
    /// Bytes of responses that have gone to the socket.
    pub(crate) written_bytes: AtomicUsize,
    /// One permit for each byte of responses that may be sent before the client has answered the next ping.
    pub(crate) credit: Semaphore,
    /// Bytes of responses that have reached the client in a second.
    pub(crate) delivery_rate: AtomicUsize,
    unjoined_frames: AtomicUsize,
    peer_window_bytes: AtomicU32,
    pub(crate) peer_is_haproxy: AtomicBool,
}

impl Default for Link {
    fn default() -> Self {
        Self {
            read_bytes: AtomicUsize::default(),
            taken_bytes: AtomicUsize::default(),
            written_bytes: AtomicUsize::default(),
            credit: Semaphore::new(0),
            delivery_rate: AtomicUsize::default(),
            unjoined_frames: AtomicUsize::default(),
            peer_window_bytes: AtomicU32::new(FIRST_WINDOW_BYTES),
            peer_is_haproxy: AtomicBool::default(),
        }
    }
}

impl Link {
    pub(crate) fn note_read(&self, bytes: usize, data_frames: usize) {
        self.read_bytes.fetch_add(bytes, Relaxed);
        self.unjoined_frames.fetch_add(data_frames, Relaxed);
    }

    pub(crate) fn has_many_frames(&self) -> bool {
        self.unjoined_frames.load(Relaxed) >= UNJOINED_FRAMES_MAX
    }

    pub(crate) fn note_joined(&self) {
        self.unjoined_frames.store(0, Relaxed);
    }

    pub(crate) fn set_peer_window(&self, bytes: u32) {
        self.peer_window_bytes.store(bytes, Relaxed);
    }

    /// What the client lets each stream send before its program has read anything.
    pub(crate) fn peer_window_bytes(&self) -> usize {
        self.peer_window_bytes.load(Relaxed) as usize
    }

    /// Such a peer, nginx for one, can slow a stream down only by not reading its socket.
    pub(crate) fn peer_lacks_flow_control(&self) -> bool {
        self.peer_window_bytes.load(Relaxed) == ENDLESS_WINDOW_BYTES
    }
}
