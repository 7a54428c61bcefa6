//! Surveys both clusters, and gives each partition to the worker of its leader at the source.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_mirror_core::Direction;
use thalweg_mirror_core::configs::{Configs, message_bytes_max, tombstone_life_ms};
use thalweg_mirror_core::survey::{Standing, Survey, Topic};
use thalweg_types::{NodeId, TopicName};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::slots::Job;
use super::{Copier, INTERVAL, View, backward, forward};
use crate::Cluster;

/// Between two surveys, however many workers ask for one.
const PAUSE_MIN: Duration = Duration::from_millis(250);

const CONFIGS_KEPT: Duration = Duration::from_secs(60);

/// What all workers' fetches may bring together. Twice as much is in memory, because one fetch overlaps the append of the last.
const FETCHED_BYTES_MAX: u32 = 24 << 20;

/// The configs of one side's topics, which are read again after a while.
#[derive(Default)]
struct KnownConfigs(BTreeMap<TopicName, (Instant, Configs)>);

pub(super) async fn run(copier: &Arc<Copier>) -> ! {
    // Dropping the set ends the workers.
    let (mut tasks, mut workers) = (JoinSet::new(), BTreeMap::<_, watch::Sender<Vec<Job>>>::new());
    let (mut theirs, mut ours) = (KnownConfigs::default(), KnownConfigs::default());
    loop {
        match copier.clusters.survey().await {
            // The workers go on with what they have.
            Err(error) => copier.problems.set("survey", [error.message]),
            Ok(survey) => {
                let names = |is_wanted: fn(&&Topic) -> bool| {
                    survey.topics.values().filter(is_wanted).map(|it| &it.name)
                };
                let copied =
                    names(|it| it.standing == Standing::Missing || it.direction().is_some());
                let mut problems =
                    theirs.refresh(&*copier.clusters.source, copied.cloned().collect()).await;
                let written_back = names(|it| it.direction() == Some(Direction::Back));
                problems.extend(
                    ours.refresh(&*copier.clusters.target, written_back.cloned().collect()).await,
                );
                copier.problems.set("survey", problems);

                let mut jobs = jobs(&survey, &theirs, &ours);
                for key in workers.keys() {
                    jobs.entry(*key).or_default();
                }
                for (key @ (direction, _), jobs) in jobs {
                    let worker = workers.entry(key).or_insert_with(|| {
                        let (sender, receiver) = watch::channel(Vec::new());
                        let (copier, name) = (Arc::clone(copier), format!("{key:?}"));
                        match direction {
                            Direction::Forward => tasks.spawn(forward::run(copier, name, receiver)),
                            Direction::Back => tasks.spawn(backward::run(copier, name, receiver)),
                        };
                        sender
                    });
                    worker.send_replace(jobs);
                }
                let configs =
                    theirs.0.iter().map(|(name, (_, it))| (name.clone(), it.clone())).collect();
                copier.view.send_replace(Arc::new(View {
                    survey,
                    configs,
                    at: Some(Instant::now()),
                }));
                copier.report.notify_one();
            }
        }
        if let Some(Err(panicked)) = tasks.try_join_next() {
            // A partition must not stand still unnoticed. The process has no state, so it can simply be started again.
            std::panic::resume_unwind(panicked.into_panic());
        }
        sleep(PAUSE_MIN).await;
        let _ = timeout(INTERVAL - PAUSE_MIN, copier.resurvey.notified()).await;
    }
}

/// A topic whose configs are not known is left out, because nothing could tell whether it has become stale.
fn jobs(
    survey: &Survey,
    theirs: &KnownConfigs,
    ours: &KnownConfigs,
) -> BTreeMap<(Direction, NodeId), Vec<Job>> {
    let mut jobs = BTreeMap::<_, Vec<_>>::new();
    for topic in survey.topics.values() {
        let Some((direction, mirror)) = topic.direction().zip(topic.mirror()) else { continue };
        let origin = if direction == Direction::Forward { theirs } else { ours };
        let Some(((_, origin), (_, source))) =
            origin.0.get(&topic.name).zip(theirs.0.get(&topic.name))
        else {
            continue;
        };
        for pair in topic.pairs() {
            jobs.entry((direction, pair.leader)).or_default().push(Job {
                pair,
                tombstone_life_ms: tombstone_life_ms(origin),
                current_at: mirror.current_at,
                keeps_history: mirror.keeps_history,
                message_bytes_max: message_bytes_max(source).unwrap_or(usize::MAX),
                fetch_bytes_max: 0,
            });
        }
    }
    let share = (FETCHED_BYTES_MAX / jobs.len().max(1) as u32).clamp(1 << 20, 8 << 20);
    jobs.values_mut().flatten().for_each(|job| job.fetch_bytes_max = share);
    jobs
}

impl KnownConfigs {
    /// Forgets all other topics. Returns what could not be read.
    async fn refresh(&mut self, cluster: &dyn Cluster, mut topics: Vec<TopicName>) -> Vec<String> {
        self.0.retain(|name, _| topics.binary_search(name).is_ok());
        topics.retain(|name| self.0.get(name).is_none_or(|(at, _)| at.elapsed() >= CONFIGS_KEPT));
        let mut problems = Vec::new();
        if topics.is_empty() {
            return problems;
        }
        for (name, configs) in topics.iter().zip(cluster.configs(&topics).await) {
            match configs {
                Ok(configs) => drop(self.0.insert(name.clone(), (Instant::now(), configs))),
                Err(error) => {
                    problems.push(format!("cannot read the configs of topic {name}: {error}"))
                }
            }
        }
        problems
    }
}
