//! Runs the core's [`Balancer`] while this controller is the active one.
//!
//! ```text
//!  observe ─► nothing is due
//!         └─► ask the brokers ─► work out a step, on a blocking thread ─► drain and commit it
//! ```
//!
//! Only the last part uses the decision task, which also serves heartbeats.

mod figures;
mod reports;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_env::Clock;
use thalweg_metadata_core::{
    Balanced, Balancer, Balancing, Image, Obstacle, Plan, Policy, Reassign, Stops,
};
use thalweg_metadata_feed::Feed;
use thalweg_panics::contain;
use thalweg_raft::Leadership;
use thalweg_types::{BrokerEpoch, Moment, NodeId};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::brokers::Brokers;
use crate::drain;
use crate::error::CallError;
use crate::task::DecisionQueue;
pub use figures::{BalancerFigures, BalancerState, BalancerWatch};
use reports::Reporters;

/// The pauses between two rounds.
const BUSY_PAUSE: Duration = Duration::from_millis(250);
const IDLE_PAUSE_MAX: Duration = Duration::from_secs(1);

/// After work that took long, as in a large cluster, it is not repeated for this many times as long.
const PAUSE_FACTOR: u32 = 10;

/// An obstacle is logged once it has lasted this long. While a cluster starts, brokers are missing that are about to come.
const OBSTACLE_TIME_MIN: Duration = Duration::from_secs(60);

/// What the balancer's task shares with the calls that ask about it.
pub(crate) struct Balance {
    pub(crate) settings: Balancing,
    pub(crate) stops: Mutex<Stops>,
    /// Sessions whose nodes were asked to stop. Kept only in memory, because the caller repeats the request until the node is gone.
    pub(crate) stop_requests: Mutex<BTreeMap<NodeId, BrokerEpoch>>,
    /// Starts a round without delay.
    pub(crate) wake: Notify,
    pub(crate) figures: BalancerWatch,
    /// The balancer, and the leadership that it belongs to.
    core: Arc<tokio::sync::Mutex<Option<(Leadership, Balancer)>>>,
    /// Held from the calls until their answers are recorded, because counters must be recorded in order.
    reporters: tokio::sync::Mutex<Reporters>,
    crowded: Mutex<Vec<NodeId>>,
    /// The latest advice, and until when it is reused.
    advice: tokio::sync::Mutex<Option<(Instant, Arc<Plan>)>>,
    leadership: watch::Receiver<Leadership>,
    feed: Feed,
    clock: Arc<dyn Clock>,
}

impl Balance {
    pub(crate) fn new(
        settings: Balancing,
        brokers: Brokers,
        leadership: watch::Receiver<Leadership>,
        feed: Feed,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            settings,
            stops: Mutex::default(),
            stop_requests: Mutex::default(),
            wake: Notify::new(),
            figures: BalancerWatch::default(),
            core: Arc::default(),
            reporters: Reporters::new(brokers).into(),
            crowded: Mutex::default(),
            advice: None.into(),
            leadership,
            feed,
            clock,
        }
    }

    /// The balancer of this controller's present leadership.
    async fn core(
        &self,
    ) -> Result<impl std::ops::DerefMut<Target = Balancer> + Send + use<>, CallError> {
        let mut core = Arc::clone(&self.core).lock_owned().await;
        let leadership = *self.leadership.borrow();
        core.take_if(|(known, _)| *known != leadership);
        if !matches!(leadership, Leadership::Leading { .. }) {
            self.figures.set(BalancerState::default());
            return Err(CallError::NotActive);
        }
        Ok(tokio::sync::OwnedMutexGuard::map(core, |core| {
            &mut core
                .get_or_insert_with(|| (leadership, Balancer::new(self.settings, self.now())))
                .1
        }))
    }

    /// Does work that may take a second, on the latest image. After a panic, a new balancer takes over.
    pub(crate) async fn work<R: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Balancer, &Image, Moment) -> R + Send + 'static,
    ) -> Result<R, CallError> {
        let mut core = self.core().await?;
        let (image, now, settings) = (self.feed.image(), self.now(), self.settings);
        let done = tokio::task::spawn_blocking(move || {
            contain(|| work(&mut core, &image, now))
                .inspect_err(|_| *core = Balancer::new(settings, now))
        });
        Ok(done.await.map_err(|_| CallError::Stopping)??)
    }

    /// Asks the brokers for their reports, unless the last ones are younger than `age_ms_max`. Returns how long they took to record.
    pub(crate) async fn measure(&self, age_ms_max: u64) -> Result<Duration, CallError> {
        let asked_at = self.now();
        let mut reporters = self.reporters.lock().await;
        if self.core().await?.usage_age_ms(asked_at) < age_ms_max {
            return Ok(Duration::ZERO);
        }
        let answers = reporters.ask(&self.feed.image()).await;
        let began = Instant::now();
        let crowded = self.work(|core, image, now| {
            let read = answers.into_iter().map(|(id, answer)| (id, reports::read(image, &answer)));
            core.measure(image, read.collect(), now);
            core.usage().crowded().collect()
        });
        let crowded = crowded.await?;
        *self.crowded.lock() = crowded;
        Ok(began.elapsed())
    }

    /// Every open console asks for this, so a plan that took long is reused for a while.
    pub(crate) async fn advise(&self) -> Result<Arc<Plan>, CallError> {
        let (mut advice, began) = (self.advice.lock().await, Instant::now());
        if let Some((_, plan)) = advice.as_ref().filter(|(until, _)| began < *until) {
            return Ok(Arc::clone(plan));
        }
        let plan = Arc::new(self.work(|core, image, now| core.advise(image, now)).await?);
        *advice = Some((began + began.elapsed() * PAUSE_FACTOR, Arc::clone(&plan)));
        Ok(plan)
    }

    /// The brokers that should get no new partitions while others can.
    pub(crate) fn avoided_brokers(&self) -> Vec<NodeId> {
        let stopping: Vec<_> = self.stops.lock().brokers().collect();
        [stopping, self.crowded.lock().clone()].concat()
    }

    fn now(&self) -> Moment {
        self.clock.moment()
    }
}

