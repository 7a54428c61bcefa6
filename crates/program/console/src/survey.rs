//! Polls the whole cluster in the background, so that a page costs the same with ten topics as with ten thousand.
//!
//! It uses the node's own permissions. All open pages share one survey, and it slows down while nobody is looking.

mod counters;
mod disks;
mod history;
mod orders;
mod rates;
mod readers;
mod replicas;
mod story;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_doctor::{Facts, Finding};
use thalweg_panics::contained;
use thalweg_proto::common::v1::IsolationLevel::ReadUncommitted;
use thalweg_proto::consumer::v1::OffsetSpec;
use tokio::sync::{Notify, RwLock, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::gateway::Gateway;
use crate::problem::Problem;
use crate::{Parts, reading};
use disks::Disk;
pub(crate) use history::{HISTORY_MS, Point, Subject, trend};
use history::{History, Values};
use orders::Orders;
use rates::Rates;
pub(crate) use rates::Traffic;
pub(crate) use readers::Readers;
pub(crate) use replicas::{OfBroker, Replicas, Standing};
pub(crate) use story::{Event, Filling, Repair, Story};

/// Between rounds, while a page is open.
const WATCHED_PAUSE: Duration = Duration::from_secs(3);

/// In a large cluster the pause grows, by this much for each partition.
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(500);

/// While no page is open, rounds only feed the charts, and this much is added to the pause. The longest leaves a chart a dozen points.
const IDLE_PAUSE_PER_PARTITION: Duration = Duration::from_millis(30);
const IDLE_PAUSE_MIN: Duration = Duration::from_secs(30);
const IDLE_PAUSE_MAX: Duration = Duration::from_secs(300);

/// How long a move is watched to learn whether it advances.
const MOVE_WATCH: Duration = Duration::from_secs(2);

/// How long a page waits for current metrics before it shows older ones.
const FRESH_WAIT_MAX: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(crate) struct Survey {
    report: watch::Sender<Arc<Report>>,
    history: RwLock<History>,
    wanted: Notify,
}

/// What the survey knows.
#[derive(Default, Clone)]
pub(crate) struct Report {
    /// Of the last round that succeeded.
    pub(crate) snapshot: Option<Arc<Snapshot>>,
    /// Why the last round failed.
    pub(crate) failure: Option<Problem>,
    /// When the last round ended.
    time_ms: Option<i64>,
}

/// The cluster in one round.
pub(crate) struct Snapshot {
    pub(crate) time_ms: i64,
    /// Without the lists of topics and replicas, which `traffic` sums up.
    pub(crate) facts: Facts,
    /// The worst first.
    pub(crate) findings: Vec<Finding>,
    pub(crate) traffic: Traffic,
    pub(crate) replicas: Replicas,
    pub(crate) story: Story,
    pub(crate) orders: Orders,
    /// Of the brokers that responded.
    pub(crate) disks: HashMap<i32, Disk>,
    /// `None` if the groups could not be listed.
    pub(crate) readers: Option<Readers>,
}

impl Survey {
    /// Never returns.
    pub(crate) async fn run(&self, parts: &Parts) {
        let gateway = Gateway::new(parts, thalweg_access::own_caller());
        let mut latest: Option<Arc<Snapshot>> = None;
        loop {
            let idle_pause = idle_pause(partition_count(latest.as_deref()));
            let _ = timeout(idle_pause, self.wanted.notified()).await;
            let taken = contained(Box::pin(take(&gateway, parts, latest.as_deref()))).await;
            let taken =
                taken.unwrap_or_else(|panicked| Err(thalweg_rpc::Error::from(panicked).into()));
            let time_ms = parts.clock.now().0;
            let round: Vec<_> = taken.iter().flat_map(Snapshot::values).collect();
            self.history.write().await.add(time_ms, round.into_iter());
            let failure = taken.map(|snapshot| latest = Some(Arc::new(snapshot))).err();
            let (snapshot, time_ms) = (latest.clone(), Some(time_ms));
            self.report.send_replace(Arc::new(Report { snapshot, failure, time_ms }));
            sleep(pause(latest.as_deref())).await;
        }
    }

    /// The latest report. If nobody has been looking, it waits a moment for a new one.
    pub(crate) async fn report(&self, now_ms: i64) -> Arc<Report> {
        let mut reports = self.report.subscribe();
        self.wanted.notify_one();
        let is_old = |report: &Report| {
            let pause = pause(report.snapshot.as_deref());
            report.time_ms.is_none_or(|time_ms| now_ms - time_ms > 2 * pause.as_millis() as i64)
        };
        if is_old(&reports.borrow()) {
            let _ = timeout(FRESH_WAIT_MAX, reports.changed()).await;
        }
        Arc::clone(&reports.borrow())
    }

    pub(crate) async fn history(&self, subject: Subject<'_>) -> Vec<Point> {
        self.history.read().await.of(subject)
    }

    /// Waits for the next round, but not much longer than the shorter pause: a page also has data of its own.
    pub(crate) async fn next_round(&self) {
        let mut reports = self.report.subscribe();
        self.wanted.notify_one();
        let _ = timeout(2 * WATCHED_PAUSE, reports.changed()).await;
    }
}

impl Snapshot {
    /// False if there are too many groups for one round, or some did not answer.
    pub(crate) fn has_all_groups(&self) -> bool {
        self.readers.as_ref().is_some_and(|readers| !readers.is_incomplete)
    }

    /// What the history keeps of this round. [`Subject`] says what the values mean.
    fn values(&self) -> impl Iterator<Item = (Subject<'_>, Values)> {
        let Self { traffic, readers, .. } = self;
        let real = |count: Option<u64>| count.map(|count| count as f64);
        let written = |rates: Rates, third, fourth| [rates.records, rates.bytes, third, fourth];
        let lag = readers.as_ref().and_then(|it| it.lag_records).map(|lag| lag as f64);
        let cluster = (Subject::Cluster, written(traffic.total, real(traffic.stored_bytes), lag));
        let brokers = self.facts.storage.brokers.iter().filter_map(move |broker| {
            let id = broker.node_id;
            let stored = real(Some(self.disks.get(&id)?.stored_bytes));
            Some((
                Subject::Broker(id),
                written(traffic.of_broker(id), stored, real(broker.usable_bytes)),
            ))
        });
        let groups = readers.iter().flat_map(|it| &it.by_group).flat_map(move |(name, group)| {
            let known = |count: i64| group.is_whole.then_some(count as f64);
            let lag = [known(group.lag_records), Some(group.member_count as f64), None, None];
            let jobs = group.jobs.map(|it| {
                [known(it.waiting), known(it.held), known(it.delayed), real(group.dead_count())]
            });
            [(Subject::Group(name), lag)]
                .into_iter()
                .chain(jobs.map(|it| (Subject::Queue(name), it)))
        });
        let topics = traffic.topics.values().map(move |topic| {
            let read = topic.read_rates.bytes;
            (Subject::Topic(&topic.id), written(topic.rates, read, real(topic.size_bytes)))
        });
        [cluster].into_iter().chain(brokers).chain(groups).chain(topics)
    }
}

async fn take(
    gateway: &Gateway,
    parts: &Parts,
    previous: Option<&Snapshot>,
) -> Result<Snapshot, Problem> {
    let mut facts = thalweg_doctor::gather(
        &mut gateway.admin(),
        &mut gateway.mirror(),
        &mut gateway.security(),
        MOVE_WATCH,
    )
    .await?;
    let mut findings = thalweg_doctor::judge(&facts);
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    let replicas = Replicas::of(&parts.feed.image());
    let story = Story::tell(&replicas, facts.known_balance(), previous.map(|it| &it.story));
    let partitions = facts.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.name.as_str(), partition.partition))
    });
    let at = Instant::now();
    let partitions: Vec<_> = partitions.collect();
    let list = |spec| reading::list_offsets(gateway, partitions.clone(), spec, 0, ReadUncommitted);
    let (starts, ends) = tokio::join!(list(OffsetSpec::Earliest), list(OffsetSpec::Latest));
    // The findings matter most when a broker is silent, so they do not depend on the rates.
    let [starts, ends] =
        [starts, ends].map(|listed| listed.unwrap_or_default().into_iter().map(|it| it.offset));
    let earlier = previous.map(|previous| &previous.traffic);
    let mut traffic = Traffic::new(&facts, ends, at, earlier);
    traffic.count_records(&std::mem::take(&mut facts.topics), starts);
    let brokers = facts.storage.brokers.iter_mut();
    let disks = brokers.filter_map(|broker| Some((broker.node_id, Disk::take(broker)?))).collect();
    let readers = Readers::gather(gateway, previous.and_then(|it| it.readers.as_ref())).await.ok();
    let (time_ms, orders) = (parts.clock.now().0, Orders::default());
    Ok(Snapshot { time_ms, facts, findings, traffic, replicas, story, orders, disks, readers })
}

/// The least time between two rounds.
fn pause(latest: Option<&Snapshot>) -> Duration {
    WATCHED_PAUSE.max(PAUSE_PER_PARTITION * partition_count(latest))
}

fn idle_pause(partition_count: u32) -> Duration {
    (IDLE_PAUSE_PER_PARTITION * partition_count).clamp(IDLE_PAUSE_MIN, IDLE_PAUSE_MAX)
}

fn partition_count(latest: Option<&Snapshot>) -> u32 {
    latest.and_then(|latest| latest.facts.cluster.partitions).unwrap_or_default().total
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_cluster_that_nobody_watches_is_surveyed_less_often() {
        let seconds = [0, 1_000, 5_000, 100_000].map(|count| idle_pause(count).as_secs());
        assert_eq!(seconds, [30, 30, 150, 300]);
    }
}
