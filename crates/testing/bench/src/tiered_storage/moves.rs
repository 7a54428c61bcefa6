//! How long a new broker takes for its half of the partitions, and a new cluster for all of them. Each case runs once.

use std::time::{Duration, Instant};

use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator as _};

use super::{COLD, RUN_BYTES, TIERED, place, shape, start_bucket};
use crate::error::Error;
use crate::{Place, Produce, produce};

const PARTITIONS: i32 = 12;
const SMALL_BYTES: u64 = 100 << 20;
const NEW_BROKER: Party = Party::Broker(2);

pub(super) fn run(bytes: u64) -> Result<(), Error> {
    println!(
        "| topic | a second broker starts and takes half, s | restore and first record, s |\n|---|---|---|"
    );
    for (bytes, is_tiered) in [(SMALL_BYTES, true), (bytes, true), (bytes, false)] {
        let bucket = start_bucket(&std::env::temp_dir())?;
        let mut cluster = Cluster::prepare("moves", &shape(2, &bucket)).ok_or(Error::NoProgram)?;
        let first: Vec<_> = cluster.parties().into_iter().filter(|it| *it != NEW_BROKER).collect();
        first.iter().for_each(|party| cluster.spawn(*party));
        first.iter().for_each(|party| cluster.wait_ready(*party));
        fill(&cluster, bytes, is_tiered)?;
        let joined = join(&mut cluster)?.as_secs_f64();
        drop(cluster);
        let restored = if is_tiered {
            let cluster = Cluster::start("moves", &shape(2, &bucket)).ok_or(Error::NoProgram)?;
            format!("{:.1}", restore(&cluster).as_secs_f64())
        } else {
            String::new()
        };
        let kind = if is_tiered { "tiered" } else { "not tiered" };
        println!("| {} MiB, {kind} | {joined:.1} | {restored} |", bytes >> 20);
    }
    Ok(())
}

/// In parts, so that the disk never has to hold everything twice.
fn fill(cluster: &Cluster, bytes: u64, is_tiered: bool) -> Result<(), Error> {
    let configs = if is_tiered { format!("{TIERED} {COLD}") } else { String::new() };
    cluster.ok(&format!("topic create load --partitions {PARTITIONS} {configs}"));
    for _ in 0..bytes.div_ceil(RUN_BYTES) {
        let place = Place { partitions: PARTITIONS, ..place(cluster, "load") };
        produce::run(&Produce::at_full_speed(place, bytes.min(RUN_BYTES)))?;
        if is_tiered {
            cluster.ok("backup now");
        }
    }
    Ok(())
}

fn join(cluster: &mut Cluster) -> Result<Duration, Error> {
    let begun = Instant::now();
    cluster.restart(NEW_BROKER);
    cluster.ok("cluster rebalance --execute");
    let took = begun.elapsed();
    let (id, topic) = (cluster.id_of_broker(2), cluster.json("topic describe load").remove(0));
    let partitions = topic["partitions"].as_array().into_iter().flatten();
    if partitions.filter(|it| it["leader"] == id).count() == PARTITIONS as usize / 2 {
        Ok(took)
    } else {
        Err(Error::Malformed("the new broker does not lead half of the partitions"))
    }
}

fn restore(cluster: &Cluster) -> Duration {
    let source = cluster.json("backup list --all-clusters")[0]["cluster_id"].take();
    let begun = Instant::now();
    cluster
        .ok(&format!("cluster restore --from {} --execute", source.as_str().unwrap_or_default()));
    cluster.ok("consume load --from earliest --count 1 --format %o");
    begun.elapsed()
}
