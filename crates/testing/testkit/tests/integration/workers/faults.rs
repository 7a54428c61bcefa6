//! Copies of a processor crash, nodes are killed and paused, and the cluster and its topics grow.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI32, AtomicU64};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use thalweg_proto::producer::v1 as proto;
use thalweg_proto::producer::v1::produce_request::Payload;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_testkit::network::Party::{self, Broker, Coordinator, Gateway};
use thalweg_testkit::{Cluster, Dice, Operator as _, Shape, assert_in_time, wait_until};

use super::processor::{Copy, Processor, runtime};
use super::{SETTINGS, assert_results, create_topics, offsets, run};

const PARTITIONS: i32 = 3;
const ADDED: Party = Broker(4);
/// So few that a key is often busy when its next order comes.
const KEYS_PER_PARTITION: u64 = 24;
const ORDER_PAUSE: Duration = Duration::from_millis(40);
/// Longer than a node's session and than the timeout of a gateway's transaction.
const SILENCE: Duration = Duration::from_secs(4);

/// Writes numbered orders until it is stopped. Each partition has keys of its own, so a key keeps
/// its order when partitions are added.
struct Shop(Arc<Counts>, JoinHandle<()>);

struct Counts {
    partitions: AtomicI32,
    orders: AtomicU64,
}

impl Shop {
    fn open(gateways: Vec<SocketAddr>, orders_per_request: u64) -> Self {
        let counts = Arc::new(Counts { partitions: PARTITIONS.into(), orders: 0.into() });
        let own = Arc::clone(&counts);
        let writing = async move {
            let client = |it: &SocketAddr| {
                ProducerClient::new(thalweg_rpc::channel(&it.to_string()).expect("an address"))
            };
            let (clients, mut dice) = (Vec::from_iter(gateways.iter().map(client)), Dice::new(1));
            while Arc::strong_count(&own) > 1 {
                let first = own.orders.load(Relaxed);
                let partition = dice.below(own.partitions.load(Relaxed) as u64) as i32;
                let records = (first..first + orders_per_request).map(|order| {
                    let key = format!("{partition}-{}", dice.below(KEYS_PER_PARTITION));
                    let (key, value) = (Some(key.into()), Some(order.to_string().into()));
                    with!(proto::Record { key, value })
                });
                let request = with!(proto::ProduceRequest {
                    topic: "orders".to_owned(),
                    partition: Some(partition),
                    request_id: first.to_string(),
                    payload: Some(Payload::Records(proto::Records { records: records.collect() })),
                });
                let began = Instant::now();
                for client in clients.iter().cycle() {
                    tokio::time::sleep(ORDER_PAUSE).await;
                    let Err(status) = client.clone().produce(request.clone()).await else { break };
                    assert!(began.elapsed() < Duration::from_secs(60), "{status}");
                }
                own.orders.store(first + orders_per_request, Relaxed);
            }
        };
        Self(counts, thread::spawn(|| runtime().block_on(writing)))
    }

    fn close(self) {
        drop(self.0);
        self.1.join().expect("every order is stored");
    }
}

fn shape(brokers: usize, coordinators: usize) -> Shape {
    let shape = Shape::new(1, brokers, 2).coordinators(coordinators).short_sessions();
    SETTINGS.iter().fold(shape, |shape, (key, value)| shape.with(key, value))
}

