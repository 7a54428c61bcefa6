//! Polls the whole cluster in the background, so that a page costs the same with ten topics as with ten thousand.
//!
//! It uses the node's own permissions. All open pages share one survey, and it slows down while nobody is looking.

mod rates;
mod readers;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use thalweg_doctor::{Facts, Finding};
use thalweg_proto::consumer::v1::OffsetSpec;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::gateway::Gateway;
use crate::problem::Problem;
use crate::{Parts, reading};
pub(crate) use rates::{Rates, Traffic};
pub(crate) use readers::Readers;

pub(crate) const HISTORY_MS: i64 = 3_600_000;

/// Between rounds, while a page is open and while none is.
const WATCHED_PAUSE: Duration = Duration::from_secs(3);
const IDLE_PAUSE: Duration = Duration::from_secs(30);

/// The history has at most an hour of the shorter pauses: about 100 KiB.
const POINTS_MAX: usize = HISTORY_MS as usize / WATCHED_PAUSE.as_millis() as usize;

/// In a large cluster the pause grows, by this much for each partition.
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(500);

/// How long a move is watched to learn its rate.
const MOVE_WATCH: Duration = Duration::from_secs(2);

/// How long a page waits for current metrics before it shows older ones.
const FRESH_WAIT_MAX: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(crate) struct Survey {
    report: watch::Sender<Arc<Report>>,
    wanted: Notify,
}

/// What the survey knows.
#[derive(Default, Clone)]
pub(crate) struct Report {
    /// Of the last round that succeeded.
    pub(crate) snapshot: Option<Arc<Snapshot>>,
    /// Why the last round failed.
    pub(crate) failure: Option<Problem>,
    pub(crate) history: Arc<Vec<Point>>,
}

/// The cluster in one round.
pub(crate) struct Snapshot {
    pub(crate) time_ms: i64,
    /// Without the lists of topics and replicas, which `traffic` sums up.
    pub(crate) facts: Facts,
    /// The worst first.
    pub(crate) findings: Vec<Finding>,
    pub(crate) traffic: Traffic,
    /// `None` if the groups could not be listed.
    pub(crate) readers: Option<Readers>,
}

/// The cluster's totals at one time. `None`: unknown.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Point {
    pub(crate) time_ms: i64,
    pub(crate) rates: Option<Rates>,
    pub(crate) stored_bytes: Option<f64>,
    pub(crate) lag_records: Option<f64>,
}

impl Survey {
    /// Never returns.
    pub(crate) async fn run(&self, parts: &Parts) {
        let gateway = Gateway::new(parts, thalweg_access::own_caller());
        let mut history = VecDeque::new();
        let mut latest: Option<Arc<Snapshot>> = None;
        loop {
            let _ = timeout(IDLE_PAUSE, self.wanted.notified()).await;
            let taken = take(&gateway, parts, latest.as_deref()).await;
            let time_ms = parts.clock.now().0;
            let point = taken
                .as_ref()
                .map_or_else(|_| Point { time_ms, ..Point::default() }, Snapshot::point);
            remember(&mut history, point);
            let failure = taken.map(|snapshot| latest = Some(Arc::new(snapshot))).err();
            let history = Arc::new(history.iter().copied().collect());
            self.report.send_replace(Arc::new(Report {
                snapshot: latest.clone(),
                failure,
                history,
            }));
            sleep(pause(latest.as_deref())).await;
        }
    }

    /// The latest report. If nobody has been looking, it waits a moment for a new one.
    pub(crate) async fn report(&self, now_ms: i64) -> Arc<Report> {
        let mut reports = self.report.subscribe();
        self.wanted.notify_one();
        let is_old = |report: &Report| {
            let pause = pause(report.snapshot.as_deref());
            report
                .history
                .last()
                .is_none_or(|last| now_ms - last.time_ms > 2 * pause.as_millis() as i64)
        };
        if is_old(&reports.borrow()) {
            let _ = timeout(FRESH_WAIT_MAX, reports.changed()).await;
        }
        Arc::clone(&reports.borrow())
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

    fn point(&self) -> Point {
        Point {
            time_ms: self.time_ms,
            rates: self.traffic.total,
            stored_bytes: self.traffic.stored_bytes.map(|bytes| bytes as f64),
            lag_records: self.readers.as_ref().map(|readers| readers.lag_records as f64),
        }
    }
}

async fn take(
    gateway: &Gateway,
    parts: &Parts,
    previous: Option<&Snapshot>,
) -> Result<Snapshot, Problem> {
    let mut facts = thalweg_doctor::gather(&mut gateway.admin(), MOVE_WATCH).await?;
    let mut findings = thalweg_doctor::judge(&facts);
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    let topics = std::mem::take(&mut facts.topics);
    let partitions = topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.name.as_str(), partition.partition))
    });
    let at = Instant::now();
    let partitions: Vec<_> = partitions.collect();
    let list = |spec| reading::list_offsets(gateway, partitions.clone(), spec, 0);
    let (starts, ends) = tokio::join!(list(OffsetSpec::Earliest), list(OffsetSpec::Latest));
    // The findings matter most when a broker is silent, so they do not depend on the rates.
    let [starts, ends] =
        [starts, ends].map(|listed| listed.unwrap_or_default().into_iter().map(|it| it.offset));
    let previous = previous.map(|previous| &previous.traffic);
    let mut traffic = Traffic::new(&topics, ends, &facts.storage, at, previous);
    traffic.count_records(&topics, starts);
    for broker in &mut facts.storage.brokers {
        broker.replicas = Vec::new();
    }
    let readers = Readers::gather(gateway).await.ok();
    Ok(Snapshot { time_ms: parts.clock.now().0, facts, findings, traffic, readers })
}

/// The least time between two rounds.
fn pause(latest: Option<&Snapshot>) -> Duration {
    let partitions = latest.and_then(|latest| latest.facts.cluster.partitions);
    WATCHED_PAUSE.max(PAUSE_PER_PARTITION * partitions.unwrap_or_default().total)
}

/// Drops what is over an hour old, and what seems to be newer because the clock was set back.
fn remember(history: &mut VecDeque<Point>, point: Point) {
    history.retain(|old| (point.time_ms - HISTORY_MS..point.time_ms).contains(&old.time_ms));
    if history.len() >= POINTS_MAX {
        history.pop_front();
    }
    history.push_back(point);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_holds_an_hour_whatever_the_clock_does() {
        let mut history = VecDeque::new();
        let mut add = |time_ms| {
            remember(&mut history, Point { time_ms, ..Point::default() });
            history.len()
        };
        let day = (0..86_400_000).step_by(30_000);
        assert_eq!(day.map(&mut add).last(), Some(121));
        assert_eq!((86_400_000..86_410_000).map(&mut add).max(), Some(POINTS_MAX));
        assert_eq!(add(0), 1);
        assert!(POINTS_MAX * size_of::<Point>() < 128 << 10);
    }
}
