//! The operations listener, which gives operators the health and metrics of a process, and the log lines about its readiness.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use thalweg_http_api::HttpApi;
use thalweg_panics::essential;
use thalweg_settings::{Protocol, Service, Settings};
use thalweg_telemetry::Readiness;
use thalweg_telemetry::ops::{self, MayWatch, OpsHandle, Security};
use thalweg_tls::Application;
use thalweg_types::access::Operation;
use thalweg_types::{Caller, LogIndex, Proof};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::error::StartError;
use super::http_api;
use super::machine::Machine;
use super::node::Announce;
use super::secrecy::Secrecy;

/// How often the process checks its own readiness, in order to log changes.
const LOOK_PAUSE: Duration = Duration::from_secs(1);

/// A problem that ends within this time is not logged, because leaders and sessions change routinely.
const TROUBLE_TIME_MIN: Duration = Duration::from_secs(5);

/// The same problem is logged again after this time.
const REMINDER_PAUSE: Duration = Duration::from_mins(1);

/// Sets the limits on handshakes and authentications. Scrapers and probes need few.
const CONNECTIONS_EXPECTED_MAX: usize = 4096;

/// The operations listener. It starts first and stops last.
pub(super) struct Operations {
    handle: OpsHandle,
    /// Only in a process with a gateway.
    pub(super) api: Option<HttpApi>,
    stopping: Arc<AtomicBool>,
    watch: JoinHandle<()>,
}

impl Operations {
    /// Serves from now on; the process counts as not ready until [`Self::started`].
    pub(super) async fn serve(settings: &Settings, machine: &Machine) -> Result<Self, StartError> {
        let address = settings.operations.address;
        let stopping = Arc::new(AtomicBool::new(false));
        machine.readiness.check("started", || Err("the services are starting".to_owned()));
        let flag = Arc::clone(&stopping);
        machine.readiness.check("running", move || {
            if flag.load(Ordering::Acquire) {
                Err("the services are stopping".to_owned())
            } else {
                Ok(())
            }
        });
        let (registry, readiness) = (Arc::clone(&machine.registry), machine.readiness.clone());
        let api = http_api::new(settings, machine);
        let routes = api.as_ref().map(HttpApi::router).unwrap_or_default();
        let (security, room) = (security(settings, machine), machine.room.clone());
        let served = ops::serve(address, registry, readiness, security, room, routes);
        let handle =
            served.await.map_err(|source| StartError::Listen { what: "HTTP", address, source })?;
        let watch = tokio::spawn(essential(
            "the task that watches readiness",
            tell_of_trouble(machine.readiness.clone(), machine.secrecy.clone()),
        ));
        Ok(Self { handle, api, stopping, watch })
    }

    pub(super) fn listener(&self) -> &OpsHandle {
        &self.handle
    }

    /// Comes after all other listeners.
    pub(super) fn announce(&self, announce: Announce<'_>) -> io::Result<()> {
        announce("http", self.handle.local_address())
    }

    /// Marks the start as complete.
    pub(super) fn started(machine: &Machine) {
        machine.readiness.check("started", || Ok(()));
    }

    /// Not ready from now on.
    pub(super) fn stopping(&self) {
        self.watch.abort();
        self.stopping.store(true, Ordering::Release);
        self.handle.end_keep_alive();
    }

    pub(super) async fn shutdown(self) {
        self.handle.shutdown().await;
    }
}

/// `None` for plain HTTP that is open to all, with no proxy before it.
fn security(settings: &Settings, machine: &Machine) -> Option<Security> {
    let (protocol, open) = (settings.operations.protocol, machine.policy.clone());
    if protocol == Protocol::Plaintext && !open.has_proxies() {
        return None;
    }
    let tls = machine.tls_acceptor(Application::Http, CONNECTIONS_EXPECTED_MAX);
    let watchers = Arc::clone(&machine.watchers);
    let has_right = move |caller: &Caller| {
        // An empty image has no ACLs, and so would allow everything.
        let known = watchers.get().filter(|(feed, _)| *feed.changed().borrow() > LogIndex::ZERO);
        let (_, authorizer) = known.ok_or("this process has not received the ACLs yet")?;
        authorizer
            .check(caller, Operation::Describe.on_cluster())
            .map_err(|refusal| refusal.message)
    };
    let (policy, may_watch): (_, Arc<MayWatch>) = match (protocol.has_sasl(), machine.service) {
        (false, _) => (open, Arc::new(|_| Ok(()))),
        (true, Service::Edge) => (open, Arc::new(may_watch_edge)),
        (true, _) => (open.with_login(CONNECTIONS_EXPECTED_MAX), Arc::new(has_right)),
    };
    Some(Security { tls: tls.filter(|_| protocol.has_tls()), policy, may_watch })
}

