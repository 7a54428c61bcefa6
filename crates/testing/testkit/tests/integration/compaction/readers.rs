//! Every client reads a log full of holes to its end, from the broker and through a gateway.

use std::net::SocketAddr;

use thalweg_testkit::{Client, Library, RecordLine, finish, kcat};

use super::calls::{Leader, Log, TOPIC, assert_same};
use super::holes::Holes;

/// Smaller than any batch, so each fetch returns one.
const SMALL: i32 = 64;
const USUAL: i32 = 1 << 20;

#[test]
fn every_client_reads_a_log_full_of_holes() {
    let test = "clients read a compacted log";
    let Some(holes) = Holes::make(test) else { return };
    let holes = &holes;
    std::thread::scope(|scope| {
        for (node, address) in holes.listeners() {
            scope.spawn(move || fetch_at_every_offset(holes, node, address));
            scope.spawn(move || read_with_kcat(holes, test, address));
        }
        if let Some(client) = Client::find(Library::PythonGrpc, test) {
            scope.spawn(move || read_over_grpc(holes, client));
        }
        read_with_each(holes, test, &Library::ALL);
    });
}

#[test]
#[ignore = "needs scripts/dev/install-test-clients --old; part of make soak"]
fn old_clients_read_a_log_full_of_holes() {
    let test = "old clients read a compacted log";
    let Some(holes) = Holes::make(test) else { return };
    read_with_each(
        &holes,
        test,
        &[Library::Sarama, Library::KafkaGo, Library::KafkaJs, Library::KafkaPython],
    );
}

/// First offset and fetch size.
fn readings(holes: &Holes) -> [(i64, i32); 3] {
    [(0, USUAL), (0, SMALL), (holes.lost_end, SMALL)]
}

fn fetch_at_every_offset(holes: &Holes, node: &str, address: SocketAddr) {
    let mut leader = Leader::at(address);
    assert_same(&leader.read_all(), &holes.kept, node);
    for (from, written) in &holes.written {
        let kept = holes.kept_from(*from);
        let (read, next) = leader.fetch(*from, SMALL);
        let expected = &kept[..kept.len() - holes.kept_from(next).len()];
        assert_same(&read, expected, &format!("{node}, fetch at {from}"));
        assert_eq!(
            leader.offset_at(written.timestamp_ms),
            Some(kept[0].0),
            "{node}, time of offset {from}"
        );
    }
}

fn read_with_each(holes: &Holes, test: &str, libraries: &[Library]) {
    std::thread::scope(|scope| {
        for client in libraries.iter().filter_map(|library| Client::find(*library, test)) {
            scope.spawn(move || {
                for (node, address) in holes.listeners() {
                    read(holes, client, "consume", node, address);
                }
            });
        }
    });
}

fn read(holes: &Holes, client: Client, verb: &str, node: &str, address: SocketAddr) {
    for (from, bytes) in readings(holes) {
        let what = format!(
            "{:?}: {verb} at the {node} from {from}, {bytes} bytes a fetch",
            client.library()
        );
        let expected = holes.kept_from(from);
        let arguments =
            [TOPIC, "0", &from.to_string(), &expected.len().to_string(), &bytes.to_string()];
        let finished = client.run(address, verb, &arguments);
        assert!(finished.status.success(), "{what}: {}", finished.stderr);
        assert_same(&parse(&finished.expect_success()), expected, &what);
    }
}

fn read_over_grpc(holes: &Holes, client: Client) {
    let address = holes.cluster.grpc(1);
    for verb in ["consume", "stream"] {
        read(holes, client, verb, "gateway", address);
    }
    for bytes in [USUAL, SMALL] {
        let group = format!("subscribers-{bytes}");
        let arguments = [TOPIC, &group, &holes.kept.len().to_string(), &bytes.to_string()];
        let output = client.run(address, "subscribe", &arguments).expect_success();
        assert_same(&parse(&output), &holes.kept, &group);
        let committed = client.run(address, "committed", &[TOPIC, &group]).expect_success();
        assert_eq!(committed, format!("committed 0 {}\n", holes.end()));
    }
}

/// kcat gets no count: it must find the end itself.
fn read_with_kcat(holes: &Holes, test: &str, address: SocketAddr) {
    let text = |bytes: &Option<Vec<u8>>| {
        String::from_utf8_lossy(bytes.as_deref().unwrap_or(b"NULL")).into_owned()
    };
    for (from, bytes) in readings(holes) {
        let Some(mut kcat) = kcat(address, test) else { return };
        kcat.args([
            "-C",
            "-e",
            "-q",
            "-Z",
            "-t",
            TOPIC,
            "-o",
            &from.to_string(),
            "-f",
            "%o %T %k %s\n",
        ]);
        kcat.args(["-X", "check.crcs=true", "-X", "fetch.wait.max.ms=10"]);
        kcat.args(["-X", &format!("max.partition.fetch.bytes={bytes}")]);
        let expected = holes.kept_from(from).iter().map(|(offset, line)| {
            format!("{offset} {} {} {}\n", line.timestamp_ms, text(&line.key), text(&line.value))
        });
        assert_eq!(finish(&mut kcat, b"").expect_success(), expected.collect::<String>());
    }
}

fn parse(output: &str) -> Log {
    output.lines().map(RecordLine::parse).collect()
}
