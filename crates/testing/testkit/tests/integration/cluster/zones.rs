//! Three zones, set up as docs/guides/zones.md says: only replication and the way to the leader cross between them.

mod sockets;
mod three;

use std::collections::BTreeMap;

use thalweg_testkit::wait_until;

use crate::cluster::alone;
use three::{RACKS, Zones};

/// Bytes from one zone, the first index, to another.
type Crossed = [[f64; 3]; 3];

#[test]
fn gateways_add_no_traffic_between_zones_also_after_a_zone_has_failed() {
    let _alone = alone();
    let Some(mut zones) = Zones::start("traffic between zones") else { return };
    check_costs(&mut zones);

    // The zone's edge and clients stay, and must use the other zones.
    zones.kill_servers(0);
    use_all_clients(&mut zones);
    assert!(zones.fallback_connections(0) >= 3.0);
    assert!(zones.fallback_connections(1) + zones.fallback_connections(2) < 1.0);

    zones.restart_servers(0);
    wait_until("the edge has closed its fallback connections", || {
        zones.run("read own writes");
        zones.fallback_connections(0) < 1.0
    });
    check_costs(&mut zones);
}

fn use_all_clients(zones: &mut Zones) {
    for job in ["kafka write", "kafka read", "read own writes"] {
        zones.run(job);
    }
}

fn check_costs(zones: &mut Zones) {
    zones.wait_in_sync();
    use_all_clients(zones);
    for protocol in ["kafka", "grpc"] {
        let (written, purposes) = cost_of(zones, &format!("{protocol} write"));
        // Less would mean that the count has missed a socket.
        assert!((2.66..=2.75).contains(&written), "{protocol}: {written} {purposes:?}");
        assert!(purposes["replication"] >= 2.0 && purposes["produce"] >= 0.66, "{purposes:?}");
        let (read, purposes) = cost_of(zones, &format!("{protocol} read"));
        assert!(read <= 0.05, "{protocol}: {read} {purposes:?}");
    }
}

/// The bytes that cross zones for each byte of a job: as the kernel counts them, and by purpose as the metrics do. Both must agree.
fn cost_of(zones: &mut Zones, job: &str) -> (f64, BTreeMap<&'static str, f64>) {
    let (metrics_before, sockets_before) = (zones.metrics(), sockets::list(&zones.processes()));
    let bytes = zones.run(job);
    let (metrics, sockets) = (zones.metrics(), sockets::list(&zones.processes()));
    let crossed = sockets::crossed(&sockets_before, &sockets);
    let exported = |labels: &[&str]| {
        let total = |text| sum(text, "thalweg_rack_bytes_total", labels);
        (total(&metrics) - total(&metrics_before)) / bytes
    };
    let crosses = "cross_rack=\"true\"";
    for (from, row) in RACKS.iter().zip(crossed) {
        for (to, counted) in RACKS.iter().zip(row.map(|counted| counted / bytes)) {
            let told = exported(&[&format!("from_rack=\"{from}\",to_rack=\"{to}\""), crosses]);
            assert!((told - counted).abs() < 0.01, "{job}, {from} to {to}: {told} and {counted}");
        }
    }
    if job.ends_with("read") {
        assert!(exported(&["fetch"]) >= 1.0, "{job}: the metrics miss fetches");
    }
    let purposes = ["produce", "fetch", "replication"].map(|it| (it, exported(&[it, crosses])));
    let cost = crossed.as_flattened().iter().sum::<f64>() / bytes;
    println!("{job}: {cost:.3} by the sockets, {purposes:.3?} by the metrics");
    (cost, purposes.into())
}

/// Adds up the samples of a metric whose labels contain all of `labels`.
fn sum(metrics: &str, name: &str, labels: &[&str]) -> f64 {
    let samples = metrics.lines().filter_map(|line| line.strip_prefix(name)?.rsplit_once(' '));
    let chosen = samples.filter(|(own, _)| labels.iter().all(|label| own.contains(label)));
    chosen.map(|(_, value)| value.parse::<f64>().expect("a number")).sum()
}
