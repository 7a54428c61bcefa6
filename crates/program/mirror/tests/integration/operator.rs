//! The operator's steps, and the faults between them.

mod commands;
mod purges;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_env::{Clock as _, Random as _};
use thalweg_mirror::{Chosen, Clusters, Error, SourceWriter, run_copier};
use thalweg_mirror_core::{Patterns, Selection};
use thalweg_types::{Offset, Timestamp, TopicName};
use tokio::task::JoinHandle;
use tokio::time::sleep;

pub(crate) use purges::purge;

use crate::link::Link;
use crate::log::Log;
use crate::programs::{NIGHTLY, Programs, commit, position, write_astray};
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
    Rescue,
    /// Somebody runs the source's nightly group against the copy.
    Trial,
    /// That group is reset at the source.
    Reset,
    /// This cluster is down, and the clients return without it.
    GiveBack,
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
const OPTIONAL: [Step; 20] = [
    Step::Trial,
    Step::Reset,
    Step::GiveBack,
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
const ALWAYS: [Step; 6] = [
    Step::Wait,
    Step::Promote { writes_back: true },
    Step::Demote,
    Step::Recopy,
    Step::Rescue,
    Step::Verify,
];

struct Operator {
    world: Arc<Mutex<World>>,
    programs: Arc<Mutex<Programs>>,
    clusters: Clusters,
    copiers: [Option<JoinHandle<!>>; 2],
    /// Where the writers and the worker belong. `None` during a return.
    home: Option<Side>,
    reader_home: Side,
    story: Vec<String>,
}

/// Fails with the broken rule, and the steps that led there.
pub(crate) fn run(seed: u64) -> Result<(), String> {
    tell(seed, async |operator| operator.work().await)
}

fn tell(
    seed: u64,
    story: impl AsyncFnOnce(&mut Operator) -> Result<(), String>,
) -> Result<(), String> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.unwrap().block_on(async {
        let mut operator = Operator::new(seed);
        let outcome = Box::pin(story(&mut operator)).await;
        let problems = operator.world.lock().problems.join("\n");
        outcome.map_err(|what| {
            format!("seed {seed}: {what}\n{}\n{problems}", operator.story.join("\n"))
        })
    })
}

impl Operator {
    fn new(seed: u64) -> Self {
        let (world, programs) =
            (Arc::new(Mutex::new(World::new(seed))), Arc::<Mutex<Programs>>::default());
        let link = |side| Arc::new(Link { world: Arc::clone(&world), side });
        let clock = Arc::new(world.lock().clock);
        commit(&mut world.lock(), Side::Source, NIGHTLY, Offset::ZERO);
        let clusters = Clusters {
            writer: SourceWriter::new(link(Side::Source), clock.clone(), |_| {}),
            source_gateway: None,
            source: link(Side::Source),
            target: link(Side::Here),
            setup: link(Side::Here),
            selection: Arc::new(Selection { topics: Patterns::all(), groups: Patterns::all() }),
            clock,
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
            Step::Rescue => is_here && !self.world.lock().judge.astray.is_empty(),
            Step::GiveBack => {
                is_here && self.world.lock().mirror(INPUT).is_some_and(|it| it.writes_back)
            }
            Step::Trial => position(&self.world.lock(), Side::Here, NIGHTLY).is_some(),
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
            Step::Finish => self.finish().await,
            Step::Rescue => self.rescue().await?,
            Step::GiveBack => self.give_back().await?,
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
                let empties_markers = world.one_in(2) && !world.keeps_tombstones;
                let horizon = if world.keeps_tombstones { 0 } else { now.0 - TOMBSTONE_LIFE_MS };
                for side in [Side::Source, side] {
                    for log in &mut world[side].topics.get_mut(TABLE).unwrap().logs {
                        log.compact(Timestamp(horizon), empties_markers && side == Side::Source);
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
            Step::Trial => {
                let end = world[Side::Here].first_log(INPUT).bounds().stable;
                commit(world, Side::Here, NIGHTLY, end);
            }
            Step::Reset => {
                world.judge.has_reset = true;
                let end = world[Side::Source].first_log(INPUT).bounds().stable;
                commit(world, Side::Source, NIGHTLY, Offset(end.0 * world.below(3) as i64 / 2));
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
