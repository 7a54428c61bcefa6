//! A log dir on a simulated host: its loops as tasks, on a disk that takes its time.
//!
//! What is appended lies in memory until the disk is done with it; how long that takes is drawn, mostly a few milliseconds, sometimes far
//! more. Whoever crashes meanwhile loses it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_broker::LogEvents;
use thalweg_env::fs::SimFs;
use thalweg_env::{Clock, SeededRandom, simulation};
use thalweg_storage::{
    DirFailed, Log, LogDir, LogDirOptions, LogObserver, OpenError, Reserve, StorageError,
    TimedFlush,
};
use thalweg_types::Offset;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::pace::pause_between;

/// As the dir's own threads: what nobody waits for is flushed after so long.
const LAZY: Duration = Duration::from_secs(1);

/// As well: the rest after a pass that found no space.
const PAUSE: Duration = Duration::from_millis(200);

/// Small, so that files are ended, written behind and used again within seconds.
const JOURNAL_FILE_BYTES: u64 = 64 << 10;
const JOURNAL_BYTES_MAX: u64 = 384 << 10;
const TAIL_BYTES_MAX: u64 = 96 << 10;

/// A wait from this length on is a stall.
const STALL_MIN: Duration = Duration::from_millis(500);

/// Where the logs are.
pub(crate) const PLACE: &str = "/logs";

/// How long every flush takes at least, by the name of the host.
pub(crate) type FlushDelays = Arc<Mutex<BTreeMap<String, Duration>>>;

/// Passes on to the broker what storage says, and wakes the loops.
#[derive(Debug)]
struct Watched {
    events: Arc<LogEvents>,
    flush: Notify,
    write_behind: Notify,
}

/// An open log dir and what works on it.
#[derive(Debug)]
pub(crate) struct Disk {
    pub(crate) dir: Arc<LogDir>,
    loops: [JoinHandle<()>; 4],
}

impl Disk {
    /// Recovers what the last life left.
    pub(crate) fn open(
        fs: SimFs,
        clock: Arc<dyn Clock>,
        events: Arc<LogEvents>,
        host: &str,
        delays: &FlushDelays,
        stall_gap: Duration,
    ) -> Result<Self, OpenError> {
        let (host, delays) = (host.to_owned(), Arc::clone(delays));
        let delay = move || delays.lock().get(&host).copied().unwrap_or_default();
        let watched = Watched { events, flush: Notify::new(), write_behind: Notify::new() };
        let watched = Arc::new(watched);
        let mut options = LogDirOptions::new(
            PathBuf::from(PLACE),
            Arc::new(fs),
            clock,
            Arc::new(SeededRandom::new(simulation::entropy())),
            Arc::clone(&watched) as Arc<dyn LogObserver>,
        );
        options.threads = false;
        options.journal_file_bytes = JOURNAL_FILE_BYTES;
        options.journal_bytes_max = JOURNAL_BYTES_MAX;
        options.tail_bytes_max = TAIL_BYTES_MAX;
        // So that the small batches of a simulation take both ways to the disk.
        options.bypass_bytes_min = Some(1);
        options.reserve = Reserve::Bytes(0);
        let dir = Arc::new(LogDir::open(options)?);
        let loops = [
            tokio::spawn(flush_forever(Arc::clone(&dir), Arc::clone(&watched), delay, stall_gap)),
            tokio::spawn(write_behind_forever(Arc::clone(&dir), watched)),
            tokio::spawn(clean_forever(Arc::clone(&dir))),
            tokio::spawn(scrub_forever(Arc::clone(&dir))),
        ];
        Ok(Self { dir, loops })
    }

    /// Nothing is flushed, written behind, cleaned or scrubbed any more.
    pub(crate) async fn stop(self) {
        for task in self.loops {
            task.abort();
            // It ends with an error that says that it was aborted.
            let _ = task.await;
        }
    }
}

async fn flush_forever(
    dir: Arc<LogDir>,
    watched: Arc<Watched>,
    delay: impl Fn() -> Duration,
    stall_gap: Duration,
) {
    let mut may_stall_at = Instant::now();
    loop {
        // Late or not, there may be something.
        let _ = timeout(LAZY, watched.flush.notified()).await;
        let (began, waiting) = (Instant::now(), watched.events.wait_for_disk());
        let mut wait = patience();
        while wait >= STALL_MIN && began < may_stall_at {
            wait = patience();
        }
        if wait >= STALL_MIN {
            may_stall_at = began + wait + stall_gap;
        }
        sleep(wait).await;
        while began.elapsed() < delay() {
            sleep(PAUSE / 10).await;
        }
        drop(waiting);
        let flush = TimedFlush { took: began.elapsed(), bytes: 0, beside_segment_writes: false };
        match thalweg_inline::scope(|| dir.step_flush()) {
            Ok(true) => watched.events.flush_timed(flush),
            Ok(false) => {}
            Err(_) if dir.failure().is_some() => return,
            Err(_) => sleep(PAUSE).await,
        }
    }
}

async fn write_behind_forever(dir: Arc<LogDir>, watched: Arc<Watched>) {
    loop {
        sleep(patience()).await;
        match dir.step_write_behind() {
            Ok(true) => {}
            Ok(false) => drop(timeout(LAZY, watched.write_behind.notified()).await),
            Err(StorageError::Failed(_)) => return,
            Err(_) => sleep(PAUSE).await,
        }
    }
}

/// Some rounds are due by the topics' configs, and others are requested as by an operator.
async fn clean_forever(dir: Arc<LogDir>) {
    loop {
        pause_between(100, 1_200).await;
        for log in dir.logs() {
            if log.config().cleanup_policy.compact && simulation::entropy().is_multiple_of(3) {
                log.request_compaction();
            }
        }
        dir.step_clean();
    }
}

async fn scrub_forever(dir: Arc<LogDir>) {
    loop {
        sleep(if dir.step_scrub() { patience() } else { PAUSE }).await;
    }
}

/// How long the disk takes this time.
pub(crate) fn patience() -> Duration {
    let drawn = simulation::entropy();
    let (kind, within) = (drawn % 256, drawn >> 32);
    Duration::from_micros(match kind {
        0 => 500_000 + within % 1_000_000,
        1..=8 => 20_000 + within % 100_000,
        _ => 100 + within % 4_000,
    })
}

impl LogObserver for Watched {
    fn flushed(&self, log: &Arc<Log>, durable_end: Offset) {
        self.events.flushed(log, durable_end);
    }

    fn failed(&self, error: &DirFailed) {
        self.events.failed(error);
    }

    fn disk_space_changed(&self, is_low: bool) {
        self.events.disk_space_changed(is_low);
    }

    fn room_available(&self) {
        self.events.room_available();
    }

    fn erase_limit(&self, log: &Log) -> Offset {
        self.events.erase_limit(log)
    }

    fn flush_wanted(&self) {
        self.flush.notify_one();
    }

    fn write_behind_wanted(&self) {
        self.write_behind.notify_one();
    }
}
