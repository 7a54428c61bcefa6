//! The operator's steps, and the faults between them.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_env::{Clock as _, Random as _};
use thalweg_metadata_core::{Mirror, MirrorState};
use thalweg_mirror::{Chosen, Clusters, Error, Patience, force, forcible, run_copier};
use thalweg_mirror_core::{Direction, Patterns, Selection};
use thalweg_types::{Offset, Timestamp, TopicName, TransactionResult};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::link::Link;
use crate::log::Log;
use crate::programs::{Programs, READER, write_astray};
use crate::world::{INPUT, OUTPUT, Side, TABLE, TOMBSTONE_LIFE_MS, TOPICS, World};

const STEPS: usize = 30;
const TICK: Duration = Duration::from_millis(1_300);

/// Longer than two leases of the way back.
const SETTLING: Duration = Duration::from_secs(70);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Wait,
    Settle,
    StartOrKillCopier,
    /// All copiers are down for a while, and the source cleans up meanwhile.
    Outage,
    Weather,
    ElectLeaders,
    ElectController,
    ElectUncleanly,
    DeleteRecords,
    Compact,
    Grow,
    Recreate,
    WriteAstray,
    MoveReader,
    /// The reader is stopped while a copier starts.
    PauseReader,
    Promote {
        writes_back: bool,
    },
    Force,
    Demote,
    Finish,
    Recopy,
    Verify,
}

/// Each seed leaves out some of them, so that the others come often enough to meet.
const OPTIONAL: [Step; 17] = [
    Step::Settle,
    Step::StartOrKillCopier,
    Step::Outage,
    Step::Weather,
    Step::ElectLeaders,
    Step::ElectController,
    Step::ElectUncleanly,
    Step::DeleteRecords,
    Step::Compact,
    Step::Grow,
    Step::Recreate,
    Step::WriteAstray,
    Step::MoveReader,
    Step::PauseReader,
    Step::Promote { writes_back: false },
    Step::Force,
    Step::Finish,
];
const ALWAYS: [Step; 5] =
    [Step::Wait, Step::Promote { writes_back: true }, Step::Demote, Step::Recopy, Step::Verify];

struct Operator {
    world: Arc<Mutex<World>>,
    programs: Arc<Mutex<Programs>>,
    clusters: Clusters,
    copiers: [Option<JoinHandle<Infallible>>; 2],
    /// Where the writers and the worker belong. `None` during a return.
    home: Option<Side>,
    reader_home: Side,
    story: Vec<String>,
}

/// Fails with the broken rule, and the steps that led there.
pub(crate) fn run(seed: u64) -> Result<(), String> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.unwrap().block_on(async {
        let mut operator = Operator::new(seed);
        let outcome = Box::pin(operator.work()).await;
        let problems = operator.world.lock().problems.join("\n");
        outcome.map_err(|what| {
            format!("seed {seed}: {what}\n{}\n{problems}", operator.story.join("\n"))
        })
    })
}

fn patience() -> Patience<'static> {
    Patience::new(Duration::from_secs(60), &|_| {})
}

impl Operator {
    fn new(seed: u64) -> Self {
        let (world, programs) =
            (Arc::new(Mutex::new(World::new(seed))), Arc::<Mutex<Programs>>::default());
        let link = |side| Arc::new(Link { world: Arc::clone(&world), side });
        let clusters = Clusters {
            source: link(Side::Source),
            target: link(Side::Here),
            setup: link(Side::Here),
            selection: Arc::new(Selection { topics: Patterns::all(), groups: Patterns::all() }),
            clock: Arc::new(world.lock().clock),
        };
        let ticking = (Arc::clone(&programs), Arc::clone(&world));
        tokio::spawn(async move {
            loop {
                sleep(TICK).await;
                ticking.0.lock().tick(&mut ticking.1.lock());
            }
        });
        let (copiers, story) = Default::default();
        Self {
            world,
            programs,
            clusters,
            copiers,
            home: Some(Side::Source),
            reader_home: Side::Source,
            story,
        }
    }