/// The edge has no metadata, and so knows neither users nor ACLs.
fn may_watch_edge(caller: &Caller) -> Result<(), String> {
    let is_local = caller.peer.is_some_and(|peer| peer.ip().to_canonical().is_loopback());
    if is_local || caller.identity.proof == Proof::Certificate {
        Ok(())
    } else {
        Err("the edge has no users; connect from its machine or with a certificate".into())
    }
}

/// Logs a line when the process is not ready for a while, one when other conditions fail, and one when it is ready again. It also logs
/// when the process begins to serve users without ACLs.
async fn tell_of_trouble(readiness: Readiness, secrecy: Secrecy) {
    let (mut trouble, began, mut was_ready) = (Trouble::default(), Instant::now(), false);
    let mut lacked_acls = false;
    loop {
        sleep(LOOK_PAUSE).await;
        let failing = readiness.report().into_iter().filter_map(|(name, outcome)| {
            let reason = outcome.err()?;
            Some((name, reason))
        });
        let failing: Vec<_> = failing.collect();
        was_ready |= failing.is_empty();
        let lacks_acls = was_ready && secrecy.lacks_acls();
        if lacks_acls && !lacked_acls {
            tracing::warn!(
                "ACLs are not enforced, so every user may do everything; as an admin, run \
                 `thalweg acl mode on`"
            );
        }
        lacked_acls = lacks_acls;
        // A start takes its time. If it takes too long, the first reminder is a warning.
        let is_starting = !was_ready && began.elapsed() < REMINDER_PAUSE;
        match trouble.look(Instant::now(), failing) {
            Some(Told::Trouble(reasons)) if is_starting => {
                tracing::info!(%reasons, "process is not ready yet");
            }
            Some(Told::Trouble(reasons)) => tracing::warn!(%reasons, "process is not ready"),
            Some(Told::Over) => tracing::info!("process is ready again"),
            None => {}
        }
    }
}

/// The readiness problems that have been seen and logged.
#[derive(Debug, Default)]
struct Trouble {
    since: Option<Instant>,
    /// When the last line was logged, and for which conditions.
    told: Option<(Instant, Vec<&'static str>)>,
}

#[derive(Debug, PartialEq, Eq)]
enum Told {
    Trouble(String),
    Over,
}

impl Trouble {
    /// Decides what to log, given the conditions that fail now and their reasons.
    fn look(&mut self, now: Instant, failing: Vec<(&'static str, String)>) -> Option<Told> {
        if failing.is_empty() {
            self.since = None;
            return self.told.take().map(|_| Told::Over);
        }
        let since = *self.since.get_or_insert(now);
        let names: Vec<_> = failing.iter().map(|(name, _)| *name).collect();
        let is_known = match &self.told {
            Some((at, told)) => *told == names && now - *at < REMINDER_PAUSE,
            None => now - since < TROUBLE_TIME_MIN,
        };
        if is_known {
            return None;
        }
        self.told = Some((now, names));
        let reasons: Vec<_> =
            failing.into_iter().map(|(name, reason)| format!("{name}: {reason}")).collect();
        Some(Told::Trouble(reasons.join("; ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trouble_is_told_when_it_lasts_and_again_when_it_is_another() {
        let begin = Instant::now();
        let mut trouble = Trouble::default();
        let mut look = |seconds: u64, failing: &[&'static str]| {
            let failing = failing.iter().map(|name| (*name, format!("why {seconds}"))).collect();
            trouble.look(begin + Duration::from_secs(seconds), failing)
        };
        let told = |text: &str| Some(Told::Trouble(text.to_owned()));
        assert_eq!(look(0, &["a"]), None);
        assert_eq!(look(4, &["a", "b"]), None);
        assert_eq!(look(5, &["a"]), told("a: why 5"));
        assert_eq!(look(6, &["a"]), None);
        assert_eq!(look(7, &["a", "b"]), told("a: why 7; b: why 7"));
        assert_eq!(look(66, &["a", "b"]), None);
        assert_eq!(look(67, &["a", "b"]), told("a: why 67; b: why 67"));
        assert_eq!(look(68, &[]), Some(Told::Over));
        assert_eq!(look(69, &[]), None);
        // What passes is not told, nor that it has passed.
        assert_eq!(look(70, &["a"]), None);
        assert_eq!(look(71, &[]), None);
    }
}
