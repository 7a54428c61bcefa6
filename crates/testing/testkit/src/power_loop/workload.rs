//! Clients that each write one kind of state, and look for it after a cut before they write again. A later write would hide a lost offset or key.

mod catalogue;
mod offsets;
mod records;
mod transactions;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use super::caller::Caller;
use crate::checker::Verdict;
use crate::wait::wait_until;
pub(super) use catalogue::Catalogue;
pub(super) use offsets::Offsets;
pub(super) use records::{Records, Topic};
pub(super) use transactions::Transactions;

pub(super) trait Workload: Send {
    fn name(&self) -> String;

    /// Between two writes.
    fn pause(&self) -> Duration {
        Duration::from_millis(10)
    }

    /// Writes once. `None` unless that was acknowledged.
    fn write(&mut self, caller: &Caller) -> Option<()>;

    /// Looks for all that was acknowledged, and for all that an earlier check has read.
    fn check(&mut self, caller: &Caller, verdict: &mut Verdict);
}

/// Runs `ordeal` once each workload is served, and lets them write until it ends. Returns the number of acknowledged writes.
pub(super) fn under<'a>(
    workloads: impl Iterator<Item = &'a mut Box<dyn Workload>>,
    caller: &Caller,
    ordeal: impl FnOnce(),
) -> usize {
    let workloads: Vec<_> = workloads.collect();
    let counts: Vec<_> = workloads.iter().map(|it| (it.name(), AtomicUsize::new(0))).collect();
    let is_over = &AtomicBool::new(false);
    thread::scope(|scope| {
        let _end = SetOnDrop(is_over);
        for (workload, (_, count)) in workloads.into_iter().zip(&counts) {
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    match workload.write(caller) {
                        Some(()) => _ = count.fetch_add(1, Ordering::Relaxed),
                        None => thread::sleep(Duration::from_millis(100)),
                    }
                    thread::sleep(workload.pause());
                }
            });
        }
        for (name, count) in &counts {
            wait_until(&format!("{name} is written"), || count.load(Ordering::Relaxed) > 0);
        }
        ordeal();
    });
    counts.into_iter().map(|(_, count)| count.into_inner()).sum()
}

/// Ends the writers also when the ordeal panics.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