    async fn work(&mut self) -> Result<(), String> {
        self.start_programs();
        self.sleep_up_to(10).await;
        self.start_copier(0);
        sleep(Duration::from_secs(5)).await;
        let steps: Vec<_> =
            OPTIONAL.into_iter().filter(|_| self.below(5) < 2).chain(ALWAYS).collect();
        for number in 1..=STEPS {
            let step = if number == STEPS { Step::Settle } else { steps[self.below(steps.len())] };
            if self.can_take(step) {
                self.story.push(format!("{step:?}"));
                Box::pin(self.take(step)).await?;
                self.sleep_up_to(4).await;
            }
            if self.copiers.iter().flatten().any(JoinHandle::is_finished) {
                return Err("a copier has panicked".to_owned());
            }
            self.world.lock().judge_always()?;
        }
        Ok(())
    }

    fn can_take(&self, step: Step) -> bool {
        let (is_here, is_there) = (self.home == Some(Side::Here), self.home == Some(Side::Source));
        match step {
            Step::ElectUncleanly
            | Step::DeleteRecords
            | Step::Grow
            | Step::Recreate
            | Step::Promote { .. } => is_there,
            Step::WriteAstray | Step::Finish => is_here,
            Step::Force => !is_here,
            Step::Demote => !is_there && self.below(3) == 0,
            Step::Recopy => {
                self.home.is_none() || (is_there && !self.world.lock().halted().is_empty())
            }
            _ => true,
        }
    }

    async fn take(&mut self, step: Step) -> Result<(), String> {
        match step {
            Step::Wait => self.sleep_up_to(15).await,
            Step::Settle => self.settle().await?,
            Step::StartOrKillCopier => {
                let slot = self.below(2);
                match self.copiers[slot].take() {
                    Some(copier) => copier.abort(),
                    None => self.start_copier(slot),
                }
            }
            Step::Outage => {
                self.copiers.iter_mut().filter_map(Option::take).for_each(|copier| copier.abort());
                self.sleep_up_to(90).await;
                self.disturb(Step::Compact);
                self.start_copier(0);
            }
            Step::MoveReader => self.move_reader().await?,
            Step::PauseReader => {
                self.with_programs(|programs, world| programs.move_reader(world, None));
                self.start_copier(1);
                self.sleep_up_to(15).await;
                self.with_programs(|programs, world| {
                    programs.move_reader(world, Some(self.reader_home))
                });
            }
            Step::Promote { writes_back } => self.promote(writes_back).await?,
            Step::Force => self.force().await?,
            Step::Demote => self.demote().await?,
            Step::Finish => {
                self.world.lock().judge.damaged.extend(TOPICS);
                let finished = self.clusters.finish(&Chosen::All).await;
                self.note(&finished);
            }
            Step::Recopy => {
                let all = Chosen::Named(TOPICS.map(|name| TopicName::new(name).unwrap()).into());
                let chosen = if self.home.is_some() { Chosen::All } else { all };
                if self.home.is_none() {
                    self.world.lock().judge.damaged.extend(TOPICS);
                }
                let copied = self.clusters.recopy(&chosen, false).await;
                self.note(&copied);
            }
            Step::Verify => self.verify().await?,
            fault => self.disturb(fault),
        }
        Ok(())
    }

