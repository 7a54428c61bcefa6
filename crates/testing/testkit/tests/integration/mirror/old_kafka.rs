//! What only an old Kafka has: records in the formats 0 and 1, one limit on timestamps, and no topic ids.

use rustix::process::Signal;
use tempfile::TempDir;
use thalweg_testkit::{
    ApacheKafka, Client, KafkaRelease, Library, Operator, Server, finish, kcat, wait_until,
};

use super::kafka_source::inspector::Isolation::Committed;
use super::kafka_source::inspector::{Inspector, assert_same};
use super::{Target, file_for, wait_copied, wait_for_status};

#[test]
#[ignore = "needs scripts/dev/install-kafka --old; part of make soak"]
fn old_formats_are_copied_and_a_topic_made_anew_is_not_joined_to_its_copy() {
    let test = "mirror: Kafka 2.8";
    let Some(java) = Client::find(Library::Java, test) else { return };
    let settings =
        [("inter.broker.protocol.version", "2.7"), ("auto.create.topics.enable", "false")];
    let Some(kafka) = ApacheKafka::start_release(test, KafkaRelease::V2_8, &settings) else {
        return;
    };
    let kcat = || kcat(kafka.bootstrap().parse().unwrap(), test);
    let Some(_) = kcat() else { return };
    let Some(server) = Server::start(test) else { return };
    let (mut there, mut copy) = (
        Inspector::start(java, &kafka.bootstrap()),
        Inspector::start(java, &server.kafka().to_string()),
    );
    let write = |topic, codec, tag: &str| {
        let records = String::from_iter((0..10).map(|it| format!("{it}:{}\n", tag.repeat(50))));
        // The old formats have no idempotence, which kcat leaves off.
        let arguments = ["-P", "-K:", "-t", topic, "-z", codec];
        finish(kcat().unwrap().args(arguments), records.as_bytes()).expect_success();
    };
    there.ask("create users 1");
    for format in ["0.9.0", "0.10.2", "2.7"] {
        there.ask(&format!("configure users message.format.version {format}"));
        // The broker learns of it through ZooKeeper.
        std::thread::sleep(std::time::Duration::from_secs(1));
        ["none", "gzip", "snappy", "lz4"]
            .into_iter()
            .for_each(|codec| write("users", codec, format));
    }
    there.ask("create orders 1");
    write("orders", "none", "old");

    let here = Target { server, folder: TempDir::new().unwrap() };
    here.write("mirror.toml", file_for(kafka.bootstrap()));
    here.ok("mirror plan mirror.toml");
    let copier = here.copier();
    wait_copied(&here, "users", 120);
    wait_copied(&here, "orders", 10);
    let original = there.read("users", 0, Committed, None);
    assert_same("users", &copy.read("users", 0, Committed, None), &original);
    here.ok("mirror verify mirror.toml");
    here.ok("mirror promote mirror.toml users --producers-stopped");
    let configs = here.json("topic describe users")[0]["configs"].take();
    assert_eq!(configs["message.timestamp.after.max.ms"], i64::MAX.to_string());

    copier.signal(Signal::STOP);
    // Its last fetch is answered before the topic goes.
    std::thread::sleep(std::time::Duration::from_secs(2));
    there.ask("delete orders");
    wait_until("the topic is made anew", || there.attempt("create orders 1").is_ok());
    ["new", "newer"].into_iter().for_each(|tag| write("orders", "none", tag));
    copier.signal(Signal::CONT);
    wait_for_status(&here, "halted as diverged");
    assert_eq!(here.end_offset("orders", 0), 10);
}
