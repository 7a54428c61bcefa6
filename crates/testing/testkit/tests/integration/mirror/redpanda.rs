//! A model of Redpanda: Apache Kafka behind a relay that offers only the calls of Redpanda 24.3, and reports configs as it does.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use tempfile::TempDir;
use thalweg_testkit::{ApacheKafka, Client, Library, Operator as _, Server, finish, wait_until};

use super::kafka_source::inspector::{Inspector, Isolation};
use super::{Target, assert_refused, assert_says, file_for, status, wait_copied};

const TEST: &str = "mirror: a model of Redpanda";

/// Each topic's real `delete.retention.ms`, by which the relay tells them apart.
const TOPICS: [(&str, &str); 3] = [("negative", "2001"), ("missing", "2002"), ("positive", "2003")];

/// Each call's key and highest version.
#[rustfmt::skip]
const CALLS: [(i16, i16); 42] = [
    (0, 7), (1, 11), (2, 4), (3, 8), (8, 8), (9, 7), (10, 3), (11, 6), (12, 4), (13, 4), (14, 4), (15, 5), (16, 4), (17, 1),
    (18, 3), (19, 6), (20, 5), (21, 2), (22, 3), (23, 4), (24, 3), (25, 1), (26, 3), (28, 3), (29, 2), (30, 2), (31, 2), (32, 4),
    (33, 2), (35, 2), (36, 2), (37, 3), (42, 2), (44, 1), (45, 0), (46, 0), (47, 0), (48, 1), (49, 1), (61, 0), (65, 0), (66, 0),
];
const FETCH: i16 = 1;
const API_VERSIONS: i16 = 18;

/// Bytes of a response, and what the relay sends in their place.
type Rewrites = Vec<(Vec<u8>, Vec<u8>)>;

#[test]
#[ignore = "needs scripts/dev/install-kafka; part of make soak"]
fn only_a_source_that_erases_tombstones_makes_a_copy_stale() {
    let settings =
        [("log.cleaner.backoff.ms", "500"), ("log.cleaner.dedupe.buffer.size", "4194304")];
    let (Some(java), Some(server)) = (Client::find(Library::Java, TEST), Server::start(TEST))
    else {
        return;
    };
    let Some(kafka) = ApacheKafka::start(TEST, &settings) else { return };
    let (address, here) = (kafka.bootstrap(), Target { server, folder: TempDir::new().unwrap() });
    let mut there = Inspector::start(java, &address);
    let write = |topic: &str, records: &str| {
        let line = format!("produce {topic} -K : --kafka {address}");
        finish(&mut here.command_of(&line), records.as_bytes()).expect_success();
    };
    for (topic, life_ms) in TOPICS {
        let eager = "cleanup.policy=compact segment.ms=100 min.cleanable.dirty.ratio=0.01";
        there.ask(&format!("create {topic} 1 {eager} delete.retention.ms={life_ms}"));
        write(topic, "first:0\n");
    }

    let unknown = file_for(relay(&address, Vec::new()));
    here.write("mirror.toml", &unknown);
    assert_refused(
        &here,
        "mirror plan mirror.toml",
        &["how long topic missing keeps", "1 problem"],
    );
    here.write("mirror.toml", unknown + "delete_retention_ms = 86400000\n");
    assert_says(&here.ok("mirror plan mirror.toml"), &["--back` will be refused"]);

    let id = kafka_id(&address);
    let renamed = vec![(id.clone(), [b"redpanda.", &id[9..]].concat())];
    here.write("mirror.toml", file_for(relay(&address, renamed)));
    here.ok("mirror plan mirror.toml");
    let copier = here.copier();
    TOPICS.iter().for_each(|(topic, _)| wait_copied(&here, topic, 1));
    drop(copier);
    // Each write rolls a segment, and the cleaner leaves a hole where the copies go on.
    for records in ["key:1\n", "key:2\n", "key:3\n", "last:4\n"] {
        TOPICS.iter().for_each(|(topic, _)| write(topic, records));
        thread::sleep(Duration::from_secs(1));
    }
    for (topic, _) in TOPICS {
        wait_until("it is compacted", || {
            there.read(topic, 0, Isolation::Committed, None).len() < 5
        });
    }

    let _copier = here.copier();
    wait_until("the copy is stale", || status(&here, "positive")["halts"][0]["cause"] == "stale");
    for topic in ["negative", "missing"] {
        wait_copied(&here, topic, 5);
        let configs = here.json(&format!("topic describe {topic}"))[0]["configs"].take();
        assert_eq!(configs["delete.retention.ms"], i64::MAX.to_string());
    }
    here.ok("mirror verify mirror.toml negative missing");
    here.ok("mirror promote mirror.toml negative missing --producers-stopped");
}

