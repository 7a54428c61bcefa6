//! Times the checks, and collects their results while it passes them to the caller.

use std::cell::{Cell, RefCell};

use tokio::time::Instant;

use crate::report::{Check, Event, Report, Status, millis};
use crate::step::Problem;

/// Stands for all checks that did not run.
const REMAINING: &str = "remaining checks";

pub(crate) struct Log<'a> {
    observer: &'a dyn Fn(Event<'_>),
    report: RefCell<Report>,
    is_interrupted: Cell<bool>,
    began: Instant,
}

/// The result of a check that has passed.
pub(crate) trait Finding {
    fn detail(&self) -> String;
}

/// A check that has ended, and is not in the log yet.
pub(crate) struct Timed<T> {
    name: String,
    services: Vec<String>,
    time_ms: u64,
    result: Result<T, Problem>,
}

pub(crate) async fn timed<T>(
    name: impl Into<String>,
    services: impl IntoIterator<Item: ToString>,
    check: impl Future<Output = Result<T, Problem>>,
) -> Timed<T> {
    let services = services.into_iter().map(|service| service.to_string()).collect();
    let began = Instant::now();
    let result = check.await;
    Timed { name: name.into(), services, time_ms: millis(began.elapsed()), result }
}

impl<'a> Log<'a> {
    pub(crate) fn new(observer: &'a dyn Fn(Event<'_>)) -> Self {
        let (report, is_interrupted) = Default::default();
        Self { observer, report, is_interrupted, began: Instant::now() }
    }

    /// Returns the check's result if it has passed. An interrupted check gets no line, because it says nothing about the cluster.
    pub(crate) fn add<T: Finding>(&self, timed: Timed<T>) -> Option<T> {
        let Timed { name, services, time_ms, result } = timed;
        let (status, failed_service, detail, found) = match result {
            Ok(found) => (Status::Passed, None, found.detail(), Some(found)),
            Err(Problem::Failed { service, text }) => (Status::Failed, service, text, None),
            Err(Problem::Skipped(reason)) => (Status::Skipped, None, reason, None),
            Err(Problem::Interrupted) => {
                self.is_interrupted.set(true);
                return None;
            }
        };
        self.push(Check { name, status, services, time_ms, failed_service, detail });
        found
    }

    /// For a check that repeats an earlier one, and so needs no line if it passes.
    pub(crate) fn add_if_failed(&self, timed: Timed<()>) {
        if timed.result.is_err() {
            self.add(timed);
        }
    }

    /// Notes that the run ends before all its checks have run.
    pub(crate) fn stop(&self) {
        let (status, detail) = if self.is_interrupted.get() {
            (Status::Failed, "the test was interrupted")
        } else {
            (Status::Skipped, "they need the checks above to pass")
        };
        self.push(Check {
            name: REMAINING.to_owned(),
            status,
            services: Vec::new(),
            time_ms: 0,
            failed_service: None,
            detail: detail.to_owned(),
        });
    }

    pub(crate) fn warn(&self, warning: String) {
        self.tell(Event::Warning(&warning));
        self.edit(|report| report.warnings.push(warning));
    }

    pub(crate) fn tell(&self, event: Event<'_>) {
        (self.observer)(event);
    }

    pub(crate) fn edit(&self, edit: impl FnOnce(&mut Report)) {
        edit(&mut self.report.borrow_mut());
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        self.is_interrupted.get()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.report.borrow().count(Status::Failed) > 0
    }

    pub(crate) fn finish(self) -> Report {
        let (passed, time_ms) = (!self.has_failed(), millis(self.began.elapsed()));
        Report { passed, time_ms, ..self.report.into_inner() }
    }

    fn push(&self, check: Check) {
        self.tell(Event::Checked(&check));
        self.edit(|report| report.checks.push(check));
    }
}

impl Finding for () {
    fn detail(&self) -> String {
        String::new()
    }
}

impl Finding for String {
    fn detail(&self) -> String {
        self.clone()
    }
}
