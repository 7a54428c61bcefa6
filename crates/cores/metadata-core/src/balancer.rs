//! The balancer: it decides when to plan, and carries plans out a few moves at a time.
//!
//! ```text
//!  image ─► roster ─► goal ─┐
//!  reports ─► meter ─► usage ┴─► plan ─► schedule ─► step ─► Image::decide_balance
//! ```
//!
//! It lives in the active controller's memory. A new one plans again from the image, which holds the moves in progress and the requests.

mod meter;
mod progress;
mod roster;
mod schedule;
mod stuck;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{Moment, NodeId, TopicIdPartition};

use crate::decide::BalanceStep;
use crate::image::{Image, Rebalance, RebalanceLimits};
use crate::placement::{Evening, Goal, Obstacle, Plan, Reason, StayReason, Usage};
use meter::Meter;
pub use meter::{DiskSpace, ReplicaReport, StorageReport};
use progress::Speeds;
pub use progress::{MoveProgress, Progress};
use roster::Roster;
use schedule::{BARRED_MS_MAX, Schedule};

const MINUTE_MS: u64 = 60_000;

/// Rates are measured at least this often, however long the interval.
const MEASURE_INTERVAL_MS_MAX: u64 = 30_000;

/// A new active controller measures for this long before it weighs anything.
const WARM_UP_MS: u64 = 3_000;

/// Brokers that are started together arrive within this time. Planning sooner would copy replicas twice.
const SETTLE_MS_MAX: u64 = 10_000;

/// Automatic evening pauses for this long after an operator has cancelled a rebalance, unless the brokers change.
const CANCELLED_MS: u64 = 60 * MINUTE_MS;

/// The controller's settings. `None` leaves a choice to the cluster's [`Defaults`](crate::Defaults).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Balancing {
    /// Whether leadership returns to the preferred leaders.
    pub leaders: Option<bool>,
    /// Whether replicas move without a request.
    pub replicas: Option<bool>,
    /// The limit on concurrent reassignments, if the operator has set one. It includes those that the balancer did not start.
    pub moves_max: Option<usize>,
    /// The time between two automatic checks.
    pub interval_ms: u64,
    /// How long a broker may be down before its replicas are replaced.
    pub repair_delay_ms: u64,
}

#[derive(Debug, Clone)]
pub struct Balancer {
    settings: Balancing,
    meter: Meter,
    roster: Roster,
    schedule: Schedule,
    speeds: Speeds,
    /// The latest plan of needed moves, without the moves.
    repairs: Plan,
    /// The stored request as the last step found it, and whether that step ended it.
    request: Option<(Rebalance, bool)>,
    /// The running rebalance has had a plan without copies, so it ends with that plan.
    is_even: bool,
    began_at: Moment,
    checked_at: Moment,
    paused_until: Moment,
}

impl Balancing {
    /// Nothing happens without a request.
    pub const MANUAL: Self = Self {
        leaders: Some(false),
        replicas: Some(false),
        moves_max: None,
        interval_ms: MEASURE_INTERVAL_MS_MAX,
        repair_delay_ms: 30 * MINUTE_MS,
    };

    pub fn is_automatic(&self, image: &Image) -> bool {
        self.replicas.unwrap_or_else(|| image.balances_by_default())
    }
}

impl Balancer {
    /// Of a controller that takes over at `now`.
    pub fn new(settings: Balancing, now: Moment) -> Self {
        Self {
            settings,
            meter: Meter::default(),
            roster: Roster::default(),
            schedule: Schedule::default(),
            speeds: Speeds::default(),
            repairs: Plan::default(),
            request: None,
            is_even: false,
            began_at: now,
            checked_at: now,
            paused_until: now,
        }
    }

    /// Notes which brokers come and go, and returns whether it is time to measure and to take a step. It looks at no partition.
    pub fn observe(&mut self, image: &Image, stopping: BTreeSet<NodeId>, now: Moment) -> bool {
        let change = self.roster.observe(image, stopping, now);
        if change.is_any {
            self.schedule.drop_waiting();
            self.is_even = false;
        }
        if change.has_new_shares {
            self.schedule.end_rests();
            self.paused_until = now;
        }
        let is_due = change.is_any
            || self.is_check_due(now)
            || self.usage_age_ms(now) >= MEASURE_INTERVAL_MS_MAX;
        self.is_busy(image) || (is_due && self.settings != Balancing::MANUAL)
    }

    /// Whether steps should follow each other closely.
    pub fn is_busy(&self, image: &Image) -> bool {
        !self.schedule.is_idle()
            || !self.roster.stopping().is_empty()
            || self.request.is_some()
            || image.rebalance().is_some()
            || image.leaving_brokers().next().is_some()
    }

