//! What the operator types, and what must be true when each command has ended.

use std::future::pending;
use std::time::Duration;

use thalweg_env::Clock as _;
use thalweg_metadata_core::{Mirror, MirrorState};
use thalweg_mirror::{
    Chosen, Conflict, Error, Loss, Patience, Promote, Repeats, Run, force, forcible,
};
use thalweg_mirror_core::Direction;
use thalweg_types::{TopicName, TransactionResult};
use tokio::time::{sleep, timeout};

use super::Operator;
use crate::log::Log;
use crate::programs::{NIGHTLY, READER, WORKER, position, write_astray};
use crate::world::{OUTPUT, Side, TABLE, TOMBSTONE_LIFE_MS, TOPICS};

const UNCHANGED: &str = "nothing was changed";

fn patience() -> Patience<'static> {
    Patience::new(Duration::from_secs(70), &|_| {})
}

pub(super) fn run() -> Run<'static> {
    Run { is_dry: false, patience: patience(), tell: &|_| {} }
}

impl Operator {
    pub(super) async fn move_reader(&mut self) -> Result<(), String> {
        let to = self.reader_home.other();
        let has_records = to == Side::Here || self.world.lock().all_mirrors(Mirror::is_copied);
        let must_succeed = self.is_well() && self.home.is_some() && has_records;
        self.with_programs(|programs, world| programs.move_reader(world, None));
        let synced = self.sync(READER, to).await;
        if synced.is_ok() {
            self.reader_home = to;
        }
        self.with_programs(|programs, world| programs.move_reader(world, Some(self.reader_home)));
        self.check_success(must_succeed, &synced)
    }

    /// A command that has failed halfway is repeated.
    async fn sync(&mut self, group: &'static str, to: Side) -> Result<Vec<String>, Error> {
        self.world.lock().judge.handed_over.insert(group);
        let direction = if to == Side::Here { Direction::Forward } else { Direction::Back };
        loop {
            let synced = self
                .clusters
                .sync(&[group.to_owned()].into(), direction, Conflict::Refuse, &run())
                .await;
            self.note(&synced);
            match synced {
                Err(error) if !error.message.contains(UNCHANGED) => self.calm(),
                synced => return synced,
            }
        }
    }

    /// The worker goes where its topics are.
    async fn sync_worker(&mut self, to: Side) -> Result<(), String> {
        if self.sync(WORKER, to).await.is_ok() {
            return Ok(());
        }
        self.calm();
        let synced = self.sync(WORKER, to).await;
        self.check_success(true, &synced)
    }

    pub(super) async fn finish(&mut self) {
        let one = Chosen::Named([TopicName::new(OUTPUT).unwrap()].into());
        let chosen = if self.story.len().is_multiple_of(3) { Chosen::All } else { one };
        let finished = self.clusters.finish(&chosen, self.below(2) == 0, &run()).await;
        self.note(&finished);
    }

    pub(super) async fn rescue(&mut self) -> Result<(), String> {
        let id = 4 * self.story.len() as u64;
        let has_worked = position(&self.world.lock(), Side::Here, WORKER).is_some();
        if has_worked && self.world.lock().all_mirrors(|it| !it.is_forced) {
            let asked = self.clusters.rescue(&Chosen::All, Repeats::Ask, id + 3, &run()).await;
            self.note(&asked);
            if asked.is_ok() {
                return Err(
                    "N7: the worker's results may be doubled, and nobody was asked".to_owned()
                );
            }
        }
        let (chosen, repeats) = (Chosen::All, Repeats::Accept);
        let first =
            killed(self.rare_moment(), self.clusters.rescue(&chosen, repeats, id, &run())).await;
        self.note(&first);
        self.calm();
        // Two operators answer the same alert.
        let rescue = async |id| self.clusters.rescue(&chosen, repeats, id, &run()).await;
        let (one, other) = tokio::join!(rescue(id + 1), rescue(id + 2));
        let rescued = one.or(other);
        self.note(&rescued);
        let world = &mut *self.world.lock();
        let astray = std::mem::take(&mut world.judge.astray);
        // Force has aborted here what the source went on to commit.
        if world.all_mirrors(|it| !it.is_forced) {
            rescued.map_err(|error| format!("N7: the records are not brought over: {error}"))?;
            astray.iter().try_for_each(|name| world.judge_rescued(name))?;
        }
        Ok(())
    }

