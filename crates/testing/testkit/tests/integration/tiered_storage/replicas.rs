//! What a remote log means for replicas: each drops its own records, a new one starts at the remote log's end, and so does a leader that lags.

use thalweg_kafka::messages::ProduceResponse;
use thalweg_record::BatchBuilder;
use thalweg_testkit::Cluster;
use thalweg_testkit::network::Party;
use thalweg_types::{CompressionType, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::*;
use crate::hostile::words::produce_request;

/// The bytes of a broker's segments of the topic `orders`.
fn local_bytes(cluster: &Cluster, broker: usize) -> u64 {
    let segments = files(&cluster.data_directory(Party::Broker(broker)), ".log").into_iter();
    let of_topic = segments.filter(|path| path.to_string_lossy().contains("orders-0"));
    of_topic.filter_map(|path| Some(path.metadata().ok()?.len())).sum()
}

fn reassign(cluster: &Cluster, brokers: &[usize]) {
    let ids: Vec<_> = brokers.iter().map(|it| cluster.id_of_broker(*it).to_string()).collect();
    cluster.ok(&format!("cluster reassign orders:0={}", ids.join(",")));
}

/// Sends the same batch at each call, and returns the error code and the base offset.
fn one_idempotent_batch() -> impl Fn(SocketAddr) -> (i16, i64) {
    let mut batch = BatchBuilder::new(CompressionType::None).producer(
        ProducerId(7),
        ProducerEpoch(0),
        Sequence(0),
    );
    batch.push(Timestamp(now_ms()), None, Some(b"record 0"), &[]).expect("a record");
    let batch = batch.finish().expect("a batch");
    move |kafka| {
        let answer: ProduceResponse = call(kafka, 9, produce_request("orders", &[&batch]));
        let produced = &answer.responses[0].partition_responses[0];
        (produced.error_code, produced.base_offset)
    }
}

#[test]
fn a_new_replica_copies_only_what_the_remote_log_lacks_and_knows_its_producers() {
    let test = "tiered storage: new replica";
    let bucket = tempfile::tempdir().unwrap();
    let shape = shape(2, bucket.path()).with("broker.log.retention_check_interval_ms", "200");
    let Some(mut cluster) = Cluster::start(test, &shape) else { return };
    cluster.ok("topic create orders --replication-factor 1 --config remote.storage.enable=true");
    let (old, _) = cluster.replicas_of("orders", 0).unwrap();
    let new = 3 - old;
    let send = one_idempotent_batch();
    assert_eq!(send(cluster.kafka(old)), (0, 0));
    produce(&cluster, "orders", 1..50);
    cluster.ok("backup now");

    reassign(&cluster, &[new]);
    cluster.kill(Party::Broker(new));
    cluster.restart(Party::Broker(new));

    wait_dropped(cluster.kafka(new), "orders", 50);
    assert_eq!(local_bytes(&cluster, new), 0);
    assert_eq!(send(cluster.kafka(new)), (0, 0), "a repetition (P3)");
    produce(&cluster, "orders", 50..60);
    assert_eq!(consume(&cluster, "orders"), lines(0..60));
}

#[test]
fn a_remote_log_forgets_its_producers_after_the_configured_time() {
    let bucket = tempfile::tempdir().unwrap();
    let shape = shape(2, bucket.path()).with("broker.log.retention_check_interval_ms", "200");
    let Some(cluster) = Cluster::start("tiered storage: producers expire", &shape) else { return };
    cluster.ok("topic create orders --replication-factor 1 --config remote.storage.enable=true");
    let (old, _) = cluster.replicas_of("orders", 0).unwrap();
    let new = 3 - old;
    let send = one_idempotent_batch();
    assert_eq!(send(cluster.kafka(old)), (0, 0));
    cluster.ok("backup now");
    cluster.ok("config set cluster producer.id.expiration.ms=1");
    produce(&cluster, "orders", 1..2);
    cluster.ok("backup now");

    // The new replica must not be the one that forgets.
    cluster.ok("config set cluster producer.id.expiration.ms=86400000");
    reassign(&cluster, &[new]);
    wait_dropped(cluster.kafka(new), "orders", 2);
    assert_eq!(send(cluster.kafka(new)), (0, 2));
}

#[test]
fn an_unclean_election_loses_only_what_was_not_uploaded_and_a_wrong_bucket_drops_nothing() {
    let (bucket, wrong) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let shape = shape(2, bucket.path()).with("broker.log.retention_check_interval_ms", "200");
    let shape = shape.coordinators(1).with("broker.offsets_topic_partitions", "1");
    let shape = shape.with("broker.offsets_topic_replication_factor", "1");
    let Some(mut cluster) = Cluster::start("tiered storage: unclean", &shape) else { return };
    cluster.ok("topic create plain -r 2 --config min.insync.replicas=1");
    cluster.ok(&format!("topic create orders -r 2 --config min.insync.replicas=1 {TIERED}"));
    let (leader, followers) = cluster.replicas_of("orders", 0).unwrap();
    let (follower, at_leader) = (Party::Broker(followers[0]), cluster.kafka(leader));
    back_up(&cluster);
    cluster.terminate(follower);
    cluster.set(follower, "bucket.url", &wrong.path().display().to_string());
    cluster.restart(follower);
    cluster.wait_in_sync("orders", 0, 2);
    cluster.wait_in_sync("plain", 0, 2);
    produce(&cluster, "plain", 0..10);
    produce(&cluster, "orders", 0..10);
    wait_dropped(at_leader, "orders", 10);
    wait_until("the follower misses the manifest", || {
        cluster.metric(follower, "thalweg_archive_failing_partitions") == 1.0
    });
    cluster.terminate(follower);
    assert!(local_bytes(&cluster, followers[0]) > 0, "O4");
    assert_eq!(files(wrong.path(), ""), Vec::<PathBuf>::new(), "O11");

    produce(&cluster, "orders", 10..20);
    wait_dropped(at_leader, "orders", 20);
    cluster.ok("config set topic orders local.retention.bytes=-2");
    let readers = Readers::of_cluster(&cluster);
    let within = readers.cursors_at_end("orders");
    produce(&cluster, "orders", 20..25);
    produce(&cluster, "plain", 10..15);
    let beyond = [("orders", 25), ("plain", 15)].map(|(topic, end)| {
        readers.group_reads(topic, 0..end);
        readers.cursors_at_end(topic)
    });
    cluster.kill(Party::Broker(leader));
    cluster.set(follower, "bucket.url", &bucket.path().display().to_string());
    cluster.restart(follower);
    wait_until("nobody leads", || cluster.replicas_of("orders", 0).is_none());
    let elected = cluster.ok("cluster elect --unclean --accept-data-loss orders:0");
    assert!(elected.contains("records from 20 on are lost"), "{elected}");

    cluster.ok("cluster elect --unclean --accept-data-loss plain:0");
    produce(&cluster, "plain", 100..110);
    produce(&cluster, "orders", 100..103);
    let expected = lines(0..20) + &lines(100..103);
    assert_eq!(consume(&cluster, "orders"), expected);
    cluster.restart(Party::Broker(leader));
    cluster.wait_in_sync("orders", 0, 2);

    // The readers are beyond the end of one log, and in the middle of the other.
    readers.assert_goes_on("orders", &within, 20..23);
    for ((topic, new), cursors) in [("orders", 20..23), ("plain", 10..20)].into_iter().zip(beyond) {
        let cause = "5 records that were read have been replaced";
        readers.assert_refuses(topic, &cursors, cause);
        readers.assert_skips_to(topic, &cursors, new.clone());
        let warning = readers.group_reads(topic, new);
        assert!(warning.contains(cause), "{topic}: {warning}");
    }
    cluster.terminate(follower);
    assert_eq!(consume(&cluster, "orders"), expected);
}

#[test]
fn a_follower_uploads_again_what_the_leader_cannot_read_also_before_it_empties_its_log() {
    let bucket = tempfile::tempdir().unwrap();
    let shape = shape(2, bucket.path());
    let Some(mut cluster) = Cluster::start("tiered storage: repair", &shape) else { return };
    let configs = "--config min.insync.replicas=1 --config remote.storage.enable=true";
    cluster.ok(&format!("topic create orders --replication-factor 2 {configs}"));
    let (leader, _) = cluster.replicas_of("orders", 0).unwrap();
    let (id, follower) = (cluster.id_of_broker(leader), Party::Broker(3 - leader));
    cluster.ok(&format!("config set broker {id} log.local.retention.bytes=0"));
    let write = |cluster: &Cluster, end| {
        produce(cluster, "orders", end - 10..end);
        wait_dropped(cluster.kafka(leader), "orders", end);
        let object = holding(bucket.path(), &format!("record {}", end - 1)).remove(0);
        (std::fs::read(&object).unwrap(), object)
    };
    let read_all = |cluster: &Cluster, end| {
        wait_until("a consumer gets all records", || {
            finish(&mut cluster.command_of("consume orders --from earliest"), b"").stdout
                == lines(0..end).as_bytes()
        });
    };

    let (whole, object) = write(&cluster, 10);
    let mut damaged = whole.clone();
    damaged[70] ^= 1;
    std::fs::write(&object, damaged).unwrap();
    read_all(&cluster, 10);
    assert_eq!(std::fs::read(&object).unwrap(), whole);
    let name = object.file_name().unwrap().to_str().unwrap();
    wait_until("the doctor tells of it", || doctor(&cluster).contains(name));

    let (whole, object) = write(&cluster, 20);
    cluster.terminate(follower);
    write(&cluster, 30);
    std::fs::remove_file(&object).unwrap();
    let refusal = said(&cluster, "backup verify --accept-data-loss", 1);
    assert!(refusal.contains("is offline"), "{refusal}");
    cluster.restart(follower);
    cluster.wait_in_sync("orders", 0, 2);
    assert_eq!(std::fs::read(&object).unwrap(), whole);
    read_all(&cluster, 30);
}
