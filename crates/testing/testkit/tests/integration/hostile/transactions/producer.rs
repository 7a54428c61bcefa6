//! A transactional producer that sends what a case tells it to, and notes each error code. It has an id and a topic of its own.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use thalweg_kafka::messages::{
    AddPartitionsToTxnResponse, CreateTopicsRequest, CreateTopicsResponse,
    DescribeTransactionsResponse, EndTxnResponse, FetchResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, InitProducerIdResponse, ListTransactionsRequest,
    ListTransactionsResponse, OffsetFetchResponse, ProduceRequest, ProduceResponse,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use thalweg_record::Batches;
use thalweg_testkit::{wait_repeatable, wait_until};

use crate::hostile::case::codes;
use crate::hostile::wire::Connection;
use crate::hostile::words::{CREATE_TOPICS, FETCH, create_request, new_topic};
use crate::transactions::requests::{Identity, Versions, fetch_committed, fetch_offset, is_early};

/// No case lasts that long.
pub(super) const TIMEOUT_MS: i32 = 600_000;

/// Ends with the words of its case.
pub(super) struct Producer {
    pub(super) connection: Connection,
    pub(super) versions: Versions,
    /// As the coordinator last gave it.
    pub(super) me: Identity,
    pub(super) topic: String,
    sequence: i32,
    words: Vec<String>,
}

impl Producer {
    pub(super) fn start(address: SocketAddr, name: &str, versions: Versions) -> Self {
        let mut connection = Connection::open(address);
        let request =
            CreateTopicsRequest { validate_only: false, ..create_request(vec![new_topic(name)]) };
        let created: CreateTopicsResponse = connection.call(CREATE_TOPICS, request);
        assert_eq!(created.topics[0].error_code, 0, "{created:?}");
        let (me, topic) = (Identity::new(name), name.to_owned());
        let mut producer = Self { connection, versions, me, topic, sequence: 0, words: Vec::new() };
        producer.me = producer.register(name, TIMEOUT_MS);
        wait_repeatable("the topic is served", || {
            producer.fetch().responses[0].partitions[0].error_code == 0
        });
        producer
    }

    // ---- steps that must succeed ----

    /// A new life of a transactional id.
    pub(super) fn register(&mut self, name: &str, timeout_ms: i32) -> Identity {
        let new = Identity::new(name);
        let mut answer = InitProducerIdResponse::default();
        wait_repeatable("the coordinator is ready", || {
            let _: FindCoordinatorResponse = self.connection.call(4, new.find());
            answer = self.connection.call(5, new.init(timeout_ms));
            !is_early(answer.error_code)
        });
        assert_eq!(answer.error_code, 0, "{answer:?}");
        new.with_id(answer.producer_id).with_epoch(answer.producer_epoch)
    }

    /// Writes a record in the current transaction. Returns the identity that it used.
    pub(super) fn write(&mut self, value: &str) -> Identity {
        let me = self.me.clone();
        if self.versions.end < 5 {
            assert_eq!(self.add_codes(&me, &[0]), [0]);
        }
        assert_eq!(self.produce_code(me.produce(&self.topic, self.sequence, value)), 0);
        self.sequence += 1;
        me
    }

    /// Ends the current transaction, and waits for its markers.
    pub(super) fn finish(&mut self, commit: bool) {
        let answer: EndTxnResponse = self.connection.call(self.versions.end, self.me.end(commit));
        assert_eq!(answer.error_code, 0, "{answer:?}");
        if self.versions.end >= 5 {
            (self.me.id, self.me.epoch, self.sequence) =
                (answer.producer_id, answer.producer_epoch, 0);
        }
        self.wait_complete();
    }

    pub(super) fn wait_complete(&mut self) {
        wait_until("the transaction is complete", || {
            let answer: DescribeTransactionsResponse = self.connection.call(0, self.me.describe());
            answer.transaction_states[0].transaction_state.starts_with("Complete")
        });
    }

    // ---- steps whose answers are noted ----

    pub(super) fn init(&mut self, who: &Identity, timeout_ms: i32) {
        let answer: InitProducerIdResponse = self.connection.call(5, who.init(timeout_ms));
        self.note([answer.error_code]);
    }

