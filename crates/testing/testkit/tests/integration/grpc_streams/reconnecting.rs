//! Clients that outlast their gateway: by gRPC's own means, and by their own loops behind a proxy.

use std::fs;
use std::io::Read as _;
use std::process::Stdio;
use std::time::Duration;

use tempfile::NamedTempFile;
use thalweg_testkit::documents::repository;
use thalweg_testkit::network::Party;
use thalweg_testkit::{
    Client, Library, Operator as _, Running, clients_directory, finish, sample_program, wait_until,
};

use super::doors::Way;
use super::{TEST, cluster};
use crate::retries::streams::{Member, connect, subscription};

const GATEWAY: Party = Party::Gateway(1);

#[test]
fn the_first_sample_and_the_command_line_go_on_behind_a_proxy_whose_gateway_is_killed() {
    let ways = [Way::Nginx, Way::Haproxy];
    if !ways.into_iter().all(Way::is_installed) {
        return;
    }
    let Some(mut cluster) = cluster(1) else { return };
    // Only this address outlasts a restart.
    let doors = ways.map(|way| (way, way.open_to(cluster.grpc(1))));
    let mut workers = Vec::new();
    for (way, door) in &doors {
        let address = door.address.to_string();
        for program in ["python", "go", "typescript", "thalweg"] {
            let (topic, printed) = (format!("{program}-{way:?}"), NamedTempFile::new().unwrap());
            cluster.ok(&format!("topic create {topic} --partitions 1"));
            let mut work = cluster.command(&["consume", &topic, "--group", &topic]);
            work.env("THALWEG_BOOTSTRAP", &address);
            if program != "thalweg" {
                let Some(sample) = sample_program(program, "orders", TEST) else { return };
                work = sample;
                work.args([&address, &topic, "work"]);
            }
            workers.push((Running::start(work.stdout(printed.reopen().unwrap())), topic, printed));
        }
    }
    for order in ["before", "after"] {
        if order == "after" {
            cluster.kill(GATEWAY);
            // So the clients also meet the proxies' error pages.
            std::thread::sleep(Duration::from_secs(1));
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

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_passes_a_proxy_while_the_client_has_more_to_send() {
    let Some(cluster) = cluster(1) else { return };
    for way in [Way::Nginx, Way::Haproxy].into_iter().filter(|way| way.is_installed()) {
        let door = way.open(&cluster, GATEWAY);
        // Without the gateway's care, HAProxy still passes a few.
        for _ in 0..20 {
            let opened = Member::open(connect(door.address), subscription("", "orders")).await;
            let refusal = async { opened?.next().await }.await.unwrap_err();
            assert!(refusal.message().contains("INVALID_GROUP_ID"), "{way:?}: {refusal}");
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
