//! Measures how far each topic has come, and reports that to the cluster. The answer to a report renews the leases of the way back.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_metadata_core::{MirrorProgress, WAY_BACK_LEASE_MS};
use thalweg_mirror_core::survey::{Pair, Topic};
use thalweg_mirror_core::{Bounds, Direction, Pace, Progress};
use thalweg_types::{Timestamp, TopicId};
use tokio::time::{Instant, sleep, timeout};

use super::{Copier, INTERVAL, View};
use crate::logs::Logs;
use crate::{Report, TopicReport};

const LEASE: Duration = Duration::from_millis(WAY_BACK_LEASE_MS);

/// Between two reports, however often one is asked for.
const PAUSE_MIN: Duration = Duration::from_millis(500);

/// What the copier knows of each topic, by its id and its mirror's epoch.
#[derive(Default)]
pub(super) struct Tracked(BTreeMap<(TopicId, u32), Track>);

#[derive(Default)]
struct Track {
    pace: Option<Pace>,
    progress: Option<Progress>,
    recovery_point: Option<Timestamp>,
    lease: Option<WayBackLease>,
    late_partition_count: Option<u32>,
}

#[derive(Clone, Copy)]
struct WayBackLease {
    since: Instant,
    /// When the last report that renewed it was sent.
    renewed: Instant,
}

impl Tracked {
    pub(super) fn recovered(&mut self, topic: (TopicId, u32), point: Timestamp) {
        self.0.entry(topic).or_default().recovery_point = Some(point);
    }

    pub(super) fn found_late(&mut self, topic: &Topic, partition_count: u32) {
        if let Some((key, _)) = identify(topic) {
            self.0.entry(key).or_default().late_partition_count = Some(partition_count);
        }
    }

    /// Since when this copier has held the lease, if a write that begins now will end within it.
    pub(super) fn leased_since(&self, pair: &Pair) -> Option<Instant> {
        let lease = self.0.get(&(pair.topic_id, pair.epoch))?.lease?;
        (lease.renewed.elapsed() < LEASE / 2).then_some(lease.since)
    }
}

pub(super) async fn measure(copier: &Copier) -> ! {
    loop {
        let view = copier.view();
        for direction in [Direction::Forward, Direction::Back] {
            let topics: Vec<_> = view
                .survey
                .topics
                .values()
                .filter(|it| it.direction() == Some(direction))
                .collect();
            let pairs: Vec<_> = topics.iter().flat_map(|topic| topic.pairs()).collect();
            if pairs.is_empty() {
                continue;
            }
            let began = copier.clusters.clock.now();
            let mut found = pairs.iter().zip(copier.clusters.logs(&pairs, direction).await);
            let mut tracked = copier.tracked.lock();
            for (topic, (key, current_at)) in
                topics.into_iter().filter_map(|it| Some((it, identify(it)?)))
            {
                let of_topic: Vec<_> = found.by_ref().take(topic.pairs().count()).collect();
                let logs = of_topic.into_iter().map(|(pair, logs)| {
                    let Logs { ours, theirs } = logs.ok()?;
                    let origin_and_copy = match direction {
                        Direction::Forward => (theirs, ours),
                        // Only decided records are written back.
                        Direction::Back => (Bounds { end: ours.stable, ..ours }, theirs),
                    };
                    Some((pair.at.partition, origin_and_copy))
                });
                let track = tracked.0.entry(key).or_default();
                let pace = track.pace.get_or_insert_with(|| Pace::new(current_at));
                let logs = logs.collect::<Option<BTreeMap<_, _>>>().filter(|logs| !logs.is_empty());
                track.progress = logs.map(|logs| pace.observe(began, &logs));
            }
        }
        copier.report.notify_one();
        // A topic that is new, or has changed its direction, is measured at once.
        let keys = |view: &View| {
            Vec::from_iter(view.survey.topics.values().filter_map(|it| Some(identify(it)?.0)))
        };
        let _ = timeout(INTERVAL, async {
            copier.view.subscribe().wait_for(|it| keys(it) != keys(&view)).await.is_ok()
        })
        .await;
    }
}

pub(super) async fn report(copier: &Copier) -> ! {
    loop {
        sleep(PAUSE_MIN).await;
        let _ = timeout(INTERVAL - PAUSE_MIN, copier.report.notified()).await;
        let (view, sent) = (copier.view(), Instant::now());
        // A copier that cannot reach the source leaves the way back to one that can.
        let is_current = view.at.is_some_and(|at| at.elapsed() < LEASE);
        let copied =
            view.survey.topics.values().filter(|it| {
                is_current && (it.direction().is_some() || it.is(|it| !it.is_copied()))
            });
        let keys: BTreeMap<_, _> = copied.filter_map(identify).collect();
        let topics = {
            let tracked = &mut copier.tracked.lock().0;
            tracked.retain(|key, _| keys.contains_key(key));
            let report = |(&(topic_id, epoch), &stored): (&_, &_)| {
                let track = tracked.entry((topic_id, epoch)).or_default();
                let current_at = track.pace.as_ref().map_or(stored, Pace::current_at);
                TopicReport {
                    times: MirrorProgress {
                        topic_id,
                        epoch,
                        current_at,
                        recovery_point: track.recovery_point,
                    },
                    progress: track.progress,
                    late_partition_count: track.late_partition_count.take(),
                    is_writing_back: track.lease.is_some_and(|lease| sent - lease.renewed < LEASE),
                }
            };
            keys.iter().map(report).collect()
        };
        match copier
            .clusters
            .target
            .report(Report {
                copier: copier.id,
                topics,
                problems: copier.problems.all(),
                is_rescue: false,
            })
            .await
        {
            Ok(writable) => {
                copier.problems.set("report", []);
                for ((id, _), track) in &mut copier.tracked.lock().0 {
                    // Only an answer that comes within the old lease shows that nobody held it in between.
                    let unbroken = track.lease.filter(|lease| lease.renewed.elapsed() < LEASE);
                    let since = unbroken.map_or(sent, |lease| lease.since);
                    track.lease =
                        writable.contains(id).then_some(WayBackLease { since, renewed: sent });
                }
            }
            Err(error) => {
                copier.problems.set("report", [format!("cannot report progress: {error}")])
            }
        }
    }
}

/// The topic's key, and when the cluster knows it to have been current.
fn identify(topic: &Topic) -> Option<((TopicId, u32), Timestamp)> {
    let mirror = topic.mirror()?;
    Some(((topic.here.as_ref()?.id, mirror.epoch), mirror.current_at))
}
