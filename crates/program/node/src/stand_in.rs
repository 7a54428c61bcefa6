//! Stand-ins: brokers for the directories of a shared disk that were left behind when fewer processes started than had stopped (ADR 60).
//!
//! ```text
//!   left behind ─► a running broker starts a stand-in ─► decommissioned ─► empty: the controller stops and unregisters it
//!                                                     ├─► a starting process recalls the directory, and cancels the decommission
//!                                                     └─► its broker stops, and another starts a stand-in again
//! ```

mod child;
mod leaving;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::Signal;
use thalweg_controller_client::ControllerClient;
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::Feed;
use thalweg_panics::critical;
use thalweg_settings::Settings;
use thalweg_types::NodeId;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::data_dir::{LeftBehind, Reservation};
use child::Child;
pub(super) use child::adapt_if_stand_in;
pub(super) use leaving::cancel_leaving;

/// A broker starts one stand-in at a time, so that the other brokers get a chance to run some.
const LOOK_PAUSE: Duration = Duration::from_millis(500);

/// A stand-in that has failed is started again after this time.
const RESTART_PAUSE: Duration = Duration::from_secs(30);

/// How long a stand-in may wait for its turn to stop. A starting or stopping container waits for it meanwhile.
const TURN_TIME_MAX: Duration = Duration::from_secs(20);

/// The stand-ins that one broker runs. They end when this is dropped.
pub(super) struct StandIns {
    stage: watch::Sender<Stage>,
    _task: JoinSet<()>,
}

/// What the broker itself is doing. Its stand-ins do the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Serving,
    WaitingForTurn,
    WaitingForMoves,
    Stopping,
}

/// The shared disk, and the cluster that it belongs to.
struct Disk {
    pattern: PathBuf,
    /// The directories that were marked when this broker started.
    marked: Vec<PathBuf>,
    feed: Feed,
    controller: ControllerClient,
}

impl StandIns {
    pub(super) fn start(settings: &Settings, feed: &Feed, controller: &ControllerClient) -> Self {
        let (stage, stages) = watch::channel(Stage::Serving);
        let mut task = JoinSet::new();
        let delay = Duration::from_millis(settings.broker.stand_in_after_ms);
        let pattern = settings.broker.data_dir.clone();
        let marked = if delay.is_zero() { Vec::new() } else { LeftBehind::paths(&pattern) };
        if !marked.is_empty() {
            let disk = Disk { pattern, marked, feed: feed.clone(), controller: controller.clone() };
            task.spawn(critical("the task that runs stand-ins", run(disk.into(), delay, stages)));
        }
        Self { stage, _task: task }
    }

    /// Resolves when the stand-ins have stopped, each in its turn.
    pub(super) async fn stop_in_turn(&self) {
        self.stop_for(Stage::WaitingForTurn).await;
    }

    /// Resolves when the stand-ins have stopped, after the moves that writes need.
    pub(super) async fn stop_after_moves(&self) {
        self.stop_for(Stage::WaitingForMoves).await;
    }

    pub(super) async fn stop(&self) {
        self.stop_for(Stage::Stopping).await;
    }

    async fn stop_for(&self, stage: Stage) {
        self.stage.send_replace(stage);
        self.stage.closed().await;
    }
}

/// Starts stand-ins for as long as the broker serves, and then waits for their end.
async fn run(disk: Arc<Disk>, delay: Duration, stages: watch::Receiver<Stage>) {
    let (mut running, mut failed_at) = (JoinSet::new(), BTreeMap::new());
    let starting = async {
        sleep(delay).await;
        loop {
            while let Some(ended) = running.try_join_next() {
                if let Ok(Err(node_id)) = ended {
                    failed_at.insert(node_id, Instant::now());
                }
            }
            failed_at.retain(|_, at: &mut Instant| at.elapsed() < RESTART_PAUSE);
            let mut unserved = disk.unserved(&disk.feed.image());
            unserved.retain(|dir| !failed_at.contains_key(&dir.node_id));
            for dir in unserved {
                if let Some(reservation) = dir.reserve(&disk.pattern).await {
                    let serving = serve(Arc::clone(&disk), dir, reservation, stages.clone());
                    running.spawn(critical("the task that runs a stand-in", serving));
                    break;
                }
            }
            sleep(LOOK_PAUSE).await;
        }
    };
    tokio::select! {
        biased;
        _ = reached(&stages, |stage| stage != Stage::Serving) => {}
        () = starting => {}
    }
    running.join_all().await;
}

/// Runs one stand-in to its end. Returns its id if it has failed.
async fn serve(
    disk: Arc<Disk>,
    dir: LeftBehind,
    _reservation: Reservation,
    stages: watch::Receiver<Stage>,
) -> Result<(), NodeId> {
    let (node_id, path) = (dir.node_id, dir.path.display());
    let served = async {
        if !disk.feed.image().is_cordoned(node_id) {
            dir.note_leaving()?;
        }
        let child = Child::start(&dir.path)?;
        tracing::info!(%node_id, %path, "stand-in started for a broker that was not started again");
        tokio::select! {
            status = child.ended() => status,
            () = stop_when_asked(&child, &disk, &dir, &stages) => child.ended().await,
        }
    };
    let reason = match served.await {
        Ok(status) if status.success() => {
            tracing::info!(%node_id, %path, "stand-in stopped");
            return Ok(());
        }
        Ok(status) => status.to_string(),
        Err(error) => error.to_string(),
    };
    tracing::warn!(%node_id, %path, %reason, "stand-in has failed; will retry");
    Err(node_id)
}

/// Has the stand-in emptied until its broker stops or its directory is recalled, and then sends it the signals for that.
async fn stop_when_asked(
    child: &Child,
    disk: &Disk,
    dir: &LeftBehind,
    stages: &watch::Receiver<Stage>,
) {
    let recalled = async {
        while !dir.is_recalled() {
            sleep(LOOK_PAUSE).await;
        }
    };
    let stage = tokio::select! {
        stage = reached(stages, |stage| stage != Stage::Serving) => stage,
        () = recalled => Stage::WaitingForTurn,
        never = leaving::keep_asking(disk, dir.node_id) => never,
    };
    let takes_turn = stage == Stage::WaitingForTurn;
    // The second signal ends the wait. Two of one kind could arrive as one.
    let (first, second) =
        if takes_turn { (Signal::TERM, Signal::INT) } else { (Signal::INT, Signal::TERM) };
    child.signal(first);
    let is_late = |now| now == Stage::Stopping || (takes_turn && now == Stage::WaitingForMoves);
    tokio::select! {
        _ = reached(stages, is_late) => {}
        () = sleep(TURN_TIME_MAX), if takes_turn => {}
    }
    child.signal(second);
}

async fn reached(stages: &watch::Receiver<Stage>, is_wanted: impl Fn(Stage) -> bool) -> Stage {
    stages.clone().wait_for(|stage| is_wanted(*stage)).await.map_or(Stage::Stopping, |it| *it)
}

impl Disk {
    fn left_behind(&self, image: &Image) -> Vec<LeftBehind> {
        LeftBehind::among(&self.marked, image)
    }

    /// The directories that were left behind with replicas, and whose brokers are down.
    fn unserved(&self, image: &Image) -> Vec<LeftBehind> {
        let has_replicas = |id| image.stored_partitions().any(|(_, it)| it.replicas.contains(&id));
        let mut dirs = self.left_behind(image);
        dirs.retain(|dir| !image.is_live(dir.node_id) && has_replicas(dir.node_id));
        dirs
    }
}
