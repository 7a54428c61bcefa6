//! Runs one round after the other, in one direction.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use thalweg_mirror_core::Direction;
use thalweg_mirror_core::survey::{Pair, Registry};
use thalweg_types::TopicId;
use tokio::time::{Instant, sleep, sleep_until};

use super::{Copier, INTERVAL};
use crate::Error;
use crate::patience::in_words;
use crate::round::{Round, Seen};

const POLL: Duration = Duration::from_millis(250);

/// A round that has waited for this long is reported, unless it only waits for records.
const WAIT_REPORTED_AFTER: Duration = Duration::from_secs(60);

/// How often every group and schema is looked at, although nothing seems to have changed. Offsets may have expired meanwhile.
const THOROUGH_INTERVAL: Duration = Duration::from_secs(300);

struct Rounds<'a> {
    copier: &'a Copier,
    direction: Direction,
    activity: String,
    seen: Seen,
    /// The topics of the last round, with their epochs.
    topics: BTreeSet<(TopicId, u32)>,
    thorough_at: Option<Instant>,
    /// An import ends by making the registry read-only, which may have undone what a promotion did meanwhile.
    has_imported: bool,
}

pub(super) async fn run(copier: &Copier, direction: Direction) -> Infallible {
    let activity = format!("rounds {direction:?}");
    let (seen, topics) = Default::default();
    let mut rounds = Rounds {
        copier,
        direction,
        activity,
        seen,
        topics,
        thorough_at: None,
        has_imported: false,
    };
    let mut views = copier.view.subscribe();
    loop {
        if rounds.has_imported && copier.view().survey.registry() == Registry::Open {
            rounds.has_imported = copier.clusters.release_registry().await.is_err();
        }
        if !views
            .borrow_and_update()
            .survey
            .topics
            .values()
            .any(|it| it.direction() == Some(direction))
        {
            rounds.seen.clear();
            copier.problems.set(&rounds.activity, []);
            let _ = views.changed().await;
            continue;
        }
        let next = Instant::now() + INTERVAL;
        let problems = rounds
            .one()
            .await
            .unwrap_or_else(|error| vec![format!("offsets are not copied: {error}")]);
        copier.problems.set(&rounds.activity, problems);
        copier.report.notify_one();
        sleep_until(next).await;
    }
}

impl Rounds<'_> {
    /// Returns what it had to leave out.
    async fn one(&mut self) -> Result<Vec<String>, Error> {
        let (copier, began) = (self.copier, Instant::now());
        let clusters = &copier.clusters;
        let is_selected = |id: &str| clusters.selection.groups.matches(id);
        let mut round = Round::begin(clusters, self.direction, &is_selected, false).await?;
        let survey = round.read_ends(&|_| true).await?;
        let surveyed = Instant::now();
        let is_thorough = self.thorough_at.is_none_or(|at| at.elapsed() >= THOROUGH_INTERVAL);
        let mut problems = Vec::new();
        // With topics in both directions, the forward round does this.
        if self.direction == Direction::Forward
            || !survey.topics.values().any(|it| it.direction() == Some(Direction::Forward))
        {
            self.has_imported |= survey.registry() != Registry::Open;
            problems = clusters.setup.import_schemas(survey.registry(), is_thorough).await?;
        }
        let mut obstacles = round.obstacles(&survey).await;
        while !obstacles.is_empty() {
            if began.elapsed() >= WAIT_REPORTED_AFTER {
                obstacles.retain(|it| !matches!(it, thalweg_mirror_core::Obstacle::Behind { .. }));
                let waiting = (!obstacles.is_empty())
                    .then(|| format!("offsets wait: {}", in_words(&obstacles)));
                copier.problems.set(&self.activity, waiting);
            }
            sleep(POLL.max(began.elapsed() / 10).min(INTERVAL)).await;
            let view = copier.view();
            obstacles = round
                .obstacles(if view.at > Some(surveyed) { &view.survey } else { &survey })
                .await;
        }
        let topics: BTreeSet<_> = round
            .covered
            .values()
            .map(|Pair { topic_id, epoch, .. }| (*topic_id, *epoch))
            .collect();
        round.commit(&mut self.seen, is_thorough || topics != self.topics).await;
        if round.failures.is_empty() {
            topics.iter().for_each(|topic| copier.tracked.lock().recovered(*topic, round.began));
            self.topics = topics;
            if is_thorough {
                self.thorough_at = Some(began);
            }
        }
        problems
            .extend(round.failures.iter().map(|error| format!("offsets are not copied: {error}")));
        Ok(problems)
    }
}
