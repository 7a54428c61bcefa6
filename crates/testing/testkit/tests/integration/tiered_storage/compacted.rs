//! O10: a compacted topic with tiered storage, beside its twin that each replica compacts.

use thalweg_testkit::network::Party;
use thalweg_testkit::{Client, Cluster, Library};

use super::*;

const COMPACTED: &str = "--config cleanup.policy=compact --config delete.retention.ms=0";

/// Twenty keys, of which each round deletes another few.
fn write_round(server: &impl Operator, topic: &str, round: i64) {
    let line = |n: i64| match (n + round) % 7 {
        0 => format!("{{\"key\":\"k{}\",\"value\":null}}\n", n % 20),
        _ => format!("{{\"key\":\"k{}\",\"value\":\"secret-{round}-{n}\"}}\n", n % 20),
    };
    let input: String =
        (0..60).map(line).chain(["{\"key\":\"last\",\"value\":\"x\"}\n".into()]).collect();
    let mut command = server.command_of(&format!("produce {topic} --input json"));
    finish(&mut command, input.as_bytes()).expect_success();
}

fn table(server: &impl Operator, topic: &str) -> String {
    server.ok(&format!(
        "consume {topic} --from earliest --isolation read-committed --format %o:%k=%s,"
    ))
}

/// Also waits for the round that erases the tombstones.
fn compact(server: &impl Operator, topic: &str) -> String {
    server.ok(&format!("topic compact {topic}"));
    wait_until("the tombstones are erased", || !table(server, topic).contains("=,"));
    table(server, topic)
}

#[test]
fn it_reads_like_its_twin_and_refuses_delete_records_like_it() {
    let test = "tiered storage: compacted twin";
    let Some(client) = Client::find(Library::Librdkafka, test) else { return };
    let Some(mut server) = Server::start(test) else { return };
    server.ok("config set cluster log.cleaner.backoff.ms=100");
    server.ok(&format!("topic create tiered {COMPACTED} --config remote.storage.enable=true"));
    server.ok(&format!("topic create twin {COMPACTED}"));
    server.ok("topic create idle");
    for round in 0..3 {
        for topic in ["tiered", "twin"] {
            // This client's transactions have no keys, which a compacted topic would refuse.
            server.ok(&format!("config set topic {topic} cleanup.policy=delete"));
            let steps = format!(
                "send {topic} 0 kept{round}\npoll\ncommit\nsend {topic} 0 dropped\npoll\nabort\n"
            );
            let mut command = client.command(server.kafka(), "transact", &[topic, "idle"]);
            finish(&mut command, steps.as_bytes()).expect_success();
            server
                .ok(&format!("config set topic {topic} cleanup.policy=compact --accept-data-loss"));
            write_round(&server, topic, round);
        }
        let expected = compact(&server, "twin");
        assert_eq!(compact(&server, "tiered"), expected);
        assert!(
            expected.contains(&format!("kept{round}")) && !expected.contains("dropped"),
            "{expected}"
        );
        server.kill();
        server.restart();
        assert_eq!(table(&server, "tiered"), expected);
    }

    let refusal = said(&server, "topic delete-records tiered --all", 1);
    assert!(refusal.contains("cleanup.policy does not contain delete"), "{refusal}");
    assert!(table(&server, "tiered").contains("secret-2-"));
}

/// Each replica has compacted for itself before the switch.
#[test]
fn a_compacted_topic_gets_a_remote_log_and_a_new_leader_goes_on() {
    let bucket = tempfile::tempdir().unwrap();
    let Some(mut cluster) = Cluster::start("tiered storage: compacted", &shape(2, bucket.path()))
    else {
        return;
    };
    cluster.ok("config set cluster log.cleaner.backoff.ms=100");
    let (readers, mut stale) = (Readers::of_cluster(&cluster), Default::default());
    for topic in ["tiered", "twin"] {
        cluster
            .ok(&format!("topic create {topic} -r 2 --config min.insync.replicas=1 {COMPACTED}"));
        write_round(&cluster, topic, 0);
        if topic == "tiered" {
            stale = readers.cursors_at_end(topic);
        }
        compact(&cluster, topic);
        write_round(&cluster, topic, 1);
    }
    cluster.ok("config set topic tiered remote.storage.enable=true");
    assert_eq!(compact(&cluster, "tiered"), compact(&cluster, "twin"));
    let (leader, followers) = cluster.replicas_of("tiered", 0).unwrap();
    assert!(cluster.terminate(Party::Broker(leader)).success());
    cluster.restart(Party::Broker(leader));
    readers.assert_refuses("tiered", &stale, "tombstone");
    for topic in ["tiered", "twin"] {
        cluster.wait_in_sync(topic, 0, 2);
        write_round(&cluster, topic, 2);
    }
    assert_eq!(cluster.replicas_of("tiered", 0).unwrap().0, followers[0]);
    assert_eq!(compact(&cluster, "tiered"), compact(&cluster, "twin"));
}
