//! Brokers are only started and stopped, and the load follows by itself.

use std::time::{Duration, Instant};

use thalweg_testkit::network::Party;
use thalweg_testkit::scaling::{Moves, Spread, Traffic, seed};
use thalweg_testkit::{
    Client, Cluster, Library, Operator as _, Shape, assert_in_time, under_load, wait_until,
};

use super::alone;

const ADDED: [Party; 3] = [Party::Broker(4), Party::Broker(5), Party::Broker(6)];

/// With the settings of `deploy/compose.yaml`.
fn shape(controllers: usize, brokers: usize) -> Shape {
    Shape::new(controllers, brokers, 1)
        .with("controller.balance.interval_ms", "1000")
        .with("broker.turn_wait_ms", "300000")
}

fn start_three_brokers(test: &str, shape: &Shape) -> Option<Cluster> {
    let mut cluster = Cluster::prepare(test, shape)?;
    let first: Vec<_> = cluster.parties().into_iter().filter(|it| !ADDED.contains(it)).collect();
    cluster.start_together(&first);
    Some(cluster)
}

/// The next controller must begin further moves, or the kill came too late to show anything.
fn kill_the_controller_midway(cluster: &mut Cluster, moves: &Moves, broker_count: usize) {
    let active = Party::Controller(cluster.wait_active_controller(None));
    wait_until("a replica moves", || !moves.added().is_empty());
    cluster.kill(active);
    let before = moves.added().len();
    cluster.restart(active);
    let spread = Spread::wait_even(cluster.grpc(1), broker_count);
    let after = moves.added().len() - before;
    println!("{broker_count} brokers, {before} moves before the kill and {after} after: {spread}");
    assert_in_time!(after > 0, "all moves had begun before the controller was killed");
}

#[test]
#[ignore = "takes two minutes; part of make soak"]
fn three_brokers_become_six_and_then_four_while_controllers_are_killed() {
    let _alone = alone();
    let test = "scaling under load";
    let Some(client) = Client::find(Library::Librdkafka, test) else { return };
    let shape = shape(3, 6)
        .direct()
        .with("controller.balance.interval_ms", "300")
        .with("controller.balance.repair_delay_ms", "5000");
    let Some(mut cluster) = start_three_brokers(test, &shape) else { return };
    let grpc = cluster.grpc(1);
    let traffic = Traffic::skewed(grpc, seed(), 800_000);

    under_load(&mut cluster, client, |cluster, _| {
        let moves = Moves::watch(grpc);
        cluster.start_together(&ADDED);
        kill_the_controller_midway(cluster, &moves, 6);
        println!("copied {:.2} of the new brokers' share", moves.copied_part() / 0.5);
        drop(moves);

        let (moves, removed) = (Moves::watch(grpc), [Party::Broker(2), Party::Broker(5)]);
        removed.iter().for_each(|broker| cluster.interrupt(*broker));
        kill_the_controller_midway(cluster, &moves, 4);
        assert!(removed.iter().all(|broker| cluster.wait_end(*broker).success()));
    });
    traffic.stop();
}

#[test]
#[ignore = "takes up to twenty minutes; part of make soak"]
fn six_brokers_on_slow_links_take_more_of_an_old_topic_than_three() {
    const LINK_BYTES_PER_SECOND: u32 = 300_000;
    const MEASURED: Duration = Duration::from_secs(20);
    let _alone = alone();
    let Some(mut cluster) = start_three_brokers("slow links", &shape(1, 6)) else { return };
    for broker in cluster.brokers() {
        cluster.network().limit(Party::Broker(broker), LINK_BYTES_PER_SECOND);
    }
    let traffic = Traffic::flood(cluster.grpc(1), "old", 24);
    traffic.rate_over(MEASURED / 4);
    let three = traffic.rate_over(MEASURED);
    // Each of three brokers receives every byte.
    let used = three / f64::from(LINK_BYTES_PER_SECOND);
    assert_in_time!(used > 0.8, "the links are not the bottleneck: {used:.2} of them is used");

    let begun = Instant::now();
    cluster.start_together(&ADDED);
    Spread::wait_at_rest(cluster.grpc(1), 6);
    let moved = begun.elapsed();
    let six = traffic.rate_over(MEASURED);

    println!("three brokers took {three:.0} B/s; after {moved:.0?}, six took {six:.0} B/s");
    assert!(six >= 1.6 * three, "six brokers take {:.2} times as much", six / three);
    traffic.stop();
}

#[test]
#[ignore = "takes over half an hour; part of make soak"]
fn a_steady_load_and_a_rolling_restart_move_no_replica() {
    let _alone = alone();
    let Some(mut cluster) = Cluster::start("steady load", &shape(3, 5).direct()) else { return };
    // Retention bounds the disk space, and makes the sizes rise and fall as they do in real use.
    cluster.ok("config set cluster log.retention.bytes=30000000 log.segment.bytes=10000000");
    let traffic = Traffic::skewed(cluster.grpc(1), seed(), 2_500_000);
    let moves = Moves::watch(cluster.grpc(1));
    let stays_still = |minutes| {
        let each = traffic.rate_over(Duration::from_mins(minutes)) * 3.0 / 5.0;
        assert_eq!(moves.added(), []);
        assert_in_time!(each > 1.1e6, "the balancer may ignore {each:.0} B/s for each broker");
        println!("nothing has moved in {minutes} minutes at {each:.0} B/s for each broker");
    };
    stays_still(20);

    for party in cluster.parties().into_iter().filter(|party| *party != Party::Gateway(1)) {
        assert!(cluster.terminate(party).success());
        cluster.restart(party);
        cluster.wait_readiness(party, true, "");
    }
    // The balancer waits ten minutes after a broker's return.
    stays_still(11);
    traffic.stop();
}
