//! Running seeds: one seed is one run, and says what it found.

use std::panic::{AssertUnwindSafe, catch_unwind};

use thalweg_invariants::{Mutant, Plant};
use thalweg_types::TransactionProtocol;

use crate::checker::Counts;
use crate::groups::GroupCounts;
use crate::plan::Plan;
use crate::script::{NOT_PLAYED, Named, steps_of_groups, steps_of_transactions};
use crate::sim::{Crash, Sim};
use crate::transactions::TransactionCounts;

/// What came of one run.
#[derive(Debug, Clone)]
pub struct Report {
    pub seed: u64,
    /// The first thing that was broken.
    pub violation: Option<String>,
    pub trace_hash: u64,
    pub simulated_us: u64,
    pub events: u64,
    pub faults: u64,
    pub power_losses: u64,
    pub elections: u64,
    pub truncations: u64,
    pub suspects: u64,
    pub repeats: u64,
    pub unclean_elections: u64,
    /// Fetches that followers answered.
    pub follower_reads: u64,
    /// Pushes that waited because the follower was only catching up.
    pub held_back: u64,
    /// Reassignments that the balancer asked for.
    pub balancer_moves: u64,
    /// Calls that coordinators answered.
    pub coordinated: u64,
    pub counts: Counts,
    pub groups: GroupCounts,
    /// At which a coordinator could have failed.
    pub steps: u64,
    pub transactions: TransactionCounts,
    pub compaction: CompactionCounts,
}

/// What happened to compacted logs.
#[derive(Debug, Clone, Copy, Default)]
pub struct CompactionCounts {
    pub rounds: u64,
    /// Rounds that ended early because their map was full.
    pub full_maps: u64,
    /// Swaps that erased tombstones.
    pub erasures: u64,
    /// Followers that kept their log and extended its marks.
    pub extensions: u64,
    /// Followers that dropped their log and took the leader's marks.
    pub restarts: u64,
    /// Sessions that ended because the leader had cleaned batches that the follower lacked.
    pub closed_sessions: u64,
    /// Unfinished copies that began to lead.
    pub rebases: u64,
}

/// Runs a seed.
pub fn run_seed(seed: u64, is_tracing: bool) -> Report {
    run_plan(seed, Plan::random(seed), is_tracing)
}

/// Runs a seed with coordinators.
pub fn run_coordinated_seed(seed: u64, is_tracing: bool) -> Report {
    run_plan(seed, Plan::coordinated(seed), is_tracing)
}

/// Runs a seed with compacted topics.
pub fn run_compacted_seed(seed: u64, is_tracing: bool) -> Report {
    run_plan(seed, Plan::compacted(seed), is_tracing)
}

/// Runs a seed with brokers that are restored from copies.
pub fn run_restored_seed(seed: u64, is_tracing: bool) -> Report {
    run_plan(seed, Plan::restored(seed), is_tracing)
}

/// Runs a seed with the balancer.
pub fn run_balanced_seed(seed: u64, is_tracing: bool) -> Report {
    run_plan(seed, Plan::balanced(seed), is_tracing)
}

/// Runs a seed with transactions.
pub fn run_transactional_seed(seed: u64, is_tracing: bool) -> Report {
    run_plan(seed, Plan::transactional(seed), is_tracing)
}

/// Runs a seed as it was when it was kept, in the mix of then.
pub fn run_early_seed(seed: u64, is_tracing: bool) -> Report {
    run_plan(seed, Plan::early(seed), is_tracing)
}

/// Runs the groups of a script, whose coordinator fails at this step; at none, if there are fewer.
pub fn run_crash(seed: u64, step: u64, how: Crash, is_tracing: bool) -> Report {
    let mut sim = Sim::new(seed, Plan::scripted(steps_of_groups()), is_tracing);
    sim.steps.planned = Some((step, how));
    judged(seed, sim)
}

/// The same for a few transactions.
pub fn run_transactional_crash(seed: u64, step: u64, how: Crash, is_tracing: bool) -> Report {
    let mut sim = Sim::new(seed, Plan::scripted(steps_of_transactions()), is_tracing);
    sim.steps.planned = Some((step, how));
    judged(seed, sim)
}

/// Runs a named script to its end with producers of this protocol, whatever becomes of their transactions. Every late message arrives,
/// also those that the first protocol cannot survive. The report counts the anomalies that clients saw.
pub fn run_unjudged(seed: u64, named: Named, protocol: TransactionProtocol) -> Report {
    let mut plan = Plan::scripted(named.script());
    let producers = plan.transactions.iter_mut().flat_map(|setup| &mut setup.producers);
    producers.for_each(|(spoken, _)| *spoken = protocol);
    let mut sim = Sim::new(seed, plan, false);
    (sim.env.lateness.is_unlimited, sim.tolerates_anomalies) = (true, true);
    judged(seed, sim)
}

