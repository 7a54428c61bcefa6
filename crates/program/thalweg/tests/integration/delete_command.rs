//! `thalweg topic delete` on the internal topics, and `thalweg topic delete-records`.

use thalweg_proto::admin::v1::DeleteRecordsRequest;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::admin::v1::delete_records_request::Records;

use crate::shell::{Shell, assert_says};

#[test]
fn an_internal_topic_is_deleted_only_with_the_flag_that_names_the_loss() {
    let settings = [("broker.offsets_topic_partitions", "1")];
    let Some((_server, shell)) = Shell::standalone(&settings) else { return };
    shell.ok("topic create orders");
    shell.ok("group reset billing --topic orders --to earliest");

    for (topic, loss) in [
        ("__consumer_offsets", "the committed offsets of every group"),
        ("__transaction_state", "every transactional id"),
        ("__share_group_state", "an internal topic"),
    ] {
        let refusal = shell.fails(&format!("topic delete orders {topic}"), 2);
        assert_says(&refusal, loss);
        assert_says(&refusal, "--accept-data-loss");
    }
    assert_says(&shell.ok("topic list"), "orders");
    assert_says(&shell.ok("group lag billing"), "orders");

    assert_says(&shell.ok("topic delete __consumer_offsets --accept-data-loss"), "deleted");
}

#[test]
fn records_are_deleted_before_an_offset_or_in_every_partition() {
    let Some((_server, shell)) = Shell::standalone(&[]) else { return };
    let left = || shell.values("orders");
    shell.ok("topic create orders --partitions 1");
    shell.fill("orders");

    let deleted = shell.ok("topic delete-records orders --partition 0 --before 1998");
    assert_says(&deleted, "begins at offset 1998");
    assert_eq!(left(), [1998, 1999]);
    assert_says(&shell.ok("topic delete-records orders --partition 0 --before 5"), "offset 1998");

    shell.ok("topic add-partitions orders --partitions 2");
    let emptied = shell.json("topic delete-records orders --all");
    assert_eq!(emptied[0]["result"], "begins at offset 2000");
    assert_eq!(emptied[1]["name"], "orders:1");
    assert!(left().is_empty());
}

#[test]
fn an_unclear_or_impossible_deletion_deletes_no_record() {
    let Some((server, shell)) = Shell::standalone(&[]) else { return };
    shell.ok("topic create orders --partitions 1");
    shell.ok("topic create prices --config cleanup.policy=compact");
    shell.fill("orders");

    for (arguments, code, cause) in [
        ("orders", 2, "--before"),
        ("orders --before 5", 2, "--partition"),
        ("orders --partition 0 --before 5 --all", 2, "cannot be used with"),
        ("orders --partition 0 --before 2001", 1, "OFFSET_OUT_OF_RANGE"),
        ("orders --partition 1 --all", 1, "has no partition 1"),
        ("nowhere --all", 1, "nowhere"),
        ("prices --all", 1, "cleanup.policy"),
    ] {
        assert_says(&shell.fails(&format!("topic delete-records {arguments}"), code), cause);
    }
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut admin = AdminClient::new(thalweg_rpc::channel(&server.grpc().to_string()).unwrap());
        for (partition, records) in [
            (Some(0), None),
            (Some(0), Some(Records::All(false))),
            (Some(0), Some(Records::BeforeOffset(-1))),
            (None, Some(Records::BeforeOffset(5))),
        ] {
            let request = DeleteRecordsRequest { topic: "orders".into(), partition, records };
            let refusal = admin.delete_records(request).await.unwrap_err();
            assert_eq!(refusal.code(), tonic::Code::InvalidArgument, "{refusal}");
        }
    });
    assert_eq!(shell.values("orders").len(), 2_000);
}

#[test]
fn deleted_records_stay_deleted_after_a_damaged_checkpoint() {
    let Some((mut server, shell)) = Shell::standalone(&[]) else { return };
    shell.ok("topic create orders --partitions 1");
    shell.fill("orders");
    shell.ok("topic delete-records orders --partition 0 --before 1998");
    // After a restart, the journal no longer has the deletion.
    server.terminate();
    server.restart();
    server.terminate();
    let path = server.data_directory().join("logs/checkpoint");
    let mut checkpoint = std::fs::read(&path).unwrap();
    let middle = checkpoint.len() / 2;
    checkpoint[middle] ^= 1;
    std::fs::write(&path, checkpoint).unwrap();

    server.restart();
    assert_eq!(Shell(server.grpc()).values("orders"), [1998, 1999]);
    assert_says(&server.log(), "dropped records that had been deleted");
}
