//! The cluster as `make up` starts it, scaled and then robbed of a broker and a gateway, under a default librdkafka producer and gRPC
//! subscribers.

use std::time::Duration;

use crate::assert_in_time;
use crate::client::{Client, Library};
use crate::containers::{Containers, docker};
use crate::failover::Trickle;
use crate::members::Member;
use crate::rate::Rate;

const PARTITIONS: usize = 6;
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// # Panics
/// When a record fails, or a client waits longer than two seconds.
pub fn failover(containers: &Containers) {
    let [librdkafka, grpc] = [Library::Librdkafka, Library::PythonGrpc].map(|library| {
        Client::find(library, "failover").expect("scripts/dev/install-test-clients")
    });
    containers.up(&[]);
    let count = PARTITIONS.to_string();
    let create = ["topic", "create", "orders", "--partitions", &count, "--replication-factor", "3"];
    containers.thalweg(&create).expect_success();
    let join = |name| vec![Member::join(&grpc, containers.grpc(), "orders", name, name)];
    let groups = ["consumer", "consumer+new", "consumer+static", "range"].map(join);
    let producer = Trickle::start(&librdkafka, containers.kafka(), "orders", Rate::Full);
    let through = |what: &str, fault: &dyn Fn()| {
        let (producer, groups) = producer.through(PARTITIONS, &groups, fault);
        println!("{what}: the producer waited {producer:.2?}, the subscribers {groups:.2?}");
        groups.into_iter().fold(producer, Duration::max)
    };

    for count in ["5", "3"] {
        let scale = || drop(containers.run_script("scale-brokers", &[count]).expect_success());
        through(&format!("{count} brokers"), &scale);
    }
    // Both gateways in turn, so that every client loses its own.
    let victims = containers.of("broker").into_iter().take(1).map(|id| ("broker", id));
    for (service, id) in
        victims.chain(containers.of("gateway").into_iter().map(|id| ("gateway", id)))
    {
        let pause = through(&format!("a {service} is killed"), &|| drop(docker(&["kill", &id])));
        assert_in_time!(
            pause <= PAUSE_MAX,
            "clients waited {pause:.2?} after a {service} was killed"
        );
        docker(&["start", &id]);
        containers.wait_healthy(&id);
    }
    producer.finish(&groups);
}
