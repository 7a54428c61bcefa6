//! Three controllers, three brokers and a gateway with default timeouts, and three replicas a partition.

mod acks;
mod creation;
mod idle;
mod interruptions;
pub(crate) mod topics;

use clap::Subcommand;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Shape};

use crate::error::Error;
use creation::NEW_BROKER;
use interruptions::{End, Runs};

#[derive(Debug, Subcommand)]
pub(crate) enum Measure {
    /// Kill a broker under idempotent gRPC producers, and print how long they were not acknowledged.
    Failover(Runs),
    /// The same with SIGTERM.
    Shutdown(Runs),
    /// Time the creation of partitions in topics of 1,000, and the start of a gateway and a broker afterwards.
    Create {
        #[arg(default_value_t = 10_000)]
        partitions: usize,
    },
    /// Print what acks=all costs with three replicas, beside one.
    Acks {
        #[arg(default_value_t = 5)]
        rounds: usize,
    },
    /// Print the CPU time of partitions that nobody writes to.
    Idle {
        #[arg(default_value_t = 1_000)]
        partitions: usize,
    },
}

pub(crate) fn run(measure: &Measure) -> Result<(), Error> {
    let shape = Shape::new(3, NEW_BROKER, 1)
        .short_sessions()
        .with("broker.session_timeout_ms", "9000")
        .with("broker.heartbeat_interval_ms", "2000");
    // Only a node that is killed needs the fixed address of a proxy.
    let is_direct = matches!(measure, Measure::Acks { .. } | Measure::Idle { .. });
    let shape = if is_direct { shape.direct() } else { shape };
    let mut cluster = Cluster::prepare("cluster figures", &shape).ok_or(Error::NoProgram)?;
    let mut parties = cluster.parties();
    parties.retain(|party| *party != Party::Broker(NEW_BROKER));
    parties.iter().for_each(|party| cluster.spawn(*party));
    parties.iter().for_each(|party| cluster.wait_ready(*party));
    match *measure {
        Measure::Failover(runs) => interruptions::run(&mut cluster, End::Killed, runs),
        Measure::Shutdown(runs) => interruptions::run(&mut cluster, End::Stopped, runs),
        Measure::Create { partitions } => creation::creation(&mut cluster, partitions),
        Measure::Acks { rounds } => acks::acks(&cluster, rounds)?,
        Measure::Idle { partitions } => idle::idle(&mut cluster, partitions),
    }
    Ok(())
}
