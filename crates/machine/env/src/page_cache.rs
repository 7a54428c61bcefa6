//! Sends a part of a file from the page cache to a socket, without a copy (ADR 62).
//!
//! Such a part travels through the protocols' encoders as ordinary bytes, because it is a mapping of the file. A writer to a socket asks
//! [`is_lent`] about each of its pieces, and gives those to [`send`].
//!
//! **The process must not read lent bytes.** They are the right ones, but a read waits for the disk if the page has gone, and it kills the
//! process if the disk fails or the file was truncated. The kernel's own reads of them only return an error.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use memmap2::Mmap;
use parking_lot::RwLock;
use rustix::io::Errno;

use crate::fs::File;
use crate::os;
pub use crate::os::send_before;

/// The parts that are lent, by their first address.
static LOANS: RwLock<BTreeMap<usize, Loan>> = RwLock::new(BTreeMap::new());

/// Their number. It spares small responses the lock while nobody reads a backlog.
static LOAN_COUNT: AtomicUsize = AtomicUsize::new(0);

/// The owner of a file. It is kept until its part has been sent.
pub trait Lender: Send + Sync + 'static {
    /// Fails if the file no longer has the bytes that were lent.
    fn file(&self) -> io::Result<Arc<dyn File>>;
}

struct Loan {
    lender: Arc<dyn Lender>,
    positions: Range<u64>,
}

/// A part of a file, for [`send`].
#[derive(Debug)]
pub struct Lent(Mmap);

impl Lent {
    /// `None` where the system cannot send from the page cache, or has no address space left.
    pub fn new(lender: impl Lender, positions: Range<u64>) -> Option<Self> {
        let mapping = os::map(lender.file().ok()?.descriptor()?, &positions)?;
        LOAN_COUNT.fetch_add(1, Ordering::Relaxed);
        let loan = Loan { lender: Arc::new(lender), positions };
        LOANS.write().insert(mapping.as_ptr().addr(), loan);
        Some(Self(mapping))
    }
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        // The lender may close a deleted file, which must not happen under the lock.
        let _loan = LOANS.write().remove(&self.0.as_ptr().addr());
        LOAN_COUNT.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The owner of these bytes and their position in its file, if they are lent.
fn find(bytes: &[u8]) -> Option<(Arc<dyn Lender>, u64)> {
    if bytes.is_empty() || LOAN_COUNT.load(Ordering::Relaxed) == 0 {
        return None;
    }
    let (loans, address) = (LOANS.read(), bytes.as_ptr().addr());
    let (start, Loan { lender, positions }) = loans.range(..=address).next_back()?;
    let position = positions.start + (address - start) as u64;
    positions.contains(&position).then(|| (Arc::clone(lender), position))
}

/// Whether these bytes belong to a [`Lent`].
pub fn is_lent(bytes: &[u8]) -> bool {
    find(bytes).is_some()
}

/// Sends the start of `bytes` as a write to a socket that does not block would. It copies them where it must.
pub fn send(socket: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<usize> {
    if let Some((lender, position)) = find(bytes)
        && let Some(file) = lender.file()?.descriptor()
    {
        match os::send_file(socket, file, position, bytes.len()) {
            // Some containers forbid the call, and some file systems lack it.
            Err(Errno::PERM | Errno::NOSYS | Errno::INVAL) => {}
            sent => return Ok(sent?),
        }
    }
    Ok(rustix::io::write(socket, bytes)?)
}

#[cfg(test)]
#[cfg(all(target_os = "linux", not(feature = "portable-io")))]
mod tests {
    use std::io::Read as _;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsFd as _;

    use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

    use super::*;
    use crate::fs::{Fs as _, OpenMode, RealFs};

    const BYTES: usize = 4 << 20;

    /// The part begins inside a page.
    const SKIPPED: usize = 5_001;

    impl Lender for Arc<dyn File> {
        fn file(&self) -> io::Result<Arc<dyn File>> {
            Ok(Arc::clone(self))
        }
    }

    fn lent_file() -> (Arc<dyn File>, Lent, Vec<u8>) {
        let folder = tempfile::tempdir().unwrap();
        let file = RealFs.open(&folder.path().join("file"), OpenMode::CreateNew).unwrap();
        let mut bytes: Vec<u8> = (0..SKIPPED + BYTES).map(|at| (at % 251) as u8).collect();
        file.write_all_at(&bytes, 0).unwrap();
        let lent = Lent::new(Arc::clone(&file), SKIPPED as u64..bytes.len() as u64).unwrap();
        (file, lent, bytes.split_off(SKIPPED))
    }

    fn connection() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let sender = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        sender.set_nonblocking(true).unwrap();
        rustix::net::sockopt::set_socket_send_buffer_size(&sender, 100_000).unwrap();
        (sender, listener.accept().unwrap().0)
    }

    /// A filter holds for its thread alone.
    fn forbidding(call: i64, test: fn()) {
        let filtered = std::thread::spawn(move || {
            let refusal = SeccompAction::Errno(libc::EPERM.cast_unsigned());
            let (calls, machine) = ([(call, Vec::new())], std::env::consts::ARCH.try_into());
            let filter =
                SeccompFilter::new(calls.into(), SeccompAction::Allow, refusal, machine.unwrap());
            seccompiler::apply_filter(&BpfProgram::try_from(filter.unwrap()).unwrap()).unwrap();
            test();
        });
        filtered.join().unwrap();
    }

    fn send_to_two_slow_sockets() {
        let (_, lent, bytes) = lent_file();
        assert!(is_lent(&lent.as_ref()[BYTES - 1..]) && !is_lent(&bytes));
        let mut connections =
            [5, 70_001].map(|start| (connection(), start, bytes[..start].to_vec()));
        while connections.iter().any(|it| it.1 < BYTES) {
            for ((sender, receiver), sent, got) in connections.iter_mut().filter(|it| it.1 < BYTES)
            {
                match send(sender.as_fd(), &lent.as_ref()[*sent..]) {
                    Ok(count) => *sent += count,
                    Err(error) => {
                        assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
                        receiver.take((*sent - got.len()) as u64).read_to_end(got).unwrap();
                    }
                }
            }
        }
        drop(lent);
        for ((sender, mut receiver), _, mut got) in connections {
            drop(sender);
            receiver.read_to_end(&mut got).unwrap();
            assert!(got == bytes);
        }
    }

    #[test]
    fn slow_sockets_each_get_their_own_bytes_without_a_write() {
        forbidding(libc::SYS_write, send_to_two_slow_sockets);
    }

    #[test]
    fn the_bytes_are_copied_where_a_container_forbids_sendfile() {
        forbidding(libc::SYS_sendfile, send_to_two_slow_sockets);
    }

    #[test]
    fn a_truncated_file_sends_nothing_and_does_not_kill_the_process() {
        fn send_truncated() {
            let ((file, lent, _), (sender, _receiver)) = (lent_file(), connection());
            file.set_len(0).unwrap();
            assert_eq!(send(sender.as_fd(), lent.as_ref()).unwrap_or(0), 0);
        }
        send_truncated();
        forbidding(libc::SYS_sendfile, send_truncated);
    }
}