/// The task that takes the balancer's steps.
pub(crate) struct Rounds {
    pub(crate) balance: Arc<Balance>,
    pub(crate) calls: DecisionQueue,
    pub(crate) brokers: Brokers,
    pub(crate) policy: Arc<Policy>,
}

impl Rounds {
    /// Runs until `stop` is set.
    pub(crate) async fn run(self, mut stop: watch::Receiver<bool>) {
        let idle_pause =
            Duration::from_millis(self.balance.settings.interval_ms).min(IDLE_PAUSE_MAX);
        let rounds = async {
            let (mut pause, mut seen) = (idle_pause, Vec::new());
            loop {
                let _woken = tokio::time::timeout(pause, self.balance.wake.notified()).await;
                // After an error this controller is probably not the active one.
                pause = self.round(idle_pause, &mut seen).await.unwrap_or(idle_pause);
            }
        };
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => {}
            () = rounds => {}
        }
    }

    /// Returns the pause before the next round.
    async fn round(
        &self,
        idle_pause: Duration,
        seen: &mut Vec<SeenObstacle>,
    ) -> Result<Duration, CallError> {
        let balance = &self.balance;
        let stopping = || balance.stops.lock().gathered(&balance.feed.image(), balance.now());
        if !balance.core().await?.observe(&balance.feed.image(), stopping(), balance.now()) {
            return Ok(idle_pause);
        }
        let measuring = balance.measure(0).await?;
        let (stopping, began) = (stopping(), Instant::now());
        let figures = balance.figures.clone();
        let stepped = balance.work(move |core, image, now| {
            // Brokers may have come or gone during the calls.
            core.observe(image, stopping, now);
            let step = core.step(image, now);
            figures.set(BalancerState::of(core, image, now));
            (step, core.stranded(), core.obstacles().to_vec(), core.is_busy(image))
        });
        let (step, stranded, obstacles, is_busy) = stepped.await?;
        let pause_min = (measuring + began.elapsed()) * PAUSE_FACTOR;
        balance.stops.lock().set_stranded(stranded);
        log_obstacles(seen, obstacles);

        let (policy, before) = (Arc::clone(&self.policy), step.rebalance.0);
        let decide = move |image: &Image| Ok(image.decide_balance(&step, &policy));
        let (_, done) = drain::decide(&self.calls, &self.brokers, decide).await?;
        let image = balance.feed.image();
        let to_stop =
            done.to_stop.iter().filter_map(|id| Some((*id, image.node(*id)?.broker_epoch)));
        balance.stop_requests.lock().extend(to_stop);
        balance.figures.count(&done);
        log_step(&done);
        if before.is_some() && image.rebalance().is_none() {
            tracing::info!("rebalance ended");
        }
        Ok(if is_busy { BUSY_PAUSE } else { idle_pause }.max(pause_min))
    }
}

fn log_step(done: &Balanced) {
    for (Reassign { topic, partition, target }, reason) in &done.started {
        let replicas: Vec<_> = target.iter().flatten().map(|id| id.0).collect();
        tracing::info!(%topic, %partition, ?replicas, reason = reason.name(), "reassignment started");
    }
    for (Reassign { topic, partition, .. }, reason) in &done.cancelled {
        tracing::info!(
            %topic, %partition, reason = reason.name(),
            "reassignment cancelled: a repair goes first, or its target broker is full or leaving, or stays down or degraded"
        );
    }
    if done.elected_count > 0 {
        tracing::info!(
            count = done.elected_count,
            "partition leadership moved back to preferred leaders"
        );
    }
    for node_id in &done.unregistered {
        tracing::info!(%node_id, "broker unregistered: it is down and has no replicas");
    }
}

/// An obstacle of the last round, and when to log it. That is `None` once it was logged.
type SeenObstacle = (Obstacle, Option<Instant>);

/// Logs each obstacle that lasts, once. Its figures may change with every round.
fn log_obstacles(seen: &mut Vec<SeenObstacle>, obstacles: Vec<Obstacle>) {
    let now = Instant::now();
    let each = obstacles.into_iter().map(|new| {
        let known =
            seen.iter().find(|(old, _)| (old.kind, &old.brokers) == (new.kind, &new.brokers));
        let mut due = known.map_or(Some(now + OBSTACLE_TIME_MIN), |(_, due)| *due);
        if due.take_if(|at| *at <= now).is_some() {
            tracing::warn!(cause = new.message, "replicas cannot be moved as needed");
        }
        (new, due)
    });
    *seen = each.collect();
}