    fn disturb(&self, step: Step) {
        let (programs, world) = (&mut *self.programs.lock(), &mut *self.world.lock());
        let (now, side) = (world.clock.now(), [Side::Source, Side::Here][world.below(2)]);
        match step {
            Step::Weather => world[side].failure_percent = [0, 0, 5, 30, 200][world.below(5)],
            Step::ElectLeaders => world[Side::Source].leader_epoch += 1,
            Step::ElectController => world.elect_controller(),
            Step::ElectUncleanly => {
                world.judge.damaged.insert(OUTPUT);
                programs.move_worker(world, None);
                let count = 1 + world.below(6);
                world[Side::Source].leader_epoch += 1;
                world[Side::Source].first_log(OUTPUT).lose_last(count, now);
                // The new leader may pass the old end before the copier looks again.
                (0..world.below(6)).for_each(|_| write_astray(world, OUTPUT));
                programs.move_worker(world, self.home);
            }
            Step::DeleteRecords => {
                let (name, kept) =
                    ([INPUT, OUTPUT][world.below(2)], world.below(3) * world.below(10));
                let log = world[Side::Source].first_log(name);
                log.core.move_log_start(
                    Offset(log.bounds().stable.0 - kept as i64).max(log.bounds().start),
                );
            }
            Step::Compact => {
                world.judge.has_compacted = true;
                let empties_markers = world.one_in(2);
                for side in [Side::Source, side] {
                    for log in &mut world[side].topics.get_mut(TABLE).unwrap().logs {
                        log.compact(
                            Timestamp(now.0 - TOMBSTONE_LIFE_MS),
                            empties_markers && side == Side::Source,
                        );
                    }
                }
            }
            Step::Grow => {
                world[Side::Source].topics.get_mut(TABLE).unwrap().logs.push(Log::new());
                programs.move_writers(world, self.home);
            }
            Step::Recreate => {
                world.judge.damaged.insert(TABLE);
                world.create_at_source(TABLE);
                programs.move_writers(world, self.home);
            }
            Step::WriteAstray => {
                let name = [INPUT, OUTPUT][world.below(2)];
                world.judge.damaged.insert(name);
                world.judge.astray.insert(name);
                write_astray(world, name);
            }
            _ => unreachable!("{step:?} is no fault"),
        }
    }

    async fn settle(&mut self) -> Result<(), String> {
        self.stop_programs();
        self.calm();
        sleep(SETTLING / 2).await;
        if self.can_take(Step::DeleteRecords) && self.below(4) == 0 {
            self.disturb(Step::DeleteRecords);
        }
        sleep(SETTLING / 2).await;
        self.world.lock().judge_always()?;
        self.world.lock().judge_settled()?;
        self.start_programs();
        Ok(())
    }

    async fn move_reader(&mut self) -> Result<(), String> {
        let must_succeed = self.is_well() && self.home.is_some();
        self.with_programs(|programs, world| programs.move_reader(world, None));
        let direction =
            if self.reader_home == Side::Here { Direction::Back } else { Direction::Forward };
        let synced = self.clusters.sync(&[READER.to_owned()].into(), direction, &patience()).await;
        self.note(&synced);
        // An operator who is told that offsets were left out does not move the group.
        if synced.as_ref().is_ok_and(Vec::is_empty) {
            self.reader_home = self.reader_home.other();
        }
        self.with_programs(|programs, world| programs.move_reader(world, Some(self.reader_home)));
        self.check_success(must_succeed, &synced)
    }