    /// Starts so many new transactional ids. Notes each different answer once, and how many ids the coordinator holds then.
    pub(super) fn flood(&mut self, count: usize) {
        let mut codes = BTreeSet::new();
        for number in 0..count {
            let request = Identity::new(&format!("flood-{number}")).init(TIMEOUT_MS);
            let answer: InitProducerIdResponse = self.connection.call(5, request);
            codes.insert(answer.error_code);
        }
        self.note(codes);
        let listed: ListTransactionsResponse =
            self.connection.call(0, ListTransactionsRequest::default());
        self.say(format!("holds {} ids", listed.transaction_states.len()));
    }

    pub(super) fn add(&mut self, who: &Identity, partitions: &[i32]) {
        let codes = self.add_codes(who, partitions);
        self.note(codes);
    }

    pub(super) fn produce(&mut self, who: &Identity, sequence: i32) {
        self.send(who.produce(&self.topic, sequence, "bad"));
    }

    pub(super) fn send(&mut self, request: ProduceRequest) {
        let code = self.produce_code(request);
        self.note([code]);
    }

    pub(super) fn commit_offset(&mut self, request: TxnOffsetCommitRequest) {
        let find = Identity::new(&request.group_id).find();
        let mut code = 0;
        wait_repeatable("the group's coordinator is ready", || {
            let find = FindCoordinatorRequest { key_type: 0, ..find.clone() };
            let _: FindCoordinatorResponse = self.connection.call(4, find);
            let answer: TxnOffsetCommitResponse =
                self.connection.call(self.versions.offsets, request.clone());
            code = answer.topics[0].partitions[0].error_code;
            !is_early(code)
        });
        self.note([code]);
    }

    pub(super) fn end(&mut self, who: &Identity, commit: bool) {
        let answer: EndTxnResponse = self.connection.call(self.versions.end, who.end(commit));
        self.note([answer.error_code]);
    }

    /// Notes the stable offset of the group that is named as the topic is.
    pub(super) fn read_offset(&mut self) {
        let answer: OffsetFetchResponse =
            self.connection.call(7, fetch_offset(&self.topic, &self.topic, true));
        let partition = &answer.topics[0].partitions[0];
        match partition.error_code {
            0 => self.say(format!("offset {}", partition.committed_offset)),
            code => self.note([code]),
        }
    }

    /// Notes the values that a reader of committed records gets, and how many offsets an open transaction hides from it.
    pub(super) fn read(&mut self) {
        let answer = self.fetch();
        let partition = &answer.responses[0].partitions[0];
        let aborted = partition.aborted_transactions.as_deref().unwrap_or_default();
        let (bytes, mut skipped, mut values) = (partition.records.concat(), Vec::new(), Vec::new());
        for batch in Batches::new(&bytes) {
            let (header, batch) = batch.expect("whole batches");
            let (producer, offset) = (header.producer_id.0, header.base_offset.0);
            if aborted.iter().any(|one| (one.producer_id, one.first_offset) == (producer, offset)) {
                skipped.push(producer);
            }
            if header.attributes.is_control() {
                skipped.retain(|other| *other != producer);
            } else if !skipped.contains(&producer) {
                let records = thalweg_record::records(batch, &Default::default()).expect("a batch");
                let value = records.iter().next().and_then(|record| record.ok()?.value);
                values.push(String::from_utf8_lossy(value.expect("a value")).into_owned());
            }
        }
        let open = match partition.high_watermark - partition.last_stable_offset {
            0 => String::new(),
            count => format!(" before {count} open"),
        };
        self.say(format!("reads [{}]{open}", values.join(" ")));
    }

    pub(super) fn note(&mut self, error_codes: impl IntoIterator<Item = i16>) {
        self.say(codes(error_codes));
    }

    pub(super) fn say(&mut self, words: String) {
        self.words.push(words);
    }

    pub(super) fn into_words(self) -> String {
        self.words.join("; ")
    }

    fn fetch(&mut self) -> FetchResponse {
        self.connection.call(FETCH, fetch_committed(&self.topic))
    }

    fn add_codes(&mut self, who: &Identity, partitions: &[i32]) -> Vec<i16> {
        let answer: AddPartitionsToTxnResponse =
            self.connection.call(3, who.add_partitions(&self.topic, partitions));
        let topics = answer.results_by_topic_v3_and_below.iter();
        topics
            .flat_map(|topic| &topic.results_by_partition)
            .map(|one| one.partition_error_code)
            .collect()
    }

    fn produce_code(&mut self, request: ProduceRequest) -> i16 {
        let answer: ProduceResponse = self.connection.call(self.versions.produce, request);
        answer.responses[0].partition_responses[0].error_code
    }
}
