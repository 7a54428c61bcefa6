//! What the machine can do without a server: its disk, and a socket on loopback.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::thread;
use std::time::Instant;

use rustix::fs::OFlags;
use thalweg_env::fs::BlockBuffer;

use crate::batches::Noise;
use crate::error::Error;
use crate::summary::{Spread, median};
use crate::usage::own_thread_seconds;

/// Large enough for the kernel to keep several requests at the disk.
const DISK_CHUNK_BYTES: usize = 8 << 20;
const SOCKET_CHUNK_BYTES: usize = 1 << 20;

/// A throttle lets a short burst through.
const LIMIT_TOLERANCE: f64 = 1.15;

/// What bounds a figure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ceiling {
    Write,
    Read,
    SendingCpu,
    ReceivingCpu,
}

/// A value for each round; none for what was not measured.
#[derive(Debug, Default)]
pub(super) struct Ceilings {
    direct_write: Vec<f64>,
    buffered_write: Vec<f64>,
    direct_read: Vec<f64>,
    socket: Vec<f64>,
    sending_cpu: Vec<f64>,
    receiving_cpu: Vec<f64>,
}

impl Ceilings {
    pub(super) fn of_machine(directory: &Path, scale: f64, rounds: u32) -> Result<Self, Error> {
        let mut ceilings = Self::default();
        for _ in 0..rounds {
            ceilings.add_disk(directory, 512e6 * scale)?;
            ceilings.add_socket(2e9 * scale)?;
        }
        Ok(ceilings)
    }

    /// Fails unless the limit holds, also for writes through the page cache.
    pub(super) fn of_slow_disk(directory: &Path, bytes_per_second: u64) -> Result<Self, Error> {
        let (mut ceilings, bytes) = (Self::default(), 1.5 * bytes_per_second as f64);
        ceilings.add_disk(directory, bytes)?;
        ceilings.buffered_write.push(disk_rates(directory, bytes, OFlags::empty())?.0);
        let rates = [&ceilings.direct_write, &ceilings.buffered_write, &ceilings.direct_read];
        if rates.iter().any(|rate| rate[0] * 1e6 > bytes_per_second as f64 * LIMIT_TOLERANCE) {
            return Err(Error::Failed("the disk's limit".to_owned(), format!("\n\n{ceilings}")));
        }
        Ok(ceilings)
    }

    /// For a table's cell.
    pub(super) fn cell(&self, ceiling: Ceiling) -> String {
        let parts: &[_] = match ceiling {
            Ceiling::Write => &[("disk", &self.direct_write, 0)],
            Ceiling::Read => &[("disk", &self.direct_read, 0), ("socket", &self.socket, 0)],
            Ceiling::SendingCpu => &[("socket", &self.sending_cpu, 2)],
            Ceiling::ReceivingCpu => &[("socket", &self.receiving_cpu, 2)],
        };
        let shown = parts.iter().filter_map(|&(name, values, decimals)| {
            Some(format!("{name} {:.decimals$}", median(values.iter().copied())?))
        });
        shown.collect::<Vec<_>>().join(", ")
    }

    fn add_disk(&mut self, directory: &Path, bytes: f64) -> io::Result<()> {
        let (write, read) = disk_rates(directory, bytes, OFlags::DIRECT)?;
        self.direct_write.push(write);
        self.direct_read.push(read);
        Ok(())
    }

    fn add_socket(&mut self, bytes: f64) -> io::Result<()> {
        let count = (bytes as usize).div_ceil(SOCKET_CHUNK_BYTES);
        let gigabytes = (count * SOCKET_CHUNK_BYTES) as f64 / 1e9;
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let mut sender = TcpStream::connect(listener.local_addr()?)?;
        let (mut receiver, _) = listener.accept()?;
        let started = Instant::now();
        let sending = thread::spawn(move || cpu_seconds_of(count, |chunk| sender.write_all(chunk)));
        let receiving = cpu_seconds_of(count, |chunk| receiver.read_exact(chunk))?;
        self.socket.push(gigabytes * 1e3 / started.elapsed().as_secs_f64());
        self.receiving_cpu.push(receiving / gigabytes);
        self.sending_cpu.push(sending.join().expect("it returns its errors")? / gigabytes);
        Ok(())
    }
}

fn cpu_seconds_of(
    count: usize,
    mut transfer: impl FnMut(&mut [u8]) -> io::Result<()>,
) -> io::Result<f64> {
    let mut chunk = vec![1; SOCKET_CHUNK_BYTES];
    let now = || own_thread_seconds().unwrap_or(f64::NAN);
    let before = now();
    (0..count).try_for_each(|_| transfer(&mut chunk))?;
    Ok(now() - before)
}

/// MB/s of writing a new file in order and flushing it, and of reading it.
fn disk_rates(directory: &Path, bytes: f64, flags: OFlags) -> io::Result<(f64, f64)> {
    let count = (bytes as usize).div_ceil(DISK_CHUNK_BYTES);
    let rate = |started: Instant| {
        (count * DISK_CHUNK_BYTES) as f64 / 1e6 / started.elapsed().as_secs_f64()
    };
    let mut chunk = BlockBuffer::new(DISK_CHUNK_BYTES);
    Noise::new().fill(&mut chunk);
    let path = directory.join("ceiling");
    let mut options = File::options();
    options.custom_flags(flags.bits().cast_signed());
    let mut writer = options.clone().write(true).create(true).truncate(true).open(&path)?;
    let mut reader = options.read(true).open(&path)?;
    fs::remove_file(path)?;
    let started = Instant::now();
    (0..count).try_for_each(|_| writer.write_all(&chunk))?;
    writer.sync_data()?;
    let (write, started) = (rate(started), Instant::now());
    (0..count).try_for_each(|_| reader.read_exact(&mut chunk))?;
    Ok((write, rate(started)))
}

impl fmt::Display for Ceilings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| ceiling | measured |\n|---|---|")?;
        for (name, values, decimals) in [
            ("disk: direct write and flush, MB/s", &self.direct_write, 0),
            ("disk: buffered write and flush, MB/s", &self.buffered_write, 0),
            ("disk: direct read, MB/s", &self.direct_read, 0),
            ("socket: one connection on loopback, MB/s", &self.socket, 0),
            ("socket: sender's CPU s/GB", &self.sending_cpu, 2),
            ("socket: receiver's CPU s/GB", &self.receiving_cpu, 2),
        ] {
            if !values.is_empty() {
                writeln!(f, "| {name} | {} |", Spread { values: values.clone(), decimals })?;
            }
        }
        Ok(())
    }
}
