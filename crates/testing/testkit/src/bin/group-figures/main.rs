//! `group-figures`: what groups cost a coordinator that is a process of its own, over the network, with every member a client that does nothing else.
//!
//! - `steady classic|consumer [GROUPS [SECONDS [PAUSE]]]`: groups of two members that send heartbeats every PAUSE seconds, or 3: the share of a
//!   core that the coordinator takes, beside that of a server which only answers, and how long heartbeats and OffsetCommit take meanwhile.
//! - `rebalance classic|consumer [MEMBERS [PARTITIONS]]`: how long it takes to share the partitions anew when one more member comes.
//! - `takeover [OFFSETS]`: how long another coordinator takes to serve so many committed offsets after the first was killed.

mod calls;
mod members;
mod rebalance;
mod reference;
mod steady;
mod takeover;

use std::process::ExitCode;
use std::time::Duration;

use thalweg_testkit::Shape;
use thalweg_testkit::cluster::Cluster;

/// Longest wait for anything.
const PATIENCE: Duration = Duration::from_secs(120);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Classic,
    Consumer,
}

fn main() -> ExitCode {
    let words: Vec<_> = std::env::args().skip(1).collect();
    let word = |at: usize| words.get(at).map_or("", String::as_str);
    let number = |at, default| match word(at) {
        "" => default,
        text => text.parse::<usize>().expect("a number"),
    };
    if word(0) == reference::ANSWER {
        reference::answer();
        return ExitCode::SUCCESS;
    }
    let protocol = if word(1) == "consumer" { Protocol::Consumer } else { Protocol::Classic };
    let coordinators = if word(0) == "takeover" { 2 } else { 1 };
    let shape = Shape::new(1, 1, 1)
        .coordinators(coordinators)
        .with("coordinator.groups.initial_rebalance_delay_ms", "300")
        .with("coordinator.session_timeout_ms", "9000")
        .with("coordinator.heartbeat_interval_ms", "2000")
        .with("broker.offsets_topic_partitions", "1");
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.expect("a runtime");
    let Some(mut cluster) = Cluster::start("group figures", &shape) else {
        return ExitCode::from(2);
    };
    match word(0) {
        "steady" => {
            let time = Duration::from_secs(number(3, 20) as u64);
            let pause = Duration::from_secs(number(4, 3) as u64);
            runtime.block_on(steady::run(&cluster, protocol, number(2, 10_000), time, pause));
        }
        "rebalance" => {
            let (members, partitions) = (number(2, 100), number(3, 1_000));
            runtime.block_on(rebalance::run(&cluster, protocol, members, partitions));
        }
        "takeover" => takeover::run(&runtime, &mut cluster, number(1, 1_000_000)),
        _ => {
            eprintln!(
                "group-figures steady classic|consumer [GROUPS [SECONDS [PAUSE]]] | rebalance classic|consumer [MEMBERS [PARTITIONS]] | takeover [OFFSETS]"
            );
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}
