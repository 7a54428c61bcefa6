//! What an operator sees in the logs while controllers are down.

use std::time::{Duration, Instant};

use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Shape, finish};

fn wait_for_line(cluster: &Cluster, party: Party, text: &str) {
    let begun = Instant::now();
    while !cluster.whole_log(party).contains(text) {
        assert!(begun.elapsed() < Duration::from_secs(60), "no {text:?}:\n{}", cluster.log(party));
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn an_outage_is_logged_when_it_begins_and_when_it_ends() {
    let Some(mut cluster) =
        Cluster::start("logs of an outage", &Shape::new(3, 1, 1).short_sessions())
    else {
        return;
    };
    let dead = cluster.wait_active_controller(None);
    cluster.kill(Party::Controller(dead));
    let active = Party::Controller(cluster.wait_active_controller(Some(dead)));

    wait_for_line(&cluster, active, &format!("is not responding controller_id={dead}"));
    let log = cluster.whole_log(active);
    assert!(log.matches("WARN").count() < 10, "{log}");
    let doctor =
        finish(&mut cluster.command(&["doctor", "--to", &cluster.grpc(1).to_string()]), b"");
    let findings = String::from_utf8_lossy(&doctor.stdout);
    assert!(findings.contains(&format!("controller {dead} is unresponsive")), "{findings}");

    cluster.kill(active);
    wait_for_line(&cluster, Party::Broker(1), "heartbeat to the controller failed");
    cluster.restart(active);
    wait_for_line(&cluster, Party::Broker(1), "heartbeats to the controller resumed");
}
