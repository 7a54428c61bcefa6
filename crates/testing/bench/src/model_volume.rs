//! A disk image in memory with the latency and limits that cloud volumes are documented to have. `compare/slow-disk.sh` puts a loop device on it.
//!
//! A control group can limit a device, but adds no latency and counts reads apart from writes. So this serves the image as a FUSE file, and holds
//! each answer back. The kernel's `linux/fuse.h` defines the messages.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, IoSlice, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::time::{Duration, Instant};

use bytes::{Buf as _, BufMut as _};
use clap::Args;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

const LATENCY: Duration = Duration::from_millis(1);

/// A pause saves up at most this much of each limit.
const BURST: Duration = Duration::from_millis(20);

/// A larger transfer counts as several requests.
const REQUEST_BYTES_MAX: usize = 256 << 10;

const TRANSFER_BYTES_MAX: u32 = 1 << 20;

const FORGET: u32 = 2;
const GETATTR: u32 = 3;
const OPEN: u32 = 14;
const READ: u32 = 15;
const WRITE: u32 = 16;
const INIT: u32 = 26;
const INTERRUPT: u32 = 36;
const BATCH_FORGET: u32 = 42;

#[derive(Debug, Clone, Args)]
pub(crate) struct ModelVolume {
    bytes: usize,
    bytes_per_second: u64,
    requests_per_second: u64,
}

/// One limit, which reads and writes share.
struct Limit {
    per_second: u64,
    used_until: Instant,
}

impl Limit {
    /// When the limit allows for `amount` more.
    fn spend(&mut self, amount: usize, now: Instant) -> Instant {
        let time = Duration::from_secs_f64(amount as f64 / self.per_second as f64);
        self.used_until = self.used_until.max(now - BURST) + time;
        self.used_until.max(now)
    }
}

/// Serves the mounted `/dev/fuse` on standard input, until it is unmounted.
pub(crate) fn run(volume: &ModelVolume) -> io::Result<()> {
    let kernel = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let is_unmounted = |error: &io::Error| Errno::from_io_error(error) == Some(Errno::NODEV);
    serve(volume, &kernel).or_else(|error| if is_unmounted(&error) { Ok(()) } else { Err(error) })
}

fn serve(volume: &ModelVolume, mut kernel: &File) -> io::Result<()> {
    // Not zeros, so that all pages exist before anything is measured.
    let mut image = vec![1_u8; volume.bytes];
    let [mut bytes, mut requests] = [volume.bytes_per_second, volume.requests_per_second]
        .map(|per_second| Limit { per_second, used_until: Instant::now() });
    let mut held: VecDeque<(Instant, u64, Vec<u8>)> = VecDeque::new();
    let mut message = vec![0; 2 * TRANSFER_BYTES_MAX as usize];
    loop {
        while let Some((_, id, body)) = held.pop_front_if(|(due, ..)| *due <= Instant::now()) {
            answer(kernel, id, Ok(&body))?;
        }
        let wait =
            held.front().and_then(|(due, ..)| Timespec::try_from(*due - Instant::now()).ok());
        if poll(&mut [PollFd::new(kernel, PollFlags::IN)], wait.as_ref())? == 0 {
            continue;
        }
        let (now, length) = (Instant::now(), kernel.read(&mut message)?);
        let (header, body) = message[..length].split_at(40);
        let (operation, id) = ((&header[4..]).get_u32_ne(), (&header[8..]).get_u64_ne());
        match operation {
            READ | WRITE => {
                let (position, count) = ((&body[8..]).get_u64_ne(), (&body[16..]).get_u32_ne());
                let part = &mut image[position as usize..][..count as usize];
                let result = if operation == READ {
                    part.to_vec()
                } else {
                    part.copy_from_slice(&body[40..]);
                    words(&[count, 0])
                };
                let allowed = requests.spend(part.len().div_ceil(REQUEST_BYTES_MAX), now);
                held.push_back((allowed.max(bytes.spend(part.len(), now)) + LATENCY, id, result));
            }
            INIT => answer(kernel, id, Ok(&capabilities()))?,
            GETATTR => answer(kernel, id, Ok(&attributes(volume.bytes)))?,
            // The flag bypasses the page cache.
            OPEN => answer(kernel, id, Ok(&words(&[0, 0, 1, 0])))?,
            FORGET | BATCH_FORGET | INTERRUPT => {}
            _ => answer(kernel, id, Err(Errno::NOSYS))?,
        }
    }
}

fn answer(mut kernel: &File, id: u64, result: Result<&[u8], Errno>) -> io::Result<()> {
    let body = result.unwrap_or_default();
    let mut header = words(&[16 + body.len() as u32]);
    header.put_i32_ne(result.err().map_or(0, |error| -error.raw_os_error()));
    header.put_u64_ne(id);
    kernel.write_vectored(&[IoSlice::new(&header), IoSlice::new(body)]).map(drop)
}

/// `fuse_init_out` of version 7.31, which lets many large transfers be under way at once.
fn capabilities() -> Vec<u8> {
    let [async_read, big_writes, async_direct_io, max_pages] = [0, 5, 15, 22].map(|bit| 1 << bit);
    let mut body = words(&[7, 31, 0, async_read | big_writes | async_direct_io | max_pages]);
    body.put_u16_ne(u16::MAX); // max_background
    body.put_u16_ne(u16::MAX); // congestion_threshold
    body.extend(words(&[TRANSFER_BYTES_MAX, 0]));
    body.put_u16_ne((TRANSFER_BYTES_MAX / 4096) as u16);
    body.resize(64, 0);
    body
}

/// `fuse_attr_out` of a regular file.
fn attributes(bytes: usize) -> Vec<u8> {
    let (valid_seconds, inode, mode, links) = (86_400, 1, 0o100_600, 1);
    let mut body = [valid_seconds, 0, inode, bytes as u64].map(u64::to_ne_bytes).concat();
    body.resize(76, 0);
    body.extend(words(&[mode, links]));
    body.resize(104, 0);
    body
}

fn words(values: &[u32]) -> Vec<u8> {
    values.iter().flat_map(|value| value.to_ne_bytes()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_saves_up_only_a_burst() {
        let mut limit = Limit { per_second: 1000, used_until: Instant::now() };
        let now = limit.used_until + Duration::from_secs(60);
        let waits = [10, 10, 500].map(|amount| (limit.spend(amount, now) - now).as_millis());
        assert_eq!(waits, [0, 0, 500]);
    }
}
