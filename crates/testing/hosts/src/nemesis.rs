//! What goes wrong: hosts end or lose their power, also in the middle of a write, and come back; links break, hold up what is on them, and heal.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use thalweg_env::fs::{Fault, SimFs};
use thalweg_env::{Random, SeededRandom};
use turmoil::Sim;

use crate::trace::Trace;

/// Until then everything comes up.
const BEGIN: Duration = Duration::from_secs(2);

/// Within so many of its next operations a disk loses its power, when it is to be in the middle of one.
const OPERATIONS_AHEAD: u64 = 40;

/// A host that may end, and its disk.
#[derive(Debug, Clone)]
pub(crate) struct Machine {
    pub(crate) name: String,
    /// Coordinators have none.
    pub(crate) disk: Option<SimFs>,
    /// Tells its process to stop in good order, and to come back; of those that can.
    pub(crate) stop: Option<Arc<AtomicBool>>,
}

pub(crate) struct Nemesis {
    random: SeededRandom,
    machines: Vec<Machine>,
    /// Those who call the machines and never end.
    clients: Vec<String>,
    trace: Trace,
    next: Duration,
    /// Machines that are down, and until when.
    down: Vec<(usize, Duration)>,
    /// Pairs that are cut off from each other, and until when.
    cut: Vec<(String, String, bool, Duration)>,
    pub(crate) faults: usize,
}

impl Nemesis {
    pub(crate) fn new(
        seed: u64,
        machines: Vec<Machine>,
        clients: Vec<String>,
        trace: Trace,
    ) -> Self {
        let next = BEGIN;
        let (down, cut) = (Vec::new(), Vec::new());
        let random = SeededRandom::new(seed);
        Self { random, machines, clients, trace, next, down, cut, faults: 0 }
    }

    /// Does what is due by now.
    pub(crate) fn act(&mut self, sim: &mut Sim<'_>) {
        let now = sim.elapsed();
        self.end_faults(sim, now);
        self.end_powerless(sim, now);
        if now < self.next {
            return;
        }
        self.next = now + self.between(300, 4_000);
        self.faults += 1;
        match self.random.below(9) {
            0 | 1 => {
                let (machine, power_is_lost) = (self.any(), self.coin());
                self.crash(sim, machine, now, power_is_lost);
            }
            2 => {
                // All at once, now and then.
                for _ in 0..self.random.below(self.machines.len() as u64) + 1 {
                    let (machine, power_is_lost) = (self.any(), self.coin());
                    self.crash(sim, machine, now, power_is_lost);
                }
            }
            3 => (0..self.machines.len()).for_each(|machine| self.crash(sim, machine, now, true)),
            4 => self.lose_power_soon(now),
            5 => self.isolate(sim, now),
            6 => self.stop(now),
            _ => self.cut_one(sim, now),
        }
    }

    /// Everything heals.
    pub(crate) fn heal(&mut self, sim: &mut Sim<'_>) {
        self.end_powerless(sim, sim.elapsed());
        self.machines
            .iter()
            .filter_map(|machine| machine.disk.as_ref())
            .for_each(SimFs::clear_faults);
        self.end_faults(sim, Duration::MAX);
    }

    fn end_faults(&mut self, sim: &mut Sim<'_>, now: Duration) {
        let at = sim.elapsed();
        let ended = |until: &Duration| *until <= now;
        for (machine, _) in self.down.extract_if(.., |(_, until)| ended(until)) {
            let Machine { name, .. } = &self.machines[machine];
            self.trace.note_at(at, format_args!("{name} starts"));
            sim.bounce(name.as_str());
        }
        for (a, b, held, _) in self.cut.extract_if(.., |(_, _, _, until)| ended(until)) {
            self.trace.note_at(at, format_args!("{a} and {b} find each other"));
            if held { sim.release(a, b) } else { sim.repair(a, b) }
        }
    }

    /// What stood on a disk that lost its power lost it as well.
    fn end_powerless(&mut self, sim: &mut Sim<'_>, now: Duration) {
        for machine in 0..self.machines.len() {
            if self.machines[machine].disk.as_ref().is_some_and(|disk| !disk.is_powered()) {
                self.crash(sim, machine, now, true);
            }
        }
    }

    fn between(&self, least_ms: u64, most_ms: u64) -> Duration {
        Duration::from_millis(least_ms + self.random.below(most_ms - least_ms))
    }

    fn coin(&self) -> bool {
        self.random.below(2) == 0
    }

    fn any(&self) -> usize {
        self.random.below(self.machines.len() as u64) as usize
    }

