//! Bytes from socket to socket, without passing through this process: the kernel moves them by way of a pipe, which is borrowed for each
//! piece.

use std::io;
use std::os::fd::OwnedFd;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::{Either, select};
use rustix::net::{Shutdown, shutdown};
use rustix::pipe::{PipeFlags, SpliceFlags, pipe_with, splice};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The bytes requested in one transfer. How many a pipe takes depends on their layout in the socket's buffer.
const PIECE_BYTES: usize = 1 << 20;

/// Pipes that wait for use. More are made when more pieces are under way, and closed again.
const SPARE_PIPES_MAX: usize = 64;

/// A pool of pipes for connections that have data to move. Idle connections need none.
#[derive(Debug, Default)]
pub(super) struct Pipes(Mutex<Vec<Pipe>>);

/// A pipe, which is empty except while a transfer uses it.
#[derive(Debug)]
struct Pipe {
    inlet: OwnedFd,
    outlet: OwnedFd,
}

impl Pipes {
    fn take(&self) -> io::Result<Pipe> {
        if let Some(spare) = self.0.lock().unwrap_or_else(PoisonError::into_inner).pop() {
            return Ok(spare);
        }
        let (outlet, inlet) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        Ok(Pipe { inlet, outlet })
    }

    fn give_back(&self, empty: Pipe) {
        let mut spare = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if spare.len() < SPARE_PIPES_MAX {
            spare.push(empty);
        }
    }
}

/// Copies in both directions until both have ended or one has failed. After one has ended, the other is
/// closed once it is idle for `silence_time_max`, because many peers never close a half-closed connection.
pub(super) async fn carry_both(
    one: &TcpStream,
    other: &TcpStream,
    pipes: &Pipes,
    silence_time_max: Duration,
) -> io::Result<()> {
    let carried_bytes = AtomicU64::new(0);
    let there = pin!(carry(one, other, pipes, &carried_bytes));
    let back = pin!(carry(other, one, pipes, &carried_bytes));
    let (first, mut rest) = match select(there, back).await {
        Either::Left((first, rest)) | Either::Right((first, rest)) => (first, rest),
    };
    first?;
    loop {
        let before = carried_bytes.load(Ordering::Relaxed);
        match timeout(silence_time_max, &mut rest).await {
            Ok(ended) => return ended,
            Err(_) if carried_bytes.load(Ordering::Relaxed) == before => return Ok(()),
            Err(_) => {}
        }
    }
}

/// Copies until `from` ends, and then shuts down the writing side of `to`.
async fn carry(
    from: &TcpStream,
    to: &TcpStream,
    pipes: &Pipes,
    carried_bytes: &AtomicU64,
) -> io::Result<()> {
    loop {
        let taken = from.async_io(Interest::READABLE, || {
            let pipe = pipes.take()?;
            match splice(from, None, &pipe.inlet, None, PIECE_BYTES, flags()) {
                Ok(bytes) => Ok((bytes, pipe)),
                Err(errno) => {
                    pipes.give_back(pipe);
                    Err(errno.into())
                }
            }
        });
        let (mut left, pipe) = taken.await?;
        if left == 0 {
            pipes.give_back(pipe);
            // This fails only if the peer is already gone.
            let _ = shutdown(to, Shutdown::Write);
            return Ok(());
        }
        while left > 0 {
            let given = || Ok(splice(&pipe.outlet, None, to, None, left, flags())?);
            let given_bytes = to.async_io(Interest::WRITABLE, given).await?;
            left -= given_bytes;
            carried_bytes.fetch_add(given_bytes as u64, Ordering::Relaxed);
        }
        pipes.give_back(pipe);
    }
}

fn flags() -> SpliceFlags {
    SpliceFlags::MOVE | SpliceFlags::NONBLOCK
}
