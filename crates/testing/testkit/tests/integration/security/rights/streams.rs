//! S4: open streams and fetch sessions lose a right with their next message, whether a rule, a role or the password goes.

use thalweg_kafka::messages::fetch::{FetchPartition, FetchTopic};
use thalweg_kafka::messages::{FetchRequest, FetchResponse};
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::consumer::v1::subscribe_response::Message as Told;
use thalweg_proto::consumer::v1::{self as consumer, fetch_stream_request, subscribe_request};
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::producer::v1::{self as producer, produce_request, produce_stream_response};
use thalweg_proto::security::v1::AlterRoleRequest;
use thalweg_proto::security::v1::security_client::SecurityClient;
use thalweg_rpc::Error;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD};
use thalweg_testkit::wire::Connection;
use thalweg_types::ErrorCode::{self, SaslAuthenticationFailed, TopicAuthorizationFailed};
use thalweg_types::access::Operation::{Read, Write};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::{PASSWORD, PATIENCE, Stage, expressions, produce, signed};

/// Both directions of a gRPC stream.
struct Stream<Q, A> {
    requests: mpsc::Sender<Q>,
    responses: Streaming<A>,
}

/// One of each kind, all of `alice`.
struct Open {
    produce: Stream<producer::ProduceRequest, producer::ProduceStreamResponse>,
    fetch: Stream<consumer::FetchStreamRequest, consumer::FetchStreamResponse>,
    subscribe: Stream<consumer::SubscribeRequest, consumer::SubscribeResponse>,
    read: Streaming<consumer::ReadResponse>,
    session: Session,
}

struct Session {
    connection: Connection,
    id: i32,
    epoch: i32,
}

pub(super) fn two_records(topic: &str) -> producer::ProduceRequest {
    let records = vec![producer::Record { value: Some("value".into()), ..Default::default() }; 2];
    let payload = Some(produce_request::Payload::Records(producer::Records { records }));
    producer::ProduceRequest { topic: topic.to_owned(), payload, ..Default::default() }
}

#[tokio::test]
async fn what_is_open_follows_every_change_of_rights() {
    let Some(mut stage) = Stage::bare("security-rights-streams").await else { return };
    stage.furnish().await;
    expressions::follow_the_rights_of_their_members(&mut stage).await;
    // Not even an admin writes to an internal topic.
    let written = produce(&mut stage.rules.admin, "__consumer_offsets").await;
    assert_eq!(written, ErrorCode::InvalidTopicException);

    let groups = Read.on_group("*");
    let rights = [groups, Read.on_topic("topic"), Write.on_topic("topic")];

    stage.rules.set(&rights, &[]).await;
    let mut open = Open::new(&stage, "rule").await;
    stage.rules.set(&rights, &rights[1..]).await;
    // Setting rules removes the old ones first, so the group may be refused before the topic.
    let [produced, fetched, subscribed] = open.next(&stage).await;
    assert_eq!([produced, fetched], [TopicAuthorizationFailed; 2]);
    assert!(subscribed.name().ends_with("AUTHORIZATION_FAILED"), "{subscribed}");
    assert_eq!(open.session.next().await, Some((TopicAuthorizationFailed, false)));
    // The session still holds the partition.
    stage.rules.set(&rights, &[]).await;
    assert_eq!(open.session.next().await, Some((ErrorCode::None, true)));

    stage.rules.set(&[groups], &[]).await;
    set_role(&stage, true).await;
    let mut open = Open::new(&stage, "role").await;
    set_role(&stage, false).await;
    assert_eq!(open.next(&stage).await, [TopicAuthorizationFailed; 3]);
    assert_eq!(open.session.next().await, Some((TopicAuthorizationFailed, false)));

    stage.rules.set(&rights, &[]).await;
    let mut open = Open::new(&stage, "password").await;
    stage.secure.set_password("alice", "another-password").await;
    assert_eq!(open.next(&stage).await, [SaslAuthenticationFailed; 3]);
    assert_eq!(open.session.next().await, None);
}

async fn set_role(stage: &Stage, is_member: bool) {
    let alice = vec!["User:alice".to_owned()];
    let (add, remove) = if is_member { (alice, Vec::new()) } else { (Vec::new(), alice) };
    let request = AlterRoleRequest { name: "admin".to_owned(), add, remove };
    let mut client = SecurityClient::new(stage.channel.clone());
    client.alter_role(signed(ADMIN, ADMIN_PASSWORD, request)).await.unwrap();
}

impl<Q, A> Stream<Q, A> {
    async fn open(
        first: Q,
        call: impl AsyncFnOnce(
            tonic::Request<ReceiverStream<Q>>,
        ) -> tonic::Result<tonic::Response<Streaming<A>>>,
    ) -> Self {
        let (requests, sent) = mpsc::channel(4);
        assert!(requests.send(first).await.is_ok());
        let responses = call(signed("alice", PASSWORD, ReceiverStream::new(sent))).await;
        Self { requests, responses: responses.unwrap().into_inner() }
    }

