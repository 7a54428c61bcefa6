//! The gate before a backend that notes what reaches it. `testkit` tries each row against a real server.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt as _;
use thalweg_env::SimClock;
use thalweg_kafka::messages::fetch::{FetchableTopicResponse, PartitionData};
use thalweg_kafka::messages::offset_for_leader_epoch::OffsetForLeaderTopic;
use thalweg_kafka::messages::produce::{PartitionProduceData, TopicProduceData};
use thalweg_kafka::messages::{
    AlterUserScramCredentialsRequest, FetchRequest, FetchResponse, LoadWindowRequest,
    MetadataRequest, OffsetForLeaderEpochRequest, ProduceRequest, alter_user_scram_credentials,
};
use thalweg_kafka::{Reader, Response, Writer};
use thalweg_kafka_codec::fuzzing::{SampleMessage, samples};
use thalweg_metadata_core::access::{Rule, SecurityFact};
use thalweg_metadata_core::{Position, Record};
use thalweg_metadata_feed::{Feed, Publisher};
use thalweg_types::access::Operation::{Read, Write};
use thalweg_types::access::Right;
use thalweg_types::{Identity, Timestamp, Uuid};

use super::*;
use crate::refused::refuse;
use crate::sample;

/// Answers like a broker that leads nothing, but has records of the topic `a` for every fetch.
struct Noting {
    apis: ApiTable,
    seen: Mutex<Vec<Request>>,
}

impl Backend for Noting {
    fn apis(&self) -> &ApiTable {
        &self.apis
    }

    async fn handle(self: &Arc<Self>, context: RequestContext, request: Request) -> Reply {
        let reply = match &request {
            Request::Produce(request) if request.acks == 0 => Reply::None,
            Request::Fetch(_) => {
                let records = vec![Bytes::from_static(b"records")];
                let partitions = vec![PartitionData { records, ..Default::default() }];
                let a = FetchableTopicResponse { topic: "a".into(), partitions, topic_id: ID_OF_A };
                FetchResponse { responses: vec![a], ..Default::default() }.into()
            }
            request => refuse(request, ErrorCode::NotLeaderOrFollower, context.api_version),
        };
        self.seen.lock().unwrap().push(request);
        reply
    }
}

const ID_OF_A: Uuid = Uuid::from_bytes([1; 16]);

struct Rig {
    gate: Arc<Gate<Noting>>,
    publisher: Publisher,
    caller: Caller,
}

impl Rig {
    fn new(mode: Mode) -> Self {
        let (feed, publisher) = Feed::manual(sample::image(&[("a", 1), ("b", 1)]));
        let authorizer = Authorizer::new(feed, Arc::new(SimClock::default()));
        let backend = Noting { apis: ApiTable::of(ApiKey::ALL), seen: Mutex::default() };
        let gate = Arc::new(Gate::new(backend, authorizer, |caller| &*caller.listener == "tls"));
        let caller =
            Caller { identity: Identity::user("alice"), ..Caller::anonymous("plain", None) };
        let rig = Self { gate, publisher, caller };
        rig.apply(SecurityFact::ModeSet(mode));
        rig
    }

    fn apply(&self, fact: SecurityFact) {
        self.publisher.apply(Position::START, vec![Record::Security(fact)]);
    }

    fn allow(&self, right: Right<'_>) {
        self.apply(SecurityFact::RuleAdded(Rule::allowing("User:alice", right)));
    }

    /// Polls once: the gate itself must never wait, or produce requests could overtake each other.
    fn send(&self, version: i16, request: impl Into<Request>) -> Reply {
        let (request, address) = (request.into(), ([127, 0, 0, 1], 1).into());
        let context = RequestContext {
            api_key: request.api_key(),
            api_version: version,
            correlation_id: 1,
            client_id: None,
            client_software: None,
            caller: Arc::new(self.caller.clone()),
            peer: address,
            listener: address,
            connection: 1,
            received_at: Instant::now(),
            hurry: Default::default(),
            closing: Default::default(),
            permit: Default::default(),
        };
        self.gate.handle(context, request).now_or_never().expect("answered in the first poll")
    }

