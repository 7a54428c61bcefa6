//! A user who may see some things and not others: mixed requests, lists, and the fields of authorized operations.

use std::time::Duration;

use thalweg_kafka::messages::*;
use thalweg_kafka::{KafkaString, Message};
use thalweg_testkit::wire::commit_request;
use thalweg_types::access::Operation::*;
use thalweg_types::{ErrorCode, Uuid};

use super::Scene;
use super::calls::{self, GROUP, ID, TOPIC};

const SECRET: &str = "secret";
const BOTH: &[&str] = &[SECRET, TOPIC];

impl Scene {
    /// Makes topics, groups with offsets and a transaction, some called `secret`. Returns the id of `topic`.
    pub(super) async fn furnish(&mut self) -> Uuid {
        let topics = calls::create(&[TOPIC, SECRET, "doomed"], false);
        let created: CreateTopicsResponse = self.rules.admin.call(7, topics).await.unwrap();
        for key_type in [0, 1] {
            let find = with!(FindCoordinatorRequest { key: GROUP.into(), key_type });
            self.until(3, find, |found: &FindCoordinatorResponse| found.error_code).await;
        }
        for topic in BOTH {
            let produce = calls::produce(&[topic], Uuid::ZERO, None);
            let code = |it: &ProduceResponse| it.responses[0].partition_responses[0].error_code;
            self.until(12, produce, code).await;
            for group in [GROUP, SECRET] {
                let code = |it: &OffsetCommitResponse| it.topics[0].partitions[0].error_code;
                self.until(9, commit_request(group, topic, 1..2), code).await;
            }
        }
        let code = |it: &InitProducerIdResponse| it.error_code;
        self.until(4, calls::init(Some(SECRET)), code).await;
        let producer_id = self.until(4, calls::init(Some(ID)), code).await.producer_id;
        let code = |it: &AddPartitionsToTxnResponse| {
            it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        };
        self.until(3, calls::add_partitions(BOTH, producer_id), code).await;
        created.topics.iter().find(|topic| topic.name == TOPIC).unwrap().topic_id
    }

