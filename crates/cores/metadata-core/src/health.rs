//! Which live brokers cannot do their job, as the active controller judges it from their heartbeats (R21).
//!
//! ```text
//!  well ── a symptom ──► suspected ── it lasts ──► degraded ── no symptom for the probation ──► well
//! ```
//!
//! Only the verdict is stored as a fact. No safety rule depends on it: a wrong verdict costs an election. A broker is judged only when its
//! heartbeat arrives; [`Sessions`](crate::Sessions) deals with silent brokers. All durations derive from the session timeout.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{Moment, NodeId};

use crate::features::{HEALTH_LEVEL, THALWEG_VERSION};
use crate::image::Image;
use crate::record::{Degradation, Record};

/// A write hangs if it takes this many usual flushes. A healthy one can take a dozen, as when segments roll.
const HANG_FACTOR: u64 = 30;

/// A disk is slow if it delays a flush by this many times what the other brokers' flushes take, and by [`SLOW_MS_MIN`].
const SLOW_FACTOR: u64 = 10;
const SLOW_MS_MIN: u64 = 250;

/// The time that a flush needs at this rate is no delay, so a busy disk is not taken for a sick one. It is a sixth of a cheap cloud disk's.
const BYTES_PER_MS_MIN: u64 = 20_000;

/// The probation is a session timeout, and doubles with each relapse up to this many.
const PROBATION_TIMEOUTS_MAX: u64 = 64;

/// What a broker says of itself in a heartbeat.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HealthReport {
    pub disk_full: bool,
    /// How long it has been waiting for one write to its disk.
    pub disk_wait_ms: u64,
    /// The median of its latest flushes. `None` if it has not flushed lately.
    pub flush: Option<Flush>,
    /// The brokers that have not answered its pings for [`health_patience_ms`].
    pub unreachable: BTreeSet<NodeId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flush {
    pub ms: u64,
    pub bytes: u64,
}

/// How long a disk or another broker may be unresponsive. With the time to confirm a symptom, this is a little under the session timeout.
pub fn health_patience_ms(session_timeout_ms: u64) -> u64 {
    session_timeout_ms / 3 * 2
}

#[derive(Debug, Clone)]
pub(crate) struct Health {
    timeout_ms: u64,
    brokers: BTreeMap<NodeId, Observed>,
}

#[derive(Debug, Clone)]
struct Observed {
    report: HealthReport,
    reported_at: Moment,
    symptom: Option<Degradation>,
    /// Since when every heartbeat has shown that symptom, or none.
    since: Moment,
    /// When a write last took a third of [`health_patience_ms`].
    stalled_at: Option<Moment>,
    /// In session timeouts. 0: it has not been degraded for a long time.
    probation: u64,
}

impl Health {
    pub(crate) fn new(session_timeout_ms: u64) -> Self {
        Self { timeout_ms: session_timeout_ms, brokers: BTreeMap::new() }
    }

    /// Takes in a heartbeat's report, and returns the facts that follow from it.
    pub(crate) fn judge(
        &mut self,
        image: &Image,
        broker: NodeId,
        report: HealthReport,
        now: Moment,
    ) -> Vec<Record> {
        let Some(node) = image.live_brokers().find(|node| node.id == broker) else {
            return Vec::new();
        };
        if image.feature_level(THALWEG_VERSION) < HEALTH_LEVEL {
            return Vec::new();
        }
        let (symptom, lasted_ms) = self.observe(image, broker, report, now);
        let verdict = self.verdict(broker, node.degraded, symptom, lasted_ms);
        let mut records = Vec::new();
        if verdict != node.degraded {
            records.push(Record::BrokerDegraded { node_id: broker, cause: verdict });
        }
        // A broker on probation keeps what it has. After a stall of all disks, the first to recover would otherwise get everything.
        if verdict.is_some() && symptom.is_some() {
            let others = image.live_brokers().map(|node| node.id).filter(|id| *id != broker);
            let well: BTreeSet<_> = others.filter(|id| self.is_well(image, *id, now)).collect();
            records.extend(image.relieve(broker, |id| well.contains(&id)));
        }
        records
    }

    /// Returns the broker's symptom, and for how long it has had that one or none.
    fn observe(
        &mut self,
        image: &Image,
        broker: NodeId,
        report: HealthReport,
        now: Moment,
    ) -> (Option<Degradation>, u64) {
        let before = self.brokers.remove(&broker);
        let probation = before.as_ref().map_or(0, |it| it.probation);
        let before = before.filter(|it| self.is_fresh(it, now));
        let stalls = report.disk_wait_ms >= health_patience_ms(self.timeout_ms) / 3;
        let stalled_at =
            if stalls { Some(now) } else { before.as_ref().and_then(|it| it.stalled_at) };
        let mut observed =
            Observed { report, reported_at: now, symptom: None, since: now, stalled_at, probation };
        self.brokers.insert(broker, observed.clone());
        observed.symptom = self.symptom(image, broker, &observed.report, now);
        if let Some(before) = before.filter(|it| it.symptom == observed.symptom) {
            observed.since = before.since;
        }
        let outcome = (observed.symptom, now.ms_since(observed.since));
        self.brokers.insert(broker, observed);
        outcome
    }