    async fn promote(&mut self, writes_back: bool) -> Result<(), String> {
        // The writers are stopped, or are started here too early, or are forgotten at the source.
        let writers = [None, None, Some(Side::Here), Some(Side::Source)][self.below(4)];
        self.with_programs(|programs, world| {
            programs.move_worker(world, None);
            programs.move_writers(world, writers);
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
        let (patience, chosen) = (patience(), Chosen::All);
        let promoted =
            killed(kill, self.clusters.promote(&chosen, writes_back, &patience, interrupted)).await;
        self.note(&promoted);
        let world = self.world.lock();
        if world.all_mirrors(|it| it.state == MirrorState::Promoted) {
            if writers == Some(Side::Source) {
                return Err("N7: the topics were promoted while the source was written".to_owned());
            }
            // Writers that were waiting here have gone on at once.
            TOPICS
                .iter()
                .filter(|name| writers.is_none() || **name == OUTPUT)
                .try_for_each(|name| world.judge_equal(name))?;
            self.home = Some(Side::Here);
        } else if promoted.is_ok() || !world.all_mirrors(|it| it.state != MirrorState::Promoted) {
            return Err("N7: not all topics were promoted".to_owned());
        }
        drop(world);
        self.start_programs();
        self.check_success(must_succeed, &promoted)
    }

    async fn force(&mut self) -> Result<(), String> {
        let (target, chosen) = (&*self.clusters.target, Chosen::All);
        let forced = async {
            force(target, &forcible(target, &self.clusters.selection, &chosen).await?, &patience())
                .await
        }
        .await;
        self.note(&forced);
        let mut world = self.world.lock();
        if !world.all_mirrors(|it| it.state == MirrorState::Promoted) {
            return forced.map_or(Ok(()), |()| Err("N7: the topics were not promoted".to_owned()));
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
    async fn demote(&mut self) -> Result<(), String> {
        let kill = self.rare_moment();
        let must_succeed = self.is_well() && kill.is_none();
        self.with_programs(|programs, world| {
            programs.move_worker(world, None);
            if !world.all_mirrors(|it| it.writes_back || it.state == MirrorState::Mirroring) {
                world.judge.damaged.extend(TOPICS);
            }
            world.judge.astray.clear();
        });
        let demoted = killed(kill, self.clusters.demote(&Chosen::All, &patience())).await;
        self.note(&demoted);
        let world = self.world.lock();
        if demoted.is_ok() && world.all_mirrors(|it| it.state == MirrorState::Mirroring) {
            TOPICS
                .iter()
                .filter(|name| !world.judge.damaged.contains(*name))
                .try_for_each(|name| world.judge_equal(name))?;
            self.home = Some(Side::Source);
        } else if !world.all_mirrors(|it| it.state == MirrorState::Promoted) {
            self.home = None;
        }
        drop(world);
        self.start_programs();
        self.check_success(must_succeed, &demoted)
    }

    async fn verify(&mut self) -> Result<(), String> {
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

    fn calm(&mut self) {
        [Side::Source, Side::Here]
            .into_iter()
            .for_each(|side| self.world.lock()[side].failure_percent = 0);
        if self.copiers.iter().all(Option::is_none) {
            self.start_copier(0);
        }
    }

    /// Replaces the one that runs in this slot.
    fn start_copier(&mut self, slot: usize) {
        let id = self.world.lock().random.next_u64();
        let replaced =
            self.copiers[slot].replace(tokio::spawn(run_copier(self.clusters.clone(), id)));
        replaced.iter().for_each(JoinHandle::abort);
    }

    fn start_programs(&self) {
        self.with_programs(|programs, world| {
            if programs.writers_side() != self.home {
                programs.move_writers(world, self.home);
            }
            programs.move_worker(world, self.home);
            programs.move_reader(world, Some(self.reader_home));
        });
    }

    fn stop_programs(&self) {
        self.with_programs(|programs, world| {
            programs.move_writers(world, None);
            programs.move_worker(world, None);
            programs.move_reader(world, None);
        });
    }

    fn with_programs(&self, change: impl FnOnce(&mut Programs, &mut World)) {
        change(&mut self.programs.lock(), &mut self.world.lock());
    }

    fn note<T: std::fmt::Debug>(&mut self, outcome: &Result<T, Error>) {
        self.story.push(
            outcome.as_ref().map_or_else(|error| format!("  {error}"), |it| format!("  {it:?}")),
        );
    }

    fn below(&self, bound: usize) -> usize {
        self.world.lock().below(bound)
    }

    fn rare_moment(&self) -> Option<Duration> {
        (self.below(6) == 0).then(|| Duration::from_millis(self.below(8_000) as u64))
    }

    async fn sleep_up_to(&self, seconds: usize) {
        sleep(Duration::from_millis(self.below(seconds * 1_000) as u64)).await;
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
