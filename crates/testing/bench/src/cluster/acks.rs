//! What `acks=all` costs with three replicas, beside one.
//!
//! Writes to a partition with one replica and to one with three by turns, both on the same broker: five batches in flight, and one.

use thalweg_testkit::cluster::Cluster;
use thalweg_testkit::network::Party;

use super::topics::{create, wait_in_sync};
use crate::compare::table::median;
use crate::error::Error;
use crate::figures::Figures;
use crate::{Place, Produce, produce};

/// Bytes that one run writes.
const RUN_BYTES: u64 = 128 << 20;

/// Of a run with one batch in flight.
const ALONE_BYTES: u64 = 16 << 20;

/// Topics that are made until one with one replica has it where it is wanted.
const TRIES: usize = 12;

pub(crate) fn acks(cluster: &Cluster, rounds: usize) -> Result<(), Error> {
    create(cluster, "three", 1, 3);
    wait_in_sync(cluster, "three", 1);
    let (leader, _) = cluster.replicas_of("three", 0).expect("it has a leader");
    let single = (0..TRIES).map(|at| format!("one-{at}")).find(|topic| {
        create(cluster, topic, 1, 1);
        wait_in_sync(cluster, topic, 1);
        cluster.replicas_of(topic, 0).is_some_and(|(at, _)| at == leader)
    });
    let single = single.expect("every broker is given some of the partitions");
    let address = cluster.kafka_itself(Party::Broker(leader));
    let kinds = [("five in flight", RUN_BYTES, 5), ("one in flight", ALONE_BYTES, 1)];
    for (name, bytes, in_flight) in kinds {
        let run = |topic| {
            let load = Produce::at_full_speed(Place::first_partition(address, topic), bytes);
            produce::run(&Produce { in_flight, ..load })
        };
        let (mut one, mut three) = (Vec::new(), Vec::new());
        for _ in 0..=rounds {
            one.push(run(&single)?);
            three.push(run("three")?);
        }
        // The first of each is to warm up.
        let (one, three) = (medians(&one[1..]), medians(&three[1..]));
        for (replicas, [rate, p50, p99]) in [(1, one), (3, three)] {
            println!(
                "{name}, {replicas} replicas: {rate:.0} MB/s, answered in {p50:.2} ms, p99 {p99:.2} ms"
            );
        }
        let (rate, time) = (three[0] / one[0], three[1] / one[1]);
        println!(
            "{name}: three replicas have {rate:.2} of the rate, and take {time:.2} times as long"
        );
    }
    Ok(())
}

/// MB/s, and the p50 and p99 in milliseconds.
fn medians(runs: &[Figures]) -> [f64; 3] {
    let rate = median(runs.iter().map(Figures::megabytes_per_second));
    let ms = |share| median(runs.iter().filter_map(|run| run.answered_ms(share)));
    [rate, ms(0.5), ms(0.99)].map(|value| value.unwrap_or(f64::NAN))
}
