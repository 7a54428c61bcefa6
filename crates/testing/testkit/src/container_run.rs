//! What is promised of the cluster in containers, tried from outside: brought up, loaded over both protocols through the one address, broken,
//! scaled, restarted service by service, taken down and brought up again; and the judgement of what the clients were told and saw.

mod bucket;
mod clients;
mod compose;
mod failover;
mod figures;
mod kubernetes;
mod last_release;
mod lost_files;
mod mirror;
mod misfortunes;
mod no_controllers;
mod quick_start;
mod roll;
mod scaling;
mod secure;
mod sequences;
mod tools;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::process::Command;
use std::thread;
use std::time::Duration;

use crate::checker::{Verdict, check};
use crate::client::Client;
use crate::containers::{Containers, docker};
use crate::history::{History, Outcome};
use crate::load::crowd::{Crowd, NOT_IDEMPOTENT, Target};
use crate::load::unary::is_oversize;
use crate::process::finish;
use crate::rate::Rate;

pub use bucket::bucket;
pub use clients::clients;
pub use compose::{application, compose};
pub use failover::failover;
pub use figures::{Figures, figures};
pub use kubernetes::{kubernetes, kubernetes_figures, kubernetes_racks};
pub use last_release::{last_release, older_release};
pub use lost_files::lost_files;
pub use mirror::mirror;
pub use misfortunes::misfortunes;
pub use no_controllers::no_controllers;
pub use quick_start::quick_start;
pub use scaling::scaling;
pub use secure::secure;
pub use sequences::sequences;
pub use tools::tools;

const TOPIC: &str = "contained";

/// Longer than brokers may be silent.
const AWAY: Duration = Duration::from_secs(12);

/// A container that was killed comes back after this time.
const DEAD: Duration = Duration::from_secs(1);

/// What is done, in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::VariantArray)]
pub enum Step {
    KillBroker,
    /// Its process stands still, and goes on later.
    PauseBroker,
    /// Its network is taken away, and given back.
    DisconnectBroker,
    KillController,
    /// The only one.
    KillGateway,
    /// One of two dies, and stays dead for a while.
    KillOneOfTwoGateways,
    /// Three brokers become five, and partitions are spread over them.
    ScaleUp,
    /// Two are emptied and taken away.
    ScaleDown,
    /// Every node, one after the other. No call may fail.
    RollingRestart,
    /// All containers are removed and made again on the same volumes. Clients are unserved meanwhile.
    DownAndUp,
}

/// What was seen.
#[derive(Debug)]
pub struct Report {
    /// Until a new cluster served.
    pub up: Duration,
    pub steps: Vec<Taken>,
    pub verdict: Verdict,
    /// Clients that gave up, or that were given different records.
    pub complaints: Vec<String>,
}

/// A step that was done.
#[derive(Debug)]
pub struct Taken {
    pub step: String,
    /// Until every producer had been acknowledged again.
    pub time: Duration,
    /// The longest time for which a producer was not acknowledged meanwhile.
    pub pause: Duration,
    /// Records of which idempotent producers were not told whether they are there.
    pub unknown: usize,
    /// Records of any producer that were not acknowledged, besides those that are too large on purpose.
    pub unacknowledged: usize,
    /// From sending a record to its acknowledgement.
    pub p99: Duration,
}

/// Brings the project up, does all `steps` under load, reads everything.
///
/// # Panics
/// When a container does not come back, or a producer is not served any more.
pub fn container_run(containers: &Containers, client: Client, steps: &[Step]) -> Report {
    let up = containers.up(&[]);
    containers
        .thalweg(&["topic", "create", TOPIC, "--partitions", "3", "--replication-factor", "3"])
        .expect_success();
    let kafka = containers.kafka().to_string();
    let target = Target { client, kafka, grpc: containers.grpc() };
    let steps = steps.iter().map(|step| (format!("{step:?}"), || take(containers, *step)));
    under_load(&target, up, steps)
}

/// Takes the named steps while a crowd of clients works on [`TOPIC`].
fn under_load(
    target: &Target,
    up: Duration,
    steps: impl Iterator<Item = (String, impl FnOnce())>,
) -> Report {
    let mut times = Vec::new();
    let (history, complaints) = Crowd::new(TOPIC, Rate::Full).under(target, |crowd| {
        crowd.wait_for_all();
        for (step, take) in steps {
            let begun = crowd.now();
            take();
            crowd.wait_for_all();
            let ended = crowd.now();
            eprintln!("{step}: {:.1} s", (ended - begun).as_secs_f64());
            times.push((step, begun..ended));
        }
    });
    let steps = times.into_iter().map(|(step, times)| Taken::of(step, &history, times)).collect();
    Report { up, steps, verdict: check(&history), complaints }
}

