//! Transactions of both protocols: beginning, ending, fencing, offsets, and what the tools ask.
//!
//! Producer ids and times are each server's own, so these lines leave them out.

use std::time::Duration;

use thalweg_kafka::Message;
use thalweg_kafka::messages::describe_producers::TopicRequest;
use thalweg_kafka::messages::{
    AddOffsetsToTxnResponse, AddPartitionsToTxnResponse, CreateTopicsRequest, CreateTopicsResponse,
    DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsResponse,
    EndTxnResponse, FetchResponse, FindCoordinatorResponse, InitProducerIdResponse,
    ListOffsetsRequest, ListOffsetsResponse, ListTransactionsRequest, ListTransactionsResponse,
    OffsetFetchResponse, ProduceResponse, TxnOffsetCommitResponse,
};

use crate::hostile::words::{end_offset_request, new_topic};
use crate::likeness::talk::Talk;
use crate::transactions::requests::{
    Identity, V1, V2, Versions, fetch_committed, fetch_offset, is_early,
};

const TIMEOUT_MS: i32 = 600_000;

/// A producer in a scene. Its transactional id, its topic and its group have one name.
struct Scene<'a> {
    talk: &'a mut Talk,
    name: &'static str,
    me: Identity,
    versions: Versions,
}

pub(crate) async fn talk(talk: &mut Talk) {
    starting(&mut Scene::new(talk, "starting producers", "starting", V2).await).await;
    for (scene, name, versions) in [
        ("transactions of protocol 1", "ending-1", V1),
        ("transactions of protocol 2", "ending-2", V2),
    ] {
        ending(&mut Scene::new(talk, scene, name, versions).await).await;
    }
    for (scene, name, versions) in
        [("offsets of protocol 1", "offsets-1", V1), ("offsets of protocol 2", "offsets-2", V2)]
    {
        offsets(&mut Scene::new(talk, scene, name, versions).await).await;
    }
    fencing(&mut Scene::new(talk, "fenced producers", "fencing", V1).await).await;
    inspecting(&mut Scene::new(talk, "inspecting transactions", "inspecting", V2).await).await;
}

async fn starting(s: &mut Scene<'_>) {
    let new = Identity::new(s.name);
    for version in 0..=5 {
        s.me = s.init("a new life", version, &new, TIMEOUT_MS).await;
    }
    let before = s.me.clone();
    s.me = s.init("with the current epoch", 5, &before, TIMEOUT_MS).await;
    s.init("the same again", 5, &before, TIMEOUT_MS).await;
    for version in [3, 4] {
        s.init("an old epoch", version, &before.with_epoch(1), TIMEOUT_MS).await;
    }
    s.init("another producer id", 5, &before.with_id(before.id + 1), TIMEOUT_MS).await;
    s.init("an epoch alone", 5, &before.with_id(-1), TIMEOUT_MS).await;
    s.init("an empty id", 5, &Identity::new(""), TIMEOUT_MS).await;
    for timeout_ms in [0, 900_001, 900_000] {
        s.init(&format!("timeout {timeout_ms}"), 5, &new, timeout_ms).await;
    }
}

async fn ending(s: &mut Scene<'_>) {
    s.end("a commit of nothing", &s.me.clone(), true).await;
    s.finish("an abort of nothing", false).await;
    let mut sequence = 0;
    for commit in [true, false] {
        let me = s.me.clone();
        if s.versions == V1 {
            s.produce("before it is added", &me, sequence).await;
            s.add("with an unknown partition", 3, &me, &[0, 9]).await;
            s.add("its partition", 3, &me, &[0]).await;
        }
        s.produce("the first batch", &me, sequence).await;
        s.produce("the same again", &me, sequence).await;
        s.produce("after a gap", &me, sequence + 5).await;
        s.read("while it is open").await;
        s.end("another producer id", &me.with_id(me.id + 1), commit).await;
        s.end("an unknown id", &me.with_name("nobody"), commit).await;
        s.end("an epoch to come", &me.with_epoch(me.epoch + 1), commit).await;
        s.finish(if commit { "a commit" } else { "an abort" }, commit).await;
        s.end("the same again", &me, commit).await;
        s.end("the opposite", &me, !commit).await;
        s.produce("a late batch", &me, sequence + 1).await;
        s.read("after the end").await;
        sequence += i32::from(s.versions == V1);
    }
}

