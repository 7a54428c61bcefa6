//! Moves bytes from socket to socket.
//!
//! Small messages are copied, with one read and one write. Large ones do not pass through this process: the kernel moves them by way of a
//! pipe, which is borrowed for each piece. That takes a third system call, because only a failed `splice` shows that a socket is empty.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Poll, ready};
use std::time::Duration;

use futures_util::future::{Either, select};
use parking_lot::Mutex;
use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};
use tokio::io::{AsyncRead as _, AsyncWriteExt as _, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

/// The most bytes that are copied at once. After a piece of this size, the next one goes through a pipe.
const COPY_BYTES: usize = 16 << 10;

/// An unwanted connection is closed after a pause of this length, when probably no short call is under way. A busy one may never have one.
const PAUSE: Duration = Duration::from_millis(100);
const PAUSE_WAIT_MAX: Duration = Duration::from_secs(2);

/// The bytes requested in one transfer. How many a pipe takes depends on their layout in the socket's buffer.
const PIECE_BYTES: usize = 1 << 20;

/// Pipes that wait for use. More are made when more pieces are under way, and closed again.
const SPARE_PIPES_MAX: usize = 64;

/// An ordinary pipe may take only 64 KiB, and each piece costs two system calls and may wake the receiver. Only a few pipes are enlarged,
/// because Linux gives tiny ones to a user whose pipes exceed 64 MiB in all.
const LARGE_PIPE_BYTES: usize = 512 << 10;
const LARGE_PIPES_MAX: usize = 8;

/// A pool of pipes for connections that have data to move. Idle connections need none.
#[derive(Debug)]
pub(super) struct Pipes {
    /// The large ones come first.
    spare: Mutex<VecDeque<Pipe>>,
    large: Arc<Semaphore>,
}

/// A pipe, which is empty except while a transfer uses it.
#[derive(Debug)]
struct Pipe {
    inlet: OwnedFd,
    outlet: OwnedFd,
    large: Option<OwnedSemaphorePermit>,
}

impl Default for Pipes {
    fn default() -> Self {
        Self { spare: Mutex::default(), large: Arc::new(Semaphore::new(LARGE_PIPES_MAX)) }
    }
}

impl Pipes {
    fn take(&self) -> io::Result<Pipe> {
        let spare = self.spare.lock().pop_front();
        let mut pipe = spare.map_or_else(Pipe::new, Ok)?;
        if pipe.large.is_none()
            && let Ok(permit) = Arc::clone(&self.large).try_acquire_owned()
        {
            // If the system refuses, the pipe works at its old size.
            let _ = fcntl_setpipe_size(&pipe.inlet, LARGE_PIPE_BYTES);
            pipe.large = Some(permit);
        }
        Ok(pipe)
    }

    fn give_back(&self, empty: Pipe) {
        let mut spare = self.spare.lock();
        if empty.large.is_some() {
            spare.push_front(empty);
        } else {
            spare.push_back(empty);
        }
        spare.truncate(SPARE_PIPES_MAX);
    }
}

impl Pipe {
    fn new() -> io::Result<Self> {
        let (outlet, inlet) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        Ok(Self { inlet, outlet, large: None })
    }
}

/// Copies in both directions until both have ended or one has failed. After one has ended, the other is
/// closed once it is idle for `silence_time_max`, because many peers never close a half-closed connection.
///
/// Once the connection is `unwanted`, only the direction to the gateway is closed. The gateway can still answer the requests that it has.
pub(super) async fn carry_both(
    client: &mut TcpStream,
    gateway: &mut TcpStream,
    pipes: &Pipes,
    silence_time_max: Duration,
    unwanted: impl Future<Output = ()>,
) -> io::Result<()> {
    let carried_bytes = &AtomicU64::new(0);
    let ((from_client, to_client), (from_gateway, to_gateway)) = (client.split(), gateway.split());
    let mut there = Direction { from: from_client, to: to_gateway, pipes, carried_bytes };
    let mut back = Direction { from: from_gateway, to: to_client, pipes, carried_bytes };
    let closing = async {
        unwanted.await;
        let _ = timeout(PAUSE_WAIT_MAX, silence(carried_bytes, PAUSE)).await;
    };
    let (there, back) = (pin!(there.carry_until(closing)), pin!(back.carry()));
    let (first, rest) = match select(there, back).await {
        Either::Left((first, rest)) => (first, Either::Left(rest)),
        Either::Right((first, rest)) => (first, Either::Right(rest)),
    };
    first?;
    tokio::select! {
        ended = rest => ended,
        () = silence(carried_bytes, silence_time_max) => Ok(()),
    }
}

/// Returns when no byte has been carried for `time`.
async fn silence(carried_bytes: &AtomicU64, time: Duration) {
    loop {
        let before = carried_bytes.load(Ordering::Relaxed);
        sleep(time).await;
        if carried_bytes.load(Ordering::Relaxed) == before {
            return;
        }
    }
}

struct Direction<'a> {
    from: ReadHalf<'a>,
    to: WriteHalf<'a>,
    pipes: &'a Pipes,
    /// The bytes of both directions.
    carried_bytes: &'a AtomicU64,
}