impl Taken {
    fn of(step: String, history: &History, times: Range<Duration>) -> Self {
        let sends = history.sends.iter().filter(|send| times.contains(&send.ended));
        let (acknowledged, others): (Vec<_>, Vec<_>) =
            sends.partition(|send| matches!(send.outcome, Outcome::Acknowledged(_)));
        let mut waits: Vec<_> = acknowledged.iter().map(|send| send.ended - send.begun).collect();
        waits.sort_unstable();
        let idempotent = others.iter().filter(|send| send.value.producer != NOT_IDEMPOTENT);
        Self {
            step,
            time: times.end - times.start,
            unknown: idempotent.filter(|send| send.outcome == Outcome::Unknown).count(),
            unacknowledged: others
                .iter()
                .filter(|send| {
                    send.value.producer != NOT_IDEMPOTENT || !is_oversize(send.value.number)
                })
                .count(),
            p99: waits.get(waits.len() * 99 / 100).copied().unwrap_or_default(),
            pause: longest_pause(history, times),
        }
    }
}

/// Of any one producer, from one acknowledgement to the next.
fn longest_pause(history: &History, times: Range<Duration>) -> Duration {
    let mut acknowledged: BTreeMap<u32, Vec<Duration>> = BTreeMap::new();
    for send in &history.sends {
        if matches!(send.outcome, Outcome::Acknowledged(_)) && times.contains(&send.ended) {
            acknowledged.entry(send.value.producer).or_default().push(send.ended);
        }
    }
    let pause = |mut at: Vec<Duration>| {
        at.extend([times.start, times.end]);
        at.sort_unstable();
        at.iter().zip(at.iter().skip(1)).map(|(one, next)| *next - *one).max().unwrap_or_default()
    };
    acknowledged.into_values().map(pause).max().unwrap_or(times.end - times.start)
}

fn take(containers: &Containers, step: Step) {
    match step {
        Step::KillBroker => kill_and_start(containers, "broker"),
        Step::KillController => kill_and_start(containers, "controller-1"),
        Step::KillGateway => {
            containers.up(&[("gateway", 1)]);
            kill_and_start(containers, "gateway");
        }
        Step::KillOneOfTwoGateways => {
            containers.up(&[("gateway", 2)]);
            let gateway = last(containers, "gateway");
            docker(&["kill", &gateway]);
            thread::sleep(AWAY);
            docker(&["start", &gateway]);
            containers.wait_healthy(&gateway);
        }
        Step::PauseBroker => {
            let broker = last(containers, "broker");
            // Not Docker's own pause: not every kernel can freeze a group of processes, and a container has one.
            docker(&["kill", "--signal", "STOP", &broker]);
            thread::sleep(AWAY);
            docker(&["kill", "--signal", "CONT", &broker]);
            containers.wait_healthy(&broker);
        }
        Step::DisconnectBroker => {
            let broker = last(containers, "broker");
            containers.disconnect(&broker);
            thread::sleep(AWAY);
            containers.reconnect(&broker);
            containers.wait_healthy(&broker);
        }
        Step::ScaleUp => {
            containers.run_script("scale-brokers", &["5"]).expect_success();
        }
        Step::ScaleDown => {
            containers.run_script("scale-brokers", &["3"]).expect_success();
        }
        Step::RollingRestart => roll::restart_under_http_clients(containers),
        Step::DownAndUp => {
            containers.down();
            containers.up(&[]);
        }
    }
}

fn kill_and_start(containers: &Containers, service: &str) {
    let container = last(containers, service);
    docker(&["kill", &container]);
    thread::sleep(DEAD);
    finish(Command::new("docker").args(["start", &container]), b"").expect_success();
    containers.wait_healthy(&container);
}

fn last(containers: &Containers, service: &str) -> String {
    containers.of(service).pop().unwrap_or_else(|| panic!("no container of {service} runs"))
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "up            {:.1} s", self.up.as_secs_f64())?;
        for Taken { step, time, pause, unknown, unacknowledged, p99 } in &self.steps {
            let (time, pause) = (time.as_secs_f64(), pause.as_secs_f64());
            writeln!(
                f,
                "step          {step}: {time:.1} s, p99 {p99:.0?}, a producer waited for {pause:.2} s at most, {unacknowledged} records not acknowledged, {unknown} outcomes unknown to idempotent ones"
            )?;
        }
        for complaint in &self.complaints {
            writeln!(f, "complaint     {complaint}")?;
        }
        write!(f, "{}", self.verdict)
    }
}