async fn offsets(s: &mut Scene<'_>) {
    for (offset, commit) in [(7, true), (8, false)] {
        let me = s.me.clone();
        if s.versions == V1 {
            s.commit_offset("before the group is added", s.versions.offsets, &me, offset).await;
            for version in 0..=4 {
                let _: AddOffsetsToTxnResponse =
                    s.talk.call("its group", version, me.add_group(s.name)).await;
            }
            for version in 0..4 {
                s.commit_offset("an offset", version, &me, offset).await;
            }
        }
        s.commit_offset("an offset", s.versions.offsets, &me, offset).await;
        s.commit_offset("another producer id", s.versions.offsets, &me.with_id(me.id + 1), 9).await;
        s.fetch_offset("pending", false).await;
        s.fetch_offset("pending, and stable ones are required", true).await;
        s.finish(if commit { "a commit" } else { "an abort" }, commit).await;
        s.fetch_offset("after the end", true).await;
    }
}

async fn fencing(s: &mut Scene<'_>) {
    let zombie = s.me.clone();
    s.add("its partition", 0, &zombie, &[0]).await;
    s.produce("the first batch", &zombie, 0).await;
    // Apache Kafka raises the epoch once for the abort and once for the new life, so the epoch is left out.
    let answer: InitProducerIdResponse = s
        .when_ready(5, Identity::new(s.name).init(TIMEOUT_MS), |a: &InitProducerIdResponse| {
            a.error_code
        })
        .await;
    s.line("InitProducerId", 5, "during a transaction", answer.error_code, "");
    s.read("after the new life began").await;
    s.produce("fenced", &zombie, 1).await;
    for version in [1, 2] {
        s.add("fenced", version, &zombie, &[0]).await;
        let _: AddOffsetsToTxnResponse =
            s.talk.call("fenced", version, zombie.add_group(s.name)).await;
        s.versions.end = version;
        s.end("fenced", &zombie, true).await;
    }
    for version in [2, 4] {
        s.commit_offset("fenced", version, &zombie, 7).await;
    }
}

async fn inspecting(s: &mut Scene<'_>) {
    let me = s.me.clone();
    s.describe("before a transaction", &me).await;
    s.describe("an unknown id", &me.with_name("nobody")).await;
    s.describe("an empty id", &me.with_name("")).await;
    s.produce("the first batch", &me, 0).await;
    s.describe("open", &me).await;
    s.describe_producers("open").await;
    let all = ListTransactionsRequest::default;
    let states = |states: &[&str]| states.iter().map(|state| (*state).into()).collect();
    let pattern = |pattern: &str| ListTransactionsRequest {
        transactional_id_pattern: Some(pattern.into()),
        ..all()
    };
    for (what, version, request) in [
        ("all", 0, all()),
        (
            "by state",
            0,
            ListTransactionsRequest { state_filters: states(&["Ongoing", "Odd"]), ..all() },
        ),
        (
            "by an unknown state alone",
            0,
            ListTransactionsRequest { state_filters: states(&["Odd"]), ..all() },
        ),
        (
            "by producer id",
            0,
            ListTransactionsRequest { producer_id_filters: vec![me.id], ..all() },
        ),
        (
            "open for an hour",
            1,
            ListTransactionsRequest {
                state_filters: states(&["Ongoing"]),
                duration_filter: 3_600_000,
                ..all()
            },
        ),
        ("by pattern", 2, pattern("ending-.")),
        ("by a part of an id", 2, pattern("ending")),
        ("by a broken pattern", 2, pattern("(")),
    ] {
        let answer: ListTransactionsResponse = s.talk.ask(version, request).await;
        let listed = answer.transaction_states.iter();
        let mut listed: Vec<_> =
            listed.map(|one| (&one.transactional_id, &one.transaction_state)).collect();
        listed.sort();
        let rest = format!(", {listed:?}, unknown states {:?}", answer.unknown_state_filters);
        s.line("ListTransactions", version, what, answer.error_code, &rest);
    }
    s.finish("a commit", true).await;
    s.describe("committed", &me).await;
    s.describe_producers("committed").await;
}

