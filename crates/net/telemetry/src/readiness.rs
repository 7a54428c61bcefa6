//! Whether the process can do its work: named conditions, each with the reason when it does not hold.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

/// Answers `Ok` when its condition holds, and otherwise says why not. Called for every request to `/readyz`: it must be quick and must
/// not block.
pub type Check = dyn Fn() -> Result<(), String> + Send + Sync;

#[derive(Clone)]
struct Condition {
    name: &'static str,
    scope: Scope,
    check: Arc<Check>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Own,
    /// Other nodes can make it fail.
    Cluster,
    /// It says whether the whole cluster serves, and nothing about this process.
    Whole,
}

/// Each condition with its present outcome, in the order they were added.
type Report = Vec<(&'static str, Result<(), String>)>;

/// The conditions of readiness. All clones share one list. Without any condition the process is ready.
#[derive(Clone, Default)]
pub struct Readiness {
    conditions: Arc<Mutex<Vec<Condition>>>,
    was_ready: Arc<AtomicBool>,
}

impl Readiness {
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a condition, or replaces the one of the same name.
    pub fn check(
        &self,
        name: &'static str,
        check: impl Fn() -> Result<(), String> + Send + Sync + 'static,
    ) {
        self.add(Condition { name, scope: Scope::Own, check: Arc::new(check) });
    }

    /// The same for a condition that depends on other nodes.
    pub fn check_cluster(
        &self,
        name: &'static str,
        check: impl Fn() -> Result<(), String> + Send + Sync + 'static,
    ) {
        self.add(Condition { name, scope: Scope::Cluster, check: Arc::new(check) });
    }

    /// Adds a condition that only [`Self::report_whole`] has. The process is ready without it.
    pub fn check_whole(
        &self,
        name: &'static str,
        check: impl Fn() -> Result<(), String> + Send + Sync + 'static,
    ) {
        self.add(Condition { name, scope: Scope::Whole, check: Arc::new(check) });
    }

    pub fn report(&self) -> Report {
        self.noted(self.report_of(|scope| scope != Scope::Whole))
    }

    /// Only the conditions on the whole cluster.
    pub fn report_whole(&self) -> Report {
        self.report_of(|scope| scope == Scope::Whole)
    }

    /// Once the process has been ready, this leaves out the conditions on the cluster. When the quorum is lost they fail everywhere at once,
    /// and a load balancer would drop every node.
    pub fn report_local(&self) -> Report {
        let was_ready = self.was_ready.load(Ordering::Relaxed);
        self.noted(self.report_of(|it| it == Scope::Own || (it == Scope::Cluster && !was_ready)))
    }

    fn add(&self, condition: Condition) {
        let mut conditions = self.conditions.lock();
        match conditions.iter_mut().find(|known| known.name == condition.name) {
            Some(old) => *old = condition,
            None => conditions.push(condition),
        }
    }

    fn report_of(&self, is_wanted: impl Fn(Scope) -> bool) -> Report {
        let conditions = self.conditions.lock().clone();
        let wanted = conditions.into_iter().filter(|it| is_wanted(it.scope));
        wanted.map(|it| (it.name, (it.check)())).collect()
    }

    /// Remembers if the process is ready.
    fn noted(&self, report: Report) -> Report {
        if !report.is_empty() && report.iter().all(|(_, outcome)| outcome.is_ok()) {
            self.was_ready.store(true, Ordering::Relaxed);
        }
        report
    }
}

impl fmt::Debug for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.conditions.lock().iter().map(|it| it.name)).finish()
    }
}
