//! The one thread that writes the log. Votes, entries, truncations and purges reach the disk in the order they were handed over.
//!
//! While one flush runs, jobs gather; the next write takes them all and one flush covers them (group commit). No timer: a lone vote or
//! entry is flushed at once, load makes groups by itself. A job is answered after the flush that covers it, in order.
//!
//! When nothing has come for a while, a seal is written: a frame that says that everything before it is durable. Without it, damage to
//! the very last group could be taken for a torn tail, and an acknowledged vote would be cut off.
//!
//! A write that finds no space gives up ballast, and without any is tried again until there is space: an entry that was taken over cannot be
//! given back, and a full disk is no damage. The first write or flush that fails otherwise is final. What is on disk is not known after it, and
//! trying again would prove nothing; every job from then on is refused, until a restart reads the files again.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SendError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use thalweg_env::fs::{Ballast, DirLock, is_out_of_space};
use thalweg_panics::Critical;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::{sleep, timeout};

use super::files::Files;
use super::record::{Record, Summary};
use crate::types::end_of;

/// A group is closed at this size, so that a flush stays short and the group's buffer small.
const GROUP_BYTES_MAX: usize = 4 * 1024 * 1024;

/// How long nothing must come before the log is sealed: long enough that a busy log never pays for seals.
const SEAL_AFTER: Duration = Duration::from_millis(50);

/// How often an idle log looks whether its file is still there.
const PRESENCE_INTERVAL: Duration = Duration::from_secs(1);

/// Between two attempts to write on a full disk.
const NO_SPACE_PAUSE: Duration = Duration::from_millis(100);

/// Answers a job once it is durable, or never will be. Called on the flusher's thread: it must not block.
pub(super) type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// What is to be made durable together.
pub(crate) struct Job {
    pub(super) records: Vec<Record>,
    pub(super) done: Done,
}

pub(crate) enum Order {
    Job(Job),
    /// Finish what was handed over before, then end. Jobs behind it are refused.
    Close,
}

/// What the flusher has done in this life.
#[derive(Debug, Default)]
pub struct LogCounters {
    flush_count: AtomicU64,
    record_count: AtomicU64,
    seal_count: AtomicU64,
    flushed_end: AtomicU64,
    has_failed: AtomicBool,
}

impl LogCounters {
    /// Flushes of groups; each covers at least one vote, entry, truncation or purge.
    pub fn flush_count(&self) -> u64 {
        self.flush_count.load(Ordering::Relaxed)
    }

    /// Votes, entries, truncations and purges made durable.
    pub fn record_count(&self) -> u64 {
        self.record_count.load(Ordering::Relaxed)
    }

    /// The index that follows the last entry on disk.
    pub(crate) fn flushed_end(&self) -> u64 {
        self.flushed_end.load(Ordering::Acquire)
    }

    /// Whether the log takes nothing more until a restart.
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// Flushes of seals.
    pub fn seal_count(&self) -> u64 {
        self.seal_count.load(Ordering::Relaxed)
    }
}

/// Where jobs are handed over. Clones share it.
///
/// The queue is unbounded, because each caller waits for its entry and the number of callers is bounded.
#[derive(Clone)]
pub(super) enum Jobs {
    Thread(Sender<Order>),
    Task(UnboundedSender<Order>),
}

/// A simulation's disk answers at once, so the task that writes the log waits in its place.
pub trait SimulatedDisk: Debug + Send + Sync {
    /// How long the next flush takes.
    fn flush_time(&self) -> Duration;
}

/// The handle with which the owner waits for the writer to end.
pub(crate) enum LogWriter {
    Thread {
        messages: Sender<Order>,
        /// Nobody waits for a full disk any more.
        closing: Arc<AtomicBool>,
        thread: JoinHandle<()>,
    },
    Task {
        messages: UnboundedSender<Order>,
        task: tokio::task::JoinHandle<()>,
    },
}

impl Jobs {
    /// Gives the job back when nothing is written any more.
    pub(super) fn hand_over(&self, job: Job) -> Result<(), Job> {
        match self {
            Self::Thread(messages) => match messages.send(Order::Job(job)) {
                Err(SendError(Order::Job(job))) => Err(job),
                _ => Ok(()),
            },
            Self::Task(messages) => match messages.send(Order::Job(job)).map_err(|error| error.0) {
                Err(Order::Job(job)) => Err(job),
                _ => Ok(()),
            },
        }
    }
}

