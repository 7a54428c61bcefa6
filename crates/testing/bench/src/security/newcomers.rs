//! New TLS connections at a steady rate. Each makes a full handshake, asks for the API versions and closes.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use rustix::process::setpriority_process;
use thalweg_kafka::messages::{ApiVersionsRequest, ApiVersionsResponse};

use crate::error::Error;
use crate::kafka::Connection;
use crate::pace::Pace;
use crate::system::Secured;

/// Enough to keep the rate while each connection waits some milliseconds.
const THREADS: u32 = 8;

/// The lowest priority.
const NICE: i32 = 19;

/// Runs `work` while connections arrive. Also returns the rate that the server kept up with.
pub(super) fn beside<T>(
    server: &Secured,
    rate: u32,
    work: impl FnOnce() -> Result<T, Error>,
) -> Result<(T, f64), Error> {
    let is_over = AtomicBool::new(false);
    let (address, tls) = (server.tls_address, &server.tls);
    let connect = |index| {
        // These clients stand for other machines, so their own computing must not delay the watched client. Linux applies this to one thread.
        setpriority_process(None, NICE).map_err(io::Error::from)?;
        let mut pace = Pace::new(rate.into(), 1, index, THREADS);
        let mut count = 0_u32;
        while !is_over.load(Ordering::Relaxed) {
            pace.wait();
            let _: ApiVersionsResponse =
                Connection::open_with(address, Some(tls))?.ask(0, ApiVersionsRequest::default())?;
            count += 1;
        }
        Ok::<_, Error>(count)
    };
    thread::scope(|scope| {
        let started = Instant::now();
        let threads: Vec<_> =
            (0..THREADS).map(|index| scope.spawn(move || connect(index))).collect();
        let outcome = work();
        is_over.store(true, Ordering::Relaxed);
        let counts =
            threads.into_iter().map(|thread| thread.join().expect("it returns its errors"));
        let count: u32 = counts.sum::<Result<_, _>>()?;
        Ok((outcome?, f64::from(count) / started.elapsed().as_secs_f64()))
    })
}
