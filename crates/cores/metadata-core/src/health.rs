//! Which live nodes cannot do their job, as the active controller judges it from their heartbeats (R21, W2).
//!
//! ```text
//!  well ── a symptom ──► suspected ── it lasts ──► degraded ── no symptom for the probation ──► well
//! ```
//!
//! Say that broker 1's disk fills up at noon. A second later it is degraded, and brokers 2 and 3 lead its partitions. An operator frees
//! space at 12:10, and nine seconds later it may join the in-sync replicas again. Had the disk filled once more, it would have had to be
//! well for 18 seconds. [`disk`] says when a disk is slow or hangs, and `docs/internals/health.md` has more examples.
//!
//! Only the verdict is stored as a fact. No safety rule depends on it: a wrong verdict costs an election. A broker is judged only when its
//! heartbeat arrives; [`Sessions`](crate::Sessions) deals with silent brokers. All durations derive from the session timeout.

mod disk;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{Moment, NodeId};

use crate::image::Image;
use crate::record::{Degradation, NodeRole, Record};
use disk::DiskWaits;

/// The probation is a session timeout, and doubles with each relapse up to this many.
const PROBATION_TIMEOUTS_MAX: u64 = 64;

/// A disk that hangs is dead once one wait has lasted for this many session timeouts.
const DEAD_TIMEOUTS: u64 = 10;

/// What a heartbeat shows of its node. The disk concerns only brokers, and the pings only brokers and gateways.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HealthReport {
    /// The controller fills this in.
    pub is_clock_wrong: bool,
    /// See [`JumpGrace`](crate::JumpGrace).
    pub disk_filling: bool,
    pub disk_full: bool,
    /// A write or a flush has failed, so it stores nothing until it is restarted (D1).
    pub log_dir_failed: bool,
    /// How long it has been waiting for one write to its disk.
    pub disk_wait_ms: u64,
    /// What its flushes take at present. `None` if it has not flushed lately.
    pub flush: Option<Flush>,
    /// The brokers that have not answered its pings for [`health_patience_ms`].
    pub unreachable: BTreeSet<NodeId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flush {
    pub ms: u64,
    pub bytes: u64,
}

/// How long another broker may be unresponsive. With the time to confirm a symptom, this is a little under the session timeout.
pub fn health_patience_ms(session_timeout_ms: u64) -> u64 {
    session_timeout_ms / 3 * 2
}

#[derive(Debug, Clone)]
pub(crate) struct Health {
    timeout_ms: u64,
    nodes: BTreeMap<NodeId, Observed>,
}

#[derive(Debug, Clone)]
struct Observed {
    report: HealthReport,
    reported_at: Moment,
    symptom: Option<Degradation>,
    /// Since when every heartbeat has shown that symptom, or none.
    since: Moment,
    disk: DiskWaits,
    /// In session timeouts. 0: it has not been degraded for a long time.
    probation: u64,
}

impl Health {
    pub(crate) fn new(session_timeout_ms: u64) -> Self {
        Self { timeout_ms: session_timeout_ms, nodes: BTreeMap::new() }
    }

