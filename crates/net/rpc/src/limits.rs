//! The limits that both ends of a connection agree on, each with its reason.

use std::time::Duration;

use thalweg_types::BATCH_BYTES_MAX;

/// Bytes a sender may have on its way in one stream before the receiver has taken them. With the usual 64 KiB, a stream of large
/// messages stops for every window update and costs twice the processor time. A server grants this much only to a fast sender.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 4 * 1024 * 1024;

/// The window with which HTTP/2 begins every stream and connection.
pub(crate) const FIRST_WINDOW_BYTES: u32 = 65_535;

/// The largest window. A receiver that grants it has turned flow control off (RFC 9113, 5.2.2).
pub(crate) const ENDLESS_WINDOW_BYTES: u32 = i32::MAX as u32;

/// Largest HTTP/2 frame. At 16 KiB, the protocol's default, the per-frame work dominates bulk streams.
pub(crate) const FRAME_BYTES_MAX: u32 = 256 * 1024;

/// Largest list of request headers: a few authentication tokens, not a bomb.
pub const HEADER_LIST_BYTES_MAX: u32 = 16 * 1024;

/// Up to this size a server still reads a list, so that it can refuse the call with the cause. HTTP/2 itself can only answer 431.
pub(crate) const HEADER_LIST_READ_BYTES_MAX: u32 = 64 * 1024;

/// Calls that one connection may have open at a time, streams included. A client's library queues further ones, so a burst is not refused,
/// and cannot take all places of the server. A client with more waiting calls needs more connections.
pub const STREAMS_PER_CONNECTION_MAX: u32 = 1024;

/// Calls that a client may open and cancel before the server has looked at them; beyond that the connection is closed (CVE-2023-44487). A
/// server that wakes from a pause finds every call that timed out meanwhile, so this allows a full connection several times over.
pub(crate) const PENDING_RESETS_MAX: usize = 4 * STREAMS_PER_CONNECTION_MAX as usize;

/// Such calls in a row, and in each second from then on. A client that cancels calls which the server has seen is not limited.
pub(crate) const UNSEEN_RESETS_MAX: u32 = 8 * STREAMS_PER_CONNECTION_MAX;
pub(crate) const UNSEEN_RESETS_PER_SECOND: u32 = 256;

/// Resets that the server may owe to a client's mistakes in the whole life of a connection (CVE-2025-8671).
pub(crate) const PROVOKED_RESETS_MAX: usize = 16 * STREAMS_PER_CONNECTION_MAX as usize;

/// For this long, frames that have crossed the end of their stream count as no mistake. A live connection delivers them sooner.
pub(crate) const ENDED_STREAM_REMEMBERED: Duration = Duration::from_secs(60);

/// How often a silent connection is asked whether the other end still lives, and how long the answer may take. A frozen peer is
/// noticed within 15 seconds.
pub(crate) const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
pub(crate) const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long opening a connection may take.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Bytes in flight in one direction of an in-memory connection.
pub(crate) const MEMORY_PIPE_BYTES: usize = 1024 * 1024;

/// Largest request message a server decodes: the largest batch and what goes with it.
pub const REQUEST_BYTES_MAX: usize = BATCH_BYTES_MAX + 1024 * 1024;

/// Largest message a client of ours decodes: an answer at its limit (32 MiB) whose last batch or record went over it.
pub const MESSAGE_BYTES_MAX: usize = 2 * REQUEST_BYTES_MAX;

/// Beside a server's `request_bytes_max`, these parts of it are for [`Requests`](crate::Requests), for decompressing those, and for bytes
/// that no service has read yet.
pub(crate) const STREAM_PARTS: usize = 2;
pub(crate) const INFLATED_PARTS: usize = 8;
pub(crate) const UNREAD_PARTS: usize = 4;

/// All budgets for requests together, of a server with this `request_bytes_max`.
pub fn request_memory_bytes(bytes_max: usize) -> usize {
    [1, STREAM_PARTS, INFLATED_PARTS, UNREAD_PARTS].iter().map(|parts| bytes_max / parts).sum()
}
