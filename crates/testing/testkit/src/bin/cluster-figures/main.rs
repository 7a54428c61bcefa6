//! `cluster-figures failover|shutdown [RUNS [PARTITIONS]]`: three controllers, three brokers and a gateway with default timeouts, three
//! replicas a partition. Idempotent producers write over gRPC, one record at a time, to partitions of one broker, while that is killed or
//! told to stop. Prints for how long each of them was not acknowledged, and how often it was told that an outcome is unknown.
//!
//! `cluster-figures create [PARTITIONS]` prints how long creating them takes, in topics of 1,000, and until when a new gateway and a new
//! broker know them.
//!
//! `cluster-figures acks [ROUNDS]` prints what `acks=all` costs with three replicas, beside one.
//!
//! `cluster-figures idle [PARTITIONS]` prints what partitions cost that nobody writes to.

mod acks;
mod creation;
mod idle;
mod interruptions;
mod topics;

use std::process::ExitCode;

use thalweg_testkit::Shape;
use thalweg_testkit::cluster::Cluster;
use thalweg_testkit::network::Party;

use creation::NEW_BROKER;
use interruptions::End;

fn main() -> ExitCode {
    let what = std::env::args().nth(1).unwrap_or_default();
    let number = |at| std::env::args().nth(at).map(|text| text.parse::<usize>().expect("a number"));
    let shape = Shape::new(3, NEW_BROKER, 1)
        .with("broker.session_timeout_ms", "9000")
        .with("broker.heartbeat_interval_ms", "2000");
    // What is cut or killed is told by a fixed address; the others need no proxy.
    let shape = if matches!(&what[..], "acks" | "idle") { shape.direct() } else { shape };
    let Some(mut cluster) = Cluster::prepare("cluster figures", &shape) else {
        return ExitCode::from(2);
    };
    let mut parties = cluster.parties();
    parties.retain(|party| *party != Party::Broker(NEW_BROKER));
    parties.iter().for_each(|party| cluster.spawn(*party));
    parties.iter().for_each(|party| cluster.wait_ready(*party));
    match what.as_str() {
        "failover" => interruptions::run(&mut cluster, End::Killed, (number(2), number(3))),
        "shutdown" => interruptions::run(&mut cluster, End::Stopped, (number(2), number(3))),
        "create" => creation::creation(&mut cluster, number(2).unwrap_or(10_000)),
        "acks" => acks::acks(&mut cluster, number(2).unwrap_or(5)),
        "idle" => idle::idle(&mut cluster, number(2).unwrap_or(1_000)),
        _ => {
            eprintln!(
                "cluster-figures failover|shutdown [RUNS [PARTITIONS]] | create|idle [PARTITIONS] | acks [ROUNDS]"
            );
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}
