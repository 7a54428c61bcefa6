//! Seeded steps on a real cluster and on a plain map. After each, `Get` and `latest_per_key` must show the map.

use std::collections::BTreeMap;
use std::fs;

use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::producer::v1::{
    EndTransactionRequest, InitProducerRequest, ProduceRequest, TransactionResult,
};
use thalweg_testkit::network::Party::Broker;
use thalweg_testkit::{Cluster, Dice, Operator as _, Shape, finish, wait_until};
use thalweg_types::ErrorCode;

use super::{Keys, TOPIC, patiently, write};

const KEYS: u64 = 12;
const STEP_KINDS: u64 = 10;

/// A key's newest record, which may be a tombstone.
#[derive(Debug, Clone)]
struct Row {
    partition: i32,
    offset: i64,
    value: Option<String>,
}

struct Run {
    cluster: Cluster,
    keys: Keys,
    dice: Dice,
    map: BTreeMap<String, Row>,
    is_compacted: bool,
    count: u64,
    /// A write has waited for an open transaction, which takes seconds.
    has_waited: bool,
}

impl Run {
    fn change(&mut self) -> (String, Option<String>) {
        self.count += 1;
        (
            format!("key-{}", self.dice.below(KEYS)),
            (!self.dice.one_in(4)).then(|| self.count.to_string()),
        )
    }

    fn key_offset(&self, key: &str) -> i64 {
        self.map.get(key).filter(|it| it.value.is_some()).map_or(-1, |it| it.offset)
    }

    async fn write(&mut self) {
        let (key, value) = self.change();
        let present = self.key_offset(&key);
        let expected =
            [None, Some(present), Some(present + 1), Some(-1)][self.dice.below(4) as usize];
        let request = ProduceRequest {
            request_id: self.count.to_string(),
            ..write(&key, value.as_deref(), expected)
        };
        let result = patiently(async || self.keys.produce(request.clone()).await).await;
        if expected.is_none_or(|it| it == present) {
            let stored = result.expect("the key is unchanged");
            self.map.insert(
                key,
                Row { partition: stored.partition, offset: stored.base_offset, value },
            );
        } else {
            let error = result.expect_err("the key has changed");
            assert_eq!(
                (error.code, error.key_offset),
                (ErrorCode::InvalidUpdateVersion, Some(present)),
                "{error:?}"
            );
        }
    }

    /// Another key is written while it is open, and must be found behind it.
    async fn transact(&mut self) {
        let mut client = ProducerClient::new(self.keys.0.clone());
        let init =
            with!(InitProducerRequest { topics: vec![TOPIC.into()], transactional_id: "t".into() });
        let began = patiently(async || Ok(client.init_producer(init.clone()).await?)).await;
        let mut token = began.expect("it gets an id").into_inner().producer_token.expect("a token");
        let mut rows = Vec::new();
        for request_number in 1..=3 {
            let (key, value) = self.change();
            let request = ProduceRequest {
                producer_token: token,
                request_number,
                ..write(&key, value.as_deref(), None)
            };
            let stored = patiently(async || Ok(client.produce(request.clone()).await?)).await;
            let stored = stored.expect("it is stored").into_inner();
            let at = &stored.partitions[0];
            rows.push((key, Row { partition: at.partition, offset: at.base_offset, value }));
            token = stored.producer_token;
        }
        let value = Some(self.count.to_string());
        let request = write("behind", value.as_deref(), Some(self.key_offset("behind")));
        let stored = self.keys.produce(request).await.expect("no transaction has this key");
        self.map.insert(
            "behind".into(),
            Row { partition: stored.partition, offset: stored.base_offset, value },
        );
        self.check_get().await;
        if !std::mem::replace(&mut self.has_waited, true) {
            let key = &rows[0].0;
            let error = self
                .keys
                .produce(write(key, None, Some(self.key_offset(key))))
                .await
                .expect_err("it is held");
            assert!(error.retriable && error.message.contains("open transaction"), "{error:?}");
        }
        let commit = self.dice.one_in(2);
        let result = if commit { TransactionResult::Commit } else { TransactionResult::Abort };
        let end = with!(EndTransactionRequest { producer_token: token, result: result.into() });
        patiently(async || Ok(client.end_transaction(end.clone()).await?)).await.expect("it ends");
        wait_until("the markers are written", || {
            self.cluster.json("txn list --blocking").is_empty()
        });
        self.map.extend(rows.into_iter().filter(|_| commit));
    }

