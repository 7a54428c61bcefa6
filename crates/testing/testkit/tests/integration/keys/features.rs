//! Keys through each interface, and the life of an index, on one server.

use std::fs;
use std::path::PathBuf;
use std::process::Stdio;

use thalweg_proto::consumer::v1::ReadRequest;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::producer::v1::{Acks, ProduceRequest};
use thalweg_testkit::{Operator as _, Running, Server, finish, sample_program, wait_until};
use thalweg_types::ErrorCode;

use super::{Keys, TOPIC, load, table_request, text, write};

fn start(test: &str, options: &str) -> Option<(Server, Keys)> {
    let server = Server::start(test)?;
    server.ok(&format!("topic create {TOPIC} {options}"));
    let keys = Keys::at(server.grpc());
    Some((server, keys))
}

/// The files that hold the salts of the indexes, with their contents.
pub(super) fn salts(folder: PathBuf) -> Vec<Vec<u8>> {
    let paths = fs::read_dir(&folder).into_iter().flatten().flatten().map(|it| it.path());
    match folder.ends_with("key-index") {
        true => paths.filter_map(|it| fs::read(it).ok()).collect(),
        false => paths.filter(|it| it.is_dir()).flat_map(salts).collect(),
    }
}

#[tokio::test]
async fn a_repeat_of_the_winner_is_a_duplicate_and_bad_requests_are_refused() {
    let Some((server, keys)) = start("keys::requests", "--partitions 1") else { return };
    let first =
        ProduceRequest { request_id: "first".into(), ..write("apple", Some("1"), Some(-1)) };
    assert!(!keys.produce(first.clone()).await.unwrap().duplicate);
    keys.produce(write("apple", Some("2"), Some(0))).await.unwrap();
    let repeat = keys.produce(first.clone()).await.unwrap();
    assert_eq!((repeat.duplicate, repeat.base_offset), (true, 0));
    let loser =
        keys.produce(ProduceRequest { request_id: "other".into(), ..first }).await.unwrap_err();
    assert_eq!((loser.key_offset, loser.retriable), (Some(1), false), "{loser:?}");

    let (long, good) = ("k".repeat(65_537), write("apple", Some("3"), Some(1)));
    for (request, why) in [
        (write(&long, None, Some(-1)), "length of a key"),
        (write("apple", None, Some(-2)), "-1 for none"),
        (ProduceRequest { acks: Acks::Leader.into(), ..good.clone() }, "ACKS_ALL"),
        (
            ProduceRequest { expected_offset: Some(2), partition: Some(0), ..good },
            "must not be set",
        ),
    ] {
        let error = keys.produce(request).await.unwrap_err();
        assert!(error.message.contains(why), "{error:?}");
    }
    for bad in [&[][..], &[long.as_str()], &["k"; 1_001]] {
        assert_eq!(keys.try_get(bad).await.unwrap_err().code, ErrorCode::InvalidRequest);
    }
    assert_eq!(server.end_offset(TOPIC, 0), 2);
}

#[tokio::test]
async fn a_key_is_found_in_any_partition_and_the_latest_record_counts() {
    let Some((server, keys)) = start("keys::partitions", "--partitions 1") else { return };
    let names = Vec::from_iter((0..20).map(|it| format!("key-{it}")));
    load(&server, "", String::from_iter(names.iter().map(|it| format!("{it}=old\n"))));
    assert_eq!(keys.value("key-7").await.as_deref(), Some("old"));
    server.ok(&format!("topic add-partitions {TOPIC} --partitions 4"));
    let mut moved = None;
    for (offset, key) in (0..).zip(&names) {
        if let Err(error) = keys.produce(write(key, Some("new"), Some(offset))).await {
            assert!(error.message.ends_with("write to partition 0"), "{error:?}");
            let named =
                ProduceRequest { partition: Some(0), ..write(key, Some("new"), Some(offset)) };
            keys.produce(named).await.unwrap();
            moved = Some(key);
        }
    }
    let moved = moved.unwrap();
    let before = keys.get(moved).await.key_offset;
    load(&server, "", format!("{moved}=newest"));
    let entry = keys.get(moved).await;
    assert_eq!(
        (text(entry.record.unwrap().value), entry.other_partitions),
        ("newest".into(), vec![0])
    );
    let late = ProduceRequest { partition: Some(0), ..write(moved, Some("lost"), Some(before)) };
    assert_eq!(keys.produce(late).await.unwrap_err().code, ErrorCode::InvalidUpdateVersion);
    let table = keys.table().await;
    assert_eq!((table.len(), table[moved].as_str()), (20, "newest"));
}

