//! The socket on a paused clock, in front of a peer that the test plays.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Wake, Waker};
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::advance;

use super::outbox::{BUSY_TIME, BYTES_MAX, COPIED_BYTES_MAX};
use super::*;
use crate::limits::{UNSEEN_RESETS_MAX, UNSEEN_RESETS_PER_SECOND};
use crate::server::tests::{PREFACE, cancel, open};

#[derive(Default)]
struct Peer {
    /// What each read gets.
    reads: VecDeque<Vec<u8>>,
    writes: Vec<Vec<u8>>,
    /// The bytes that it still takes. `None`: any number.
    room_bytes: Option<usize>,
}

impl AsyncRead for Peer {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Some(bytes) = self.reads.pop_front() else { return Poll::Pending };
        buffer.put_slice(&bytes);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Peer {
    fn poll_write(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let count = bytes.len().min(self.room_bytes.unwrap_or(usize::MAX));
        if count == 0 {
            return Poll::Pending;
        }
        self.room_bytes = self.room_bytes.map(|room| room - count);
        self.writes.push(bytes[..count].to_vec());
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[derive(Default)]
struct Wakes(AtomicUsize);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// One turn as the HTTP/2 library takes it. Returns whether the task has asked for another.
fn turn(socket: &mut Socket<Peer>, frames: &[&[u8]]) -> bool {
    let wakes = Arc::new(Wakes::default());
    let waker = Waker::from(Arc::clone(&wakes));
    let context = &mut Context::from_waker(&waker);
    let mut socket = Pin::new(socket);
    assert!(socket.as_mut().poll_read(context, &mut ReadBuf::new(&mut [0])).is_pending());
    for frame in frames {
        let written = socket.as_mut().poll_write(context, frame).map(Result::unwrap);
        assert_eq!(written, Poll::Ready(frame.len()));
        let _ = socket.as_mut().poll_flush(context);
    }
    let _ = socket.poll_flush(context);
    wakes.0.load(Ordering::Relaxed) > 0
}

fn sizes(socket: &Socket<Peer>) -> Vec<usize> {
    socket.io.writes.iter().map(Vec::len).collect()
}

#[tokio::test(start_paused = true)]
async fn a_lone_response_goes_at_once_and_those_close_behind_share_a_write_in_the_next_turn() {
    let mut socket = Socket::new(Peer::default(), Arc::default(), true);
    for _ in 0..2 {
        advance(BUSY_TIME).await;
        assert!(!turn(&mut socket, &[b"a"]));
    }
    assert!(turn(&mut socket, &[b"b", b"c"]));
    assert!(!turn(&mut socket, &[b"d"]));
    assert_eq!(socket.io.writes, [&b"a"[..], b"a", b"bcd"]);
}

#[tokio::test(start_paused = true)]
async fn frames_share_writes_up_to_a_bound_and_a_large_one_is_not_copied() {
    let mut socket = Socket::new(Peer::default(), Arc::default(), true);
    let (frame, large) = (vec![1; BYTES_MAX / 16], vec![2; COPIED_BYTES_MAX + 1]);
    turn(&mut socket, &[&frame[..]; 20]);
    turn(&mut socket, &[]);
    turn(&mut socket, &[b"small", &large]);
    assert_eq!(sizes(&socket), [frame.len(), BYTES_MAX, 3 * frame.len(), 5, large.len()]);
}

#[tokio::test(start_paused = true)]
async fn a_full_socket_loses_nothing_and_does_not_make_the_task_spin() {
    let mut socket =
        Socket::new(Peer { room_bytes: Some(3), ..Peer::default() }, Arc::default(), true);
    assert!(turn(&mut socket, &[b"a", b"bcde"]));
    assert!(!turn(&mut socket, &[]) && !turn(&mut socket, &[b"f"]));
    assert!(socket.write(&[0; COPIED_BYTES_MAX + 1]).now_or_never().is_none());
    socket.io.room_bytes = None;
    socket.shutdown().await.unwrap();
    assert_eq!(socket.io.writes.concat(), b"abcdef");
}

/// Reads `pieces`, and returns how many of them the socket has accepted.
async fn read(socket: &mut Socket<Peer>, pieces: impl Iterator<Item = Vec<u8>>) -> usize {
    let mut count = 0;
    for piece in pieces {
        socket.io.reads.push_back(piece);
        if socket.read(&mut [0; 64]).await.is_err() {
            break;
        }
        count += 1;
    }
    count
}

#[tokio::test(start_paused = true)]
async fn only_calls_that_one_read_opens_and_cancels_count_and_time_forgives_them() {
    let mut socket = Socket::new(Peer::default(), Arc::default(), true);
    let mut streams = (1..).step_by(2);
    let limit = UNSEEN_RESETS_MAX as usize;
    // These come in pieces of five bytes, so that heads are cut at every place.
    let seen = streams.by_ref().take(2 * limit).flat_map(|it| [open(it), cancel(it)]).flatten();
    let seen: Vec<u8> = PREFACE.iter().copied().chain(seen).collect();
    let pieces = seen.chunks(5).map(<[u8]>::to_vec);
    assert_eq!(read(&mut socket, pieces.clone()).await, pieces.len());

    let mut unseen = streams.map(|stream| [open(stream), cancel(stream)].concat());
    assert_eq!(read(&mut socket, unseen.by_ref().take(limit)).await, limit);
    advance(Duration::from_secs(1)).await;
    assert_eq!(read(&mut socket, unseen.take(limit)).await, UNSEEN_RESETS_PER_SECOND as usize);
}
