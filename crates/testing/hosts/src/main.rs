//! `thalweg-hosts`: one seed, one run, one process.
//!
//! A process of its own, because libraries draw from the operating system: tokio chooses by chance which waiter is woken first, and hash maps
//! are ordered by it. Here that chance follows from the seed as well: this program has its own `getrandom`, which the standard library
//! takes if there is one. So it has its own `clock_gettime`, which stands still: libraries that ask the machine for the time, as h2 does for
//! streams that were reset, would do otherwise on a machine that is busy.

#![expect(clippy::print_stdout, reason = "this is a command-line tool")]

use std::ffi::{c_int, c_long, c_uint, c_void};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use clap::Parser;
use thalweg_hosts::{LastingFault, Variant, run_cluster, run_quorum};
use thalweg_invariants::Mutant;

/// Whole services on simulated hosts, with faults, from one seed: three controllers, three brokers, two coordinators and their clients.
#[derive(Debug, Parser)]
struct Arguments {
    seed: u64,
    /// Three controllers alone, with a node and a client.
    #[arg(long)]
    quorum: bool,
    /// A bug to plant in the services, by its name.
    #[arg(long, value_parser = bug)]
    bug: Option<Mutant>,
    /// A broker's disk is copied, and put back later.
    #[arg(long, conflicts_with = "quorum")]
    restore: bool,
    /// The topics are tiered, and keep nothing on the disks that is uploaded.
    #[arg(long, conflicts_with = "quorum")]
    tiered: bool,
    /// One fault that lasts, in place of the random ones.
    #[arg(long, conflicts_with_all = ["quorum", "restore"])]
    lasting: Option<LastingFault>,
    /// Everything that happens.
    #[arg(long)]
    trace: bool,
}

fn main() -> ExitCode {
    let Arguments { seed, quorum, bug, restore, tiered, lasting, trace } = Arguments::parse();
    CHANCE.store(seed, Ordering::Relaxed);
    let variant = Variant { restores: restore, tiered_storage: tiered, lasting };
    let report = if quorum { run_quorum(seed, bug) } else { run_cluster(seed, bug, variant) };
    if trace {
        report.trace.iter().for_each(|line| println!("{line}"));
    }
    println!("{report}");
    if report.violation.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn bug(name: &str) -> Result<Mutant, String> {
    let known = Mutant::ALL.iter().find(|it| it.name() == name);
    known.copied().ok_or_else(|| "no bug of this name can be planted".to_owned())
}

/// The operating system's randomness, as far as this process sees it.
static CHANCE: AtomicU64 = AtomicU64::new(0);

/// In place of the C library's.
#[expect(unsafe_code, reason = "a C function is given a buffer by its address")]
#[unsafe(no_mangle)]
extern "C" fn getrandom(buffer: *mut c_void, length: usize, _flags: c_uint) -> isize {
    // SAFETY: whoever calls getrandom gives a buffer of this length that may be written to.
    let bytes = unsafe { std::slice::from_raw_parts_mut(buffer.cast::<u8>(), length) };
    for chunk in bytes.chunks_mut(8) {
        let drawn = splitmix(CHANCE.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed));
        chunk.copy_from_slice(&drawn.to_le_bytes()[..chunk.len()]);
    }
    isize::try_from(length).unwrap_or(isize::MAX)
}

/// In place of the C library's. The hosts' own time is counted from this by their runtimes.
#[expect(unsafe_code, reason = "a C function is given its result by its address")]
#[unsafe(no_mangle)]
extern "C" fn clock_gettime(_clock: c_int, time: *mut [c_long; 2]) -> c_int {
    // SAFETY: the caller gives a `timespec` to be written: seconds and nanoseconds.
    unsafe { time.write([1_700_000_000, 0]) };
    0
}

fn splitmix(state: u64) -> u64 {
    let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
