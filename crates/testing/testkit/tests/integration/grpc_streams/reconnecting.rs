//! Clients that outlast their gateway: by gRPC's own means, and by the first sample's loop behind a proxy.

use std::fs;
use std::io::Read as _;
use std::process::Stdio;

use tempfile::NamedTempFile;
use thalweg_testkit::documents::repository;
use thalweg_testkit::network::Party;
use thalweg_testkit::{
    Client, Library, Operator as _, Running, clients_directory, finish, sample_program, wait_until,
};

use super::doors::Way;
use super::{TEST, cluster};

const GATEWAY: Party = Party::Gateway(1);

#[test]
fn the_first_sample_goes_on_behind_a_proxy_whose_gateway_is_killed() {
    let ways = [Way::Nginx, Way::Haproxy];
    if !ways.into_iter().all(Way::is_installed) {
        return;
    }
    let Some(mut cluster) = cluster(1) else { return };
    let doors = ways.map(|way| (way, way.open(&cluster, GATEWAY)));
    let mut workers = Vec::new();
    for (way, door) in &doors {
        for language in ["python", "go", "typescript"] {
            let Some(mut work) = sample_program(language, "orders", TEST) else { return };
            let (topic, printed) = (format!("{language}-{way:?}"), NamedTempFile::new().unwrap());
            cluster.ok(&format!("topic create {topic} --partitions 1"));
            work.args([&door.address.to_string(), &topic, "work"]);
            workers.push((Running::start(work.stdout(printed.reopen().unwrap())), topic, printed));
        }
    }
    for order in ["before", "after"] {
        if order == "after" {
            cluster.kill(GATEWAY);
            cluster.restart(GATEWAY);
        }
        for (worker, topic, printed) in &mut workers {
            finish(&mut cluster.command(&["produce", topic]), order.as_bytes()).expect_success();
            wait_until(&format!("{topic} has handled {order}"), || {
                assert_eq!(worker.0.try_wait().unwrap(), None, "{topic} has ended");
                fs::read_to_string(&printed).unwrap().contains(order)
            });
        }
    }
}

/// The program has no loop of its own, and its target is a list of addresses.
#[test]
fn the_service_config_alone_repeats_a_stream_that_a_stopping_gateway_refuses() {
    const PROGRAM: &str = r#"
import queue, runpy, sys, time, grpc
from thalweg.consumer.v1 import consumer_pb2 as c, consumer_pb2_grpc
options = runpy.run_path(sys.argv[2])["CHANNEL_OPTIONS"]
channel = grpc.insecure_channel(f"ipv4:{sys.argv[1]},{sys.argv[1]}", options)
def subscribe(group):
    requests = queue.SimpleQueue()
    requests.put(c.SubscribeRequest(start={"group_id": group, "topics": ["orders"], "offset_reset": c.OFFSET_RESET_EARLIEST}))
    return consumer_pb2_grpc.ConsumerStub(channel).Subscribe(iter(requests.get, None))
# Its unacknowledged record keeps the gateway in its drain.
holder = subscribe("holder")
next(it for it in holder if it.records.partitions)
print("holding", flush=True)
NOT_SERVING = b"\x08\x02"
assert NOT_SERVING in channel.unary_stream("/grpc.health.v1.Health/Watch")(b"")
def is_retried():
    late = subscribe("late")
    time.sleep(1)
    return late.cancel()
# A gateway that stalls sends the headers without waiting for the refusal.
assert any(is_retried() for _ in range(5))
"#;
    let Some(_python) = Client::find(Library::PythonGrpc, TEST) else { return };
    let Some(mut cluster) = cluster(1) else { return };
    cluster.ok("topic create orders --partitions 1");
    finish(&mut cluster.command(&["produce", "orders"]), b"order").expect_success();
    let mut command = Client::python();
    command.env("PYTHONPATH", clients_directory().join("python-grpc"));
    command.args(["-c", PROGRAM, &cluster.grpc(1).to_string()]);
    command.arg(repository().join("deploy/python/thalweg/_channel.py"));
    let mut program = Running::start(command.stdout(Stdio::piped()));
    program.0.stdout.as_mut().unwrap().read_exact(&mut [0]).expect("it holds the record");
    cluster.interrupt(GATEWAY);
    assert!(program.0.wait().unwrap().success());
    assert!(cluster.wait_end(GATEWAY).success());
}
