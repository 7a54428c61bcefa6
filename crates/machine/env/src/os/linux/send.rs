//! Zero copy: a socket gets references to held pages of discardable memory, by way of a pipe (`vmsplice`, `splice`).
//!
//! The socket may read those pages long after the call. That is safe only because those pages are never written again.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::{BorrowedFd, OwnedFd};

use rustix::io::Errno;
use rustix::net::{SendFlags, sendmsg};
use rustix::pipe::{self, IoSliceRaw, PipeFlags, SpliceFlags};

use crate::discardable;

/// Fewer bytes are copied faster than two system calls are made.
const BYTES_MIN: usize = 64 << 10;

/// What a socket does not take is thrown away and offered again later, so a larger pipe would make a slow reader dear.
const PIPE_BYTES: usize = 256 << 10;

thread_local! {
    static PIPE: Cell<Option<Pipe>> = const { Cell::new(None) };
    /// Some containers forbid these calls.
    static IS_FORBIDDEN: Cell<bool> = const { Cell::new(false) };
}

/// Empty between two calls, so all sockets of a thread share it.
struct Pipe {
    inlet: OwnedFd,
    outlet: OwnedFd,
    sink: File,
}

/// Whether [`send`] saves a copy of these bytes.
pub fn is_sendable(bytes: &[u8]) -> bool {
    bytes.len() >= BYTES_MIN && !IS_FORBIDDEN.get() && discardable::contains(bytes)
}

/// Sends the start of `bytes` as a write to a socket that does not block would. It copies them where it must. With `has_more`, the caller
/// sends more at once, so the last packet may wait for that.
pub fn send(socket: BorrowedFd<'_>, bytes: &[u8], has_more: bool) -> io::Result<usize> {
    let copy = || Ok(rustix::io::write(socket, bytes)?);
    if !is_sendable(bytes) {
        return copy();
    }
    let Some(pipe) = PIPE.take().or_else(|| Pipe::new().ok()) else { return copy() };
    #[expect(unsafe_code, reason = "the kernel keeps references to the pages")]
    // SAFETY: the inlet is open only for writing, so the kernel only reads the bytes. They are held, and never written again.
    let piped = unsafe {
        pipe::vmsplice(&pipe.inlet, &[IoSliceRaw::from_slice(bytes)], SpliceFlags::NONBLOCK)
    };
    let piped = match piped {
        Ok(piped) => piped,
        Err(errno) => {
            IS_FORBIDDEN.set(is_forbidden(errno));
            return copy();
        }
    };
    let mut flags = SpliceFlags::NONBLOCK;
    flags.set(SpliceFlags::MORE, has_more || piped < bytes.len());
    let sent = pipe::splice(&pipe.outlet, None, socket, None, piped, flags);
    let left = piped - sent.unwrap_or(0);
    let throw_away = || pipe::splice(&pipe.outlet, None, &pipe.sink, None, left, flags);
    if left == 0 || throw_away() == Ok(left) {
        PIPE.set(Some(pipe));
    }
    if sent.is_err_and(is_forbidden) {
        IS_FORBIDDEN.set(true);
        return copy();
    }
    Ok(sent?)
}

/// Copies what comes before a [`send`], so that it leaves in one packet with those bytes.
pub fn send_before(socket: BorrowedFd<'_>, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    Ok(sendmsg(socket, slices, &mut Default::default(), SendFlags::MORE | SendFlags::NOSIGNAL)?)
}

fn is_forbidden(errno: Errno) -> bool {
    matches!(errno, Errno::PERM | Errno::NOSYS)
}

impl Pipe {
    fn new() -> io::Result<Self> {
        let (outlet, inlet) = pipe::pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        // Beyond the user's limit for pipes, it keeps its usual size.
        let _ = pipe::fcntl_setpipe_size(&inlet, PIPE_BYTES);
        Ok(Self { inlet, outlet, sink: File::options().write(true).open("/dev/null")? })
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsFd as _;

    use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

    use super::*;
    use crate::discardable::Pool;

    const BYTES: usize = 4 << 20;

    #[test]
    fn sockets_that_take_a_part_at_a_time_each_get_their_own_bytes_also_after_the_pages_are_gone() {
        send_pages_to_two_slow_sockets();
        assert!(!IS_FORBIDDEN.get());
    }

    #[test]
    fn the_bytes_are_copied_where_a_container_forbids_either_call() {
        for call in [libc::SYS_vmsplice, libc::SYS_splice] {
            // A filter holds for its thread alone.
            let filtered = std::thread::spawn(move || {
                let refusal = SeccompAction::Errno(libc::EPERM.cast_unsigned());
                let (calls, machine) = ([(call, Vec::new())], std::env::consts::ARCH.try_into());
                let filter = SeccompFilter::new(
                    calls.into(),
                    SeccompAction::Allow,
                    refusal,
                    machine.unwrap(),
                );
                seccompiler::apply_filter(&BpfProgram::try_from(filter.unwrap()).unwrap()).unwrap();
                send_pages_to_two_slow_sockets();
                assert!(IS_FORBIDDEN.get());
            });
            filtered.join().unwrap();
        }
    }

    fn send_pages_to_two_slow_sockets() {
        let bytes: Vec<u8> = (0..BYTES).map(|at| (at % 251) as u8).collect();
        let mut pages = Pool::default().take(BYTES).unwrap();
        pages.copy_from_slice(&bytes);
        let memory = pages.seal().memory();
        let held = memory.hold(0..BYTES).unwrap();
        assert!(is_sendable(&held.as_ref()[5..]) && !is_sendable(&bytes));

        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut connections = [5, 70_001].map(|start| {
            let sender = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            sender.set_nonblocking(true).unwrap();
            rustix::net::sockopt::set_socket_send_buffer_size(&sender, 100_000).unwrap();
            (sender, listener.accept().unwrap().0, start, bytes[..start].to_vec())
        });
        while connections.iter().any(|it| it.2 < BYTES) {
            for (sender, receiver, sent, got) in &mut connections {
                match send(sender.as_fd(), &held.as_ref()[*sent..], false) {
                    Ok(count) => *sent += count,
                    Err(error) => {
                        assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
                        receiver.take((*sent - got.len()) as u64).read_to_end(got).unwrap();
                    }
                }
            }
        }
        drop((held, memory));
        for (sender, mut receiver, _, mut got) in connections {
            drop(sender);
            receiver.read_to_end(&mut got).unwrap();
            assert!(got == bytes);
        }
    }
}