    fn verdict(
        &mut self,
        broker: NodeId,
        current: Option<Degradation>,
        symptom: Option<Degradation>,
        lasted_ms: u64,
    ) -> Option<Degradation> {
        let timeout_ms = self.timeout_ms;
        let Some(Observed { probation, .. }) = self.brokers.get_mut(&broker) else {
            return current;
        };
        // Wait long enough for the other brokers to report the same symptom, in case all of them have it.
        let needed_ms = match symptom {
            Some(Degradation::DiskFull) => timeout_ms / 9,
            Some(Degradation::DiskHangs | Degradation::CutOff) => timeout_ms / 9 * 2,
            Some(Degradation::DiskSlow) => timeout_ms,
            None => timeout_ms.saturating_mul((*probation).max(1)),
        };
        if lasted_ms < needed_ms {
            return current;
        }
        match (current, symptom) {
            (None, Some(_)) => *probation = (*probation * 2).clamp(1, PROBATION_TIMEOUTS_MAX),
            (None, None) if lasted_ms / timeout_ms.max(1) >= 2 * PROBATION_TIMEOUTS_MAX => {
                *probation = 0;
            }
            _ => {}
        }
        symptom
    }

    fn symptom(
        &self,
        image: &Image,
        broker: NodeId,
        report: &HealthReport,
        now: Moment,
    ) -> Option<Degradation> {
        // Its own flushes are out of date if all disks have just become slower.
        let others = self.flushes_of_others(image, broker, now);
        let usual = report.flush.max(others.get(others.len().saturating_sub(1) / 2).copied());
        let usual_ms = usual.map_or(0, |flush| flush.ms);
        let patience_ms = health_patience_ms(self.timeout_ms);
        match () {
            // There is nobody to hand over to.
            () if image.live_brokers().all(|node| node.id == broker) => None,
            () if report.disk_wait_ms >= patience_ms.max(usual_ms.saturating_mul(HANG_FACTOR)) => {
                Some(Degradation::DiskHangs)
            }
            () if report.disk_full => Some(Degradation::DiskFull),
            () if self.cut_off(image, now).contains(&broker) => Some(Degradation::CutOff),
            () if report.flush.is_some_and(|flush| self.is_slow(image, broker, flush, now)) => {
                Some(Degradation::DiskSlow)
            }
            () => None,
        }
    }

    /// Whether a broker can take over. One whose own disk has stalled lately may be about to hang as well.
    fn is_well(&self, image: &Image, broker: NodeId, now: Moment) -> bool {
        let observed = self.brokers.get(&broker).filter(|it| self.is_fresh(it, now));
        image.is_healthy(broker)
            && observed.is_some_and(|it| {
                it.symptom.is_none()
                    && it.stalled_at.is_none_or(|at| now.ms_since(at) >= self.timeout_ms)
            })
    }

    /// Compares with the upper median of the others, so at most half of the brokers are ever slow.
    fn is_slow(&self, image: &Image, broker: NodeId, flush: Flush, now: Moment) -> bool {
        let delay_ms = flush.ms.saturating_sub(flush.bytes / BYTES_PER_MS_MIN);
        if delay_ms < SLOW_MS_MIN {
            return false;
        }
        let others = self.flushes_of_others(image, broker, now);
        others.get(others.len() / 2).is_some_and(|usual| delay_ms / SLOW_FACTOR >= usual.ms)
    }

    /// The fastest first.
    fn flushes_of_others(&self, image: &Image, broker: NodeId, now: Moment) -> Vec<Flush> {
        let others = self.reports(image, now).filter(|(id, _)| *id != broker);
        let mut others: Vec<_> = others.filter_map(|(_, report)| report.flush).collect();
        others.sort_unstable();
        others
    }

    /// A few brokers without which all others reach each other. Empty if that takes more than half of them.
    fn cut_off(&self, image: &Image, now: Moment) -> BTreeSet<NodeId> {
        let is_heard = |id: &&NodeId| self.reports(image, now).any(|(other, _)| other == **id);
        let mut cuts: Vec<(NodeId, NodeId)> = self
            .reports(image, now)
            .flat_map(|(from, report)| {
                report.unreachable.iter().filter(is_heard).map(move |to| (from, *to))
            })
            .collect();
        let mut blamed = BTreeSet::new();
        while let Some(worst) = most_to_blame(image, &cuts) {
            cuts.retain(|(from, to)| *from != worst && *to != worst);
            blamed.insert(worst);
        }
        if blamed.len() * 2 > image.live_brokers().count() { BTreeSet::new() } else { blamed }
    }

    /// The recent reports of the live brokers.
    fn reports(&self, image: &Image, now: Moment) -> impl Iterator<Item = (NodeId, &HealthReport)> {
        let heard = self
            .brokers
            .iter()
            .filter(move |(id, it)| image.is_live(**id) && self.is_fresh(it, now));
        heard.map(|(id, it)| (*id, &it.report))
    }

    fn is_fresh(&self, observed: &Observed, now: Moment) -> bool {
        now.ms_since(observed.reported_at) <= self.timeout_ms / 3
    }
}

/// The broker with the most broken links. Ties go to one that is degraded already, so that the verdict is stable, and then to the one that
/// others cannot reach.
fn most_to_blame(image: &Image, cuts: &[(NodeId, NodeId)]) -> Option<NodeId> {
    let mut counts = BTreeMap::<NodeId, (usize, usize)>::new();
    for (from, to) in cuts {
        counts.entry(*from).or_default().0 += 1;
        counts.entry(*to).or_default().1 += 1;
    }
    let ranked = counts.into_iter().map(|(id, (outgoing, incoming))| {
        (outgoing + incoming, !image.is_healthy(id), incoming, id)
    });
    ranked.max().map(|(.., id)| id)
}