/// Runs a named script.
pub fn run_named(seed: u64, named: Named, is_tracing: bool) -> Report {
    let mut plan = Plan::scripted(named.script());
    plan.later.reads_anywhere = seed.is_multiple_of(2);
    run_plan(seed, plan, is_tracing)
}

/// Runs a seed of the work load in which a planted bug shows soonest, with the bug in it.
pub fn run_with_bug(seed: u64, bug: Mutant, is_tracing: bool) -> Report {
    let _planted = Plant::new(bug);
    let run_named =
        |seed, named: Named, is_tracing| run_plan(seed, Plan::scripted(named.script()), is_tracing);
    match bug {
        Mutant::M1 => run_named(seed, Named::NewLeaderBehind, is_tracing),
        Mutant::M2 | Mutant::M5 => run_named(seed, Named::JoinUnheard, is_tracing),
        Mutant::M3 | Mutant::M7 => run_named(seed, Named::TwoQuickElections, is_tracing),
        Mutant::M4 => run_named(seed, Named::RebootedJoiner, is_tracing),
        Mutant::M12 => run_named(seed, Named::PageCacheRestart, is_tracing),
        Mutant::M24 => run_named(seed, Named::StoppedThenPowerLoss, is_tracing),
        Mutant::M26 => run_named(seed, Named::LyingLeader, is_tracing),
        Mutant::M14 | Mutant::M21 | Mutant::M121 | Mutant::M122 => {
            run_coordinated_seed(seed, is_tracing)
        }
        Mutant::M13 => run_named(seed, Named::Retries, is_tracing),
        Mutant::M106 => run_named(seed, Named::RepeatedRequests, is_tracing),
        Mutant::M15 => run_named(seed, Named::LateEnd, is_tracing),
        Mutant::M16 => run_named(seed, Named::LateMarker, is_tracing),
        Mutant::M22 | Mutant::M27 | Mutant::M38 => run_transactional_seed(seed, is_tracing),
        Mutant::M37 => run_named(seed, Named::LateWrite, is_tracing),
        Mutant::M39 => run_named(seed, Named::OpenAcrossRestart, is_tracing),
        Mutant::M29 => run_named(seed, Named::StaleSnapshot, is_tracing),
        Mutant::M33 => run_named(seed, Named::LateRegistrations, is_tracing),
        Mutant::M40 => run_named(seed, Named::AwayPastHorizon, is_tracing),
        Mutant::M41 => run_named(seed, Named::UncleanBelowCleanEnd, is_tracing),
        Mutant::M42 | Mutant::M43 | Mutant::M46 => run_compacted_seed(seed, is_tracing),
        Mutant::M45 => run_named(seed, Named::CopyThroughFailovers, is_tracing),
        Mutant::M47 => run_named(seed, Named::RestoredBroker, is_tracing),
        Mutant::M48 | Mutant::M49 => run_named(seed, Named::RestoredControllers, is_tracing),
        _ => run_plan(seed, Plan::biased(seed, bug), is_tracing),
    }
}

/// How many seeds it takes to find a planted bug, up to `seeds_max`, and what is then seen of it.
pub fn seeds_to_find(bug: Mutant, seeds_max: u64) -> Option<(u64, String)> {
    (1..=seeds_max).find_map(|seed| {
        let report = run_with_bug(seed, bug, false);
        // A script that could not be played to its end has found nothing.
        let found = report.violation.filter(|violation| !violation.starts_with(NOT_PLAYED));
        found.map(|violation| (seed, violation))
    })
}

pub(crate) fn run_plan(seed: u64, plan: Plan, is_tracing: bool) -> Report {
    judged(seed, Sim::new(seed, plan, is_tracing))
}

fn judged(seed: u64, mut sim: Sim) -> Report {
    // An invariant that a core checks itself ends the run where it is broken.
    let panicked = catch_unwind(AssertUnwindSafe(|| sim.run())).err().map(|payload| {
        let text = payload.downcast_ref::<String>().cloned();
        let literal = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
        format!("panic: {}", text.or(literal).unwrap_or_default())
    });
    let violation = panicked.or_else(|| sim.violation().cloned());
    let (stats, mut transactions) = (sim.env.stats, sim.env.judge.counts);
    transactions.add(&sim.env.history.counts);
    Report {
        seed,
        violation,
        trace_hash: sim.env.trace_hash(),
        simulated_us: sim.env.now,
        events: stats.events,
        faults: stats.faults,
        power_losses: stats.power_losses,
        elections: stats.elections,
        truncations: stats.truncations,
        suspects: stats.suspects,
        repeats: stats.repeats,
        unclean_elections: sim.env.oracle.unclean_elections,
        follower_reads: stats.follower_reads,
        balancer_moves: sim.nemesis.balancer_moves,
        held_back: stats.held_back,
        coordinated: sim.judge.answers,
        counts: sim.env.checker.counts,
        groups: sim.group_judge.counts,
        steps: sim.steps.count,
        transactions,
        compaction: stats.compaction,
    }
}

