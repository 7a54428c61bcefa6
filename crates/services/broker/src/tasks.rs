//! The broker's background tasks: applying metadata, heartbeats, retention, replication and repairs.

mod abandoned_transactions;
mod backups;
mod confirmations;
mod retention;
mod session_stream;
mod voters;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_controller_client::{
    Beat, BeatAnswer, ControllerClient, HeartbeatLog, Pings, Registered,
};
use thalweg_env::Clock;
use thalweg_metadata_core::{HealthReport, Image, NodeRole};
use thalweg_metadata_feed::{Change, Feed, Subscription};
use thalweg_panics::essential;
use thalweg_rpc::Error;
use thalweg_storage::LogDir;
use thalweg_types::{BrokerEpoch, ErrorCode, LogIndex, NodeId};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

use crate::admission::Admission;
use crate::blocking::blocking;
use crate::health::resign_when_replaced;
use crate::hosting::{Hosted, Reconciler};
use crate::log_events::LogEvents;
use crate::metadata_copy::MetadataCopy;
use crate::metrics::Metrics;
use crate::options::BrokerOptions;
use crate::partition::PartitionHub;
use crate::replication::{self, Repairs};
use crate::tiering::{self, Tiering};
use abandoned_transactions::abort_abandoned;
pub(crate) use backups::BackupTask;
pub use voters::remembered_voters;

/// Wait before a failed heartbeat is retried.
const BEAT_RETRY_WAIT: Duration = Duration::from_millis(100);

/// Heartbeats per return timeout. This many keep the lease out of doubt even while one of them is in flight.
const RENEWALS: u32 = 4;

/// Wait before hosting a failed partition is retried.
const HOSTING_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The broker's tasks; they end with it.
#[derive(Debug)]
pub(crate) struct Tasks {
    reconciled: watch::Receiver<LogIndex>,
    pub(crate) repairs: Arc<Repairs>,
    running: Mutex<Vec<JoinHandle<()>>>,
}

/// This broker's session with the controller, which heartbeats keep alive.
#[derive(Debug, Clone)]
pub(crate) struct ControllerSession {
    pub(crate) node_id: NodeId,
    pub(crate) broker_epoch: BrokerEpoch,
    pub(crate) controller: ControllerClient,
    pub(crate) feed: Feed,
    pub(crate) events: Arc<LogEvents>,
    pub(crate) hub: Arc<PartitionHub>,
    pub(crate) pings: Arc<Pings>,
    pub(crate) shutdown: Arc<Shutdown>,
    /// Triggers a heartbeat at once.
    pub(crate) beat_now: Arc<Notify>,
}

/// Why this broker stops, and what it tells the controller about that.
#[derive(Debug, Default)]
pub(crate) struct Shutdown {
    /// The broker itself wants to stop, and says so in every heartbeat.
    is_wanted: AtomicBool,
    is_disk_empty: AtomicBool,
    /// An operator has requested the stop through the controller.
    requested: watch::Sender<bool>,
    /// The controller has unregistered it while it was out of reach.
    unregistered: watch::Sender<bool>,
}

impl ControllerSession {
    /// Sends one heartbeat. The response renews the lease, unless the broker is fenced.
    pub(crate) async fn heartbeat(&self, applied: LogIndex) -> Result<BeatAnswer, Error> {
        let sent_at = self.hub.now();
        let beat = Beat {
            node_id: self.node_id,
            broker_epoch: self.broker_epoch,
            applied,
            seen: self.feed.with_image(Image::seen),
            health: HealthReport {
                is_clock_wrong: false,
                disk_filling: self.events.is_disk_filling.load(Ordering::Relaxed),
                disk_full: *self.events.disk_low().borrow(),
                log_dir_failed: self.events.log_dir_failed(),
                disk_wait_ms: self.events.disk.wait_ms(),
                flush: self.events.disk.usual_flush(),
                unreachable: self.pings.unreachable(),
            },
            want_shutdown: self.shutdown.is_wanted.load(Ordering::Acquire),
            is_disk_empty: self.shutdown.is_disk_empty.load(Ordering::Acquire),
        };
        let is_stopping = beat.want_shutdown;
        let answer = match self.controller.heartbeat(beat).await {
            // The controller unregisters an emptied broker as soon as it has let it go, perhaps before the broker has heard that.
            Err(error) if is_stopping && error.code == ErrorCode::BrokerIdNotRegistered => {
                let (fenced, may_shut_down, shutdown_requested) = (true, true, false);
                return Ok(BeatAnswer {
                    index: applied,
                    fenced,
                    may_shut_down,
                    shutdown_requested,
                });
            }
            answer => answer?,
        };
        self.feed.expect(answer.index);
        if !answer.fenced {
            self.hub.lease.confirm(sent_at);
        }
        if answer.shutdown_requested {
            self.shutdown.requested.send_replace(true);
        }
        Ok(answer)
    }

