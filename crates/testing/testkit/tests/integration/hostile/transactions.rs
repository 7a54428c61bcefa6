//! B34, B38-B40: transactional producers that lie, come late, repeat themselves or never finish.
//!
//! A case expects the error codes of its bad requests in order, and then what a reader of committed records gets from its topic.

mod producer;

use std::sync::atomic::{AtomicUsize, Ordering};

use thalweg_kafka::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ProduceRequest, TxnOffsetCommitRequest,
};
use thalweg_testkit::Server;

use crate::hostile::case::Case;
use crate::hostile::wire::{frame, frame_of};
use crate::transactions::requests::{Identity, V1, V2, Versions};
use producer::{Producer, TIMEOUT_MS};

pub(crate) fn cases() -> Vec<Case> {
    [batches(), epochs(), ends(), offsets(), ids(), timeouts(), calls_of_nodes()]
        .into_iter()
        .flatten()
        .collect()
}

#[test]
fn a_flood_of_ids_stops_at_the_limit_and_fences_no_working_producer() {
    let settings = [
        ("broker.transactions_topic_partitions", "1"),
        ("coordinator.transactions.ids_max", "100"),
    ];
    let Some(server) = Server::start_with("a flood of transactional ids", &settings) else {
        return;
    };
    let mut producer = Producer::start(server.kafka(), "working", V2);
    producer.write("a");
    producer.flood(3000);
    producer.finish(true);
    producer.write("b");
    producer.finish(true);
    producer.read();
    let expected = "NONE, COORDINATOR_NOT_AVAILABLE; holds 100 ids; reads [a b]";
    assert_eq!(producer.into_words(), expected);
}

fn case(
    id: &'static str,
    versions: Versions,
    input: &str,
    steps: impl Fn(&mut Producer) + 'static,
    expected: &'static str,
) -> Case {
    static COUNT: AtomicUsize = AtomicUsize::new(0);
    let name = format!("transaction-{}", COUNT.fetch_add(1, Ordering::Relaxed));
    let protocol = if versions == V1 { 1 } else { 2 };
    let run = move |address| {
        let mut producer = Producer::start(address, &name, versions);
        steps(&mut producer);
        producer.read();
        producer.into_words()
    };
    Case::steps(id, format!("protocol {protocol}: {input}"), run, expected)
}

fn batches() -> Vec<Case> {
    let changed = |change: fn(&mut ProduceRequest)| {
        move |p: &mut Producer| {
            let mut request = p.me.produce(&p.topic, 0, "bad");
            change(&mut request);
            p.send(request);
        }
    };
    let unknown = |request: &mut ProduceRequest| request.transactional_id = Some("nobody".into());
    let outside = |p: &mut Producer| {
        let me = p.write("a");
        p.send(me.produce_outside(&p.topic, 1, "bad"));
        p.finish(true);
    };
    let sequences = |p: &mut Producer| {
        p.produce(&p.me.clone(), 7);
        let me = p.write("a");
        p.produce(&me, 2);
        p.send(me.produce(&p.topic, 0, "a"));
        p.finish(true);
    };
    let late = |commit| {
        move |p: &mut Producer| {
            let old = p.write("a");
            p.finish(commit);
            p.produce(&old, 1);
        }
    };
    let strangers = |p: &mut Producer| {
        let me = p.me.clone();
        p.add(&me, &[0, 9]);
        p.add(&me, &[-1]);
        let request = me.add_partitions("__transaction_state", &[0]);
        let answer: AddPartitionsToTxnResponse = p.connection.call(3, request);
        p.note([
            answer.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        ]);
        p.produce(&me, 0);
    };
    vec![
        case(
            "B34",
            V1,
            "a batch whose partition was not added",
            changed(|_| ()),
            "TRANSACTION_ABORTABLE; reads []",
        ),
        case(
            "B34",
            V2,
            "a transactional batch without a transactional id",
            changed(|request| request.transactional_id = None),
            "INVALID_TXN_STATE; reads []",
        ),
        case(
            "B34",
            V2,
            "a batch with an unknown transactional id",
            changed(unknown),
            "INVALID_PRODUCER_ID_MAPPING; reads []",
        ),
        case(
            "B34",
            V2,
            "a batch outside the open transaction",
            outside,
            "INVALID_TXN_STATE; reads [a]",
        ),
        case(
            "B34",
            V2,
            "sequences that start late, skip and repeat",
            sequences,
            "OUT_OF_ORDER_SEQUENCE_NUMBER; OUT_OF_ORDER_SEQUENCE_NUMBER; NONE; reads [a]",
        ),
        case(
            "B34",
            V1,
            "a late batch after the commit",
            late(true),
            "TRANSACTION_ABORTABLE; reads [a]",
        ),
        case(
            "B34",
            V1,
            "a late batch after the abort",
            late(false),
            "TRANSACTION_ABORTABLE; reads []",
        ),
        case(
            "B34",
            V2,
            "a late batch after the commit",
            late(true),
            "INVALID_PRODUCER_EPOCH; reads [a]",
        ),
        case(
            "B34",
            V2,
            "a late batch after the abort",
            late(false),
            "INVALID_PRODUCER_EPOCH; reads []",
        ),
        case(
            "B34",
            V1,
            "unknown and internal partitions are added",
            strangers,
            "OPERATION_NOT_ATTEMPTED, UNKNOWN_TOPIC_OR_PARTITION; UNKNOWN_TOPIC_OR_PARTITION; INVALID_TOPIC_EXCEPTION; TRANSACTION_ABORTABLE; reads []",
        ),
    ]
}