    fn seen(&self) -> Vec<Request> {
        std::mem::take(&mut self.gate.backend.seen.lock().unwrap())
    }
}

fn produce(acks: i16, topics: &[(&str, Uuid)]) -> ProduceRequest {
    let topic = |(name, topic_id): &(&str, Uuid)| {
        let data = PartitionProduceData { index: 0, records: Some(BytesMut::from("batch")) };
        TopicProduceData { name: (*name).into(), topic_id: *topic_id, partition_data: vec![data] }
    };
    ProduceRequest { acks, topic_data: topics.iter().map(topic).collect(), ..Default::default() }
}

fn produce_codes(reply: Reply) -> Vec<ErrorCode> {
    let Reply::Response(Response::Produce(response)) = reply else { panic!("{reply:?}") };
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    partitions.map(|one| ErrorCode::from_code(one.error_code).unwrap()).collect()
}

#[test]
fn every_served_call_has_a_row_and_its_refusal_can_be_sent() {
    let rig = Rig::new(Mode::On);
    let rights = rig.gate.authorizer.admit(&rig.caller).unwrap();
    let (apis, mut tried) = (rig.gate.apis(), BTreeSet::new());
    for SampleMessage { key, version, is_request, body } in samples() {
        if !is_request || !apis.get(key).is_some_and(|served| served.contains(version)) {
            continue;
        }
        tried.insert(key);
        let mut reader = Reader::new(BytesMut::from(&body[..]));
        let mut request = Request::decode(key, version, &mut reader).unwrap();
        let check = Check::new(rights, version);
        let reply = match table::rule(&check, &mut request) {
            Ok(Ruling::NoRow) => panic!("{key:?} has no row"),
            Ok(Ruling::Pass | Ruling::PassWithPermit) => continue,
            Ok(Ruling::PassRest(refused)) => Reply::Response(*refused),
            Ok(Ruling::Answer(reply)) => *reply,
            Err(refusal) => whole::refuse(&check, &request, &refusal),
        };
        match reply {
            Reply::Response(response) => {
                assert_eq!(response.api_key(), key);
                let encoded = response.encode(version, &mut Writer::frame());
                assert!(encoded.is_ok(), "{key:?} {version}: {encoded:?}");
            }
            _ => assert!(matches!(request, Request::Produce(_)), "{key:?} has no refusal"),
        }
    }
    assert_eq!(tried, apis.ranges().iter().map(|range| range.key).collect());
}

#[test]
fn a_call_without_a_row_reaches_no_backend() {
    let rig = Rig::new(Mode::On);
    assert!(matches!(rig.send(0, LoadWindowRequest::default()), Reply::Close));
    assert!(rig.seen().is_empty());
}

#[test]
fn allowed_batches_pass_uncopied_and_the_others_are_refused_beside_them() {
    let rig = Rig::new(Mode::On);
    rig.allow(Write.on_topic("b"));
    let request = produce(1, &[("a", Uuid::ZERO), ("b", Uuid::ZERO)]);
    let place =
        |topic: &TopicProduceData| topic.partition_data[0].records.as_ref().unwrap().as_ptr();
    let sent_from = place(&request.topic_data[1]);
    let codes = produce_codes(rig.send(12, request));
    assert_eq!(codes, [ErrorCode::NotLeaderOrFollower, ErrorCode::TopicAuthorizationFailed]);
    let [Request::Produce(seen)] = &rig.seen()[..] else { panic!("one request") };
    assert_eq!(seen.topic_data.iter().map(place).collect::<Vec<_>>(), [sent_from]);
}

#[test]
fn a_topic_id_that_the_gate_does_not_know_reaches_no_backend() {
    let rig = Rig::new(Mode::On);
    rig.allow(Write.on_topic("*"));
    let reply = rig.send(13, produce(1, &[("", Uuid::from_bytes([9; 16]))]));
    assert_eq!(produce_codes(reply), [ErrorCode::UnknownTopicId]);
    assert!(rig.seen().is_empty());
}