    async fn next(&mut self) -> Result<A, ErrorCode> {
        match timeout(PATIENCE, self.responses.message()).await.expect("a message comes") {
            Ok(message) => Ok(message.expect("the stream goes on")),
            Err(status) => Err(Error::from(status).code),
        }
    }
}

impl Open {
    /// Each has had records, or an acknowledgement. The readers have used up their credit, with more records in hand.
    async fn new(stage: &Stage, group: &str) -> Self {
        let mut producers = ProducerClient::new(stage.channel.clone());
        let mut consumers = ConsumerClient::new(stage.channel.clone());
        let mut produce =
            Stream::open(two_records("topic"), async |it| producers.produce_stream(it).await).await;
        let produced = produce.next().await.unwrap().result;
        assert!(matches!(produced, Some(produce_stream_response::Result::Produced(_))));

        let partitions =
            vec![consumer::FetchPartition { topic: "topic".into(), ..Default::default() }];
        let start = consumer::FetchStreamStart {
            partitions,
            max_bytes: 1,
            credit_bytes: 1,
            ..Default::default()
        };
        let message = Some(fetch_stream_request::Message::Start(start));
        let first = consumer::FetchStreamRequest { message };
        let mut fetch = Stream::open(first, async |it| consumers.fetch_stream(it).await).await;
        assert!(!fetch.next().await.unwrap().partitions[0].records.is_empty());

        let start = consumer::SubscribeStart {
            group_id: group.to_owned(),
            topics: vec!["topic".to_owned()],
            offset_reset: consumer::OffsetReset::Earliest.into(),
            max_bytes: 1,
            credit_bytes: 1,
            ..Default::default()
        };
        let message = Some(subscribe_request::Message::Start(start));
        let first = consumer::SubscribeRequest { message };
        let mut subscribe = Stream::open(first, async |it| consumers.subscribe(it).await).await;
        while !matches!(subscribe.next().await.unwrap().message, Some(Told::Records(_))) {}

        let start = consumer::OffsetSpec::Latest.into();
        let request = consumer::ReadRequest {
            topic: "topic".into(),
            start,
            follow: true,
            ..Default::default()
        };
        let mut read =
            consumers.read(signed("alice", PASSWORD, request)).await.unwrap().into_inner();
        assert!(read.message().await.unwrap().is_some());

        let connection = stage.secure.log_in("alice", PASSWORD).await;
        let mut session = Session { connection, id: 0, epoch: 0 };
        assert_eq!(session.next().await, Some((ErrorCode::None, true)));
        assert_ne!(session.id, 0);
        Self { produce, fetch, subscribe, read, session }
    }

    /// The errors of the next message of the three streams, when there is a new record and credit for it.
    async fn next(&mut self, stage: &Stage) -> [ErrorCode; 3] {
        stage.append("topic").await;
        // A stream that has ended takes no more.
        let _ = self.produce.requests.send(two_records("topic")).await;
        let message = Some(fetch_stream_request::Message::CreditBytes(1 << 20));
        let _ = self.fetch.requests.send(consumer::FetchStreamRequest { message }).await;
        let message = Some(subscribe_request::Message::CreditBytes(1 << 20));
        let _ = self.subscribe.requests.send(consumer::SubscribeRequest { message }).await;

        let produced = match self.produce.next().await.unwrap().result {
            Some(produce_stream_response::Result::Error(error)) => Error::from_detail(error).code,
            other => panic!("{other:?}"),
        };
        let fetched = self.fetch.next().await.map(|mut message| {
            let partition = message.partitions.remove(0);
            assert_eq!(partition.records, []);
            Error::from_detail(partition.error.unwrap()).code
        });
        let fetched = fetched.unwrap_or_else(|code| code);
        let read = timeout(PATIENCE, self.read.message()).await.expect("the stream ends");
        assert_eq!(Error::from(read.unwrap_err()).code, fetched, "Read ends as FetchStream fails");
        [produced, fetched, self.subscribe.next().await.unwrap_err()]
    }
}

impl Session {
    /// The partition's error, and whether it has records; `None` if the connection is closed. Only the first request names it.
    async fn next(&mut self) -> Option<(ErrorCode, bool)> {
        let partitions = vec![FetchPartition { partition_max_bytes: 1_000, ..Default::default() }];
        let topic = FetchTopic { topic: "topic".into(), partitions, ..Default::default() };
        let request = FetchRequest {
            session_id: self.id,
            session_epoch: self.epoch,
            topics: if self.epoch == 0 { vec![topic] } else { Vec::new() },
            ..Default::default()
        };
        let response: FetchResponse = self.connection.call(12, request).await.ok()?;
        (self.id, self.epoch) = (response.session_id, self.epoch + 1);
        let partition = &response.responses[0].partitions[0];
        Some((ErrorCode::from_code(partition.error_code)?, !partition.records.is_empty()))
    }
}