impl LogWriter {
    /// Waits until everything handed over is durable and the files are closed.
    pub(crate) async fn close(self) {
        match self {
            Self::Thread { messages, closing, thread } => {
                closing.store(true, Ordering::Release);
                // A closed channel means that the thread has ended already.
                let _ = messages.send(Order::Close);
                let joined = tokio::task::spawn_blocking(move || thread.join()).await;
                if !matches!(joined, Ok(Ok(()))) {
                    tracing::error!("Raft log writer thread panicked");
                }
            }
            Self::Task { messages, task } => {
                let _ = messages.send(Order::Close);
                if task.await.is_err() {
                    tracing::error!("Raft log writer task panicked");
                }
            }
        }
    }
}

/// Writes groups of jobs; see the module.
pub(super) struct Flusher {
    files: Files,
    /// The log as written, for the header of the next file.
    summary: Summary,
    file_bytes_max: u64,
    ballast: Ballast,
    counters: Arc<LogCounters>,
    closing: Arc<AtomicBool>,
    failed: Option<Arc<io::Error>>,
    /// Nothing was written since the last seal.
    sealed: bool,
}

impl Flusher {
    pub(super) fn new(
        files: Files,
        summary: Summary,
        file_bytes_max: u64,
        ballast: Ballast,
        counters: Arc<LogCounters>,
    ) -> Self {
        counters.flushed_end.store(end_of(summary.last), Ordering::Release);
        let closing = Arc::default();
        Self {
            files,
            summary,
            file_bytes_max,
            ballast,
            counters,
            closing,
            failed: None,
            sealed: true,
        }
    }

    /// Starts the thread; it ends when closed or when the last sender is dropped, and only then drops `guard`.
    pub(super) fn start(self, guard: Box<dyn DirLock>) -> io::Result<(Jobs, LogWriter)> {
        let (messages, waiting) = channel();
        let closing = Arc::clone(&self.closing);
        let thread = std::thread::Builder::new().name("raft-log".to_owned()).spawn(move || {
            let _critical = Critical::enter("the writer of the metadata log");
            self.run(&waiting);
            drop(guard);
        })?;
        let jobs = Jobs::Thread(messages.clone());
        Ok((jobs, LogWriter::Thread { messages, closing, thread }))
    }

    /// Starts a task that does what the thread does. A job waits in memory for the flushes before it, so a crash can lose it.
    pub(super) fn simulate(
        mut self,
        guard: Box<dyn DirLock>,
        disk: Arc<dyn SimulatedDisk>,
    ) -> (Jobs, LogWriter) {
        let (messages, mut waiting) = unbounded_channel();
        let task = tokio::spawn(async move {
            let mut closing = false;
            while !closing {
                let rest = if self.sealed { PRESENCE_INTERVAL } else { SEAL_AFTER };
                match timeout(rest, waiting.recv()).await {
                    Ok(Some(Order::Job(first))) => {
                        let (group, close) = gather(first, || waiting.try_recv().ok());
                        sleep(disk.flush_time()).await;
                        self.commit(group);
                        closing = close;
                    }
                    Err(_) if self.sealed => self.check_presence(),
                    Err(_) => self.seal(),
                    Ok(Some(Order::Close) | None) => closing = true,
                }
            }
            if !self.sealed {
                self.seal();
            }
            drop(guard);
        });
        (Jobs::Task(messages.clone()), LogWriter::Task { messages, task })
    }

    fn run(mut self, waiting: &Receiver<Order>) {
        let mut closing = false;
        while !closing {
            match waiting.recv_timeout(if self.sealed { PRESENCE_INTERVAL } else { SEAL_AFTER }) {
                Ok(Order::Job(first)) => {
                    let (group, close) = gather(first, || waiting.try_recv().ok());
                    self.commit(group);
                    closing = close;
                }
                Err(RecvTimeoutError::Timeout) if self.sealed => self.check_presence(),
                Err(RecvTimeoutError::Timeout) => self.seal(),
                Ok(Order::Close) | Err(RecvTimeoutError::Disconnected) => closing = true,
            }
        }
        if !self.sealed {
            self.seal();
        }
    }

