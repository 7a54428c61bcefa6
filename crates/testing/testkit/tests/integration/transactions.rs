//! Transactions of real clients and tools on real processes.

mod coordinators;
pub(crate) mod requests;
mod tools;

use std::time::Duration;

use thalweg_testkit::history::Clock;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Client, Cluster, Library, Operator as _, Program, Shape, transaction_loop};

/// `THALWEG_CLUSTER_SECONDS` adds random troubles for that long.
#[test]
fn every_client_processes_exactly_once_through_kills() {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse().ok());
    let seed = number("THALWEG_CLUSTER_SEED").unwrap_or(20);
    let time = Duration::from_secs(number("THALWEG_CLUSTER_SECONDS").unwrap_or(0));

    let Some(report) = transaction_loop("transactions under kills", seed, time) else { return };

    println!("seed {seed}\n{report}");
    report.verdict.expect_sound();
    assert!(report.verdict.failed > 3, "too few aborts to show that they stay unseen");
}

/// It waits for ever if the node that it knows for its group leaves the metadata.
#[test]
fn librdkafka_sends_offsets_after_its_coordinator_and_gateway_have_restarted() {
    let test = "librdkafka's offsets after restarts";
    let Some(client) = Client::find(Library::Librdkafka, test) else { return };
    let shape = Shape::new(1, 1, 1)
        .coordinators(1)
        .with("coordinator.groups.initial_rebalance_delay_ms", "0")
        .with("broker.offsets_topic_partitions", "1")
        .with("broker.transactions_topic_partitions", "1");
    let Some(mut cluster) = Cluster::start(test, &shape) else { return };
    let ways = [("direct", cluster.bootstrap()), ("gateway", cluster.gateway_bootstrap())];
    let mut programs = ways.map(|(name, kafka)| {
        cluster.ok(&format!("topic create {name}"));
        let mut command = client.command(kafka, "transact", &[name, name]);
        (name, Program::start(name, &mut command, Clock::new()))
    });
    let mut consume_one = || {
        for (topic, program) in &mut programs {
            program.say(&format!("send {topic} 0 x"));
            assert_eq!(program.ask("commit").1, "committed", "{topic}");
            thalweg_testkit::wait_until("it reads its record", || {
                !program.ask("poll").0.is_empty()
            });
            assert_eq!(program.ask("commit").1, "committed", "{topic}");
        }
    };
    consume_one();
    for party in [Party::Coordinator(1), Party::Gateway(1)] {
        assert!(cluster.terminate(party).success());
        cluster.restart(party);
    }
    consume_one();
    programs.into_iter().for_each(|(_, program)| program.stop());
}
