//! The clusters' figures as Markdown: medians and ratios for each load, then each system's CPU time by kind of thread.

use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};

use super::{Load, Outcome};
use crate::compare::table::{Figure, mebibytes, median};
use crate::system::COMPILER_KIND;

const FIGURES: &[Figure<Outcome>] = &[
    Figure { name: "MB/s", of: |o| Some(o.produced.megabytes_per_second()), decimals: 1 },
    Figure { name: "median ms", of: |o| o.produced.answered_ms(0.5), decimals: 2 },
    Figure { name: "p99 ms", of: |o| o.produced.answered_ms(0.99), decimals: 1 },
    Figure {
        name: "CPU µs/batch",
        of: |o| Some(o.per_batch(o.cost.cpu_seconds() * 1e6) - o.cpu_us_per_batch(COMPILER_KIND)),
        decimals: 0,
    },
    Figure {
        name: "switches/batch",
        of: |o| Some(o.per_batch(o.cost.switch_count as f64)),
        decimals: 1,
    },
    Figure { name: "resident MiB", of: |o| o.resident_bytes.map(mebibytes), decimals: 0 },
];

/// A kind of thread is left out if all its figures would print as 0.
const SHOWN_US_MIN: f64 = 0.5;

pub(super) struct Table {
    loads: Vec<Load>,
    /// Ratios divide the first system by each of the others.
    systems: Vec<Measured>,
}

struct Measured {
    name: &'static str,
    /// By load, then by round.
    outcomes: Vec<Vec<Outcome>>,
}

impl Table {
    pub(super) fn new(systems: impl IntoIterator<Item = &'static str>, loads: &[Load]) -> Self {
        let empty = |name| Measured { name, outcomes: loads.iter().map(|_| Vec::new()).collect() };
        Self { loads: loads.to_vec(), systems: systems.into_iter().map(empty).collect() }
    }

    /// Adds one round of a system, with an outcome for each load.
    pub(super) fn add(&mut self, system: usize, outcomes: Vec<Outcome>) {
        for (rounds, outcome) in self.systems[system].outcomes.iter_mut().zip(outcomes) {
            rounds.push(outcome);
        }
    }

    fn figures(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Some((first, others)) = self.systems.split_first() else { return Ok(()) };
        header(f, "load", ["system"].into_iter().chain(FIGURES.iter().map(|figure| figure.name)))?;
        for (index, load) in self.loads.iter().enumerate() {
            let spreads = |rounds| FIGURES.iter().map(move |figure| figure.spread(rounds));
            let ours = &first.outcomes[index];
            row(f, format!("{load} | {}", first.name), spreads(ours))?;
            for other in others {
                let theirs = &other.outcomes[index];
                row(f, format!("| {}", other.name), spreads(theirs))?;
                let ratios = FIGURES.iter().map(|figure| figure.ratios(ours, theirs));
                row(f, format!("| {} ÷ {}", first.name, other.name), ratios)?;
            }
        }
        Ok(())
    }

    fn threads(&self, f: &mut Formatter<'_>, system: &Measured) -> fmt::Result {
        let kinds = shown_kinds(system.outcomes.iter().flatten(), |kind| {
            system.outcomes.iter().map(|rounds| median_us(rounds, kind)).fold(0.0, f64::max)
        });
        header(f, &format!("{}, CPU µs/batch", system.name), kinds.iter().copied())?;
        for (load, rounds) in self.loads.iter().zip(&system.outcomes) {
            row(f, load, kinds.iter().map(|kind| median_us(rounds, kind).round()))?;
        }
        Ok(())
    }
}

impl Outcome {
    fn per_batch(&self, total: f64) -> f64 {
        total / self.produced.tally.answered_us.len() as f64
    }

    fn cpu_us_per_batch(&self, kind: &str) -> f64 {
        self.per_batch(self.cost.cpu_seconds_by_kind.get(kind).unwrap_or(&0.0) * 1e6)
    }
}

/// The kinds of thread that matter, the most expensive first.
fn shown_kinds<'a>(
    outcomes: impl IntoIterator<Item = &'a Outcome>,
    cost_us: impl Fn(&str) -> f64,
) -> Vec<&'a str> {
    let all = outcomes.into_iter().flat_map(|outcome| outcome.cost.cpu_seconds_by_kind.keys());
    let mut kinds = Vec::from_iter(all.map(String::as_str).collect::<BTreeSet<_>>());
    kinds.retain(|kind| cost_us(kind) >= SHOWN_US_MIN);
    kinds.sort_by(|a, b| cost_us(b).total_cmp(&cost_us(a)));
    kinds
}