/// From the answer to version 2 of Metadata, for no topic, of a cluster with one node.
fn kafka_id(address: &str) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).unwrap();
    send(&mut stream, &[0, 3, 0, 2, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0]).unwrap();
    let answer = receive(&mut stream).unwrap();
    // The controller's id and the number of topics follow its 22 characters.
    answer[answer.len() - 30..answer.len() - 8].to_vec()
}

/// Runs until the process ends, and returns its address.
fn relay(kafka: &str, mut rewrites: Rewrites) -> SocketAddr {
    let (listener, kafka) = (TcpListener::bind("127.0.0.1:0").unwrap(), kafka.to_owned());
    let (own, (host, port)) = (listener.local_addr().unwrap(), kafka.rsplit_once(':').unwrap());
    let endpoint = |port: u16| [host.as_bytes(), &i32::from(port).to_be_bytes()].concat();
    rewrites.extend([
        (endpoint(port.parse().unwrap()), endpoint(own.port())),
        (b"delete.retention.ms\x052001".into(), b"delete.retention.ms\x03-1".into()),
        (b"delete.retention.ms\x052002".into(), b"another.config.name\x052002".into()),
    ]);
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(broker) = TcpStream::connect(&kafka) else { continue };
            // The key and the version of each request, by its correlation id.
            let asked = Arc::new(Mutex::new(BTreeMap::new()));
            let (noted, rewrites) = (Arc::clone(&asked), rewrites.clone());
            pump(&client, &broker, move |request| {
                noted
                    .lock()
                    .insert(request[4..8].to_vec(), (short(&request), short(&request[2..])));
                request
            });
            pump(&broker, &client, move |response| {
                let call = asked.lock().remove(&response[..4]).unwrap();
                match call {
                    (FETCH, _) => response,
                    (API_VERSIONS, 3..) if short(&response[4..]) == 0 => fewer_calls(&response),
                    _ => rewrites.iter().fold(response, |it, (old, new)| replaced(it, old, new)),
                }
            });
        }
    });
    own
}

fn pump(from: &TcpStream, to: &TcpStream, change: impl Fn(Vec<u8>) -> Vec<u8> + Send + 'static) {
    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
    thread::spawn(move || {
        while receive(&mut from).and_then(|frame| send(&mut to, &change(frame))).is_ok() {}
        to.shutdown(Shutdown::Both).ok();
    });
}

/// Each entry has a key, two versions and no tagged fields. The features are left out.
fn fewer_calls(response: &[u8]) -> Vec<u8> {
    let offered = response[7..].chunks(7).take(usize::from(response[6]) - 1);
    let kept = Vec::from_iter(offered.filter_map(|entry| {
        let (_, highest) = CALLS.iter().find(|(key, _)| *key == short(entry))?;
        let highest = short(&entry[4..]).min(*highest);
        (short(&entry[2..]) <= highest)
            .then(|| [&entry[..4], &highest.to_be_bytes(), &[0]].concat())
    }));
    [&response[..6], &[u8::try_from(kept.len() + 1).unwrap()], &kept.concat(), &[0; 5]].concat()
}

fn replaced(mut bytes: Vec<u8>, old: &[u8], new: &[u8]) -> Vec<u8> {
    while let Some(at) = bytes.windows(old.len()).position(|it| it == old) {
        bytes.splice(at..at + old.len(), new.iter().copied());
    }
    bytes
}

fn short(bytes: &[u8]) -> i16 {
    i16::from_be_bytes([bytes[0], bytes[1]])
}

fn receive(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).map(|()| frame)
}

fn send(stream: &mut TcpStream, frame: &[u8]) -> io::Result<()> {
    stream.write_all(&[&u32::try_from(frame.len()).unwrap().to_be_bytes(), frame].concat())
}