    async fn step(&mut self, kind: u64) {
        let broker = Broker(1 + self.dice.below(3) as usize);
        let partition = self.dice.below(2) as i32;
        match kind {
            0 | 1 => self.transact().await,
            2 | 3 if self.is_compacted => drop(self.cluster.ok(&format!("topic compact {TOPIC}"))),
            2 | 3 => {
                let before = self.cluster.end_offset(TOPIC, partition) - self.dice.below(4) as i64;
                self.cluster.ok(&format!(
                    "topic delete-records {TOPIC} --partition {partition} --before {}",
                    before.max(0)
                ));
                self.map.retain(|_, row| row.partition != partition || row.offset >= before);
            }
            4 => {
                // Without compaction it rightly fails, because deleted values stay in their segments.
                let erased = finish(&mut self.cluster.command_of("erase --accept-data-loss"), b"");
                assert!(erased.status.success() || !self.is_compacted, "{erased:?}");
                assert!(!erased.stderr.contains("key index"), "{erased:?}");
            }
            5 => {
                let first = self.dice.below(3) as usize;
                let [one, two] = [0, 1].map(|it| self.cluster.id_of_broker(1 + (first + it) % 3));
                self.cluster
                    .ok(&format!("cluster reassign {TOPIC}:{partition}={one},{two} --wait"));
                self.cluster.ok("cluster elect");
            }
            6 => {
                self.cluster.ok(&format!("topic delete {TOPIC}"));
                self.cluster.ok(&format!("topic restore {TOPIC}"));
            }
            _ => {
                self.cluster.kill(broker);
                if kind > 7 {
                    damage(&self.cluster.data_directory(broker), &mut self.dice);
                }
                self.cluster.restart(broker);
                (0..2).for_each(|partition| self.cluster.wait_in_sync(TOPIC, partition, 2));
                self.cluster.ok("cluster elect");
            }
        }
    }

    async fn check_get(&self) {
        let names: Vec<_> =
            (0..KEYS).map(|it| format!("key-{it}")).chain(["behind".into()]).collect();
        let keys = Vec::from_iter(names.iter().map(String::as_str));
        let entries =
            patiently(async || self.keys.try_get(&keys).await).await.expect("it is answered");
        for (key, entry) in keys.into_iter().zip(entries) {
            let value = entry.record.map(|it| super::text(it.value));
            let expected = self.map.get(key).and_then(|it| it.value.clone());
            assert_eq!((value, entry.key_offset), (expected, self.key_offset(key)), "{key}");
        }
    }

    async fn check(&self) {
        self.check_get().await;
        let rows = self.map.iter().filter_map(|(key, row)| Some((key.clone(), row.value.clone()?)));
        assert_eq!(self.keys.table().await, rows.collect());
    }
}

/// Deletes, cuts or garbles some files of a broker's index.
fn damage(folder: &std::path::Path, dice: &mut Dice) {
    for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|it| it.path()) {
        if path.is_dir() {
            damage(&path, dice);
        } else if path.to_string_lossy().contains("/key-index/") && dice.one_in(4) {
            let mut bytes = fs::read(&path).expect("it is read");
            // The journal is mostly room for later.
            let used = bytes.iter().rposition(|it| *it != 0).map_or(0, |last| last + 1);
            bytes.truncate(used);
            let place = dice.below(used.max(1) as u64) as usize;
            match dice.below(3) {
                0 => fs::remove_file(&path),
                1 => fs::write(&path, &bytes[..place.min(used)]),
                _ => {
                    bytes.iter_mut().skip(place).take(3).for_each(|it| *it ^= 0x55);
                    fs::write(&path, bytes)
                }
            }
            .expect("it is changed");
        }
    }
}

async fn compare(seed: u64, rounds: u64) {
    let bucket = tempfile::tempdir().expect("a temporary directory");
    let shape = Shape::new(1, 3, 1)
        .coordinators(1)
        .short_sessions()
        .with("bucket.url", &bucket.path().display().to_string())
        .with("broker.transactions_topic_partitions", "1")
        .with("broker.log.retention_check_interval_ms", "200");
    let Some(cluster) = Cluster::start(&format!("keys::model {seed}"), &shape) else { return };
    let (is_compacted, is_tiered) = (seed.is_multiple_of(2), seed % 4 >= 2);
    let mut create = format!(
        "topic create {TOPIC} --partitions 2 --replication-factor 2 --config segment.ms=1000"
    );
    if is_compacted {
        cluster.ok("config set cluster log.cleaner.backoff.ms=100");
        create += " --config cleanup.policy=compact --config delete.retention.ms=0";
    }
    if is_tiered {
        create += " --config remote.storage.enable=true --config local.retention.bytes=0";
    }
    cluster.ok(&create);
    let keys = Keys::at(cluster.grpc(1));
    let mut run = Run {
        cluster,
        keys,
        dice: Dice::new(seed),
        map: BTreeMap::new(),
        is_compacted,
        count: 0,
        has_waited: false,
    };
    for _ in 0..rounds {
        let mut kinds = Vec::from_iter(0..STEP_KINDS);
        while !kinds.is_empty() {
            let kind = kinds.swap_remove(run.dice.below(kinds.len() as u64) as usize);
            println!("seed {seed}: a step of kind {kind}");
            for _ in 0..8 {
                run.write().await;
            }
            run.check().await;
            run.step(kind).await;
            run.check().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compacted_and_tiered_topic_is_like_a_map() {
    compare(2, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; part of make soak"]
async fn compacted_topics_are_like_a_map() {
    for seed in [4, 6, 8, 10] {
        compare(seed, 2).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; part of make soak"]
async fn other_topics_are_like_a_map() {
    for seed in [5, 7, 9, 11] {
        compare(seed, 2).await;
    }
}
