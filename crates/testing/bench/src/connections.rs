//! Several connections at once: each has a thread, all begin together, and what they moved is added up.

use std::sync::Barrier;
use std::thread;

use crate::error::Error;
use crate::measurement::{Measurement, Meter, Tally};

/// A connection that is ready waits for the others. Dropped instead, it lets them go all the same, so that one connection's failure
/// does not leave the others waiting.
pub(crate) struct Start<'a> {
    barrier: &'a Barrier,
}

impl Start<'_> {
    /// Blocks until every connection is ready.
    pub(crate) fn go(self) {
        drop(self);
    }
}

impl Drop for Start<'_> {
    fn drop(&mut self) {
        // First all connections get ready, then the measurement does.
        self.barrier.wait();
        self.barrier.wait();
    }
}

/// Runs `work` for each connection, by its number from 0. The clock starts when all are ready and ends with the last of them. The first error,
/// by that number, is the error of all.
pub(crate) fn run(
    count: u32,
    server_pid: Option<u32>,
    work: impl Fn(u32, Start<'_>) -> Result<Tally, Error> + Sync,
) -> Result<Measurement, Error> {
    let barrier = Barrier::new(count as usize + 1);
    thread::scope(|scope| {
        let running: Vec<_> = (0..count)
            .map(|index| {
                let start = Start { barrier: &barrier };
                let work = &work;
                scope.spawn(move || work(index, start))
            })
            .collect();
        barrier.wait();
        let meter = Meter::start(server_pid);
        barrier.wait();
        let mut total = Tally::default();
        let mut failed = None;
        for connection in running {
            match connection.join() {
                Ok(Ok(tally)) => total.add(tally),
                Ok(Err(error)) => failed = failed.or(Some(error)),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        failed.map_or_else(|| Ok(meter.end(total)), Err)
    })
}

/// The positions among `count` partitions that connection `index` of `connections` works on. Surplus connections share a partition.
pub(crate) fn share(count: u32, index: u32, connections: u32) -> impl Iterator<Item = u32> {
    (index % count..count).step_by(connections as usize)
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn no_connection_sends_before_all_are_open() {
        let events = Mutex::new(Vec::new());
        let note = |event| events.lock().unwrap().push(event);
        let work = |_, start: Start<'_>| {
            note("open");
            start.go();
            note("send");
            Ok(Tally::default())
        };
        run(2, None, work).unwrap();
        assert_eq!(*events.lock().unwrap(), ["open", "open", "send", "send"]);
    }

    #[test]
    fn what_all_connections_moved_is_added_up() {
        let figures = run(3, None, |index, start| {
            start.go();
            Ok(Tally { records: 1, bytes: u64::from(index), ..Tally::default() })
        });
        let figures = figures.expect("no connection failed");
        assert_eq!((figures.tally.records, figures.tally.bytes), (3, 3));
    }

    #[test]
    fn a_connection_that_fails_before_the_start_ends_the_run_with_its_error() {
        let outcome = run(3, None, |index, start| {
            if index == 1 {
                return Err(Error::NothingToSend);
            }
            start.go();
            Ok(Tally::default())
        });
        assert!(matches!(outcome, Err(Error::NothingToSend)));
    }
}
