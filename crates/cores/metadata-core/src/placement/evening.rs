//! The search for moves that make the brokers more even, and are worth their price.
//!
//! Each replica that ends on a new broker has a price, and each step lowers the sum of the [`Scales`] and all prices. So the search ends. It can
//! redirect or take back its own moves for free, so no replica is copied twice. After the plan every further step has its full price, so a
//! second plan is empty, and small changes of the load move nothing.
//!
//! Say that two brokers have 1.1 and 0.9 shares of the bytes. A replica of 0.2 stays, because the brokers would only swap their loads. A
//! replica of 0.1 moves: without it the first broker still has 0.1 more than the second, which exceeds `PRICE` and `GAIN_MIN` together.

use super::layout::{Layout, Placed};
use super::plan::Evening;
use super::scales::{Scales, Subject};
use super::usage::TARGET_PERCENT;

/// A move is worth it if its source, without the replica, still carries this part of a share more than its target.
const PRICE: f64 = 0.04;

/// The price in the trial that decides whether to move anything. It is higher, so that noise in the measurements cannot start moves that the
/// last plan found nearly worth it.
const FIRST_PRICE: f64 = 0.1;

/// Every step must gain this much more, or the search would go on polishing.
const GAIN_MIN: f64 = 0.01;

/// The limit on passes over all partitions. The next plan covers any remainder.
const PASSES_MAX: usize = 64;

/// Pairs of steps are tried among at most this many partitions. Lighter ones are fine enough to be evened out singly.
const PAIRED_MAX: usize = 96;
const PAIRED_WEIGHT_MIN: f64 = 0.02;

struct Search<'a, 'b> {
    layout: &'a mut Layout<'b>,
    scales: Scales,
    subject: Subject,
    /// Only the choices that repairs have made may change.
    only_redirects: bool,
    price: f64,
}

/// The load in a partition's `slot` goes to `broker`.
#[derive(Debug, Clone, Copy)]
struct Step {
    partition: usize,
    slot: usize,
    broker: usize,
}

/// Improves the repairs' choices, and then the rest of the layout if `evening` calls for it. Returns whether it did the latter.
///
/// With [`Evening::IfUneven`], a load must be far off, and a trial at `FIRST_PRICE` must bring it clearly nearer. Otherwise the trial is
/// undone, because a load that no move can mend would start moves at every check.
pub(super) fn even_out(layout: &mut Layout<'_>, subject: Subject, evening: Evening) -> bool {
    let scales = Scales::new(layout, subject);
    let mut search = Search {
        layout,
        scales,
        subject,
        only_redirects: evening != Evening::Always,
        price: PRICE,
    };
    search.run();
    if evening != Evening::IfUneven {
        return evening == Evening::Always;
    }
    let before = search.scales.spreads(&search.layout.open);
    if !before.iter().any(|spread| spread.is_far_off) {
        return false;
    }
    let untouched = search.layout.clone();
    (search.only_redirects, search.price) = (false, FIRST_PRICE);
    search.run();
    let after = search.scales.spreads(&search.layout.open);
    let helps = before.into_iter().zip(after).any(|(before, after)| before.is_mended_by(after));
    if helps {
        search.price = PRICE;
        search.run();
    } else {
        *layout = untouched;
    }
    helps
}

impl Search<'_, '_> {
    /// Takes steps until none gains. Pairs cost far more to search, so they are tried only when no single step is left.
    fn run(&mut self) {
        let partitions = &self.layout.partitions;
        let takes_part =
            |at: &usize| self.is_free(&partitions[*at]) || partitions[*at].need.is_some();
        let by_topic: Vec<_> = (0..partitions.len()).filter(takes_part).collect();
        let topics: Vec<_> =
            by_topic.chunk_by(|a, b| partitions[*a].topic == partitions[*b].topic).collect();
        // The light ones come last, and fill the gaps. They are sorted only roughly, which keeps a pass close to the order in memory.
        let mut by_weight = by_topic.clone();
        by_weight.sort_by_cached_key(|at| {
            let weight = self.scales.weight(*at);
            // Positive numbers sort like their bits.
            let ignored_bits = if weight >= PAIRED_WEIGHT_MIN { 0 } else { f64::MANTISSA_DIGITS };
            std::cmp::Reverse(weight.to_bits() >> ignored_bits)
        });
        let heavy = by_weight.partition_point(|at| self.scales.weight(*at) >= PAIRED_WEIGHT_MIN);
        let heavy = &by_weight[..heavy.min(PAIRED_MAX)];
        for _ in 0..PASSES_MAX {
            if !self.take_steps(&by_weight)
                && !self.take_pairs(heavy)
                && !self.pass_leaders_on(&topics)
            {
                break;
            }
        }
    }

    /// Takes each partition's best step. Returns whether there was any.
    fn take_steps(&mut self, partitions: &[usize]) -> bool {
        let mut has_stepped = false;
        for partition in partitions {
            if let Some(step) = self.best_step(*partition) {
                self.take(step);
                has_stepped = true;
            }
        }
        has_stepped
    }

    fn best_step(&self, partition: usize) -> Option<Step> {
        let slots = 0..self.carriers(partition).len();
        let relief_max = slots.clone().map(|slot| self.relief(partition, slot)).fold(0.0, f64::max);
        let (mut best, mut best_gain) = (None, 0.0);
        for &broker in self.candidates(partition) {
            // Most candidates end here.
            if relief_max - self.scales.cost_of_adding(partition, broker) <= best_gain {
                continue;
            }
            let burden = self.burden(partition, broker);
            if relief_max - burden <= best_gain {
                continue;
            }
            for slot in slots.clone() {
                let (step, gain) =
                    (Step { partition, slot, broker }, self.relief(partition, slot) - burden);
                if gain > best_gain && self.allows(step) {
                    (best, best_gain) = (Some(step), gain);
                }
            }
        }
        best
    }