    /// Resolves shortly after the controller's lease has ended. Never resolves before the first confirmation.
    async fn lease_ended(&self) {
        match self.hub.lease.deadline() {
            Some(at) => {
                let left = Duration::from_millis(at.ms_since(self.hub.now()));
                tokio::time::sleep(left.max(BEAT_RETRY_WAIT)).await;
            }
            None => std::future::pending().await,
        }
    }

    /// From now on every heartbeat says that this broker wants to stop.
    pub(crate) fn want_shutdown(&self, is_disk_empty: bool) {
        self.shutdown.is_disk_empty.store(is_disk_empty, Ordering::Release);
        self.shutdown.is_wanted.store(true, Ordering::Release);
    }

    pub(crate) fn shutdown_requested(&self) -> watch::Receiver<bool> {
        self.shutdown.requested.subscribe()
    }

    pub(crate) fn unregistered(&self) -> watch::Receiver<bool> {
        self.shutdown.unregistered.subscribe()
    }
}

impl Drop for Tasks {
    /// Without [`Tasks::stop`], the tasks end as if the process had died.
    fn drop(&mut self) {
        self.running.lock().iter().for_each(JoinHandle::abort);
    }
}

impl Tasks {
    pub(crate) fn start(
        session: &ControllerSession,
        registered: Registered,
        reconciler: Reconciler,
        options: &BrokerOptions,
        metrics: &Metrics,
        admission: &Arc<Admission>,
        clock: &Arc<dyn Clock>,
    ) -> Self {
        let (progress, reconciled) = watch::channel(LogIndex::ZERO);
        let hosted = Arc::clone(&reconciler.hosted);
        let log_dir = Arc::clone(&reconciler.log_dir);
        let copy = MetadataCopy::new(Arc::clone(&log_dir), Arc::clone(&session.events));
        let hub = Arc::clone(&session.hub);
        let following = follow(session.feed.subscribe(), copy, reconciler, hub, progress);
        let disk_low = || session.events.disk_low();
        let interval = options.heartbeat_interval.min(options.return_timeout / RENEWALS);
        let flushing =
            replication::log_starts::flush_moved(Arc::clone(&session.hub), Arc::clone(&log_dir));
        let repairs = Arc::new(Repairs::new(
            session.node_id,
            Arc::clone(&hosted),
            session.feed.clone(),
            session.controller.dialer().clone(),
            Arc::clone(&log_dir),
            metrics.clone(),
        ));
        metrics.hosted.observe(&hosted);
        metrics.maintenance.observe(&log_dir, &hosted, Arc::clone(clock));
        let remembering = voters::remember(session.controller.voters(), Arc::clone(&log_dir));
        let beating = beat(
            session.clone(),
            reconciled.clone(),
            Arc::clone(&log_dir),
            metrics.clone(),
            disk_low(),
            interval,
            options.session_timeout,
        );
        let mut running = replicate(session, &hosted, admission, metrics);
        let events = Arc::clone(&session.events);
        let retaining = retention::retain(
            events,
            Arc::clone(&log_dir),
            Arc::clone(&session.hub),
            session.feed.clone(),
            options.retention_check_interval,
        );
        let holding = session_stream::hold_session(session.clone(), registered);
        running.extend([
            spawn("the task that applies metadata", following),
            spawn("the heartbeat task", beating),
            spawn("the retention task", retaining),
        ]);
        running.extend([
            spawn("the session with the controller", holding),
            spawn("the task that pings brokers", confirmations::ask(session, reconciled.clone())),
            spawn("the task that flushes log start offsets", flushing),
            spawn("the task that stores the controllers' addresses", remembering),
        ]);
        let tiering = tiering::run_tasks(Tiering {
            hub: Arc::clone(&session.hub),
            feed: session.feed.clone(),
            clock: Arc::clone(clock),
            log_dir: log_dir.path().to_owned(),
            disk_low: disk_low(),
            retention_interval: options.retention_check_interval,
            random: u128::from_be_bytes(*options.incarnation.0.as_bytes()) as u64,
            metrics: metrics.tiered_storage.clone(),
        });
        running.extend([
            spawn("the tiering task", tiering),
            spawn("the task that commits remote logs", commit_remote_logs(session.clone())),
            spawn("the task that commits log start offsets", commit_log_starts(session.clone())),
        ]);
        running.push(spawn("the repair task", Arc::clone(&repairs).run()));
        running.push(spawn(
            "the trace of slow acknowledgements",
            Arc::clone(&session.events.trace).log_forever(),
        ));
        Self { reconciled, repairs, running: Mutex::new(running) }
    }