    /// Takes in the reports of the brokers that have answered.
    pub fn measure(
        &mut self,
        image: &Image,
        reports: BTreeMap<NodeId, StorageReport>,
        now: Moment,
    ) {
        self.meter.record(image, reports, now);
        self.progress(image, now);
    }

    /// An operator has chosen these partitions' replicas, so the balancer must not undo that at once.
    pub fn hold(&mut self, partitions: &BTreeSet<TopicIdPartition>, now: Moment) {
        self.schedule.hold(partitions, now);
    }

    /// Call it after [`Self::observe`] and [`Self::measure`]. If the step is not committed, the next one makes up for it.
    pub fn step(&mut self, image: &Image, now: Moment) -> BalanceStep {
        let is_check = self.is_check_due(now);
        if is_check {
            self.checked_at = now;
        }
        let (found, is_automatic) = (image.rebalance(), self.settings.is_automatic(image));
        self.notice_request(found, now);
        let mut rebalance = found.filter(|it| is_automatic || !it.is_automatic);
        self.roster.count_replicas(image, now);
        if self.schedule.review(image, self.meter.usage(), now) {
            self.is_even = true;
        }
        let acts = is_automatic && (is_check || rebalance.is_some());
        if is_check || !self.schedule.has_waiting() {
            self.plan_repairs(image, acts, rebalance, now);
        }
        if self.schedule.is_idle()
            && self.roster.stopping().is_empty()
            && (acts || rebalance.is_some())
        {
            self.plan_evening(image, rebalance, now);
        }
        let usage = self.meter.usage();
        let barred_until = now.saturating_add_ms(self.settings.repair_delay_ms.min(BARRED_MS_MAX));
        let mut changes = self.schedule.cancel(image, usage, &self.roster, barred_until, now);
        changes.extend(self.schedule.start(
            image,
            usage,
            self.settings.moves_max,
            &mut rebalance,
            now,
        ));

        let is_requested = rebalance.is_some_and(|it| !it.is_automatic);
        let leaders = self.settings.leaders.unwrap_or_else(|| image.returns_leaders_by_default());
        let elects = is_requested || (leaders && (is_check || rebalance.is_some()));
        if changes.is_empty() && self.schedule.is_idle() && self.is_even {
            rebalance = None;
        } else if acts && rebalance.is_none() && !changes.is_empty() {
            let (since, limits) = (image.position().index, RebalanceLimits::default());
            rebalance = Some(Rebalance { since, is_automatic: true, limits });
        }
        self.request = found.map(|found| (found, rebalance.is_none()));
        let lost = self.roster.down_for(self.settings.repair_delay_ms, now).filter(|_| acts);
        let gone: BTreeSet<_> = image.leaving_brokers().chain(lost).collect();
        let emptied = gone.into_iter().filter(|id| !self.roster.has_replicas(*id));
        let emptied = emptied.filter_map(|id| Some((id, image.node(id)?.broker_epoch))).collect();
        BalanceStep { changes, elects, rebalance: (found, rebalance), emptied }
    }

    fn is_check_due(&self, now: Moment) -> bool {
        now.ms_since(self.checked_at) >= self.settings.interval_ms
    }

    /// Starts over if an operator has requested or cancelled a rebalance.
    fn notice_request(&mut self, found: Option<Rebalance>, now: Moment) {
        let known = self.request.map(|(it, _)| it.since);
        match found {
            Some(new) if !new.is_automatic && known != Some(new.since) => self.schedule.end_rests(),
            None if matches!(self.request, Some((_, false))) => {
                self.paused_until = now.saturating_add_ms(CANCELLED_MS);
            }
            _ => return,
        }
        self.schedule.drop_waiting();
        self.is_even = false;
    }

    /// Needed moves take the place of all that wait.
    fn plan_repairs(
        &mut self,
        image: &Image,
        acts: bool,
        rebalance: Option<Rebalance>,
        now: Moment,
    ) {
        let may_move = rebalance.is_some_and(|it| it.limits.moves != Some(0));
        let (mut goal, obstacles) = self.repair_goal(image, acts, now);
        goal.mends = if rebalance.is_some() { may_move } else { acts };
        // These wait for no check, and a cluster that is too old to balance by default gets them too.
        let broker_count = image.placeable_brokers().count();
        goal.adds_replicas = self.settings.replicas != Some(false)
            && image.stored_partitions().any(|(_, state)| {
                state.lacking_count() > 0 && state.replication_factor() < broker_count
            });
        self.repairs =
            if goal == Goal::default() { Plan::default() } else { image.plan(self.usage(), &goal) };
        self.repairs.obstacles.extend(obstacles);
        let moves = std::mem::take(&mut self.repairs.moves);
        if !moves.is_empty() {
            self.is_even = false;
            self.schedule.follow(moves, now);
        }
    }

