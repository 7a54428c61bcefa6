//! Collects a node's audit events. Every call takes a short lock and never waits for the disk.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use thalweg_access::{Decision, Outcome};
use thalweg_env::Clock;
use thalweg_login::Attempt;
use thalweg_metadata_core::access::{ADMIN_ROLE, Verdict};
use thalweg_telemetry::{Registry, Scrape as _};
use thalweg_types::{Caller, Identity, Timestamp};
use tokio::sync::Notify;

use crate::backlog::Backlog;
use crate::event::{Event, Kind};
use crate::record::Counted;

/// One for each process. Cheap to clone. Events wait here until a [`Writer`](crate::Writer) takes them.
#[derive(Debug, Clone)]
pub struct Recorder(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    clock: Arc<dyn Clock>,
    backlog: Mutex<Backlog>,
    news: Notify,
    keeps_history: AtomicBool,
}

impl Recorder {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self(Arc::new(Shared {
            clock,
            backlog: Mutex::default(),
            news: Notify::new(),
            keeps_history: AtomicBool::new(false),
        }))
    }

    pub fn register_metrics(&self, registry: &Registry) {
        registry.register(|registry| registry.register_collector(Box::new(self.clone())));
        let shared = Arc::clone(&self.0);
        registry.register_asked(move || {
            let bytes = i64::try_from(shared.backlog.lock().queue_bytes()).unwrap_or(i64::MAX);
            [("audit_waiting_bytes", "Audit events that are not written yet", bytes)]
        });
    }

    /// A change that was applied, or may have been. Changes are never merged, because their order matters.
    pub fn record_change(&self, caller: &Caller, action: &str, detail: &str) {
        let event = Event::by(Kind::Change, caller).doing(action).with_detail(detail);
        self.push(Counted { time: self.now(), count: 1, event });
    }

    pub(crate) fn push(&self, counted: Counted) {
        self.0.backlog.lock().push(counted);
        self.0.news.notify_one();
    }

    /// A repair by an operator. In an open cluster it is part of the history, although its client is anonymous.
    pub(crate) fn record_repair(&self, caller: &Caller, action: &str, detail: &str) {
        if self.is_in_use() {
            self.record_change(caller, action, detail);
        } else if self.0.keeps_history.load(Ordering::Relaxed) {
            let event = Event::by(Kind::Cluster, caller).doing(action).with_detail(detail);
            self.push(Counted { time: self.now(), count: 1, event });
        }
    }

    pub(crate) fn set_keeps_history(&self, keeps: bool) {
        self.0.keeps_history.store(keeps, Ordering::Relaxed);
    }

    /// A change that the controller refused.
    pub(crate) fn record_refusal(&self, caller: &Caller, action: &str, reason: &str) {
        self.record(Event::by(Kind::Refused, caller).doing(action).with_detail(reason));
    }

    pub(crate) fn record(&self, event: Event) {
        let (time, now_ns) = (self.now(), self.0.clock.monotonic_ns());
        if self.0.backlog.lock().merge(event, time, now_ns) {
            self.0.news.notify_one();
        }
    }

    /// Resolves when there may be something to write.
    pub(crate) async fn changed(&self) {
        let Some(end_ns) = self.0.backlog.lock().window_end_ns() else {
            return self.0.news.notified().await;
        };
        let left = Duration::from_nanos(end_ns.saturating_sub(self.0.clock.monotonic_ns()));
        if tokio::time::timeout(left, self.0.news.notified()).await.is_err() {
            self.0.backlog.lock().end_window(end_ns);
        }
    }

    /// Queues the repeats that were counted so far.
    pub(crate) fn end_window(&self) {
        self.0.backlog.lock().end_window(u64::MAX);
    }

    pub(crate) fn is_in_use(&self) -> bool {
        self.0.backlog.lock().is_in_use()
    }

    pub(crate) fn pop(&self) -> Option<Counted> {
        self.0.backlog.lock().pop()
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.0.clock.now()
    }
}

impl thalweg_access::Observer for Recorder {
    fn decided(&self, decision: &Decision<'_>) {
        let kind = match decision.outcome {
            Outcome::Allowed => Kind::Change,
            Outcome::Rehearsed => Kind::Rehearsed,
            Outcome::Refused => Kind::Refused,
        };
        let detail = match decision.verdict {
            Verdict::Admin => format!("role {ADMIN_ROLE}"),
            Verdict::Allowed(rule) | Verdict::Denied(rule) => format!("rule: {rule}"),
            Verdict::Open => "no rule names it".to_owned(),
            Verdict::NoRule => "no rule allows it".to_owned(),
        };
        self.record(Event::by(kind, decision.caller).needing(decision.right).with_detail(&detail));
    }
}

impl thalweg_login::Observer for Recorder {
    fn observe(&self, attempt: Attempt<'_>) {
        let by = |kind, identity| {
            let Caller { listener, peer, .. } = attempt.caller;
            Event::by(kind, &Caller { listener: Arc::clone(listener), peer: *peer, identity })
        };
        let event = match attempt.outcome {
            Ok(identity) => by(Kind::Login, identity.clone()),
            Err(failure) => {
                let claimed = attempt.user.map_or_else(|| Identity::named(""), Identity::user);
                by(Kind::LoginFailed, claimed).with_detail(&failure.to_string())
            }
        };
        self.record(event.doing(attempt.method));
    }
}

impl Collector for Recorder {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Audit events that were dropped, because too many arrived or were waiting";
        encoder.counter("audit_events_lost", help, self.0.backlog.lock().lost_count())
    }
}