    pub(super) async fn give_back(&mut self) -> Result<(), String> {
        self.stop_programs();
        self.calm();
        // This cluster may come back at any time, also while the command waits.
        self.world.lock()[Side::Here].failure_percent = 200;
        let (world, outage) = (self.world.clone(), Duration::from_secs(self.below(50) as u64));
        let back = async {
            sleep(outage).await;
            world.lock()[Side::Here].failure_percent = 0;
        };
        let command = async {
            let returned = self.clusters.give_back(&Chosen::All, &run()).await;
            let judge = &mut world.lock().judge;
            (judge.has_returned, judge.handed_over, judge.astray) = (true, [].into(), [].into());
            returned
        };
        tokio::join!(back, command)
            .1
            .map_err(|error| format!("N8: there is no return: {error}"))?;
        sleep(Duration::from_secs(20)).await;
        // Groups repeat work, and records stay here.
        world.lock().judge.damaged.extend(TOPICS);
        (self.home, self.reader_home) = (None, Side::Source);
        let is_demoted =
            world.lock().all_mirrors(|it| !it.writes_back && it.state != MirrorState::Promoted);
        is_demoted
            .then_some(())
            .ok_or_else(|| "N8: the topics take clients after the return".to_owned())
    }

    pub(super) async fn promote(&mut self, writes_back: bool) -> Result<(), String> {
        // The writers are stopped, or are started here too early, or are forgotten at the source.
        let writers = [None, None, Some(Side::Here), Some(Side::Source)][self.below(4)];
        self.with_programs(|programs, world| {
            programs.move_worker(world, None);
            programs.move_writers(world, writers);
            world.judge.has_returned = false;
            if !writes_back {
                // As the command would advise after a trial.
                world[Side::Here].groups.remove(NIGHTLY);
            }
        });
        let (interruption, kill) = (self.rare_moment(), self.rare_moment());
        self.story.push(format!(
            "  writers: {writers:?}, interrupted: {interruption:?}, killed: {kill:?}"
        ));
        let must_succeed =
            self.is_well() && writers != Some(Side::Source) && interruption.or(kill).is_none();
        let interrupted = async {
            match interruption {
                Some(time) => sleep(time).await,
                None => pending().await,
            }
        };
        let options = Promote { writes_back, producers_stopped: writers != Some(Side::Source) };
        let promoted =
            killed(kill, self.clusters.promote(&Chosen::All, options, &run(), interrupted)).await;
        self.note(&promoted);
        if self.judge_promotion(writers, promoted.is_ok())? {
            self.home = Some(Side::Here);
            self.sync_worker(Side::Here).await?;
        }
        self.start_programs();
        self.check_success(must_succeed, &promoted)
    }

    /// Whether the topics are promoted.
    fn judge_promotion(&self, writers: Option<Side>, has_succeeded: bool) -> Result<bool, String> {
        let mut world = self.world.lock();
        if world.all_mirrors(|it| it.state == MirrorState::Promoted) {
            if writers == Some(Side::Source) {
                return Err("N7: the topics were promoted while the source was written".to_owned());
            }
            // Writers that were waiting here have gone on at once.
            TOPICS
                .iter()
                .filter(|name| writers.is_none() || **name == OUTPUT)
                .try_for_each(|name| world.judge_equal(name))?;
            if has_succeeded {
                world.judge_start(Side::Here, WORKER);
            }
            Ok(true)
        } else if has_succeeded || !world.all_mirrors(|it| it.state != MirrorState::Promoted) {
            Err("N7: not all topics were promoted".to_owned())
        } else {
            Ok(false)
        }
    }

    pub(super) async fn force(&mut self) -> Result<(), String> {
        let (target, chosen) = (&*self.clusters.target, Chosen::All);
        let forced = async {
            let topics = forcible(target, &self.clusters.selection, &chosen).await?;
            force(target, &*self.clusters.setup, &self.clusters.selection, &topics, &patience())
                .await
        }
        .await;
        self.note(&forced);
        let mut world = self.world.lock();
        if !world.all_mirrors(|it| it.state == MirrorState::Promoted) {
            return forced.map_or(Ok(()), |_| Err("N7: the topics were not promoted".to_owned()));
        }
        let mut logs = world[Side::Here].topics.values().flat_map(|topic| &topic.logs);
        if forced.is_ok() && logs.any(|log| log.core.has_mirrored_transaction()) {
            return Err("N7: a transaction of the source is still open".to_owned());
        }
        drop(logs);
        world.judge.damaged.extend(TOPICS);
        self.programs.lock().end_work(&mut world, TransactionResult::Abort);
        drop(world);
        (self.home, self.reader_home) = (Some(Side::Here), Side::Here);
        self.start_programs();
        Ok(())
    }