    pub(crate) fn add(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.running.lock().push(spawn(name, task));
    }

    /// The metadata log index up to which the hosted partitions follow the image.
    pub(crate) fn reconciled(&self) -> watch::Receiver<LogIndex> {
        self.reconciled.clone()
    }

    /// `None` when the feed has ended before that.
    pub(crate) async fn wait_reconciled(&self, index: LogIndex) -> Option<()> {
        self.reconciled().wait_for(|reached| *reached >= index).await.ok().map(|_| ())
    }

    pub(crate) async fn stop(&self) {
        let running = std::mem::take(&mut *self.running.lock());
        for task in &running {
            task.abort();
        }
        for task in running {
            // An aborted task returns a cancellation error.
            let _ = task.await;
        }
    }
}

fn spawn(name: &'static str, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(essential(name, task))
}

async fn commit_remote_logs(session: ControllerSession) {
    let ControllerSession { node_id, broker_epoch, controller, hub, .. } = &session;
    let call = |proposals: Vec<_>| async move {
        controller.change_remote_logs(*node_id, *broker_epoch, &proposals).await
    };
    hub.remote_log_proposals.run(call).await;
}

async fn commit_log_starts(session: ControllerSession) {
    let ControllerSession { node_id, broker_epoch, controller, hub, .. } = &session;
    let call = |proposals: Vec<_>| async move {
        controller.move_log_starts(*node_id, *broker_epoch, &proposals).await
    };
    hub.log_start_proposals.run(call).await;
}

/// Spawns the replication tasks.
fn replicate(
    session: &ControllerSession,
    hosted: &Arc<Hosted>,
    admission: &Arc<Admission>,
    metrics: &Metrics,
) -> Vec<JoinHandle<()>> {
    let (hub, controller) = (&session.hub, &session.controller);
    let following = Arc::new(replication::Following {
        hub: Arc::clone(hub),
        hosted: Arc::clone(hosted),
        feed: session.feed.clone(),
        dialer: controller.dialer().clone(),
        admission: Arc::clone(admission),
    });
    let watching =
        replication::watch_laggards(Arc::clone(hub), Arc::clone(hosted), metrics.clone());
    let proposing = replication::propose(Arc::clone(hub), Arc::clone(hosted), controller.clone());
    let (me, feed) = (session.node_id, &session.feed);
    vec![
        spawn("the task that follows leaders", replication::follow_leaders(following)),
        spawn(
            "the task that gives up leaderships",
            resign_when_replaced(me, feed.clone(), Arc::clone(hosted)),
        ),
        spawn("the task that proposes ISR changes", proposing),
        spawn("the task that watches followers", watching),
        spawn(
            "the task that reports incomplete replicas",
            replication::report_unfit(
                Arc::clone(hub),
                Arc::clone(&session.events),
                controller.clone(),
            ),
        ),
        spawn("the truncation task", replication::make_cuts(Arc::clone(hub))),
        spawn(
            "the task that aborts abandoned transactions",
            abort_abandoned(Arc::clone(hosted), session.feed.clone()),
        ),
        spawn(
            "the partitions' timer",
            replication::watch_deadlines(Arc::clone(hub), Arc::clone(hosted)),
        ),
    ]
}

