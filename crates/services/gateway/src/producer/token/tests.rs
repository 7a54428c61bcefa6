//! Tokens that were tampered with, and attempts at one request through gateways that see different topics.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use proptest::prelude::*;
use thalweg_metadata_core::{Partition, samples};
use thalweg_types::{TopicId, TopicName, Uuid};

use super::*;

const PRODUCER: (ProducerId, ProducerEpoch) = (ProducerId(7), ProducerEpoch(0));

fn topic(partition_count: i32) -> Topic {
    let state = Partition { ..samples::partition() };
    let partition = |index| (PartitionIndex(index), state.clone());
    Topic {
        id: TopicId(Uuid::from_bytes([1; 16])),
        name: TopicName::new("orders").unwrap(),
        partitions: (0..partition_count).map(partition).collect(),
    }
}

fn first_token() -> Token {
    Token::new(PRODUCER, String::new(), [&topic(2)])
}

#[test]
fn a_token_that_is_cut_or_changed_is_refused() {
    let mut turn = TokenTurn::begin(first_token(), 1, Ahead::Nothing, &topic(2)).unwrap();
    turn.count(PartitionIndex(1), 300);
    let bytes = turn.token().to_bytes();
    assert_eq!(Token::parse(&bytes).unwrap().as_ref(), Some(turn.token()));
    for place in 1..bytes.len() {
        assert!(Token::parse(&bytes[..place]).is_err(), "cut at {place}");
        let mut changed = bytes.to_vec();
        changed[place] ^= 4;
        assert!(Token::parse(&changed).is_err(), "changed at {place}");
    }
}

#[test]
fn a_made_up_token_without_partitions_is_refused() {
    let mut token = first_token();
    token.topics[0].partition_count = 0;
    assert!(Token::parse(&token.to_bytes()).is_err());
}

proptest! {
    /// Each stream goes to a gateway that knows its own number of partitions, takes some requests, and breaks after some of the answers.
    #[test]
    fn every_attempt_at_a_request_gets_the_same_partitions_and_sequences(
        streams in prop::collection::vec((2..9_i32, 1..12_u64, 0..12_u64, 0..UNANSWERED_MAX), 1..30),
    ) {
        let (mut kept, mut seen) = (first_token(), BTreeMap::new());
        for (partition_count, request_count, answer_count, lag) in streams {
            let mut tokens = vec![kept.clone()];
            for place in 0..request_count.min(answer_count + lag + 1) {
                let sent = tokens[place.saturating_sub(lag) as usize].clone();
                let (number, ahead) = (kept.last_number + 1 + place, Ahead::Stream(tokens.last()));
                let mut turn = TokenTurn::begin(sent, number, ahead, &topic(partition_count)).unwrap();
                let batch = (turn.partition_count(), turn.keyless(), turn.sequences());
                match seen.entry(number) {
                    Entry::Vacant(first) => drop(first.insert(batch)),
                    Entry::Occupied(earlier) => prop_assert_eq!(earlier.get(), &batch),
                }
                turn.count(turn.keyless(), 3);
                tokens.push(turn.token().clone());
            }
            kept = tokens.swap_remove((answer_count as usize).min(tokens.len() - 1));
        }
    }
}

#[test]
fn added_partitions_are_used_from_the_fifth_request_after_they_are_seen() {
    let mut token = first_token();
    let counts = (1..=7).map(|number| {
        let turn = TokenTurn::begin(token.clone(), number, Ahead::Nothing, &topic(3)).unwrap();
        token = turn.token().clone();
        turn.partition_count()
    });
    assert_eq!(counts.collect::<Vec<_>>(), [2, 2, 2, 2, 2, 3, 3]);
}