    fn crash(&mut self, sim: &mut Sim<'_>, machine: usize, now: Duration, power_is_lost: bool) {
        if self.down.iter().any(|(down, _)| *down == machine) {
            return;
        }
        let Machine { name, disk, .. } = &self.machines[machine];
        sim.crash(name.as_str());
        match disk {
            Some(disk) if power_is_lost => disk.restart_after_power_cut(),
            Some(disk) => disk.restart_after_kill(),
            None => {}
        }
        self.trace.note_at(now, format_args!("{name} ends, power lost: {power_is_lost}"));
        self.down.push((machine, now + self.between(200, 5_000)));
    }

    /// Ends this machine three times in four, by a kill or a power cut.
    pub(crate) fn perhaps_crash(&mut self, sim: &mut Sim<'_>, name: &str) {
        let machine = self.machines.iter().position(|it| it.name == name).expect("a machine");
        if self.random.below(4) > 0 {
            self.faults += 1;
            self.crash(sim, machine, sim.elapsed(), self.coin());
        }
    }

    /// Ends a machine with a disk for `time` from now on, also if it is down already. Returns the disk, which works meanwhile.
    pub(crate) fn cut_power_for(&mut self, sim: &mut Sim<'_>, name: &str, time: Duration) -> SimFs {
        let machine = self.machines.iter().position(|it| it.name == name).expect("a machine");
        let (disk, now) = (self.machines[machine].disk.clone().expect("a disk"), sim.elapsed());
        self.crash(sim, machine, now, true);
        self.down.iter_mut().filter(|(down, _)| *down == machine).for_each(|it| it.1 = now + time);
        disk.restart_after_power_cut();
        disk.clear_faults();
        disk
    }

    pub(crate) fn disk(&self, name: &str) -> &SimFs {
        self.machines
            .iter()
            .find_map(|it| it.disk.as_ref().filter(|_| it.name == name))
            .expect("a disk")
    }

    /// Until everything heals. What is sent meanwhile arrives then, as with TCP.
    pub(crate) fn cut_for_good(
        &mut self,
        sim: &mut Sim<'_>,
        one: &str,
        others: impl Iterator<Item = String>,
    ) {
        let times = (sim.elapsed(), Duration::MAX);
        for other in others.filter(|other| other != one) {
            self.cut(sim, (one.to_owned(), other), true, times);
        }
    }

    /// In good order.
    fn stop(&mut self, now: Duration) {
        let able: Vec<_> = self.machines.iter().filter(|it| it.stop.is_some()).collect();
        if able.is_empty() {
            return;
        }
        let Machine { name, stop, .. } = able[self.random.below(able.len() as u64) as usize];
        if let Some(stop) = stop {
            stop.store(true, Ordering::Relaxed);
            self.trace.note_at(now, format_args!("{name} is asked to stop"));
        }
    }

    /// In the middle of one of its next writes.
    fn lose_power_soon(&mut self, now: Duration) {
        let disks: Vec<_> =
            self.machines.iter().filter_map(|it| Some((&it.name, it.disk.as_ref()?))).collect();
        let (name, disk) = disks[self.random.below(disks.len() as u64) as usize];
        let ahead = self.random.below(OPERATIONS_AHEAD);
        self.trace.note_at(now, format_args!("{name} will lose power after {ahead} writes"));
        disk.inject(disk.operations() + ahead, Fault::PowerCut);
    }

    /// One machine from all others and from the clients.
    fn isolate(&mut self, sim: &mut Sim<'_>, now: Duration) {
        let machine = self.any();
        let until = now + self.between(1_000, 8_000);
        let held = self.coin();
        let one = self.machines[machine].name.clone();
        let others = self.machines.iter().map(|it| it.name.clone()).filter(|name| *name != one);
        for other in others.chain(self.clients.clone()).collect::<Vec<_>>() {
            self.cut(sim, (one.clone(), other), held, (now, until));
        }
    }

    fn cut_one(&mut self, sim: &mut Sim<'_>, now: Duration) {
        let count = self.machines.len();
        let one = self.any();
        let other = (one + 1 + self.random.below(count as u64 - 1) as usize) % count;
        let until = now + self.between(1_000, 8_000);
        let held = self.coin();
        let name = |machine: usize| self.machines[machine].name.clone();
        self.cut(sim, (name(one), name(other)), held, (now, until));
    }

    fn cut(
        &mut self,
        sim: &mut Sim<'_>,
        (a, b): (String, String),
        held: bool,
        (now, until): (Duration, Duration),
    ) {
        let is_known = |(c, d): (&String, &String)| (c, d) == (&a, &b) || (d, c) == (&a, &b);
        if self.cut.iter().any(|(c, d, _, _)| is_known((c, d))) {
            return;
        }
        self.trace.note_at(now, format_args!("{a} and {b} lose each other, held: {held}"));
        if held {
            sim.hold(a.clone(), b.clone())
        } else {
            sim.partition(a.clone(), b.clone())
        }
        self.cut.push((a, b, held, until));
    }
}