/// Applies each metadata change in turn to the hosted partitions.
async fn follow(
    mut changes: Subscription,
    mut copy: MetadataCopy,
    reconciler: Reconciler,
    hub: Arc<PartitionHub>,
    progress: watch::Sender<LogIndex>,
) {
    let reconciler = Arc::new(reconciler);
    let mut image = Arc::<Image>::default();
    loop {
        let is_creating = reconciler.hosted.backlog.has_uncreated();
        let has_failed = reconciler.has_failed() || copy.has_failed();
        let change = tokio::select! {
            biased;
            change = changes.next() => match change {
                Ok(change) => Some(change),
                Err(_ended) => return,
            },
            () = std::future::ready(()), if is_creating => None,
            // A full disk may have room by now.
            () = tokio::time::sleep(HOSTING_RETRY_INTERVAL), if has_failed => None,
        };
        if let Some(change) = &change {
            image = Arc::clone(change.image());
            confirmations::keep_promise(&hub, change).await;
        }
        let index = image.position().index;
        let (worker, image) = (Arc::clone(&reconciler), Arc::clone(&image));
        // Creating and deleting logs waits for the disk.
        let work = move || {
            match &change {
                Some(change) => {
                    copy.record(change);
                    take_over(&worker, change);
                }
                None if is_creating => {}
                None => {
                    copy.catch_up(&image);
                    worker.retry(&image);
                }
            }
            // While earlier logs are still being created, apply all queued changes before creating more.
            if change.is_none() || !is_creating {
                worker.create_next(&image);
            }
            copy
        };
        copy = blocking(work).await;
        progress.send_replace(index);
        reconciler.hosted.backlog.announce_progress();
    }
}

fn take_over(reconciler: &Reconciler, change: &Change) {
    match change {
        Change::Replaced { image, deleted } => {
            deleted.iter().for_each(|topic_id| reconciler.delete_topic(*topic_id));
            reconciler.follow(image);
        }
        Change::Applied { image, records } => reconciler.follow_records(image, records),
    }
}

/// Sends heartbeats. Sends one at once when the disk fills up or has room again, or when the connection breaks. Retries soon after a
/// failure.
async fn beat(
    session: ControllerSession,
    reconciled: watch::Receiver<LogIndex>,
    log_dir: Arc<LogDir>,
    metrics: Metrics,
    mut disk_low: watch::Receiver<bool>,
    interval: Duration,
    session_timeout: Duration,
) {
    let patience = (session_timeout / 4).max(BEAT_RETRY_WAIT);
    let mut wait = Duration::ZERO;
    let mut log = HeartbeatLog::new(NodeRole::Broker);
    loop {
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            // The lease has ended and this broker serves no partition, so try again without waiting for the interval.
            () = session.lease_ended() => {}
            _ = disk_low.changed() => {}
            () = session.beat_now.notified() => {}
        }
        metrics.disk(log_dir.disk_space());
        metrics.backlog_cache.set(log_dir.backlog_cache());
        metrics.index_cache_bytes.set(log_dir.index_bytes().cast_signed());
        metrics.damaged_places.set(i64::try_from(log_dir.damages().len()).unwrap_or(i64::MAX));
        metrics.log_dir_failed.set(i64::from(log_dir.failure().is_some()));
        metrics.degraded(session.feed.with_image(|image| image.node(session.node_id)?.degraded));
        let applied = *reconciled.borrow();
        wait = interval;
        match tokio::time::timeout(patience, session.heartbeat(applied)).await {
            Ok(Ok(_)) => {
                log.succeeded();
                continue;
            }
            Ok(Err(error)) if error.code == ErrorCode::StaleBrokerEpoch => {
                tracing::error!(
                    "broker epoch is stale: another process has registered with this broker's log \
                     directory id"
                );
                continue;
            }
            Ok(Err(error)) if error.code == ErrorCode::BrokerIdNotRegistered => {
                session.shutdown.unregistered.send_replace(true);
                continue;
            }
            Ok(Err(error)) => log.failed(&error),
            Err(_elapsed) => log.timed_out(patience),
        }
        wait = interval.min(BEAT_RETRY_WAIT);
    }
}
