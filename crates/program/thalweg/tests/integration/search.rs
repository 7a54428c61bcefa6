//! `consume` with a filter, `cluster clients`, and the traffic by topic.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use thalweg_testkit::documents::script;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Shape, Watched, finish, wait_until};

use crate::shell::{Shell, assert_says};

fn start(mut command: Command) -> Watched {
    Watched::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()))
}

fn produce(shell: &Shell, arguments: &str, numbers: std::ops::Range<i32>) {
    let line = |n| format!("k{n}={{\"n\":{n},\"total\":{},\"city\":\"Zürich {n}\"}}\n", n % 100);
    let lines: String = numbers.map(line).collect();
    let mut producer = shell.command(&format!("produce {arguments} -K ="));
    finish(&mut producer, lines.as_bytes()).expect_success();
}

/// The keys of what `consume` prints, sorted.
fn keys(shell: &Shell, arguments: &str) -> String {
    let printed = shell.ok(&format!(r"consume {arguments} --format %k\n"));
    let mut keys: Vec<_> = printed.lines().collect();
    keys.sort_unstable();
    keys.join(" ")
}

#[test]
fn only_what_matches_is_printed_and_a_mistake_is_named() {
    let Some((_server, shell)) = Shell::standalone(&[]) else { return };
    shell.ok("topic create orders -p 3");
    shell.ok("topic create returns -p 1");
    assert_says(
        &shell.fails("consume orders --where total>5", 2),
        "a field is written value.total",
    );
    produce(&shell, "orders -z zstd -H source=web", 0..300);
    produce(&shell, "returns", 300..400);
    for (arguments, expected) in [
        ("orders --where value.total==7", "k107 k207 k7"),
        ("orders returns --where value.total==7&&value.n>200", "k207 k307"),
        ("--pattern .* --where value.total==7&&!has(headers.source)", "k307"),
        ("orders --contains ZÜRICH --with-key hex:6b3432", "k42"),
        ("returns --where true --from 10 --until 12", "k310 k311"),
        ("returns --where true --from -1", "k399"),
        ("returns --contains zürich --count 2", "k300 k301"),
        ("orders --contains Bern", ""),
    ] {
        assert_eq!(keys(&shell, arguments), expected, "{arguments}");
    }
    assert_eq!(
        shell.ok("consume returns --where true --output json"),
        shell.ok("consume returns --output json")
    );
    let told = shell.fails("consume returns --where value.totl>5", 0);
    assert_says(&told, "No such key: totl\nthalweg: the expression had no result for 100 records");
    assert_says(
        &shell.fails("consume returns --where true --from 500 --follow", 1),
        "OFFSET_OUT_OF_RANGE",
    );
    assert_says(&shell.fails("consume returns --where true --group g", 2), "cannot be used with");
    shell.ok("topic delete-records returns --partition 0 --before 98");
    assert_eq!(keys(&shell, "returns --where true --from 5"), "k398 k399");

    let mut bash = Command::new("bash");
    let guide = script("docs/guides/search.md", "search");
    bash.args(["-ec", &format!("thalweg() {{ \"$PROGRAM\" \"$@\"; }}\n{guide}")]);
    bash.env("PROGRAM", env!("CARGO_BIN_EXE_thalweg"))
        .env("THALWEG_BOOTSTRAP", shell.0.to_string());
    assert_eq!(finish(&mut bash, b"").expect_success().lines().count(), 3 + 300 + 1);
}

#[test]
fn a_search_pays_for_what_it_reads() {
    let Some((_server, shell)) = Shell::standalone(&[]) else { return };
    shell.ok("topic create orders -p 1");
    produce(&shell, "orders --batch-bytes 2000", 0..2000);
    shell.ok("quota set --for-client-id thalweg-consume consumer_byte_rate=25kB");
    let begun = Instant::now();
    assert_eq!(keys(&shell, "orders --with-key k1999"), "k1999");
    assert!(begun.elapsed() > Duration::from_secs(2), "over 100 kB in {:?}", begun.elapsed());
}

#[test]
fn a_cluster_tells_who_is_connected_and_a_filter_follows_through_a_new_leader() {
    let shape = Shape::new(1, 2, 2).short_sessions().direct();
    let Some(mut cluster) = Cluster::start("search::cluster", &shape) else { return };
    let (first, second) = (Shell(cluster.grpc(1)), Shell(cluster.grpc(2)));
    first.ok("topic create orders -p 2 -r 2 -c min.insync.replicas=1");
    second.until("topic list", "orders");
    let mut follower =
        start(second.command(r"consume orders -f --where value.total==7 --format %k\n"));
    let mut found =
        BufReader::new(follower.child.stdout.take().unwrap()).lines().map(Result::unwrap);
    produce(&first, "orders", 0..100);
    assert_eq!(found.next().unwrap(), "k7");

    let sum = |name: &str| -> f64 {
        let of = |broker| {
            cluster.metric(
                Party::Broker(broker),
                &format!("thalweg_broker_topic_{name}_total{{topic=\"orders\"}}"),
            )
        };
        of(1) + of(2)
    };
    wait_until("the records are counted", || sum("records_out") >= 100.0);
    assert_eq!(sum("records_in"), 100.0);
    // A gateway that waits at two brokers may ask one of them twice.
    assert!((100.0..300.0).contains(&sum("records_out")) && sum("out_bytes") >= sum("in_bytes"));

    let mut writer =
        start(first.command(&format!("produce orders --kafka {}", cluster.bootstrap())));
    let mut input = writer.child.stdin.take().unwrap();
    let line = format!("{{\"total\":0,\"text\":\"{}\"}}\n", "x".repeat(5000));
    std::thread::spawn(move || {
        while input.write_all(line.as_bytes()).is_ok() {
            std::thread::sleep(Duration::from_millis(20));
        }
    });
    let mut busiest = Value::Null;
    wait_until("the producer's records are counted", || {
        busiest = first.json("cluster clients --contains THALWEG-produce")[0].take();
        busiest["bytes_in_per_second"].as_u64() > Some(0)
    });
    assert_eq!([&busiest["protocol"], &busiest["principal"]], ["Kafka", "User:ANONYMOUS"]);
    assert!(busiest["software"].as_str().unwrap().starts_with("thalweg"), "{busiest}");
    // The follower is at the other gateway.
    let Value::Array(all) = first.json("cluster clients") else { panic!("no list") };
    let node_of = |id: &str| {
        &all.iter().find(|it| it["protocol"] == "gRPC" && it["client_id"] == id).unwrap()["node_id"]
    };
    assert_ne!(node_of("thalweg-consume"), node_of(""));
    assert_says(&first.fails("cluster clients --limit 1", 0), "left out: ");
    drop(writer);

    let id = cluster.id_of_broker(2);
    cluster.pause(Party::Broker(2));
    let told = finish(&mut first.command("cluster clients"), b"");
    // Unless it is fenced first.
    let stderr = &told.stderr;
    assert!(
        told.status.success() || stderr.contains(&format!("node {id} did not report")),
        "{stderr}"
    );
    cluster.kill(Party::Broker(2));
    produce(&first, "orders", 100..400);
    let mut later: Vec<_> = found.take(3).collect();
    later.sort();
    assert_eq!(later, ["k107", "k207", "k307"]);
}
