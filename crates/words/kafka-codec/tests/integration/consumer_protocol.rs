//! The messages of consumers to each other, held against another implementation, and exaggerated.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use kafka_protocol::protocol::{Decodable, Encodable};
use thalweg_kafka_codec::consumer_protocol::{
    NamedPartitions, SUBSCRIPTION_VERSION, Subscription, decode_assignment, encode_assignment,
};
use thalweg_kafka_codec::handwritten::DecodeError;
use thalweg_types::{GenerationId, PartitionIndex, TopicName};

fn topic(name: &str) -> TopicName {
    TopicName::new(name).expect("a valid name")
}

fn owned() -> NamedPartitions {
    vec![(topic("orders"), [0, 5, 2].map(PartitionIndex).into()), (topic("o"), Vec::new())]
}

/// With every field that `version` has.
fn subscription(version: i16) -> Subscription {
    Subscription {
        version,
        topics: vec![topic("orders"), topic("o")],
        user_data: Some(Bytes::from_static(b"\0\x01sticky")),
        owned: if version >= 1 { owned() } else { Vec::new() },
        generation: (version >= 2).then_some(GenerationId(7)),
        rack: (version >= 3).then(|| "größe".into()),
    }
}

/// Reads all of `bytes` with the other implementation, which must write the same again.
fn theirs<M: Decodable + Encodable>(bytes: &Bytes, version: i16) -> M {
    let message = M::decode(&mut bytes.slice(2..), version).expect("they read");
    let mut again = BytesMut::new();
    again.put_i16(version);
    message.encode(&mut again, version).expect("they can write what they have read");
    assert_eq!(again, bytes);
    message
}

#[test]
fn subscriptions_are_what_the_other_implementation_says() {
    for version in 0..=SUBSCRIPTION_VERSION {
        for ours in [subscription(version), Subscription { version, ..Default::default() }] {
            let bytes = ours.encode_in(version);
            let theirs: ConsumerProtocolSubscription = theirs(&bytes, version);
            assert_eq!(theirs.topics.len(), ours.topics.len());
            assert_eq!(Subscription::decode(&bytes), Ok(ours));
        }
    }
}

#[test]
fn assignments_are_what_the_other_implementation_says() {
    for version in 0..=SUBSCRIPTION_VERSION {
        for ours in [owned(), Vec::new()] {
            let bytes = encode_assignment(version, &ours);
            let theirs: ConsumerProtocolAssignment = theirs(&bytes, version);
            assert_eq!(theirs.assigned_partitions.len(), ours.len());
            assert_eq!(decode_assignment(&bytes), Ok(ours));
        }
    }
}

#[test]
fn counts_that_cannot_be_are_refused_before_memory_is_taken() {
    let refused = |error: DecodeError| {
        matches!(error, DecodeError::TooManyElements { .. } | DecodeError::NegativeLength(_))
    };
    for claim in [i32::MAX, 1 << 20, -2] {
        let bytes = Bytes::from([&[0, 3], &claim.to_be_bytes()[..], &[0; 64]].concat());
        assert!(Subscription::decode(&bytes).is_err_and(refused));
        assert!(decode_assignment(&bytes).is_err_and(refused));
    }
}