fn epochs() -> Vec<Case> {
    // None of them may disturb the open transaction.
    let invented = |p: &mut Producer| {
        let me = p.write("a");
        let other = p.register(&format!("{}-other", me.name), TIMEOUT_MS);
        for liar in [
            me.with_epoch(me.epoch + 1),
            me.with_epoch(i16::MAX),
            me.with_id(other.id),
            me.with_id(i64::MAX),
        ] {
            p.produce(&liar, 0);
        }
        p.write("b");
        p.finish(true);
    };
    let zombie = |p: &mut Producer| {
        let zombie = p.write("a");
        p.register(&zombie.name, TIMEOUT_MS);
        p.produce(&zombie, 1);
        p.add(&zombie, &[0]);
        p.end(&zombie, true);
        p.init(&zombie, TIMEOUT_MS);
    };
    let refused = "INVALID_PRODUCER_EPOCH; INVALID_PRODUCER_EPOCH; INVALID_PRODUCER_ID_MAPPING; INVALID_PRODUCER_ID_MAPPING; reads [a b]";
    let fenced =
        "INVALID_PRODUCER_EPOCH; PRODUCER_FENCED; PRODUCER_FENCED; PRODUCER_FENCED; reads []";
    [V1, V2]
        .into_iter()
        .flat_map(|versions| {
            [
                case("B34", versions, "epochs to come and foreign producer ids", invented, refused),
                case("B34", versions, "a producer goes on after it was replaced", zombie, fenced),
            ]
        })
        .collect()
}

fn ends() -> Vec<Case> {
    let again = |commit: bool| {
        move |p: &mut Producer| {
            let old = p.write("a");
            p.finish(commit);
            p.end(&old, commit);
            p.end(&old, !commit);
        }
    };
    // The end of the first transaction arrives again during the second (KAFKA-17754).
    let late = |p: &mut Producer| {
        let old = p.write("a");
        p.finish(true);
        p.write("b");
        p.end(&old, true);
        p.end(&old, false);
        p.read();
        p.finish(false);
    };
    let foreign = |p: &mut Producer| {
        let me = p.write("a");
        let other = p.register(&format!("{}-other", me.name), TIMEOUT_MS);
        for liar in [
            other.with_name(&me.name),
            me.with_name(&other.name),
            me.with_name("nobody"),
            me.with_epoch(me.epoch + 1),
            me.with_name(""),
        ] {
            p.end(&liar, false);
        }
        p.read();
        p.finish(true);
    };
    let nothing = |p: &mut Producer| p.end(&p.me.clone(), true);
    let mut cases = vec![case(
        "B39",
        V2,
        "an end comes during the next transaction",
        late,
        "PRODUCER_FENCED; PRODUCER_FENCED; reads [a] before 1 open; reads [a]",
    )];
    for versions in [V1, V2] {
        cases.extend([
            case("B39", versions, "a commit is repeated, then reversed", again(true), "NONE; INVALID_TXN_STATE; reads [a]"),
            case("B39", versions, "an abort is repeated, then reversed", again(false), "NONE; INVALID_TXN_STATE; reads []"),
            case("B39", versions, "a commit without a transaction", nothing, "INVALID_TXN_STATE; reads []"),
            case("B39", versions, "ends with foreign, unknown and empty ids", foreign, "INVALID_PRODUCER_ID_MAPPING; INVALID_PRODUCER_ID_MAPPING; INVALID_PRODUCER_ID_MAPPING; PRODUCER_FENCED; INVALID_REQUEST; reads [] before 1 open; reads [a]"),
        ]);
    }
    cases
}

