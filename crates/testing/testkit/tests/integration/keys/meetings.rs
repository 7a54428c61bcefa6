//! Keys beside rights, quotas, Kafka's clients, restores and a full disk.

use std::fs;
use std::process::Command;

use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, SecureServer, basic};
use thalweg_testkit::{FileSystem, Operator, Server, SmallDisk, finish, kcat, wait_until};
use thalweg_types::ErrorCode;
use tonic::Code;

use super::features::salts;
use super::{Keys, TOPIC, load, write};
use crate::tiered_storage::{back_up, on_bucket};

#[tokio::test]
async fn keys_that_librdkafka_has_placed_are_found() {
    const TEST: &str = "keys::librdkafka";
    let Some(server) = Server::start(TEST) else { return };
    let Some(mut kcat) = kcat(server.kafka(), TEST) else { return };
    server.ok(&format!("topic create {TOPIC} --partitions 7"));
    let lines = String::from_iter((0..50).map(|it| format!("key-{it}={it}\n")));
    finish(kcat.args(["-P", "-t", TOPIC, "-K", "=", "-z", "lz4"]), lines.as_bytes())
        .expect_success();
    let (keys, mut elsewhere) = (Keys::at(server.grpc()), 0);
    for number in 0..50 {
        let key = format!("key-{number}");
        assert_eq!(keys.value(&key).await, Some(number.to_string()));
        let error = keys.produce(write(&key, Some("new"), Some(-1))).await.unwrap_err();
        elsewhere += u32::from(error.message.contains("hashes keys differently"));
    }
    assert!(elsewhere > 0, "its partitioner is not ours");
}

#[tokio::test]
async fn look_ups_count_towards_the_quota_of_readers() {
    let Some(server) = Server::start("keys::quota") else { return };
    server.ok(&format!("topic create {TOPIC}"));
    load(&server, "", format!("large={}", "v".repeat(500_000)));
    server.ok("quota set --for-user ANONYMOUS consumer_byte_rate=1kB");
    let keys = Keys::at(server.grpc());
    for _ in 0..10 {
        if let Err(error) = keys.try_get(&["large"]).await {
            return assert_eq!(error.code, ErrorCode::ThrottlingQuotaExceeded, "{error:?}");
        }
    }
    panic!("5 MB have passed");
}

#[tokio::test]
async fn a_conditional_write_needs_read_too() {
    const PASSWORD: &str = "the-password-of-ann";
    struct Admin(SecureServer);
    impl Operator for Admin {
        fn command_of(&self, line: &str) -> Command {
            self.0.command(ADMIN, ADMIN_PASSWORD, &Vec::from_iter(line.split(' ')))
        }
    }
    let Some(admin) = SecureServer::start("keys::rights").map(Admin) else { return };
    admin.0.set_password("ann", PASSWORD).await;
    admin.ok(&format!("topic create {TOPIC}"));
    let create = async || {
        let mut call = tonic::Request::new(write("apple", Some("1"), Some(-1)));
        call.metadata_mut().insert("authorization", basic("ann", PASSWORD).parse().unwrap());
        ProducerClient::new(admin.0.files.channel(admin.0.server.grpc())).produce(call).await
    };
    admin.ok(&format!("acl allow ann write --topic {TOPIC}"));
    assert_eq!(create().await.unwrap_err().code(), Code::PermissionDenied);
    admin.ok(&format!("acl allow ann read --topic {TOPIC}"));
    create().await.unwrap();
}

#[tokio::test]
async fn a_restored_cluster_has_the_table_of_its_backup() {
    const TEST: &str = "keys::restore";
    let bucket = tempfile::tempdir().unwrap();
    let Some(mut source) = on_bucket(TEST, bucket.path()) else { return };
    source.ok(&format!("topic create {TOPIC} --config remote.storage.enable=true"));
    load(&source, "", "apple=1\npear=2\napple=3\n");
    let before = Keys::at(source.grpc()).get("apple").await;
    let id = back_up(&source);
    source.terminate();
    let Some(heir) = on_bucket(TEST, bucket.path()) else { return };
    heir.ok(&format!("cluster restore --from {id} --execute"));
    let keys = Keys::at(heir.grpc());
    assert_eq!(keys.get("apple").await, before);
    keys.produce(write("apple", Some("4"), Some(before.key_offset))).await.unwrap();
    assert_eq!(Vec::from_iter(keys.table().await.into_values()), ["4", "2"]);
}

#[tokio::test]
async fn a_disk_that_runs_full_loses_the_index_before_it_refuses_a_write() {
    const TEST: &str = "keys::full_disk";
    let Some(disk) = SmallDisk::mount(TEST, FileSystem::Ext4, 1 << 30) else { return };
    let settings = [("broker.disk_reserve_bytes", "50000000")];
    let Some(server) = Server::start_in(TEST, disk.path().join("data"), &settings) else { return };
    server.ok(&format!("topic create {TOPIC}"));
    load(&server, "", "apple=1");
    let keys = Keys::at(server.grpc());
    assert_eq!(keys.value("apple").await.as_deref(), Some("1"));

    let (filler, space) = (disk.path().join("filler"), rustix::fs::statvfs(disk.path()).unwrap());
    let bytes = space.f_bavail * space.f_frsize - (250 << 20);
    rustix::fs::fallocate(
        fs::File::create(&filler).unwrap(),
        rustix::fs::FallocateFlags::empty(),
        0,
        bytes,
    )
    .unwrap();
    wait_until("the index is dropped", || salts(server.data_directory()).is_empty());
    load(&server, "", "apple=2");
    let refusal = keys.try_get(&["apple"]).await.unwrap_err();
    assert!(refusal.retriable && refusal.message.contains("nearly full"), "{refusal:?}");

    fs::remove_file(filler).unwrap();
    assert_eq!(keys.value("apple").await.as_deref(), Some("2"));
}