    /// The writers run on here until they are refused.
    pub(super) async fn demote(&mut self) -> Result<(), String> {
        let has_way = self
            .world
            .lock()
            .all_mirrors(|it| it.writes_back || it.state == MirrorState::Mirroring);
        let (kill, accepts_loss) = (self.rare_moment(), !has_way && self.below(2) == 0);
        let must_succeed = self.is_well() && kill.is_none() && has_way;
        self.with_programs(|programs, world| {
            programs.move_worker(world, None);
            world.judge.damaged.extend(TOPICS.into_iter().filter(|_| accepts_loss));
        });
        let loss = if accepts_loss { Loss::Unsent } else { Loss::None };
        let demoted = killed(kill, self.clusters.demote(&Chosen::All, loss, &run())).await;
        self.note(&demoted);
        if !self.world.lock().all_mirrors(|it| it.state == MirrorState::Promoted) {
            if self.home.take().is_some()
                && demoted.as_ref().is_err_and(|it| it.message.contains(UNCHANGED))
            {
                return Err("N8: a refused return has stopped writers".to_owned());
            }
            let world = &mut *self.world.lock();
            world.judge.astray.clear();
            // A writer has come between the check and the change, and the command says so.
            world.judge.damaged.extend(TOPICS.into_iter().filter(|_| !has_way && demoted.is_err()));
            let mut sound = TOPICS
                .iter()
                .filter(|name| demoted.is_ok() && !world.judge.damaged.contains(*name));
            sound.try_for_each(|name| world.judge_equal(name))?;
        }
        if demoted.is_ok() && self.world.lock().all_mirrors(|it| it.state == MirrorState::Mirroring)
        {
            self.home = Some(Side::Source);
            self.sync_worker(Side::Source).await?;
            // The model has no retention, so its log starts must follow the source's.
            while !self.world.lock().all_mirrors(|it| !it.keeps_history) {
                self.calm();
                let accepted = self.clusters.demote(&Chosen::All, Loss::History, &run()).await;
                accepted.map_err(|error| error.message)?;
            }
        }
        self.start_programs();
        self.check_success(must_succeed, &demoted)
    }

    pub(super) async fn verify(&mut self) -> Result<(), String> {
        let mut differences = Vec::new();
        let done = |name: &TopicName, found: &thalweg_mirror::Verified| {
            let world = self.world.lock();
            // A copy that is about to halt as stale does differ.
            let is_current = |it: &Mirror| {
                it.halts.is_empty() && world.clock.now().ms_since(it.current_at) < TOMBSTONE_LIFE_MS
            };
            let name = name.as_str();
            if !world.judge.damaged.contains(name)
                && (name != TABLE || world.mirror(name).is_some_and(is_current))
            {
                // A new partition takes a moment to arrive.
                differences.extend(
                    found.differences.iter().filter(|it| it.starts_with("partition")).cloned(),
                );
            }
        };
        let verified = self.clusters.verify(&Chosen::All, patience, done).await;
        self.note(&verified);
        differences
            .pop()
            .map_or(Ok(()), |it| Err(format!("`verify` sees a difference without a cause: {it}")))
    }

    /// Whether nothing stands in a command's way.
    fn is_well(&self) -> bool {
        let world = self.world.lock();
        let is_calm =
            [Side::Source, Side::Here].iter().all(|side| world[*side].failure_percent == 0);
        is_calm && self.copiers.iter().any(Option::is_some) && world.judge.damaged.is_empty()
    }

    fn check_success<T>(&self, was_well: bool, outcome: &Result<T, Error>) -> Result<(), String> {
        match outcome {
            Err(error) if was_well && self.is_well() && self.world.lock().halted().is_empty() => {
                Err(format!("a command has failed without a cause: {error}"))
            }
            _ => Ok(()),
        }
    }
}

