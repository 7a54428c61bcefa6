//! What groups cost a coordinator that is a process of its own, over the network, with every member a client that does nothing else.

mod calls;
mod members;
mod rebalance;
mod reference;
mod steady;
mod takeover;

use std::time::Duration;

use clap::{Subcommand, ValueEnum};
use thalweg_testkit::{Cluster, Shape};

use crate::error::Error;
pub(crate) use reference::answer;

/// Longest wait for anything.
const PATIENCE: Duration = Duration::from_secs(120);

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Protocol {
    Classic,
    Consumer,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Measure {
    /// Print the CPU time and latency of groups of two that send heartbeats, beside a server that only answers.
    Steady {
        protocol: Protocol,
        #[arg(default_value_t = 10_000)]
        groups: usize,
        #[arg(default_value_t = 20)]
        seconds: u64,
        /// Seconds between two heartbeats of a member.
        #[arg(default_value_t = 3)]
        pause: u64,
    },
    /// Time the rebalance when one more member joins.
    Rebalance {
        protocol: Protocol,
        #[arg(default_value_t = 100)]
        members: usize,
        #[arg(default_value_t = 1_000)]
        partitions: usize,
    },
    /// Kill a coordinator, and time how long another takes to serve its committed offsets.
    Takeover {
        #[arg(default_value_t = 1_000_000)]
        offsets: usize,
    },
}

pub(crate) fn run(measure: &Measure) -> Result<(), Error> {
    let coordinators = if matches!(measure, Measure::Takeover { .. }) { 2 } else { 1 };
    let shape = Shape::new(1, 1, 1)
        .short_sessions()
        .coordinators(coordinators)
        .with("coordinator.groups.initial_rebalance_delay_ms", "300")
        .with("coordinator.session_timeout_ms", "9000")
        .with("coordinator.heartbeat_interval_ms", "2000")
        .with("broker.offsets_topic_partitions", "1");
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let mut cluster = Cluster::start("group figures", &shape).ok_or(Error::NoProgram)?;
    match *measure {
        Measure::Steady { protocol, groups, seconds, pause } => {
            let [time, pause] = [seconds, pause].map(Duration::from_secs);
            runtime.block_on(steady::run(&cluster, protocol, groups, time, pause));
        }
        Measure::Rebalance { protocol, members, partitions } => {
            runtime.block_on(rebalance::run(&cluster, protocol, members, partitions));
        }
        Measure::Takeover { offsets } => takeover::run(&runtime, &mut cluster, offsets),
    }
    Ok(())
}