/// Many runs taken together.
#[derive(Debug, Clone, Copy, Default)]
pub struct Totals {
    pub seeds: u64,
    pub simulated_us: u64,
    pub events: u64,
    pub faults: u64,
    pub power_losses: u64,
    pub elections: u64,
    pub truncations: u64,
    pub suspects: u64,
    pub repeats: u64,
    pub unclean_elections: u64,
    pub follower_reads: u64,
    pub held_back: u64,
    pub coordinated: u64,
    pub counts: Counts,
    pub groups: GroupCounts,
    pub transactions: TransactionCounts,
    pub compaction: CompactionCounts,
}

impl Totals {
    pub fn add(&mut self, report: &Report) {
        self.seeds += 1;
        self.simulated_us += report.simulated_us;
        self.events += report.events;
        self.faults += report.faults;
        self.power_losses += report.power_losses;
        self.elections += report.elections;
        self.truncations += report.truncations;
        self.suspects += report.suspects;
        self.repeats += report.repeats;
        self.unclean_elections += report.unclean_elections;
        self.follower_reads += report.follower_reads;
        self.held_back += report.held_back;
        self.coordinated += report.coordinated;
        self.transactions.add(&report.transactions);
        let (sum, more) = (&mut self.groups, report.groups);
        sum.commits += more.commits;
        sum.refused += more.refused;
        sum.strays_refused += more.strays_refused;
        sum.fetches += more.fetches;
        sum.generations += more.generations;
        let (sum, more) = (&mut self.compaction, report.compaction);
        sum.rounds += more.rounds;
        sum.full_maps += more.full_maps;
        sum.erasures += more.erasures;
        sum.extensions += more.extensions;
        sum.restarts += more.restarts;
        sum.closed_sessions += more.closed_sessions;
        sum.rebases += more.rebases;
        let (sum, more) = (&mut self.counts, report.counts);
        sum.acknowledged += more.acknowledged;
        sum.unknown += more.unknown;
        sum.failed += more.failed;
        sum.read += more.read;
        sum.lost += more.lost;
        sum.duplicated += more.duplicated;
        sum.reordered += more.reordered;
        sum.torn += more.torn;
        sum.by_leader += more.by_leader;
        sum.by_leader_gone += more.by_leader_gone;
    }

    pub fn simulated_hours(&self) -> f64 {
        #[expect(clippy::cast_precision_loss, reason = "a figure to be shown")]
        let microseconds = self.simulated_us as f64;
        microseconds / 3_600e6
    }
}

impl std::fmt::Display for Totals {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Counts {
            acknowledged, unknown, failed, read, lost, duplicated, reordered, torn, ..
        } = self.counts;
        writeln!(f, "seeds {}, simulated hours {:.1}", self.seeds, self.simulated_hours())?;
        writeln!(
            f,
            "events {}, faults {}, power losses {}, elections {} ({} unclean), truncations {}, damage found {}, calls repeated {}",
            self.events,
            self.faults,
            self.power_losses,
            self.elections,
            self.unclean_elections,
            self.truncations,
            self.suspects,
            self.repeats
        )?;
        writeln!(
            f,
            "records acknowledged {acknowledged}, unknown {unknown}, failed {failed}, read {read}"
        )?;
        writeln!(
            f,
            "acknowledged by leaders alone {}, of them gone {}",
            self.counts.by_leader, self.counts.by_leader_gone
        )?;
        let (reads, pushes) = (self.follower_reads, self.held_back);
        writeln!(f, "fetches answered by followers {reads}, pushes held back {pushes}")?;
        writeln!(f, "calls answered by coordinators {}", self.coordinated)?;
        let GroupCounts { commits, refused, strays_refused, fetches, generations } = self.groups;
        writeln!(
            f,
            "offsets committed {commits}, refused {refused} (late ones {strays_refused}), fetched {fetches}; generations and epochs of members {generations}"
        )?;
        if self.transactions.commits > 0 {
            writeln!(f, "{:?}", self.transactions)?;
        }
        if self.compaction.rounds > 0 {
            writeln!(f, "{:?}", self.compaction)?;
        }
        write!(f, "lost {lost}, duplicated {duplicated}, reordered {reordered}, torn {torn}")
    }
}