impl<'a> Scene<'a> {
    async fn new(
        talk: &'a mut Talk,
        scene: &'static str,
        name: &'static str,
        versions: Versions,
    ) -> Self {
        talk.scene(scene);
        let topics = vec![new_topic(name)];
        let request = CreateTopicsRequest { topics, timeout_ms: 30_000, ..Default::default() };
        let _: CreateTopicsResponse = talk.ask(7, request).await;
        let mut scene = Self { talk, name, me: Identity::new(name), versions };
        while scene.end_offset(0).await.is_none() {
            pause().await;
        }
        let found = |answer: &FindCoordinatorResponse| answer.coordinators[0].error_code;
        scene.when_ready(4, scene.me.find(), found).await;
        scene.me = scene.init("the first life", 5, &Identity::new(name), TIMEOUT_MS).await;
        scene
    }

    /// Repeats a request while the server only says that it is too early.
    async fn when_ready<Q: Message + Clone, A: Message>(
        &mut self,
        version: i16,
        request: Q,
        code: impl Fn(&A) -> i16,
    ) -> A {
        for _ in 0..3000 {
            let answer = self.talk.ask(version, request.clone()).await;
            if !is_early(code(&answer)) {
                return answer;
            }
            pause().await;
        }
        panic!("{}: {} stays too early", self.name, Q::NAME);
    }

    fn line(&mut self, call: &str, version: i16, what: &str, code: i16, rest: &str) {
        self.talk.write(format!("{call} v{version}, {what}: error_code: {code}{rest}"));
    }