impl Direction<'_> {
    /// Carries until `from` ends, and then shuts down the writing side of `to`.
    async fn carry(&mut self) -> io::Result<()> {
        let mut bytes = self.copy_piece().await?;
        while bytes > 0 {
            let is_small = bytes < COPY_BYTES;
            bytes = if is_small { self.copy_piece().await? } else { self.splice_piece().await? };
        }
        // This fails only if the peer is already gone.
        let _ = self.to.shutdown().await;
        Ok(())
    }

    /// Bytes that arrive after `closing` are read and dropped. Unread ones would reset the connection, and the last responses could be lost.
    async fn carry_until(&mut self, closing: impl Future<Output = ()>) -> io::Result<()> {
        tokio::select! {
            biased;
            () = closing => {}
            ended = self.carry() => return ended,
        }
        let _ = self.to.shutdown().await;
        tokio::io::copy(&mut self.from, &mut tokio::io::sink()).await.map(drop)
    }

    /// Returns the size of the piece, or 0 at the end. The buffer is on the stack, so an idle connection has none.
    async fn copy_piece(&mut self) -> io::Result<usize> {
        let copied = poll_fn(|context| {
            let mut space = [MaybeUninit::uninit(); COPY_BYTES];
            let mut buffer = ReadBuf::uninit(&mut space);
            // Unlike `try_read`, this concludes from a short read that the socket is empty.
            ready!(Pin::new(&mut self.from).poll_read(context, &mut buffer))?;
            let piece = buffer.filled();
            // A failure repeats itself when the rest is written.
            let written = self.to.try_write(piece).unwrap_or(0);
            Poll::Ready(io::Result::Ok((piece.len(), piece[written..].to_vec())))
        });
        let (bytes, rest) = copied.await?;
        self.to.write_all(&rest).await?;
        self.carried_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        Ok(bytes)
    }

    /// Returns the size of the piece, or 0 at the end.
    async fn splice_piece(&self) -> io::Result<usize> {
        let (from, to): (&TcpStream, &TcpStream) = (self.from.as_ref(), self.to.as_ref());
        let taken = from.async_io(Interest::READABLE, || {
            let pipe = self.pipes.take()?;
            match splice(from, None, &pipe.inlet, None, PIECE_BYTES, flags()) {
                Ok(bytes) => Ok((bytes, pipe)),
                Err(errno) => {
                    self.pipes.give_back(pipe);
                    Err(errno.into())
                }
            }
        });
        let (bytes, pipe) = taken.await?;
        let mut left = bytes;
        while left > 0 {
            let given = || Ok(splice(&pipe.outlet, None, to, None, left, flags())?);
            let given_bytes = to.async_io(Interest::WRITABLE, given).await?;
            left -= given_bytes;
            self.carried_bytes.fetch_add(given_bytes as u64, Ordering::Relaxed);
        }
        self.pipes.give_back(pipe);
        Ok(bytes)
    }
}

