//! A log in which the cleaner has left every kind of batch that it can.
//!
//! In order: a hole at the start; for each codec, batches that lost their first, middle or last records, tombstones, and emptied batches
//! of idempotent producers; a run of holes over several segments and leader epochs; the batches of each codec again; the active segment.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde_json::Value;
use thalweg_kafka::messages::{InitProducerIdRequest, InitProducerIdResponse};
use thalweg_record::BatchBuilder;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Folder, Operator as _, RecordLine, Shape, wait_repeatable};
use thalweg_types::{CompressionType, ProducerEpoch, ProducerId, Sequence};

use super::calls::{Leader, Log, TOPIC, compacted, now_ms, record};
use crate::clients::CODECS;
use crate::hostile::wire::Connection;

const BROKER: Party = Party::Broker(1);
const SEGMENT_MS: i64 = 3_600_000;

pub(super) struct Holes {
    pub(super) cluster: Cluster,
    pub(super) folder: Folder,
    pub(super) written: Log,
    /// The records that compaction must keep.
    pub(super) kept: Log,
    /// The first of the offsets that a batch lost at its end. The long run of holes follows that batch.
    pub(super) lost_end: i64,
    /// An offset in the long run.
    pub(super) in_run: i64,
}

struct Writer {
    cluster: Cluster,
    leader: Leader,
    written: Log,
    timestamp_ms: i64,
}

impl Holes {
    pub(super) fn make(test: &str) -> Option<Self> {
        let shape = Shape::new(1, 1, 1)
            .coordinators(1)
            .with("coordinator.groups.initial_rebalance_delay_ms", "0")
            .with("broker.offsets_topic_partitions", "1");
        let cluster = Cluster::start(test, &shape)?;
        // There must be one round only: a second one would join the segments of the long run.
        cluster.ok("config set cluster log.cleaner.threads=0 log.cleaner.backoff.ms=50");
        cluster.ok(&format!(
            "topic create {TOPIC} --config cleanup.policy=compact --config segment.bytes=1048576 --config segment.ms={SEGMENT_MS}"
        ));
        let leader = Leader::at(cluster.kafka(1));
        let mut writer = Writer {
            cluster,
            leader,
            written: Log::new(),
            timestamp_ms: now_ms() - 2 * SEGMENT_MS,
        };
        let (lost_end, in_run) = writer.fill();

        let Writer { cluster, written, .. } = writer;
        let folder = Folder::new(&cluster.data_directory(BROKER), TOPIC, 0);
        assert_eq!(folder.clean_end(), 0, "the cleaner is switched off");
        cluster.ok("config set cluster log.cleaner.threads=1");
        wait_repeatable("a round has ended", || {
            cluster.whole_log(BROKER).contains("log compacted")
        });
        let holes =
            Self { cluster, folder, kept: compacted(written.clone()), written, lost_end, in_run };
        assert_eq!(holes.folder.clean_end(), holes.end() - 1);
        holes.assert_has_every_kind_of_batch();
        Leader::at(holes.cluster.gateway_kafka(1));
        Some(holes)
    }

    pub(super) fn end(&self) -> i64 {
        self.written.len() as i64
    }

    pub(super) fn kept_from(&self, from: i64) -> &[(i64, RecordLine)] {
        &self.kept[self.kept.partition_point(|(offset, _)| *offset < from)..]
    }