async fn killed<T>(
    after: Option<Duration>,
    command: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    match after {
        Some(time) => timeout(time, command).await.unwrap_or_else(|_| Err(Error::new("killed"))),
        None => command.await,
    }
}

#[tokio::test(start_paused = true)]
async fn finish_never_overlooks_a_partition_that_it_cannot_read() {
    let mut operator = Operator::new(0);
    operator.start_copier(0);
    sleep(Duration::from_secs(5)).await;
    let options = Promote { writes_back: false, producers_stopped: true };
    operator.clusters.promote(&Chosen::All, options, &run(), pending()).await.unwrap();
    {
        let world = &mut *operator.world.lock();
        write_astray(world, TABLE);
        world[Side::Source].topics.get_mut(TABLE).unwrap().logs.insert(0, Log::new());
        world[Side::Source].failure_percent = 30;
    }
    let mut refusal_count = 0;
    for _ in 0..200 {
        let error = operator.clusters.finish(&Chosen::All, false, &run()).await.unwrap_err();
        refusal_count += usize::from(error.message.contains("records in further partitions"));
    }
    assert!((1..200).contains(&refusal_count), "{refusal_count} refusals");
}

#[tokio::test(start_paused = true)]
async fn no_offset_returns_with_a_demotion_that_gives_results_up() {
    let mut operator = Operator::new(0);
    operator.start_programs();
    operator.start_copier(0);
    sleep(Duration::from_secs(20)).await;
    operator.stop_programs();
    let options = Promote { writes_back: true, producers_stopped: true };
    operator.clusters.promote(&Chosen::All, options, &run(), pending()).await.unwrap();
    operator.sync_worker(Side::Here).await.unwrap();
    let output = Chosen::Named([TopicName::new(OUTPUT).unwrap()].into());
    operator.clusters.finish(&output, false, &run()).await.unwrap();
    operator.home = Some(Side::Here);
    operator.start_programs();
    sleep(Duration::from_secs(40)).await;
    operator.stop_programs();
    let offset = |side| position(&operator.world.lock(), side, WORKER).unwrap().offset;
    let left_at = offset(Side::Source);
    assert!(left_at < offset(Side::Here));

    let refusal = operator.clusters.demote(&output, Loss::Unsent, &run()).await.unwrap_err();
    assert!(refusal.message.contains("the groups of topic input would take"), "{refusal}");
    let demoted = operator.clusters.demote(&Chosen::All, Loss::Unsent, &run()).await.unwrap();
    let notes = demoted.notes.join("\n");
    assert!(notes.contains("repeats that work") && !notes.contains("--replace"), "{notes}");
    let sync = async |conflict| {
        operator.clusters.sync(&[WORKER.to_owned()].into(), Direction::Back, conflict, &run()).await
    };
    let refusal = sync(Conflict::Skip).await.unwrap_err();
    assert!(refusal.message.contains("must follow the source first"), "{refusal}");

    // From now on, nothing shows that the results were given up.
    operator.clusters.recopy(&output, false).await.unwrap();
    sleep(Duration::from_secs(30)).await;
    for conflict in [Conflict::Refuse, Conflict::Replace] {
        let refusal = sync(conflict).await.unwrap_err();
        assert!(refusal.message.contains("would be lost for good"), "{refusal}");
    }
    sync(Conflict::Keep).await.unwrap();
    assert_eq!(offset(Side::Source), left_at);
    operator.world.lock().judge_always().unwrap();

    sync(Conflict::Skip).await.unwrap();
    assert_eq!(offset(Side::Source), offset(Side::Here));
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_stays_at_the_source_without_a_way_back_is_named() {
    let mut operator = Operator::new(0);
    operator.start_programs();
    operator.start_copier(0);
    sleep(Duration::from_secs(20)).await;
    operator.stop_programs();
    operator.with_programs(|programs, world| programs.move_reader(world, Some(Side::Source)));
    let options = Promote { writes_back: false, producers_stopped: true };
    operator.clusters.promote(&Chosen::All, options, &run(), pending()).await.unwrap();
    sleep(Duration::from_secs(30)).await;
    let problems = operator.world.lock().problems.clone();
    assert!(matches!(&problems[..], [one] if one.contains("sync FILE reader")), "{problems:?}");
}