    /// Takes in a heartbeat's report, and returns the facts that follow from it.
    pub(crate) fn judge(
        &mut self,
        image: &Image,
        broker: NodeId,
        report: HealthReport,
        now: Moment,
    ) -> Vec<Record> {
        let Some(node) = image.node(broker).filter(|node| node.is_live()) else {
            return Vec::new();
        };
        let (symptom, lasted_ms) = self.observe(image, broker, report, now);
        let verdict = self.verdict(broker, node.degraded, symptom, lasted_ms);
        let mut records = Vec::new();
        if verdict != node.degraded {
            records.push(Record::BrokerDegraded { node_id: broker, cause: verdict });
        }
        if node.role != NodeRole::Broker {
            return image.with_coordinators(records);
        }
        // A broker on probation keeps what it has. After a stall of all disks, the first to recover would otherwise get everything.
        if verdict.is_some() && symptom.is_some() {
            let others = image.live_brokers().map(|node| node.id).filter(|id| *id != broker);
            let well: BTreeSet<_> =
                others.filter(|id| self.is_well(image, *id, lasted_ms, now)).collect();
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
        let before = self.nodes.remove(&broker);
        if before.is_none() {
            // Coordinators and gateways get a new id at each start.
            self.nodes.retain(|id, _| image.node(*id).is_some());
        }
        let probation = before.as_ref().map_or(0, |it| it.probation);
        let before = before.filter(|it| self.is_fresh(it, now));
        let (symptom, since, mut disk) = before.map_or_else(
            || (None, now, DiskWaits::default()),
            |it| (it.symptom, it.since, it.disk),
        );
        disk.note(&report, self.timeout_ms, now);
        let observed = Observed { report, reported_at: now, symptom, since, disk, probation };
        self.nodes.insert(broker, observed);
        let found = self.symptom(image, broker, now);
        let goes_on = found == symptom || is_about_waits(found) && is_about_waits(symptom);
        let since = if goes_on { since } else { now };
        self.nodes.entry(broker).and_modify(|it| (it.symptom, it.since) = (found, since));
        (found, now.ms_since(since))
    }

    /// The cause for which the broker is degraded from now on. The `current` one stays until the symptom, or its absence, has lasted long
    /// enough. Each new degradation doubles the probation, so that a broker which keeps failing does not keep moving leaders.
    fn verdict(
        &mut self,
        broker: NodeId,
        current: Option<Degradation>,
        symptom: Option<Degradation>,
        lasted_ms: u64,
    ) -> Option<Degradation> {
        let timeout_ms = self.timeout_ms;
        let Some(Observed { probation, disk, reported_at, .. }) = self.nodes.get_mut(&broker)
        else {
            return current;
        };
        // Wait long enough for the other brokers to report the same symptom, in case all of them have it.
        let needed_ms = match symptom {
            Some(Degradation::DiskFull) => timeout_ms / 9,
            Some(_) => timeout_ms / 9 * 2,
            None => timeout_ms.saturating_mul((*probation).max(1)),
        };
        // One stall that is over keeps the share up for a while, but is no reason to move anything.
        let is_over = is_about_waits(symptom) && !disk.has_waited(0, *reported_at);
        if lasted_ms < needed_ms || is_over {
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

    /// The gravest symptom that the broker shows now. A disk that has stopped comes first.
    fn symptom(&self, image: &Image, broker: NodeId, now: Moment) -> Option<Degradation> {
        let Observed { report, disk, .. } = self.nodes.get(&broker)?;
        let of_clock = report.is_clock_wrong.then_some(Degradation::ClockWrong);
        // The only broker has nobody to compare with.
        if image.node(broker)?.role != NodeRole::Broker || image.live_brokers().count() == 1 {
            return of_clock;
        }
        let has_hung = report.disk_wait_ms / DEAD_TIMEOUTS >= self.timeout_ms;
        match self.disk_symptom(image, broker, now) {
            _ if report.log_dir_failed => Some(Degradation::DiskDead),
            Some(Degradation::DiskHangs) if has_hung => Some(Degradation::DiskDead),
            hangs @ Some(Degradation::DiskHangs) if disk.has_waited(0, now) => hangs,
            _ if report.disk_full => Some(Degradation::DiskFull),
            _ if self.cut_off(image, now).contains(&broker) => Some(Degradation::CutOff),
            of_disk => of_clock.or(of_disk),
        }
    }

    /// At most half of the brokers are blamed for their waits, so that the others can take over. A disk that hangs is blamed before a
    /// slow one. Among equals, a broker that is degraded already comes first, so that the verdict does not go back and forth.
    fn disk_symptom(&self, image: &Image, broker: NodeId, now: Moment) -> Option<Degradation> {
        let disks: Vec<_> = self.brokers(image, now).map(|(id, it)| (id, &it.disk)).collect();
        let blame = |&(id, disk): &(NodeId, &DiskWaits)| {
            let others = disks.iter().filter(|(other, _)| *other != id).map(|(_, it)| *it);
            let symptom = disk.symptom(&Vec::from_iter(others), self.timeout_ms, now)?;
            Some((symptom, (symptom == Degradation::DiskHangs, !image.is_healthy(id), id)))
        };
        let (symptom, rank) = blame(disks.iter().find(|(id, _)| *id == broker)?)?;
        let worse = disks.iter().filter_map(blame).filter(|(_, other)| *other > rank);
        (worse.count() < disks.len() / 2).then_some(symptom)
    }

    /// Whether a broker can take over from one whose symptom has lasted `ill_ms`. If its own disk has stalled lately, it may be about to
    /// hang as well. After a session timeout only a present stall counts, because a disk that stalls at times still serves.
    fn is_well(&self, image: &Image, broker: NodeId, ill_ms: u64, now: Moment) -> bool {
        let Some(observed) = self.nodes.get(&broker).filter(|it| self.is_fresh(it, now)) else {
            return false;
        };
        let since = if ill_ms < self.timeout_ms {
            Moment(now.0.saturating_sub(self.timeout_ms))
        } else {
            observed.reported_at
        };
        image.is_healthy(broker)
            && observed.symptom.is_none()
            && !observed.disk.has_waited(self.timeout_ms / 9 * 2, since)
    }

    /// A few brokers without which all others reach each other. Empty if that takes more than half of them.
    ///
    /// Either end of a broken link may be at fault. So the broker with the most broken links is blamed, until no link is left. If broker 1
    /// reaches neither 2 nor 3, and those two reach each other, only broker 1 is cut off.
    fn cut_off(&self, image: &Image, now: Moment) -> BTreeSet<NodeId> {
        let is_heard = |id: &&NodeId| self.brokers(image, now).any(|(other, _)| other == **id);
        let mut cuts: Vec<(NodeId, NodeId)> = self
            .brokers(image, now)
            .flat_map(|(from, it)| {
                it.report.unreachable.iter().filter(is_heard).map(move |to| (from, *to))
            })
            .collect();
        let mut blamed = self.hidden_from_gateways(image, now);
        cuts.retain(|(from, to)| !blamed.contains(from) && !blamed.contains(to));
        while let Some(worst) = most_to_blame(image, &cuts) {
            cuts.retain(|(from, to)| *from != worst && *to != worst);
            blamed.insert(worst);
        }
        if blamed.len() * 2 > image.live_brokers().count() { BTreeSet::new() } else { blamed }
    }

    /// The brokers that most gateways do not reach. A gateway that reaches no broker is cut off itself, and has no say.
    fn hidden_from_gateways(&self, image: &Image, now: Moment) -> BTreeSet<NodeId> {
        let is_gateway = |id| image.node(id).is_some_and(|it| it.role == NodeRole::Gateway);
        let brokers = || self.brokers(image, now).map(|(id, _)| id);
        let gateways =
            self.nodes.iter().filter(|(id, it)| is_gateway(**id) && self.is_fresh(it, now));
        let missed = gateways.map(|(_, it)| &it.report.unreachable);
        let missed = Vec::from_iter(missed.filter(|it| brokers().any(|id| !it.contains(&id))));
        brokers()
            .filter(|id| missed.iter().filter(|it| it.contains(id)).count() * 2 > missed.len())
            .collect()
    }

    /// The live brokers that have reported recently.
    fn brokers(&self, image: &Image, now: Moment) -> impl Iterator<Item = (NodeId, &Observed)> {
        let heard =
            image.live_brokers().filter_map(|node| Some((node.id, self.nodes.get(&node.id)?)));
        heard.filter(move |(_, it)| self.is_fresh(it, now))
    }

    fn is_fresh(&self, observed: &Observed, now: Moment) -> bool {
        now.ms_since(observed.reported_at) <= self.timeout_ms / 3
    }
}

/// The two causes follow from one rule, and differ only in what they tell the operator.
fn is_about_waits(symptom: Option<Degradation>) -> bool {
    matches!(symptom, Some(Degradation::DiskHangs | Degradation::DiskSlow))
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