    pub(super) fn listeners(&self) -> [(&'static str, SocketAddr); 2] {
        [("broker", self.cluster.kafka(1)), ("gateway", self.cluster.gateway_kafka(1))]
    }

    /// The batches on disk, as `thalweg log dump` shows them.
    pub(super) fn batches(&self) -> Vec<Value> {
        self.cluster.json(&format!("log dump {}", self.folder.path().display()))
    }

    fn assert_has_every_kind_of_batch(&self) {
        let batches = self.batches();
        let is_empty = |batch: &Value| batch["record_count"] == 0;
        assert!(is_empty(&batches[0]), "{}", batches[0]);
        let emptied =
            batches.iter().filter(|batch| is_empty(batch) && !batch["producer"].is_null());
        assert_eq!(emptied.count(), 4 * CODECS.len(), "last batches of idempotent producers");
        for codec in CODECS {
            let has_horizon =
                |batch: &Value| batch["codec"] == codec && batch["flags"][0] == "horizon";
            assert!(batches.iter().any(has_horizon), "no delete horizon with codec {codec}");
        }
        let behind =
            batches.iter().skip_while(|batch| batch["base_offset"].as_i64() < Some(self.lost_end));
        let run: Vec<_> = behind.take_while(|batch| is_empty(batch)).collect();
        for field in ["segment", "leader_epoch"] {
            let distinct: BTreeSet<_> = run.iter().map(|batch| batch[field].as_i64()).collect();
            assert!(distinct.len() >= 3, "the long run spans only {field} {distinct:?}");
        }
    }
}

impl Writer {
    /// Returns [`Holes::lost_end`] and [`Holes::in_run`].
    fn fill(&mut self) -> (i64, i64) {
        let plain = || BatchBuilder::new(CompressionType::None);
        self.write(plain(), "-----");
        self.write(plain(), "---");
        self.write_each_codec();
        let lost_end = self.write(plain(), "kk------") + 2;
        let mut in_run = 0;
        for _ in 0..3 {
            in_run = self.write(plain(), "---") + 1;
            for _ in 0..12 {
                self.write(plain(), "LL");
            }
            self.restart();
        }
        self.write_each_codec();
        // The last record of the key that all others replace.
        self.write(plain(), "k-");
        // The jump in time starts a new segment.
        self.timestamp_ms = now_ms();
        self.write(plain(), "k");
        (lost_end, in_run)
    }

    fn write_each_codec(&mut self) {
        for codec in CODECS {
            let batch = || BatchBuilder::new(codec.parse().expect("a codec"));
            for pattern in ["kkk", "---kk", "kk---", "----", "k--k", "--k--", "-ktk", "k", "t"] {
                self.write(batch(), pattern);
            }
            for pattern in ["---", "-", "-k-"] {
                let (id, epoch) = self.new_producer();
                self.write(batch().producer(id, epoch, Sequence(0)), pattern);
            }
        }
    }

    /// Writes a batch and returns its offset. Each letter is a record: `k` has its own key, `t` deletes the record before it, `-` is
    /// replaced later, and `L` is large and replaced later.
    fn write(&mut self, batch: BatchBuilder, pattern: &str) -> i64 {
        let base_offset = self.written.len() as i64;
        let lines = (base_offset..).zip(pattern.chars()).map(|(offset, letter)| {
            let value = Some(format!("value {offset} ").repeat(4).into_bytes());
            let line = match letter {
                'k' => record(&format!("key-{offset}"), value),
                't' => record(&format!("key-{}", offset - 1), None),
                'L' => record("replaced", Some(vec![b'x'; 50_000])),
                _ => record("replaced", value),
            };
            self.timestamp_ms += 10;
            let headers = vec![("offset".to_owned(), Some(offset.to_string().into_bytes()))];
            RecordLine { timestamp_ms: self.timestamp_ms, headers, ..line }
        });
        let lines: Vec<_> = lines.collect();
        self.written.extend(self.leader.produce(batch, &lines).expect("the broker runs"));
        base_offset
    }

    fn new_producer(&self) -> (ProducerId, ProducerEpoch) {
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        let response: InitProducerIdResponse =
            Connection::open(self.cluster.kafka(1)).call(1, request);
        assert_eq!(response.error_code, 0);
        (ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch))
    }

    /// Also raises the leader epoch.
    fn restart(&mut self) {
        assert!(self.cluster.terminate(BROKER).success());
        self.cluster.restart(BROKER);
        self.leader = Leader::at(self.cluster.kafka(1));
    }
}