fn offsets() -> Vec<Case> {
    let request =
        |p: &Producer, who: &Identity, offset| who.commit_offset(&p.topic, &p.topic, offset);
    let unannounced = move |p: &mut Producer| {
        let me = p.write("a");
        p.commit_offset(request(p, &me, 7));
        p.finish(true);
        p.read_offset();
    };
    let late = move |p: &mut Producer| {
        let old = p.write("a");
        p.commit_offset(request(p, &old, 7));
        p.read_offset();
        p.finish(true);
        p.commit_offset(request(p, &old, 8));
        p.read_offset();
    };
    let generation = move |p: &mut Producer| {
        let me = p.write("a");
        let member_id = "stranger".into();
        p.commit_offset(TxnOffsetCommitRequest {
            generation_id: 5,
            member_id,
            ..request(p, &me, 7)
        });
        p.finish(true);
        p.read_offset();
    };
    vec![
        case(
            "B39",
            V1,
            "offsets of a group that was not added",
            unannounced,
            "TRANSACTION_ABORTABLE; offset -1; reads [a]",
        ),
        case(
            "B39",
            V2,
            "offsets after the end",
            late,
            "NONE; UNSTABLE_OFFSET_COMMIT; INVALID_PRODUCER_EPOCH; offset 7; reads [a]",
        ),
        case(
            "B39",
            V2,
            "offsets with another group's generation",
            generation,
            "ILLEGAL_GENERATION; offset -1; reads [a]",
        ),
    ]
}

fn ids() -> Vec<Case> {
    let malformed = |p: &mut Producer| {
        let me = p.me.clone();
        for liar in [
            Identity::new(""),
            Identity::new(&"x".repeat(32_000)),
            me.with_id(-1),
            me.with_epoch(-1),
            me.with_id(me.id + 1),
        ] {
            p.init(&liar, TIMEOUT_MS);
        }
    };
    vec![case(
        "B40",
        V2,
        "InitProducerId with an empty or huge id, half an identity or a foreign one",
        malformed,
        "INVALID_REQUEST; INVALID_REQUEST; INVALID_REQUEST; INVALID_REQUEST; PRODUCER_FENCED; reads []",
    )]
}

fn timeouts() -> Vec<Case> {
    let beyond = |p: &mut Producer| {
        let me = p.write("a");
        for timeout_ms in [900_001, i32::MAX, 0, -1] {
            p.init(&Identity::new(&me.name), timeout_ms);
        }
        p.finish(true);
    };
    let never_ends = |p: &mut Producer| {
        p.me = p.register(&p.topic.clone(), 2000);
        let sleeper = p.write("a");
        let patient = p.register(&format!("{}-other", sleeper.name), TIMEOUT_MS);
        p.add(&patient, &[0]);
        p.send(patient.produce(&p.topic, 0, "b"));
        p.end(&patient, true);
        p.wait_complete();
        p.me = patient;
        p.wait_complete();
        p.produce(&sleeper, 1);
        p.end(&sleeper, true);
    };
    let aborted = "NONE; NONE; NONE; INVALID_PRODUCER_EPOCH; PRODUCER_FENCED; reads [b]";
    vec![
        case(
            "B40",
            V2,
            "timeouts beyond the limit, and none",
            beyond,
            "INVALID_TRANSACTION_TIMEOUT; INVALID_TRANSACTION_TIMEOUT; INVALID_TRANSACTION_TIMEOUT; INVALID_TRANSACTION_TIMEOUT; reads [a]",
        ),
        case(
            "B40",
            V1,
            "a transaction that is never ended, before a committed one",
            never_ends,
            aborted,
        ),
        case(
            "B40",
            V2,
            "a transaction that is never ended, before a committed one",
            never_ends,
            aborted,
        ),
    ]
}

fn calls_of_nodes() -> Vec<Case> {
    let add = |version| {
        let input = format!("AddPartitionsToTxn {version} from a client");
        Case::closes("B38", input, frame(AddPartitionsToTxnRequest::default(), version))
    };
    // An empty list of markers, and no tagged fields.
    let markers = frame_of(27, 1, &[1, 0]);
    vec![
        add(4),
        add(5),
        Case::closes("B38", "a well-formed WriteTxnMarkers from a client", markers),
    ]
}