    fn commit(&mut self, group: Vec<Job>) {
        let result = match &self.failed {
            Some(error) => Err(error.clone()),
            None => self.write(&group).map_err(|error| self.fail(error)),
        };
        for job in group {
            (job.done)(result.as_ref().copied().map_err(refusal));
        }
    }

    fn write(&mut self, group: &[Job]) -> io::Result<()> {
        if self.files.active_bytes() >= self.file_bytes_max {
            self.files.roll(&self.summary)?;
        }
        let records = || group.iter().flat_map(|job| &job.records);
        self.write_patiently(group)?;
        self.files.check_present()?;
        self.ballast.replenish();
        self.sealed = false;
        let mut purged = None;
        for record in records() {
            self.summary.follow(record);
            if let Record::Purged(last) = record {
                purged = Some(*last);
            }
        }
        self.counters.flushed_end.store(end_of(self.summary.last), Ordering::Release);
        self.counters.flush_count.fetch_add(1, Ordering::Relaxed);
        self.counters.record_count.fetch_add(records().count() as u64, Ordering::Relaxed);
        // The marker is durable: now the files may go.
        if let Some(purged) = purged
            && let Err(error) = self.files.delete_purged(purged)
        {
            tracing::warn!(
                %error,
                "cannot delete purged Raft log files; will retry at the next purge"
            );
        }
        Ok(())
    }

    fn write_patiently(&mut self, group: &[Job]) -> io::Result<()> {
        let mut waited = false;
        loop {
            let written = self
                .ballast
                .spend_on(|| self.files.write(group.iter().flat_map(|job| &job.records)));
            match written {
                Err(error) if is_out_of_space(&error) && !self.closing.load(Ordering::Acquire) => {
                    if !waited {
                        tracing::warn!(
                            %error,
                            "disk is full; Raft log writes on this controller are blocked until \
                             space is freed"
                        );
                    }
                    waited = true;
                    std::thread::sleep(NO_SPACE_PAUSE);
                }
                written => {
                    if waited && written.is_ok() {
                        tracing::info!("disk space is available again; Raft log writes resumed");
                    }
                    return written;
                }
            }
        }
    }

    fn seal(&mut self) {
        self.sealed = true;
        if self.failed.is_some() {
            return;
        }
        match self.files.write(std::iter::once(&Record::Seal)) {
            Ok(()) => {
                self.counters.seal_count.fetch_add(1, Ordering::Relaxed);
            }
            // A little later, then.
            Err(error) if is_out_of_space(&error) => self.sealed = false,
            Err(error) => {
                self.fail(error);
            }
        }
    }

    fn check_presence(&mut self) {
        if self.failed.is_none()
            && let Err(error) = self.files.check_present()
        {
            self.fail(error);
        }
    }

    fn fail(&mut self, error: io::Error) -> Arc<io::Error> {
        tracing::error!(
            %error,
            "Raft log failed; this node takes no part in the quorum until it is restarted"
        );
        self.counters.has_failed.store(true, Ordering::Relaxed);
        let error = Arc::new(error);
        self.failed = Some(error.clone());
        error
    }
}

/// Takes what is waiting, up to the size of a group. Also says whether the thread is to end after it.
fn gather(first: Job, mut next: impl FnMut() -> Option<Order>) -> (Vec<Job>, bool) {
    let mut size_bytes = job_bytes(&first);
    let mut group = vec![first];
    while size_bytes < GROUP_BYTES_MAX {
        match next() {
            Some(Order::Job(job)) => {
                size_bytes += job_bytes(&job);
                group.push(job);
            }
            Some(Order::Close) => return (group, true),
            None => break,
        }
    }
    (group, false)
}

fn job_bytes(job: &Job) -> usize {
    job.records.iter().map(Record::size_bytes).sum()
}

fn refusal(error: &Arc<io::Error>) -> io::Error {
    io::Error::new(error.kind(), format!("the Raft log failed: {error}"))
}