    /// As the admin, and again while leaders and coordinators are not ready.
    async fn until<Q: Message + Clone, A: Message>(
        &mut self,
        version: i16,
        request: Q,
        code: impl Fn(&A) -> i16,
    ) -> A {
        for _ in 0..3_000 {
            let response = self.rules.admin.call(version, request.clone()).await.unwrap();
            match ErrorCode::from_code(code(&response)).unwrap() {
                ErrorCode::None => return response,
                code => assert!(code.is_retriable(), "{}: {code}", Q::NAME),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        panic!("{} never succeeded", Q::NAME)
    }

    pub(super) async fn partly(&mut self, topic_id: Uuid) {
        self.talk.scene("with rights to some");
        let on_topic = [Read, Write].map(|operation| operation.on_topic(TOPIC));
        let others = [Read.on_group(GROUP), Write.on_transactional_id(ID)];
        self.rules.set(&[on_topic, others].concat(), &[]).await;
        self.mixed_requests(topic_id).await;
        self.lists().await;
        self.operations().await;
        self.talk.scene("with Describe and Create on the cluster");
        self.rules.set(&[Describe.on_cluster(), Create.on_cluster()], &[]).await;
        self.lists().await;
        self.operations().await;
        let created: CreateTopicsResponse = self.call(7, calls::create(&["any"], true)).await;
        self.list("created", created.topics.iter().map(|it| (it.error_code, it.num_partitions)));
    }

    async fn mixed_requests(&mut self, id: Uuid) {
        let produced: ProduceResponse = self.call(12, calls::produce(BOTH, id, None)).await;
        let topics = produced.responses.iter();
        self.list("produced", topics.map(|it| (&it.name, it.partition_responses[0].base_offset)));

        let fetched: FetchResponse = self.call(12, calls::fetch(BOTH, id)).await;
        let first = fetched.responses.iter().map(|it| (&it.topic, &it.partitions[0]));
        self.list("fetched", first.map(|(name, it)| (name, it.error_code, it.records.is_empty())));

        let mut commit = commit_request(GROUP, SECRET, 2..3);
        commit.topics.extend(commit_request(GROUP, TOPIC, 2..3).topics);
        let committed: OffsetCommitResponse = self.call(9, commit).await;
        self.list("committed", committed.topics.iter().map(|it| (&it.name, &it.partitions[0])));

        for (what, topics) in [("named offsets", Some(BOTH)), ("all offsets", None)] {
            let request = calls::fetch_offsets(&[SECRET, GROUP], topics, id);
            let offsets: OffsetFetchResponse = self.call(9, request).await;
            self.list(what, offsets.groups.iter().map(|it| (&it.group_id, it.error_code)));
            let topics = offsets.groups.iter().flat_map(|group| &group.topics);
            self.list(what, topics.map(|it| (&it.name, &it.partitions[0])));
        }

        let added: AddPartitionsToTxnResponse =
            self.call(3, calls::add_partitions(BOTH, 999)).await;
        self.list("added", added.results_by_topic_v3_and_below.iter());

        let request = DescribeTransactionsRequest { transactional_ids: names(&[SECRET, ID]) };
        let described: DescribeTransactionsResponse = self.call(0, request).await;
        let states = described.transaction_states.iter();
        self.list(
            "transactions",
            states.map(|it| (&it.transactional_id, it.error_code, &it.topics)),
        );

        let started: InitProducerIdResponse = self.call(4, calls::init(None)).await;
        self.list("an idempotent producer", [started.error_code].iter());
    }

    async fn lists(&mut self) {
        let all: MetadataResponse = self.call(12, with!(MetadataRequest { topics: None })).await;
        self.list("all topics", all.topics.iter().map(|topic| &topic.name));

        let request = with!(DescribeTopicPartitionsRequest { response_partition_limit: 1 });
        let page: DescribeTopicPartitionsResponse = self.call(0, request).await;
        let topics = page.topics.iter();
        self.list("a page", topics.map(|it| (&it.name, it.topic_authorized_operations)));
        self.list("its cursor", page.next_cursor.iter());

        let groups: ListGroupsResponse = self.call(4, ListGroupsRequest::default()).await;
        self.list("all groups", groups.groups.iter().map(|group| &group.group_id));

        let ids: ListTransactionsResponse = self.call(0, ListTransactionsRequest::default()).await;
        self.list("all transactions", ids.transaction_states.iter().map(|it| &it.transactional_id));
    }

    async fn operations(&mut self) {
        let request = MetadataRequest {
            include_cluster_authorized_operations: true,
            include_topic_authorized_operations: true,
            ..calls::metadata(Some(TOPIC), Uuid::ZERO, false)
        };
        let metadata: MetadataResponse = self.call(10, request).await;
        let request = with!(DescribeClusterRequest { include_cluster_authorized_operations: true });
        let cluster: DescribeClusterResponse = self.call(1, request).await;
        let request =
            DescribeGroupsRequest { groups: names(&[GROUP]), include_authorized_operations: true };
        let groups: DescribeGroupsResponse = self.call(5, request).await;
        let fields = [
            ("topic", metadata.topics[0].topic_authorized_operations),
            ("cluster, with topics", metadata.cluster_authorized_operations),
            ("cluster", cluster.cluster_authorized_operations),
            ("group", groups.groups[0].authorized_operations),
        ];
        self.list("operations", fields.iter());
    }

    async fn call<Q: Message, A: Message>(&mut self, version: i16, request: Q) -> A {
        self.alice.call(version, request).await.unwrap()
    }

    /// Sorted: the protocol promises no order.
    fn list(&mut self, what: &str, items: impl Iterator<Item = impl std::fmt::Debug>) {
        let mut items: Vec<_> = items.map(|item| format!("{item:?}")).collect();
        items.sort();
        self.talk.write(format!("{what}: [{}]", items.join(", ")));
    }
}

fn names(names: &[&str]) -> Vec<KafkaString> {
    names.iter().map(|name| (*name).into()).collect()
}