#[tokio::test]
async fn a_table_is_followed_by_its_changes_and_its_cursor_resumes() {
    let Some((server, keys)) = start("keys::table", "--partitions 1") else { return };
    load(&server, "", "a=1\nb=1\nc=1\na=2\nd=1\n");
    keys.produce(write("c", None, None)).await.unwrap();
    let request = ReadRequest { follow: true, max_bytes: 1, ..table_request() };
    let mut responses =
        ConsumerClient::new(keys.0.clone()).read(request).await.unwrap().into_inner();
    let (mut offsets, mut cursor) = (Vec::new(), String::new());
    loop {
        let response = responses.message().await.unwrap().unwrap();
        offsets.extend(response.records.iter().map(|it| it.offset));
        if offsets == [1] && cursor.is_empty() {
            cursor = response.cursor;
        }
        if response.caught_up {
            break;
        }
    }
    assert_eq!(offsets, [1, 3, 4]);
    keys.produce(write("b", None, Some(1))).await.unwrap();
    let change = responses.message().await.unwrap().unwrap().records.remove(0);
    assert_eq!((text(change.key), change.value), ("b".into(), None));
    // Whoever has `b` from before the cursor learns that it is gone.
    let resumed = keys.read(ReadRequest { cursor, ..table_request() }).await.unwrap();
    assert_eq!(Vec::from_iter(resumed.iter().map(|it| it.offset)), [3, 4, 5, 6]);
}

#[tokio::test]
async fn an_index_exists_only_while_it_is_wanted_and_erase_renews_it() {
    let Some((mut server, keys)) = start("keys::life", "--partitions 1") else { return };
    let data = server.data_directory();
    let salts = || salts(data.clone());
    load(&server, "", "ann=1\nbob=1\n");
    assert!(salts().is_empty());
    assert_eq!(keys.table().await.len(), 2);
    let first = salts();
    assert_eq!(first.len(), 1);
    server.terminate();
    server.restart();
    assert_eq!((keys.value("ann").await.as_deref(), salts()), (Some("1"), first.clone()));

    server.ok(&format!("topic delete-records {TOPIC} --all"));
    server.ok("erase --accept-data-loss");
    assert!(!salts().contains(&first[0]));
    assert_eq!(keys.value("ann").await, None);

    server.ok(&format!("config set topic {TOPIC} thalweg.key.index=false"));
    wait_until("the index is dropped", || salts().is_empty());
    assert!(keys.try_get(&["ann"]).await.unwrap_err().message.contains("thalweg.key.index"));
    server.ok(&format!("config set topic {TOPIC} thalweg.key.index=true"));
    wait_until("the index is built unasked", || salts().len() == 1);
    server.ok(&format!("topic delete {TOPIC} --now"));
    wait_until("the index goes with its topic", || salts().is_empty());
}

#[test]
fn the_guide_works_as_it_is_written() {
    let Some(server) = Server::start("keys::guide") else { return };
    let guide = thalweg_testkit::documents::script("docs/guides/keys.md", "keys");
    let guide = guide.replace("127.0.0.1:8080", &server.http().to_string());
    let mut bash = std::process::Command::new("bash");
    bash.args(["-ec", &format!("thalweg() {{ \"$PROGRAM\" \"$@\"; }}\n{guide}")]);
    bash.env("PROGRAM", server.program()).env("THALWEG_BOOTSTRAP", server.grpc().to_string());
    let printed = finish(&mut bash, b"").expect_success();
    for part in [
        "\n7\npear=3\napple=7\n",
        "etag: \"0-2-",
        "\"offset\":3",
        "its offset is 3, not 2",
        "\"offset\":5",
    ] {
        assert!(format!("\n{printed}").contains(part), "{part} is not in {printed}");
    }
    assert_eq!(server.ok("consume stock --latest -K ="), "apple=6\nplum=9\n");
    finish(&mut server.command_of("consume stock --latest --with-key pear"), b"").expect_failure();
}

