//! A real edge before real gateways that freeze and return, and one before each broker.

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::process::Stdio;
use std::thread::sleep;
use std::time::Duration;

use thalweg_testkit::cluster::get;
use thalweg_testkit::network::Party;
use thalweg_testkit::{
    Cluster, Operator as _, Shape, Watched, finish, kcat, reserve_port, wait_until,
};

use super::alone;

/// It ends when dropped.
pub(super) struct Edge {
    _process: Watched,
    pub(super) kafka: SocketAddr,
    grpc: SocketAddr,
    pub(super) http: SocketAddr,
    pub(super) operations: SocketAddr,
}

impl Edge {
    /// Each gateway is given by its listeners for Kafka, gRPC and HTTP.
    pub(super) fn start(cluster: &Cluster, gateways: &[[SocketAddr; 3]]) -> Self {
        let mut command = cluster.command(&["edge", "--http-address", "127.0.0.1:0"]);
        for (place, listener) in ["KAFKA", "GRPC", "HTTP"].into_iter().enumerate() {
            let addresses: Vec<_> = gateways.iter().map(|it| it[place].to_string()).collect();
            command
                .env(format!("THALWEG__EDGE__{listener}__ADDRESS"), "127.0.0.1:0")
                .env(format!("THALWEG__EDGE__{listener}__GATEWAYS"), addresses.join(","));
        }
        let mut process = Watched::start(command.stdout(Stdio::piped()));
        let lines = BufReader::new(process.child.stdout.as_mut().expect("it is piped")).lines();
        let mut told = lines.filter_map(|line| line.ok()?.rsplit(' ').next()?.parse().ok());
        let [kafka, grpc, http, operations] =
            std::array::from_fn(|_| told.next().expect("it says where it listens"));
        Self { _process: process, kafka, grpc, http, operations }
    }

    fn is_ready(&self) -> bool {
        get(self.operations, "/readyz").is_ok_and(|answer| answer.starts_with("ready"))
    }
}

#[test]
fn new_clients_avoid_a_frozen_gateway_and_the_edge_is_ready_while_any_gateway_is() {
    let _alone = alone();
    let Some(cluster) = Cluster::start("the edge", &Shape::new(1, 1, 2).direct()) else {
        return;
    };
    let [first, second] = [1, 2].map(Party::Gateway);
    let of = |number| {
        [cluster.gateway_kafka(number), cluster.grpc(number), cluster.http(Party::Gateway(number))]
    };
    let edge = Edge::start(&cluster, &[of(1), of(2)]);
    wait_until("the edge is ready", || edge.is_ready());

    // Without connections, the first gateway of the list would get every client.
    cluster.pause(first);
    sleep(Duration::from_secs(5));
    for _ in 0..5 {
        let mut list = cluster.command(&["topic", "list"]);
        finish(list.env("THALWEG_BOOTSTRAP", edge.grpc.to_string()), b"").expect_success();
        get(edge.http, "/v1/openapi.json").expect("the other gateway answers");
    }
    assert!(edge.is_ready());

    cluster.pause(second);
    wait_until("the edge notices that no gateway works", || !edge.is_ready());
    cluster.resume(second);
    wait_until("the edge is ready again without a client", || edge.is_ready());
    cluster.resume(first);
}

/// As docs/guides/sizing.md says.
#[test]
fn kafka_clients_reach_each_broker_through_its_own_edge() {
    let test = "an edge before each broker";
    let Some(mut cluster) = Cluster::start(test, &Shape::new(1, 2, 1).direct()) else { return };
    let (grpc, http) = (cluster.grpc(1), cluster.http(Party::Gateway(1)));
    let edges = [1, 2].map(|number| {
        let (broker, reserved) = (Party::Broker(number), reserve_port());
        let listener = reserved.local_addr().unwrap();
        let edge = Edge::start(&cluster, &[[listener, grpc, http]]);
        cluster.terminate(broker);
        let outside = format!("outside=PLAINTEXT://{listener}@{}", edge.kafka);
        cluster.set(broker, "broker.kafka.listeners", &outside);
        cluster.restart(broker);
        wait_until("the edge is ready", || edge.is_ready());
        edge
    });
    cluster.ok("topic create orders --partitions 2 --replication-factor 1");
    let run = |arguments: &str, input: &[u8]| {
        let mut kcat = kcat(edges[0].kafka, test)?;
        Some(finish(kcat.args(arguments.split(' ')), input).expect_success())
    };

    let Some(metadata) = run("-L", b"") else { return };
    assert!(edges.iter().all(|edge| metadata.contains(&edge.kafka.to_string())), "{metadata}");
    for partition in 0..2 {
        run(&format!("-P -t orders -p {partition}"), b"hello\n");
    }
    assert_eq!(run("-C -e -q -t orders", b"").unwrap(), "hello\nhello\n");
}
