//! Load from both protocols while processes are killed, stopped and cut off: what was acknowledged is there in the end, once and in order.

use std::time::Duration;

use thalweg_testkit::{Client, Cluster, Library, Plan, Shape, Trouble, cluster_loop};

use crate::cluster::alone;

/// Each kind of trouble once. `THALWEG_CLUSTER_SECONDS` adds more of them for that long.
fn plan(seed: u64, replicas: usize) -> Plan {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse().ok());
    Plan {
        time: Duration::from_secs(number("THALWEG_CLUSTER_SECONDS").unwrap_or(0)),
        troubles_min: Trouble::ROTATION.len(),
        seed: number("THALWEG_CLUSTER_SEED").unwrap_or(seed),
        replicas,
        through_gateways: false,
    }
}

fn loses_nothing(test: &str, shape: Shape, plan: Plan) {
    let _alone = alone();
    let Some(client) = Client::find(Library::Librdkafka, test) else { return };
    let shape = shape.short_sessions().returning_leaders();
    let Some(mut cluster) = Cluster::start(test, &shape) else { return };

    let report = cluster_loop(&mut cluster, client, plan);

    println!("{report}");
    report.expect_sound();
    assert!(report.verdict.acknowledged > 500, "{report}");
}

/// What two of three replicas have outlives each of them, and the power loss of all machines.
#[test]
fn a_cluster_with_three_replicas_loses_repeats_and_reorders_nothing() {
    loses_nothing("a cluster under load, three replicas", Shape::new(3, 3, 1), plan(12, 3));
}

/// A client that knows gateways only is spared nothing but what it cannot be told.
#[test]
#[ignore = "takes a minute; part of make soak"]
fn kafka_clients_of_gateways_lose_repeat_and_reorder_nothing_either() {
    let plan = Plan { through_gateways: true, ..plan(13, 3) };
    loses_nothing("a cluster under load, through gateways", Shape::new(3, 3, 2), plan);
}

/// Without replicas whatever a broker leads waits until it is back: then everything is there.
#[test]
#[ignore = "takes a minute; part of make soak"]
fn a_cluster_without_replicas_loses_nothing_that_was_on_a_disk() {
    loses_nothing("a cluster under load, one replica", Shape::new(3, 2, 1), plan(11, 1));
}
