//! Every call of three libraries' admin clients, directly and through a gateway. The checks are in the programs of `clients/admin`.

use std::process::Command;

use serde_json::Value;
use thalweg_testkit::documents::repository;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Client, Cluster, Library, Shape, finish, skip};

/// A new cluster, and the nodes that a client connects to.
struct Target {
    cluster: Cluster,
    entry: Party,
}

impl Target {
    fn start(test: &str, entry: Party) -> Option<Self> {
        let mut shape = Shape::new(1, 3, 1)
            .coordinators(2)
            .with("coordinator.groups.initial_rebalance_delay_ms", "0");
        for section in ["broker", "coordinator", "gateway"] {
            let key = format!("{section}.kafka.listeners");
            shape = shape.with(&key, "login=SASL_PLAINTEXT://127.0.0.1:0");
        }
        let target = Self { cluster: Cluster::start(test, &shape)?, entry };
        target.thalweg("acl mode rehearse");
        Some(target)
    }

    fn thalweg(&self, arguments: &str) -> String {
        let arguments: Vec<_> = arguments.split(' ').collect();
        finish(&mut self.cluster.command(&arguments), b"").expect_success()
    }

    /// BOOTSTRAP, LOGIN and BROKER of `clients/README.md`.
    fn addresses(&self) -> [String; 3] {
        let bootstrap = match self.entry {
            Party::Gateway(_) => self.cluster.gateway_bootstrap(),
            _ => self.cluster.bootstrap(),
        };
        let login = self.cluster.listener_itself(self.entry, "login");
        [bootstrap, login.to_string(), self.cluster.kafka(1).to_string()]
    }

    /// Creates a topic and reverses its replicas, so that its leader is not the preferred one.
    fn create_with_moved_leader(&self, topic: &str) {
        self.thalweg(&format!("topic create {topic} --partitions 1 --replication-factor 3"));
        let described = self.thalweg(&format!("topic describe {topic} --output json"));
        let described: Value = serde_json::from_str(&described).expect("JSON");
        let replicas = described[0]["partitions"][0]["replicas"].as_array().expect("a list");
        let reversed: Vec<_> = replicas.iter().rev().map(Value::to_string).collect();
        self.thalweg(&format!("cluster reassign {topic}:0={} --wait", reversed.join(",")));
    }
}

fn confluent_kafka(entry: Party) {
    let test = "admin calls of confluent-kafka";
    let Some(_) = Client::find(Library::Librdkafka, test) else { return };
    let Some(target) = Target::start(test, entry) else { return };
    target.create_with_moved_leader("moved");
    let mut command = Client::python();
    command.arg(repository().join("crates/testing/testkit/clients/admin/python/calls.py"));
    finish(command.args(target.addresses()).arg("moved"), b"").expect_success();
}

fn go_library(library: &str, entry: Party) {
    let test = format!("admin calls of {library}");
    let program = repository().join("target/clients/admin-go");
    if !program.exists() {
        return skip(&test, "no Go admin clients: run scripts/dev/install-test-clients --old");
    }
    let Some(target) = Target::start(&test, entry) else { return };
    // Leaves a level that Sarama can raise.
    target.thalweg("cluster features group.version=0 --downgrade");
    finish(Command::new(program).arg(library).args(target.addresses()), b"").expect_success();
}

#[test]
fn confluent_kafka_makes_every_call_directly() {
    confluent_kafka(Party::Broker(1));
}

#[test]
fn confluent_kafka_makes_every_call_through_a_gateway() {
    confluent_kafka(Party::Gateway(1));
}

#[test]
#[ignore = "its program is slow to build; part of make soak"]
fn kafka_go_makes_every_call_directly() {
    go_library("kafka-go", Party::Broker(1));
}

#[test]
#[ignore = "its program is slow to build; part of make soak"]
fn kafka_go_makes_every_call_through_a_gateway() {
    go_library("kafka-go", Party::Gateway(1));
}

#[test]
#[ignore = "its program is slow to build; part of make soak"]
fn sarama_makes_every_call_directly() {
    go_library("sarama", Party::Broker(1));
}

#[test]
#[ignore = "its program is slow to build; part of make soak"]
fn sarama_makes_every_call_through_a_gateway() {
    go_library("sarama", Party::Gateway(1));
}