fn median_us(rounds: &[Outcome], kind: &str) -> f64 {
    median(rounds.iter().map(|outcome| outcome.cpu_us_per_batch(kind))).unwrap_or(0.0)
}

fn header<'a>(
    f: &mut Formatter<'_>,
    title: &str,
    names: impl Iterator<Item = &'a str> + Clone,
) -> fmt::Result {
    row(f, title, names.clone())?;
    writeln!(f, "|---|{}", "---|".repeat(names.count()))
}

fn row(
    f: &mut Formatter<'_>,
    label: impl Display,
    cells: impl Iterator<Item: Display>,
) -> fmt::Result {
    write!(f, "| {label} |")?;
    for cell in cells {
        write!(f, " {cell} |")?;
    }
    writeln!(f)
}

impl Display for Table {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.figures(f)?;
        for system in &self.systems {
            writeln!(f)?;
            self.threads(f, system)?;
        }
        Ok(())
    }
}

/// All figures on one line.
impl Display for Outcome {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let alone = std::slice::from_ref(self);
        let figures: Vec<_> = FIGURES
            .iter()
            .map(|figure| format!("{} {}", figure.spread(alone), figure.name))
            .collect();
        let kinds: Vec<_> = shown_kinds(alone, |kind| self.cpu_us_per_batch(kind))
            .iter()
            .map(|kind| format!("{kind} {}", self.cpu_us_per_batch(kind).round()))
            .collect();
        write!(f, "{}; µs/batch: {}", figures.join(", "), kinds.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::compare::replicas::loads;
    use crate::figures::{Figures, Tally};
    use crate::usage::Cost;

    /// Two batches, with this many microseconds per batch in each kind of thread.
    fn outcome(kinds: &[(&str, f64)]) -> Outcome {
        let produced = Figures {
            tally: Tally { records: 30, bytes: 2_000_000, answered_us: vec![1000, 9000] },
            elapsed: Duration::from_secs(1),
            server_cpu_seconds: None,
            server_resident_bytes: None,
        };
        let kinds = kinds.iter().map(|&(kind, us)| (kind.to_owned(), 2.0 * us / 1e6));
        let cost = Cost { cpu_seconds_by_kind: kinds.collect(), switch_count: 13 };
        Outcome { produced, cost, resident_bytes: Some(30 << 20) }
    }

    #[test]
    fn tables_show_medians_ratios_within_rounds_and_busy_threads() {
        let mut table = Table::new(["A", "B"], &loads::all()[..1]);
        for (ours, theirs) in [(90.0, 1000.0), (190.0, 250.0), (290.0, 500.0)] {
            table.add(0, vec![outcome(&[("flush", 10.0), ("idle", 0.1), ("net", ours)])]);
            table.add(1, vec![outcome(&[("GC", theirs)])]);
        }
        let (times, rest) =
            ("2.0 (2.0-2.0) | 1.00 (1.00-1.00) | 9.0 (9.0-9.0)", "6.5 (6.5-6.5) | 30 (30-30)");
        let one = "1.00 (1.00-1.00)";
        let expected = format!(
            "| load | system | MB/s | median ms | p99 ms | CPU µs/batch | switches/batch | resident MiB |\n\
             |---|---|---|---|---|---|---|---|\n\
             | 1 partition, 16 KiB, 2 MB/s | A | {times} | 200 (100-300) | {rest} |\n\
             | | B | {times} | 500 (250-1000) | {rest} |\n\
             | | A ÷ B | {one} | {one} | {one} | 0.60 (0.10-0.80) | {one} | {one} |\n\n\
             | A, CPU µs/batch | net | flush |\n\
             |---|---|---|\n\
             | 1 partition, 16 KiB, 2 MB/s | 190 | 10 |\n\n\
             | B, CPU µs/batch | GC |\n\
             |---|---|\n\
             | 1 partition, 16 KiB, 2 MB/s | 500 |\n"
        );
        assert_eq!(table.to_string(), expected);
    }

    #[test]
    fn a_kind_counts_as_zero_in_rounds_that_lack_it() {
        assert_eq!(
            median_us(&[outcome(&[("rare", 50.0)]), outcome(&[]), outcome(&[])], "rare"),
            0.0
        );
    }

    #[test]
    fn a_progress_line_has_every_figure() {
        let expected = "2.0 MB/s, 1.00 median ms, 9.0 p99 ms, 30 CPU µs/batch, 6.5 switches/batch, \
                        30 resident MiB; µs/batch: net 20, flush 10";
        assert_eq!(outcome(&[("flush", 10.0), ("net", 20.0)]).to_string(), expected);
    }
}
