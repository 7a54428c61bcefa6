//! What partitions cost that nobody writes to.

use std::thread;
use std::time::{Duration, Instant};

use thalweg_testkit::cluster::Cluster;
use thalweg_testkit::network::Party;

use super::topics::{TOPIC, create, wait_in_sync};

const MEASURED: Duration = Duration::from_secs(20);

/// After the last change, before the measurement.
const CALM: Duration = Duration::from_secs(5);

pub(crate) fn idle(cluster: &mut Cluster, partitions: usize) {
    print(cluster, "no partitions");
    create(cluster, TOPIC, partitions, 3);
    // A broker that comes back leads nothing until leaders are elected anew.
    cluster.terminate(Party::Broker(1));
    cluster.restart(Party::Broker(1));
    wait_in_sync(cluster, TOPIC, partitions);
    print(cluster, &format!("{partitions} partitions"));
}

fn print(cluster: &Cluster, what: &str) {
    thread::sleep(CALM);
    let used = |party| cluster.metric(party, "process_cpu_seconds_total");
    let mut parties = cluster.parties();
    parties.retain(|party| cluster.is_started(*party));
    let before: Vec<_> = parties.iter().map(|party| used(*party)).collect();
    let begun = Instant::now();
    thread::sleep(MEASURED);
    let passed = begun.elapsed().as_secs_f64();
    for (party, before) in parties.into_iter().zip(before) {
        let percent = (used(party) - before) / passed * 100.0;
        let holds = match party {
            Party::Broker(_) => {
                let leads = cluster.metric(party, "thalweg_broker_leaders");
                let all = cluster.metric(party, "thalweg_broker_partitions");
                format!(", leads {leads} and follows {}", all - leads)
            }
            _ => String::new(),
        };
        println!("{what}: {party} uses {percent:.2} % of a core{holds}");
    }
}