    /// Also returns the obstacles that the planner cannot see.
    fn repair_goal(
        &self,
        image: &Image,
        replaces_lost: bool,
        now: Moment,
    ) -> (Goal, Vec<Obstacle>) {
        let (lost, many_down) = if replaces_lost {
            self.roster.lost(image, self.settings.repair_delay_ms, now)
        } else {
            Default::default()
        };
        let (leaving, stopping) =
            (image.leaving_brokers().collect(), self.roster.stopping().clone());
        let barred = self.schedule.barred();
        let obstacles = many_down.into_iter().chain(Obstacle::of_stuck_moves(image, self.usage()));
        (
            Goal { leaving, lost, stopping, mends: true, barred, ..Goal::default() },
            obstacles.collect(),
        )
    }

    fn plan_evening(&mut self, image: &Image, rebalance: Option<Rebalance>, now: Moment) {
        let is_spent = rebalance.is_some_and(|it| it.limits.moves == Some(0));
        if is_spent || (rebalance.is_some() && self.is_even) {
            self.is_even = true;
            return;
        }
        let is_requested = rebalance.is_some_and(|it| !it.is_automatic);
        let settle_ms = self.settings.interval_ms.saturating_mul(10).min(SETTLE_MS_MAX);
        let is_time = self.roster.is_settled(settle_ms, now)
            && now >= self.paused_until
            && (self.roster.has_newcomer(image)
                || (!self.roster.awaits_return(self.settings.repair_delay_ms, now)
                    && (rebalance.is_some() || self.roster.is_calm(now))));
        if now.ms_since(self.began_at) < WARM_UP_MS || !(is_requested || is_time) {
            return;
        }
        let goal = Goal {
            evening: if rebalance.is_some() { Evening::Always } else { Evening::IfUneven },
            resting: self.schedule.resting(),
            barred: self.schedule.barred(),
            held: if is_requested { BTreeSet::new() } else { self.held(image) },
            ..Goal::default()
        };
        let moves = image.plan(self.usage(), &goal).moves;
        self.is_even = moves.iter().all(|it| it.reason == Reason::Leaders);
        self.schedule.follow(moves, now);
    }

    /// The partitions that an operator has placed, and those with a replica on a broker in trouble.
    fn held(&self, image: &Image) -> BTreeSet<TopicIdPartition> {
        let troubled = image.stored_partitions().filter(|(_, state)| {
            state.replicas.iter().any(|id| !state.isr.contains(id) && !image.is_healthy(*id))
        });
        troubled.map(|(id, _)| id).chain(self.schedule.held()).collect()
    }

    // What operators see ----------------------------------------------------------------------------------------------------------

    /// The moves that the cluster calls for, whether or not the balancer may make them now. It leaves out those that must rest for a day.
    pub fn advise(&mut self, image: &Image, now: Moment) -> Plan {
        self.roster.count_replicas(image, now);
        let (goal, obstacles) = self.repair_goal(image, true, now);
        let (resting, held) = (self.schedule.resting(), self.schedule.held().collect());
        let mut goal = Goal { evening: Evening::IfUneven, ..goal };
        // Without the switch, the advice is to request a rebalance, which ends all rests.
        if self.settings.is_automatic(image) {
            goal = Goal { resting, held, ..goal };
        }
        let mut plan = image.plan(self.usage(), &goal);
        plan.obstacles.extend(obstacles);
        plan
    }

    pub fn progress(&mut self, image: &Image, now: Moment) -> Progress {
        self.speeds.progress(image, self.meter.usage(), &self.schedule, now)
    }

    /// As of the latest step.
    pub fn obstacles(&self) -> &[Obstacle] {
        &self.repairs.obstacles
    }

    /// The partitions that cannot move, so that a stopping broker need not wait for them.
    pub fn stranded(&self) -> BTreeSet<TopicIdPartition> {
        let staying = self.repairs.staying.iter().filter(|it| {
            it.reason != StayReason::BeingMoved
                && it.brokers.iter().any(|id| self.roster.stopping().contains(id))
        });
        staying.map(|it| it.id).collect()
    }

    pub fn usage(&self) -> &Usage {
        self.meter.usage()
    }

    pub fn usage_age_ms(&self, now: Moment) -> u64 {
        self.meter.measured_at().map_or(u64::MAX, |at| now.ms_since(at))
    }
}