#[test]
fn the_samples_count_exactly_and_the_cache_follows() {
    const TEST: &str = "keys::samples";
    let Some(server) = Server::start(TEST) else { return };
    server.ok(&format!("topic create {TOPIC} --partitions 3"));
    load(&server, "", "apple=9\npear=2\napple=5\n");
    let sample = |name| {
        let mut command = sample_program("python", name, TEST)?;
        command.args([&server.grpc().to_string(), TOPIC]);
        Some(command)
    };
    let Some(mut cache) = sample("stock-cache") else { return };
    let printed = tempfile::NamedTempFile::new().unwrap();
    let _cache = Running::start(cache.stdout(printed.reopen().unwrap()));
    let total_is = |total| {
        wait_until("the cache has it", || {
            fs::read_to_string(&printed).unwrap().lines().last() == Some(total)
        })
    };
    total_is("7");
    let sales: Vec<_> = (0..6)
        .map(|_| {
            sample("stock-change")
                .unwrap()
                .args(["apple", "-1"])
                .stdout(Stdio::piped())
                .spawn()
                .unwrap()
        })
        .collect();
    let mut counts: Vec<_> = sales
        .into_iter()
        .map(|it| String::from_utf8(it.wait_with_output().unwrap().stdout).unwrap())
        .collect();
    counts.sort();
    assert_eq!(counts, ["", "0\n", "1\n", "2\n", "3\n", "4\n"]);
    total_is("2");
}

#[tokio::test]
async fn a_key_that_another_partitioner_has_placed_is_replaced_and_deleted_for_good() {
    let Some((server, keys)) = start("keys::placed", "--partitions 4") else { return };
    let send = |method: &str| {
        let url = format!("http://{}/v1/topics/{TOPIC}/keys/apple", server.http());
        finish(
            std::process::Command::new("curl").args(["-fsS", "-X", method, "-d", "new", &url]),
            b"",
        )
        .expect_success()
    };
    let own = keys.produce(write("apple", Some("first"), None)).await.unwrap().partition;
    let other = (own + 1) % 4;
    load(&server, &format!("--partition {other}"), "apple=old");
    assert!(send("PUT").contains(&format!("\"partition\":{other}")));
    send("DELETE");
    for partition in [own, other] {
        assert_eq!(server.ok(&format!("consume {TOPIC} --latest --partition {partition}")), "");
    }

    // A tombstone elsewhere deletes the key too, so it can be created again.
    let again =
        ProduceRequest { request_id: "again".into(), ..write("apple", Some("again"), Some(-1)) };
    keys.produce(again.clone()).await.unwrap();
    let before = keys.get("apple").await.key_offset;
    keys.produce(ProduceRequest { partition: Some((own + 2) % 4), ..write("apple", None, None) })
        .await
        .unwrap();
    assert_eq!(
        keys.produce(write("apple", Some("late"), Some(before))).await.unwrap_err().key_offset,
        Some(-1)
    );
    keys.produce(write("apple", Some("last"), Some(-1))).await.unwrap();
    assert_eq!(keys.value("apple").await.as_deref(), Some("last"));

    load(&server, &format!("--partition {other}"), "apple=moved");
    assert!(keys.produce(again.clone()).await.unwrap().duplicate);
    let refusal =
        keys.produce(ProduceRequest { request_id: "new".into(), ..again }).await.unwrap_err();
    assert!(refusal.message.contains(&format!("write to partition {other}")), "{refusal:?}");
}