    /// Takes two steps that gain only together: brokers swap replicas, or one takes a leadership and passes another on.
    fn take_pairs(&mut self, partitions: &[usize]) -> bool {
        let mut has_stepped = false;
        for &partition in partitions {
            let (mut best, mut best_gain) = (None, 0.0);
            for first in self.steps(partition) {
                let (source, first_gain) = (self.carriers(partition)[first.slot], self.gain(first));
                self.scales.shift(partition, source, first.broker);
                for &other in partitions.iter().filter(|other| **other != partition) {
                    let slot = self.carriers(other).iter().position(|it| *it == first.broker);
                    let Some(slot) = slot else { continue };
                    let onwards = match self.subject {
                        Subject::Replicas => std::slice::from_ref(&source),
                        Subject::Leaders => self.candidates(other),
                    };
                    for &broker in onwards {
                        let second = Step { partition: other, slot, broker };
                        let gain = first_gain + self.gain(second);
                        if gain > best_gain && self.allows(second) {
                            (best, best_gain) = (Some([first, second]), gain);
                        }
                    }
                }
                self.scales.shift(partition, first.broker, source);
            }
            has_stepped |= best.is_some();
            best.into_iter().flatten().for_each(|step| self.take(step));
        }
        has_stepped
    }

    /// In a small topic, the broker that leads most may share no partition with the one that leads least.
    fn pass_leaders_on(&mut self, topics: &[&[usize]]) -> bool {
        let mut has_stepped = false;
        for partitions in topics {
            has_stepped |= self.subject == Subject::Leaders
                && partitions.len() <= PAIRED_MAX
                && self.scales.topic_gap(partitions[0], &self.layout.open) > 1
                && self.take_pairs(partitions);
        }
        has_stepped
    }

    fn take(&mut self, Step { partition, slot, broker }: Step) {
        self.scales.shift(partition, self.carriers(partition)[slot], broker);
        match self.subject {
            Subject::Replicas => self.layout.replace(partition, slot, broker),
            Subject::Leaders => {
                let Placed { source, target, .. } = &mut self.layout.partitions[partition];
                // The followers keep their order, so a step that is taken back leaves no trace.
                target.sort_by_key(|it| (*it != broker, source.iter().position(|old| old == it)));
            }
        }
    }

    fn carriers(&self, partition: usize) -> &[usize] {
        self.subject.carriers(&self.layout.partitions[partition])
    }

    fn candidates(&self, partition: usize) -> &[usize] {
        match self.subject {
            Subject::Replicas => &self.layout.open,
            Subject::Leaders => &self.layout.partitions[partition].target[1..],
        }
    }

    /// All steps that the partition may take.
    fn steps(&self, partition: usize) -> Vec<Step> {
        let steps = (0..self.carriers(partition).len()).flat_map(|slot| {
            self.candidates(partition).iter().map(move |&broker| Step { partition, slot, broker })
        });
        steps.filter(|step| self.allows(*step)).collect()
    }

    fn is_free(&self, placed: &Placed<'_>) -> bool {
        placed.is_free && !self.only_redirects
    }

    /// A replica that this plan has placed may always be redirected, because nothing has been copied yet. Any other must be free to move.
    fn allows(&self, Step { partition, slot, broker }: Step) -> bool {
        let (layout, placed) = (&*self.layout, &self.layout.partitions[partition]);
        let giver = &layout.brokers[placed.target[slot]];
        let is_planned = !placed.source.contains(&placed.target[slot]);
        if !giver.is_open
            || !layout.brokers[broker].is_open
            || !(is_planned || self.is_free(placed))
        {
            return false;
        }
        self.subject == Subject::Leaders
            || (!placed.target.contains(&broker)
                && layout.keeps_racks(placed, slot, broker)
                && layout.has_room(placed, slot, broker, TARGET_PERCENT)
                && !layout.is_barred(placed, broker)
                && (is_planned || !layout.goal.resting.contains(&(placed.id, giver.id))))
    }

    fn gain(&self, step: Step) -> f64 {
        self.relief(step.partition, step.slot) - self.burden(step.partition, step.broker)
    }

    /// What it gains to take the load off the broker in `slot`. If this plan has put it there, the price is refunded.
    fn relief(&self, partition: usize, slot: usize) -> f64 {
        let broker = self.carriers(partition)[slot];
        let refund = (self.price(partition, broker) - GAIN_MIN) * self.scales.weight(partition);
        self.scales.gain_of_removing(partition, broker) + refund
    }

    /// What it costs to put the load on `broker`, with the price of the move.
    fn burden(&self, partition: usize, broker: usize) -> f64 {
        let price = self.price(partition, broker) * self.scales.weight(partition);
        self.scales.cost_of_adding(partition, broker) + price
    }

    /// Going back to where the load is today needs no move, so it is free.
    fn price(&self, partition: usize, broker: usize) -> f64 {
        let source = &self.layout.partitions[partition].source;
        let is_there = match self.subject {
            Subject::Replicas => source.contains(&broker),
            Subject::Leaders => source[0] == broker,
        };
        if is_there { 0.0 } else { self.price }
    }
}
