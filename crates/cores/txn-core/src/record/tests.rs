//! The records' bytes: those of Kafka, there and back.

use proptest::prelude::*;

use thalweg_types::TransactionResult::{Abort, Commit};

use super::*;

/// Name, key and value of each record below, as the message classes of Kafka 4.4.0 write them.
const GOLDEN: &str = include_str!("tests/golden.txt");

fn golden(name: &str) -> (Bytes, Bytes) {
    let line = GOLDEN.lines().find(|line| line.starts_with(&format!("{name} "))).unwrap();
    let mut fields = line.split(' ').skip(1).map(|hex| {
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        (0..hex.len()).step_by(2).map(byte).collect()
    });
    (fields.next().unwrap(), fields.next().unwrap())
}

fn producer(id: i64, epoch: i16) -> Producer {
    Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

fn record(transaction: Transaction) -> Record {
    Record { id: "größe".into(), transaction: Some(transaction) }
}

fn ongoing() -> Transaction {
    let partitions = [("a", 0), ("a", 7), ("b", 1)].map(|(topic, index)| TopicPartition {
        topic: TopicName::new(topic).unwrap(),
        partition: PartitionIndex(index),
    });
    Transaction {
        producer: producer(42, 3),
        previous: None,
        next_producer_id: None,
        timeout_ms: 60_000,
        state: State::Ongoing,
        partitions: partitions.into(),
        protocol: TransactionProtocol::V1,
        abort_cause: None,
        updated_at: Timestamp(2_000),
        started_at: Timestamp(1_000),
    }
}

fn examples() -> [(&'static str, Transaction); 6] {
    let idle = |state| Transaction { state, partitions: BTreeSet::new(), ..ongoing() };
    let raised = |transaction| Transaction {
        previous: Some(producer(42, 32_766)),
        protocol: TransactionProtocol::V2,
        abort_cause: Some(AbortCause::InitProducer),
        ..transaction
    };
    let prepare_abort = Transaction {
        producer: producer(42, 32_767),
        next_producer_id: Some(ProducerId(43)),
        state: State::Prepare(Abort),
        ..ongoing()
    };
    let complete_abort = Transaction { producer: producer(43, 0), ..idle(State::Complete(Abort)) };
    [
        ("empty", Transaction { started_at: Timestamp::NONE, ..idle(State::Empty) }),
        ("ongoing", ongoing()),
        ("prepare-commit", Transaction { state: State::Prepare(Commit), ..ongoing() }),
        ("prepare-abort", raised(prepare_abort)),
        ("complete-commit", idle(State::Complete(Commit))),
        ("complete-abort", raised(complete_abort)),
    ]
}

#[test]
fn every_state_has_kafkas_bytes() {
    for (name, transaction) in examples() {
        let (record, (key, value)) = (record(transaction), golden(name));
        assert_eq!(encode(&record), (key.clone(), Some(value.clone())), "{name}");
        assert_eq!(decode(&key, Some(&value)), Ok(Some(record)), "{name}");
    }
}

#[test]
fn the_old_version_and_unknown_tags_are_read() {
    for name in ["version-0", "unknown-tags"] {
        let (key, value) = golden(name);
        assert_eq!(decode(&key, Some(&value)), Ok(Some(record(ongoing()))), "{name}");
    }
}

#[test]
fn other_kinds_are_skipped_and_other_versions_and_states_refused() {
    assert_eq!(decode(&Bytes::from_static(b"tf"), None), Ok(None));
    let (key, value) = golden("ongoing");
    let with = |at: usize, byte| {
        let mut changed = value.to_vec();
        changed[at] = byte;
        decode(&key, Some(&changed.into()))
    };
    assert_eq!(
        with(1, 2),
        Err(codec::DecodeError::UnsupportedVersion { kind: 0, version: 2 }.into())
    );
    assert_eq!(with(16, 6), Err(DecodeError::UnknownState(6)));
}

#[test]
fn no_part_of_a_value_is_a_value() {
    let (key, value) = golden("prepare-abort");
    for end in 0..value.len() {
        assert!(decode(&key, Some(&value.slice(..end))).is_err(), "{end}");
    }
}

proptest! {
    #[test]
    fn a_damaged_value_is_refused_or_can_be_written_again(
        changes in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..4),
    ) {
        let (key, value) = golden("prepare-abort");
        let mut value = value.to_vec();
        for (at, byte) in changes {
            *at.get_mut(&mut value) = byte;
        }
        if let Ok(Some(read)) = decode(&key, Some(&value.into())) {
            let (key, value) = encode(&read);
            prop_assert_eq!(decode(&key, value.as_ref()), Ok(Some(read)));
        }
    }
}