fn results_are_seen_once_and_in_order(test: &str, order_count: u64, orders_per_request: u64) {
    let shape = shape(4, 2).returning_leaders().with("broker.default_replication_factor", "3");
    let Some(mut cluster) = Cluster::prepare(test, &shape) else { return };
    let first = Vec::from_iter(cluster.parties().into_iter().filter(|it| *it != ADDED));
    cluster.start_together(&first);
    create_topics(&cluster, PARTITIONS);
    let gateways = |first: usize| vec![cluster.grpc(first), cluster.grpc(3 - first)];
    let shop = Shop::open(gateways(1), orders_per_request);
    let copies = [(false, 1), (false, 2), (true, 1)].map(|(finishes_messages, gateway)| {
        let processor = Processor::new(finishes_messages, |_, dice| dice.one_in(500));
        Copy::start(processor, gateways(gateway))
    });
    let sum = |count: fn(&Processor) -> &AtomicU64| -> u64 {
        copies.iter().map(|copy| count(copy.processor()).load(Relaxed)).sum()
    };
    let began = Instant::now();
    let goes_on = |after: &str| {
        let before = sum(|it| &it.commits);
        wait_until(&format!("work goes on after {after}"), || sum(|it| &it.commits) > before + 5);
        println!("{:.1?}: {after}, {} orders", began.elapsed(), shop.0.orders.load(Relaxed));
    };

    goes_on("the start");
    for round in (0..).take_while(|round| *round == 0 || shop.0.orders.load(Relaxed) < order_count)
    {
        let (one, other) = (1 + round % 2, 2 - round % 2);
        for (killed, paused) in [
            (Gateway(one), Gateway(other)),
            (Coordinator(one), Coordinator(other)),
            (Broker(1 + round % 3), Broker(2 + round % 3)),
        ] {
            cluster.kill(killed);
            goes_on(&format!("a kill of {killed}"));
            cluster.restart(killed);
            cluster.pause(paused);
            thread::sleep(SILENCE);
            cluster.resume(paused);
            goes_on(&format!("a pause of {paused}"));
            if (round, killed) == (0, Gateway(1)) {
                cluster.restart(ADDED);
                cluster.ok("topic add-partitions orders --partitions 6");
                cluster.ok("topic add-partitions stock --partitions 4");
                shop.0.partitions.store(6, Relaxed);
            }
        }
    }

    shop.close();
    let count: i64 = (0..6).map(|partition| cluster.end_offset("orders", partition)).sum();
    wait_until("all orders are finished", || offsets(&cluster).iter().sum::<i64>() == count);
    println!("{:.1?}: {count} orders, {} crashes", began.elapsed(), sum(|it| &it.crashes));
    drop(copies);
    assert_results(&cluster, &Vec::from_iter(0..count.cast_unsigned()));
}

#[test]
fn results_are_seen_once_and_in_order_through_one_fault_of_each_kind() {
    results_are_seen_once_and_in_order("workers::faults", 0, 10);
}

#[test]
#[ignore = "takes minutes; part of make soak"]
fn the_results_of_100_000_orders_are_seen_once_and_in_order() {
    results_are_seen_once_and_in_order("workers::many_faults", 100_000, 60);
}

/// Nobody resumes the member, so that only the cluster can end its transaction.
#[test]
#[ignore = "checks a bound of time; part of make soak"]
fn a_dead_gateway_holds_readers_back_for_at_most_five_seconds() {
    let Some(mut cluster) = Cluster::start("workers::held_back", &shape(1, 1)) else { return };
    create_topics(&cluster, PARTITIONS);
    let shop = Shop::open(vec![cluster.grpc(1)], 10);
    let _copy = Copy::start(Processor::new(false, |_, _| false), vec![cluster.grpc(2)]);
    let mut died = Instant::now();
    // Its transactions are so short that a kill at random would seldom meet one.
    wait_until("the gateway is caught in a transaction", || {
        cluster.pause(Gateway(2));
        died = Instant::now();
        thread::sleep(Duration::from_millis(100));
        let is_caught = !cluster.json("txn list --blocking --topic invoices").is_empty()
            && !cluster.json("txn list --state ongoing").is_empty();
        if !is_caught {
            cluster.resume(Gateway(2));
        }
        is_caught
    });
    cluster.kill(Gateway(2));
    shop.close();
    for partition in 0..PARTITIONS {
        run(&cluster, &format!("produce invoices --partition {partition}"), "end").expect_success();
    }
    cluster.ok(&format!("consume invoices --contains end --follow --count {PARTITIONS}"));
    let held = died.elapsed();
    println!("a reader was held back for {held:.1?}");
    assert_in_time!(held <= Duration::from_secs(5), "a reader was held back for {held:?}");
}