#[test]
fn a_producer_without_acks_is_disconnected_after_any_refusal() {
    let rig = Rig::new(Mode::On);
    rig.allow(Write.on_topic("b"));
    let (a, b) = (("a", Uuid::ZERO), ("b", Uuid::ZERO));
    assert!(matches!(rig.send(12, produce(0, &[b])), Reply::None));
    assert!(matches!(rig.send(12, produce(0, &[a, b])), Reply::Close));
    assert!(matches!(rig.send(12, produce(0, &[a])), Reply::Close));
    assert_eq!(rig.seen().len(), 2);
}

#[test]
fn a_response_carries_a_limited_number_of_messages() {
    let mut request = produce(1, &[("a", Uuid::ZERO)]);
    request.topic_data[0].partition_data = vec![PartitionProduceData::default(); 5_000];
    let reply = Rig::new(Mode::On).send(12, request);
    let Reply::Response(Response::Produce(response)) = reply else { panic!("{reply:?}") };
    let partitions = &response.responses[0].partition_responses;
    assert_eq!(partitions.iter().filter(|one| one.error_message.is_some()).count(), 1_000);
}

#[test]
fn records_are_withheld_if_the_right_is_gone_when_the_fetch_ends() {
    let rig = Rig::new(Mode::On);
    let fetch = |version| match rig.send(version, FetchRequest::default()) {
        Reply::Response(Response::Fetch(response)) => {
            let partition = &response.responses[0].partitions[0];
            (partition.error_code, partition.records.len())
        }
        other => panic!("{other:?}"),
    };
    assert_eq!([fetch(12), fetch(13)], [(29, 0); 2]);
    rig.allow(Read.on_topic("a"));
    assert_eq!([fetch(12), fetch(13)], [(0, 1); 2]);
}

#[test]
fn nothing_is_taken_out_unless_authorisation_is_on() {
    for mode in [Mode::Off, Mode::Rehearse] {
        let rig = Rig::new(mode);
        let request = produce(1, &[("a", ID_OF_A), ("", Uuid::from_bytes([9; 16]))]);
        rig.send(13, request.clone());
        assert_eq!(rig.seen(), [request.into()]);
    }
}

#[test]
fn passwords_are_not_accepted_in_the_clear_even_while_authorisation_is_off() {
    use alter_user_scram_credentials::ScramCredentialUpsertion;
    let mut rig = Rig::new(Mode::Off);
    let upsertions = vec![ScramCredentialUpsertion { name: "bob".into(), ..Default::default() }];
    let request = AlterUserScramCredentialsRequest { upsertions, deletions: Vec::new() };
    let reply = rig.send(0, request.clone());
    assert!(format!("{reply:?}").contains("only be changed over TLS"), "{reply:?}");
    assert!(rig.seen().is_empty());
    rig.caller.listener = "tls".into();
    rig.send(0, request);
    assert_eq!(rig.seen().len(), 1);
}

#[test]
fn a_client_whose_identity_has_ended_is_disconnected() {
    let mut rig = Rig::new(Mode::Off);
    rig.caller.identity.end = Some(Timestamp(0));
    assert!(matches!(rig.send(12, MetadataRequest::default()), Reply::Close));
    assert!(rig.seen().is_empty());
}

#[test]
fn a_request_keeps_its_rights_when_the_node_loses_the_controllers_meanwhile() {
    let rig = Rig::new(Mode::On);
    rig.allow(Read.on_topic("a"));
    let permit = permit::of(&rig.gate.authorizer, &Arc::new(rig.caller.clone()));
    rig.gate.authorizer.require_contact(|| false);
    assert_eq!([permit.may_describe("a"), permit.may_describe("b")], [true, false]);
}

#[test]
fn cluster_action_allows_asking_for_epochs_but_no_fetch_as_a_follower() {
    let rig = Rig::new(Mode::On);
    let passed = || {
        let topics = vec![OffsetForLeaderTopic { topic: "a".into(), ..Default::default() }];
        rig.send(4, OffsetForLeaderEpochRequest { topics, ..Default::default() });
        rig.send(12, FetchRequest { replica_id: 5, ..Default::default() });
        rig.seen().len()
    };
    assert_eq!(passed(), 0);
    rig.allow(ClusterAction.on_cluster());
    assert_eq!(passed(), 1);
}