fn flags() -> SpliceFlags {
    SpliceFlags::MOVE | SpliceFlags::NONBLOCK
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use rustix::net::sockopt::set_socket_send_buffer_size;
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;
    use tokio::sync::Notify;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(60);

    /// The client's socket, the edge's two, and the gateway's.
    async fn sockets() -> [TcpStream; 4] {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
        let pair = async || {
            let near = TcpStream::connect(listener.local_addr().expect("an address"));
            let (near, far) = tokio::join!(near, listener.accept());
            (near.expect("connected"), far.expect("accepted").0)
        };
        let ((client, front), (back, gateway)) = (pair().await, pair().await);
        [client, front, back, gateway]
    }

    #[tokio::test]
    async fn a_connection_that_the_gateway_has_closed_ends_though_the_client_never_does() {
        let [_client, mut front, mut back, gateway] = sockets().await;
        drop(gateway);
        let (pipes, silence_time_max) = (Pipes::default(), Duration::from_millis(10));
        let carried = carry_both(&mut front, &mut back, &pipes, silence_time_max, pending());
        timeout(PATIENCE, carried).await.expect("it ends by itself").expect("nothing has failed");
    }

    #[test]
    fn a_few_pipes_are_large_and_those_are_used_first() {
        let pipes = Pipes::default();
        let is_large =
            |pipe: &Pipe| rustix::pipe::fcntl_getpipe_size(&pipe.inlet) == Ok(LARGE_PIPE_BYTES);
        let taken: Vec<_> = (0..2 * LARGE_PIPES_MAX).map(|_| pipes.take().unwrap()).collect();
        assert_eq!(taken.iter().filter(|pipe| is_large(pipe)).count(), LARGE_PIPES_MAX);
        taken.into_iter().for_each(|pipe| pipes.give_back(pipe));
        // A failed transfer drops its pipe, and another is enlarged in its place.
        assert!((0..3 * LARGE_PIPES_MAX).all(|_| is_large(&pipes.take().unwrap())));
    }

    #[tokio::test]
    async fn only_large_messages_go_through_a_pipe() {
        let [mut client, mut front, mut back, mut gateway] = sockets().await;
        let pipes = Pipes::default();
        let talk = async {
            let mut pipes_made = Vec::new();
            for bytes in [200, 200, 1 << 20, 200, 200] {
                let (sent, mut received) = (vec![7; bytes], vec![0; bytes]);
                tokio::try_join!(client.write_all(&sent), gateway.read_exact(&mut received))
                    .unwrap();
                pipes_made.push(std::mem::take(&mut *pipes.spare.lock()).len());
            }
            pipes_made
        };
        tokio::select! {
            ended = carry_both(&mut front, &mut back, &pipes, PATIENCE, pending()) => panic!("{ended:?}"),
            made = talk => assert!(matches!(made[..], [0, 0, 1, _, 0]), "{made:?}"),
        }
    }

    #[tokio::test]
    async fn small_messages_take_one_read_each_and_wait_for_a_full_socket() {
        let [mut client, mut front, mut back, mut gateway] = sockets().await;
        set_socket_send_buffer_size(&back, 64 << 10).unwrap();
        client.set_nodelay(true).unwrap();
        let (pipes, carried_bytes) = (&Pipes::default(), &AtomicU64::new(0));
        let mut there =
            Direction { from: front.split().0, to: back.split().1, pipes, carried_bytes };
        let sent: Vec<u8> = (0..1_000_000_u32).map(|n| (n % 251) as u8).collect();
        let writing = async {
            let mut further_reads = 0;
            for message in sent.chunks(10_000) {
                client.write_all(message).await.unwrap();
                assert_eq!(there.copy_piece().await.unwrap(), message.len());
                let from: &TcpStream = there.from.as_ref();
                further_reads += from.try_io(Interest::READABLE, || Ok(1)).unwrap_or(0);
            }
            further_reads
        };
        let mut received = vec![0; sent.len()];
        let reading = async {
            silence(carried_bytes, PAUSE).await;
            timeout(PATIENCE, gateway.read_exact(&mut received)).await.unwrap().unwrap();
        };
        assert_eq!(tokio::join!(writing, reading).0, 0);
        assert!(received == sent);
    }

    #[tokio::test]
    async fn an_unwanted_connection_still_gets_its_responses() {
        let [mut client, mut front, mut back, mut gateway] = sockets().await;
        let (pipes, unwanted) = (Pipes::default(), Notify::new());
        let talk = async {
            client.write_u8(1).await?;
            assert_eq!(gateway.read_u8().await?, 1);
            unwanted.notify_one();
            assert_eq!(gateway.read(&mut [0]).await?, 0);
            client.write_u8(2).await?;
            gateway.write_all(b"response").await?;
            drop(gateway);
            let mut received = Vec::new();
            client.read_to_end(&mut received).await?;
            assert_eq!(received, b"response");
            client.shutdown().await
        };
        let carried = carry_both(&mut front, &mut back, &pipes, PATIENCE, unwanted.notified());
        tokio::try_join!(carried, talk).unwrap();
    }
}
