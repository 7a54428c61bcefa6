//! The sample `orders` in each language: two copies send the same orders with short deadlines, while the cluster fails and changes.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use tempfile::NamedTempFile;
use thalweg_testkit::documents::{read, repository, script};
use thalweg_testkit::network::Party;
use thalweg_testkit::{
    Client, Cluster, Library, Running, Server, Shape, finish, sample_program, wait_until,
};

use super::{LANGUAGES, run, stored};

/// Under this load, it is too short for many first tries.
const DEADLINE_SECONDS: &str = "0.25";

const ORDERS_AT_ONCE: usize = 16;

/// One language's programs. Its topic has the language's name.
struct Service {
    language: &'static str,
    /// One at each gateway.
    writers: [Running; 2],
    _worker: Running,
    handled: NamedTempFile,
}

fn orders(language: &str, role: &str, address: impl ToString, test: &str) -> Option<Command> {
    let mut command = sample_program(language, "orders", test)?;
    command.args([&address.to_string(), language, role]);
    Some(command)
}

fn sorted(printed: &str) -> Vec<String> {
    let mut lines: Vec<_> = printed.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

impl Service {
    fn start(language: &'static str, cluster: &Cluster, test: &str) -> Option<Self> {
        run(cluster, &["topic", "create", language, "--partitions", "2"]);
        let writer = |gateway| {
            let mut write = orders(language, "write", cluster.grpc(gateway), test)?;
            Some(Running::start(
                write.env("DEADLINE_SECONDS", DEADLINE_SECONDS).stdin(Stdio::piped()),
            ))
        };
        let handled = NamedTempFile::new().expect("a temporary file");
        let appending = fs::File::options().append(true).open(&handled).expect("it is there");
        let _worker =
            Running::start(orders(language, "work", cluster.grpc(2), test)?.stdout(appending));
        Some(Self { language, writers: [writer(1)?, writer(2)?], _worker, handled })
    }

    fn handled(&self) -> BTreeSet<String> {
        fs::read_to_string(&self.handled).unwrap_or_default().lines().map(str::to_owned).collect()
    }

    /// On a busy machine few calls meet the short deadline, so this gives up only when the orders stop coming.
    fn wait_handled(&self, orders: &str) {
        loop {
            let handled = self.handled();
            if orders.lines().all(|order| handled.contains(order)) {
                return;
            }
            let what = format!("another order is handled in {}", self.language);
            wait_until(&what, || self.handled().len() > handled.len());
        }
    }
}

#[test]
fn each_order_is_stored_once_and_handled() {
    store_once("orders", 1);
}

#[test]
#[ignore = "kills for minutes; `make soak` runs it"]
fn each_order_is_stored_once_and_handled_through_many_kills() {
    store_once("orders, many kills", 10);
}

fn store_once(test: &str, rounds: usize) {
    let shape = Shape::new(1, 4, 2).coordinators(1).with("broker.offsets_topic_partitions", "1");
    let Some(mut cluster) = Cluster::prepare(test, &shape) else { return };
    let mut first = cluster.parties();
    first.retain(|party| *party != Party::Broker(4));
    cluster.start_together(&first);
    let services = LANGUAGES.map(|language| Service::start(language, &cluster, test));
    let Some(mut services) = services.into_iter().collect::<Option<Vec<_>>>() else { return };
    let mut all = Vec::new();
    // The second copy gets its orders only after the event, so its repeats meet a changed cluster. Those of `both` race.
    let mut around = |cluster: &mut Cluster, event: &dyn Fn(&mut Cluster)| {
        let mut next = || {
            let numbers = (all.len()..).take(ORDERS_AT_ONCE);
            let new: Vec<_> = numbers.map(|number| format!("{number}=order {number}")).collect();
            all.extend(new.clone());
            new.join("\n")
        };
        let send = |copy: usize, lines: &str| {
            for service in &services {
                let mut input = service.writers[copy].0.stdin.as_ref().expect("a pipe");
                writeln!(input, "{lines}").expect("the writer runs");
            }
        };
        let (early, both, late) = (next(), next(), next());
        send(0, &early);
        services.iter().for_each(|service| service.wait_handled(&early));
        (0..2).for_each(|copy| send(copy, &both));
        sleep(Duration::from_millis(20));
        event(cluster);
        send(1, &early);
        (0..2).for_each(|copy| send(copy, &late));
    };
    for round in 0..rounds {
        for victim in [
            Party::Broker(round % 3 + 1),
            Party::Gateway(round % 2 + 1),
            Party::Gateway(2 - round % 2),
        ] {
            around(&mut cluster, &|cluster| cluster.kill(victim));
            cluster.restart(victim);
        }
        around(&mut cluster, &|cluster| {
            let partitions = (3 + round).to_string();
            for language in LANGUAGES {
                run(cluster, &["topic", "add-partitions", language, "--partitions", &partitions]);
            }
        });
    }
    let leaving = cluster.id_of_broker(1).to_string();
    around(&mut cluster, &|cluster| {
        cluster.restart(Party::Broker(4));
        run(cluster, &["cluster", "decommission", &leaving]);
    });
    around(&mut cluster, &|cluster| {
        run(cluster, &["cluster", "decommission", &leaving, "--wait"]);
        assert!(cluster.wait_end(Party::Broker(1)).success());
    });
    all.sort();
    for service in &mut services {
        let language = service.language;
        for writer in &mut service.writers {
            drop(writer.0.stdin.take());
            assert!(writer.0.wait().is_ok_and(|status| status.success()), "{language}");
        }
        assert_eq!(stored(&cluster, language), all, "a promise was broken: {language}");
        wait_until("every order is handled", || service.handled().iter().eq(&all));
        let mut export = orders(language, "export", cluster.grpc(1), test).expect("it was there");
        assert_eq!(sorted(&finish(&mut export, b"").expect_success()), all, "{language}");
    }
}

/// The gateway is killed while the broker holds back its responses.
#[test]
fn callers_that_share_a_stream_store_each_order_once() {
    const TEST: &str = "a shared stream";
    let Some(mut write) = sample_program("go", "shared-stream", TEST) else { return };
    let Some(mut cluster) = Cluster::start(TEST, &Shape::new(1, 1, 1).direct()) else { return };
    run(&cluster, &["topic", "create", "orders", "--partitions", "3"]);
    write.args([&cluster.grpc(1).to_string(), "orders"]);
    let mut writer = Running::start(write.stdin(Stdio::piped()).stderr(Stdio::null()));
    let all: Vec<_> = (1_000..1_600).map(|number| format!("{number}=order {number}")).collect();
    let mut input = writer.0.stdin.take().expect("a pipe");
    writeln!(input, "{}", all[0]).expect("the writer runs");
    wait_until("the first order is stored", || stored(&cluster, "orders").len() == 1);
    cluster.pause(Party::Broker(1));
    writeln!(input, "{}", all[1..].join("\n")).expect("the writer runs");
    drop(input);
    wait_until("many orders are under way", || {
        cluster.metric(Party::Gateway(1), "thalweg_gateway_produced_records_total") > 100.0
    });
    cluster.kill(Party::Gateway(1));
    cluster.resume(Party::Broker(1));
    cluster.restart(Party::Gateway(1));
    assert!(writer.0.wait().is_ok_and(|status| status.success()));
    assert_eq!(stored(&cluster, "orders"), all);
}

#[test]
fn a_misspelt_topic_and_a_reused_id_end_the_program() {
    const TEST: &str = "orders, mistakes";
    let Some(server) = Server::start(TEST) else { return };
    for language in LANGUAGES {
        let attempt = |role, input: &str| {
            Some(finish(&mut orders(language, role, server.grpc(), TEST)?, input.as_bytes()))
        };
        for role in ["write", "work", "export"] {
            let Some(ended) = attempt(role, "1=tea\n") else { return };
            assert!(ended.expect_failure().contains("there is no topic"), "{language} {role}");
        }
        let create = ["topic", "create", language, "--partitions", "3"];
        finish(&mut server.command(&create), b"").expect_success();
        attempt("write", "1=tea\r\n\n1=tea").expect("it was there").expect_success();
        let said = attempt("write", "1=coffee\n").expect("it was there").expect_failure();
        assert!(said.contains("other records are stored"), "{language}: {said}");
        let said = attempt("write", "=coffee\n").expect("it was there").expect_failure();
        assert!(said.contains("has no number"), "{language}: {said}");
        assert_eq!(attempt("export", "").expect("it was there").expect_success(), "1=tea\n");
    }
}

#[test]
fn the_samples_and_the_wheel_have_the_manuals_service_config() {
    let bare = |text: String| text.split_whitespace().collect::<String>();
    let config = bare(script("docs/reference/grpc.md", "service-config"));
    let files = ["docs/samples/python/orders.py", "docs/samples/go/orders/main.go"];
    for file in files.into_iter().chain(["deploy/python/thalweg/_channel.py"]) {
        assert!(bare(read(file)).contains(&config), "{file}");
    }
}

/// The program has no loop of its own. Its only gateway is killed while two large writes wait for their broker, one of them without an id.
#[test]
fn the_service_config_alone_gets_a_write_through() {
    const TEST: &str = "the service config";
    const PROGRAM: &str = r#"
import runpy, sys, grpc
from thalweg.producer.v1 import producer_pb2 as p, producer_pb2_grpc
options = runpy.run_path(sys.argv[2])["CHANNEL_OPTIONS"]
produce = producer_pb2_grpc.ProducerStub(grpc.insecure_channel(sys.argv[1], options)).Produce
padding = [{"key": "padding", "value": b"." * 800_000}]
request = lambda topic, id, value: p.ProduceRequest(topic=topic, request_id=id, records={"records": [{"key": b"k", "value": value, "headers": padding}]})
produce(request("orders", "1", b"1"), timeout=120)
sys.stdin.readline()
with_id, without = [produce.future(request(topic, id, b"2"), timeout=120) for topic, id in [("orders", "2"), ("visits", "")]]
with_id.result()
assert without.code() == grpc.StatusCode.ABORTED and "request_id" in without.details(), without
"#;
    let Some(_python) = Client::find(Library::PythonGrpc, TEST) else { return };
    let Some(mut cluster) = Cluster::start(TEST, &Shape::new(1, 1, 1).direct()) else { return };
    run(&cluster, &["topic", "create", "orders"]);
    run(&cluster, &["topic", "create", "visits"]);
    let sample = sample_program("python", "orders", TEST).expect("Python is there");
    let mut command = Client::python();
    command.envs(sample.get_envs().filter_map(|(name, value)| Some((name, value?))));
    command.args(["-c", PROGRAM, &cluster.grpc(1).to_string()]);
    command.arg(repository().join("deploy/python/thalweg/_channel.py"));
    let mut program = Running::start(command.stdin(Stdio::piped()));
    let sent = |cluster: &Cluster| {
        cluster.metric(Party::Gateway(1), "thalweg_gateway_produced_records_total")
    };
    wait_until("the first write is stored", || stored(&cluster, "orders").len() == 1);
    cluster.pause(Party::Broker(1));
    drop(program.0.stdin.take());
    wait_until("both writes are under way", || sent(&cluster) >= 3.0);
    cluster.kill(Party::Gateway(1));
    cluster.resume(Party::Broker(1));
    cluster.restart(Party::Gateway(1));
    assert!(program.0.wait().is_ok_and(|status| status.success()));
    assert_eq!(stored(&cluster, "orders"), ["k=1", "k=2"]);
    assert!(stored(&cluster, "visits").len() <= 1);
}