    /// A producer id in words.
    fn whose(&self, id: i64) -> &'static str {
        match id {
            -1 => "no producer id",
            _ if id == self.me.id => "its producer id",
            _ => "a new producer id",
        }
    }

    async fn init(
        &mut self,
        what: &str,
        version: i16,
        who: &Identity,
        timeout_ms: i32,
    ) -> Identity {
        let code = |answer: &InitProducerIdResponse| answer.error_code;
        let answer = self.when_ready(version, who.init(timeout_ms), code).await;
        let rest = format!(", {}, epoch {}", self.whose(answer.producer_id), answer.producer_epoch);
        self.line("InitProducerId", version, what, answer.error_code, &rest);
        who.with_id(answer.producer_id).with_epoch(answer.producer_epoch)
    }

    async fn add(&mut self, what: &str, version: i16, who: &Identity, partitions: &[i32]) {
        let mut answer: AddPartitionsToTxnResponse =
            self.talk.ask(version, who.add_partitions(self.name, partitions)).await;
        let results = &mut answer.results_by_topic_v3_and_below[0].results_by_partition;
        results.sort_by_key(|result| result.partition_index);
        for result in results {
            let what = format!("{what}, partition {}", result.partition_index);
            self.line("AddPartitionsToTxn", version, &what, result.partition_error_code, "");
        }
    }

    async fn produce(&mut self, what: &str, who: &Identity, sequence: i32) {
        let version = self.versions.produce;
        let answer: ProduceResponse =
            self.talk.ask(version, who.produce(self.name, sequence, "value")).await;
        let partition = &answer.responses[0].partition_responses[0];
        let rest = format!(", offset {}", partition.base_offset);
        self.line("Produce", version, what, partition.error_code, &rest);
    }

    async fn commit_offset(&mut self, what: &str, version: i16, who: &Identity, offset: i64) {
        let request = who.commit_offset(self.name, self.name, offset);
        let _: TxnOffsetCommitResponse = self.talk.call(what, version, request).await;
    }

    async fn fetch_offset(&mut self, what: &str, require_stable: bool) {
        let answer: OffsetFetchResponse =
            self.talk.ask(7, fetch_offset(self.name, self.name, require_stable)).await;
        let partition = &answer.topics[0].partitions[0];
        let rest = format!(", offset {}", partition.committed_offset);
        self.line("OffsetFetch", 7, what, partition.error_code, &rest);
    }

    async fn end(&mut self, what: &str, who: &Identity, commit: bool) -> EndTxnResponse {
        let version = self.versions.end;
        let answer: EndTxnResponse = self.talk.ask(version, who.end(commit)).await;
        let rest = format!(", {}, epoch {}", self.whose(answer.producer_id), answer.producer_epoch);
        self.line("EndTxn", version, what, answer.error_code, &rest);
        answer
    }

    /// Ends its transaction, takes the next epoch, and waits for the markers.
    async fn finish(&mut self, what: &str, commit: bool) {
        let answer = self.end(what, &self.me.clone(), commit).await;
        self.me.epoch = self.me.epoch.max(answer.producer_epoch);
        loop {
            let answer: DescribeTransactionsResponse = self.talk.ask(0, self.me.describe()).await;
            if !answer.transaction_states[0].transaction_state.starts_with("Prepare") {
                return;
            }
            pause().await;
        }
    }

    async fn end_offset(&mut self, isolation_level: i8) -> Option<i64> {
        let request = ListOffsetsRequest { isolation_level, ..end_offset_request(self.name) };
        let answer: ListOffsetsResponse = self.talk.ask(7, request).await;
        let partition = &answer.topics[0].partitions[0];
        (partition.error_code == 0).then_some(partition.offset)
    }

    async fn read(&mut self, what: &str) {
        let ends = [self.end_offset(0).await, self.end_offset(1).await];
        self.talk.write(format!("ListOffsets v7, {what}: uncommitted and committed {ends:?}"));
        let answer: FetchResponse = self.talk.ask(12, fetch_committed(self.name)).await;
        let partition = &answer.responses[0].partitions[0];
        let aborted = partition.aborted_transactions.iter().flatten();
        let aborted: Vec<_> =
            aborted.map(|one| (self.whose(one.producer_id), one.first_offset)).collect();
        let bytes = partition.records.concat();
        let batches = thalweg_record::Batches::new(&bytes).map(|batch| {
            let (header, batch) = batch.expect("whole batches");
            let records = thalweg_record::records(batch, &Default::default()).expect("a batch");
            // A marker's key says how the transaction ended.
            let key = records.iter().next().and_then(|record| Some(record.ok()?.key?.to_vec()));
            (header.attributes.0, header.producer_epoch.0, header.base_sequence.0, key)
        });
        let rest = format!(
            ", high watermark {}, last stable {}, aborted {aborted:?}, batches {:?}",
            partition.high_watermark,
            partition.last_stable_offset,
            batches.collect::<Vec<_>>()
        );
        self.line("Fetch", 12, what, partition.error_code, &rest);
    }

    async fn describe(&mut self, what: &str, who: &Identity) {
        let answer: DescribeTransactionsResponse = self.talk.ask(0, who.describe()).await;
        let state = &answer.transaction_states[0];
        let rest = format!(
            ", {:?}, epoch {}, timeout {}, has begun {}, {:?}",
            state.transaction_state,
            state.producer_epoch,
            state.transaction_timeout_ms,
            state.transaction_start_time_ms > 0,
            state.topics
        );
        self.line(
            "DescribeTransactions",
            0,
            what,
            state.error_code,
            if state.error_code == 0 { &rest } else { "" },
        );
    }

    async fn describe_producers(&mut self, what: &str) {
        let topics = vec![TopicRequest { name: self.name.into(), partition_indexes: vec![0, 9] }];
        let answer: DescribeProducersResponse =
            self.talk.ask(0, DescribeProducersRequest { topics }).await;
        for partition in &answer.topics[0].partitions {
            let producers = partition.active_producers.iter().map(|one| {
                let (id, epoch, sequence) =
                    (self.whose(one.producer_id), one.producer_epoch, one.last_sequence);
                format!(
                    ", {id}, epoch {epoch}, sequence {sequence}, open from {}",
                    one.current_txn_start_offset
                )
            });
            let (what, rest) = (
                format!("{what}, partition {}", partition.partition_index),
                producers.collect::<String>(),
            );
            self.line("DescribeProducers", 0, &what, partition.error_code, &rest);
        }
    }
}

async fn pause() {
    tokio::time::sleep(Duration::from_millis(20)).await;
}
