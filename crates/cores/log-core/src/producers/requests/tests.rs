//! Request ids are remembered for their window, in memory and in snapshots.

use proptest::prelude::*;
use thalweg_types::LeaderEpoch;

use super::*;
use crate::test_batch::{Vary as _, batch};
use crate::{
    AppendDecision, LogConfig, MirroredBatch, Origin, PartitionLog, ProducerStates, SequenceCheck,
};

const NOW: Timestamp = Timestamp(1_800_000_000_000);
const MINUTE_MS: i64 = 60_000;

fn after(minutes: i64) -> Timestamp {
    Timestamp(NOW.0 + minutes * MINUTE_MS)
}

/// Two records under the id `hash`, which is remembered for `minutes` from [`NOW`].
fn request(hash: u64, minutes: i64) -> BatchHeader {
    let (id, epoch, sequence) = RequestId::new(hash, after(minutes)).to_producer();
    batch(2).from(id.0, epoch.0, sequence.0)
}

fn original(states: &ProducerStates, header: &BatchHeader) -> Option<i64> {
    match states.check(header).unwrap() {
        SequenceCheck::Duplicate(original) => Some(original.base_offset.0),
        SequenceCheck::New => None,
    }
}

#[test]
fn a_request_may_be_the_first_batch_of_a_log_and_is_no_producer() {
    let mut log = PartitionLog::new(LogConfig::default(), 0, NOW);
    log.begin_leader_epoch(LeaderEpoch(0)).unwrap();
    let origin = Origin::Client { leader_epoch: LeaderEpoch(0), min_timestamp: Timestamp::NONE };
    let decided = log.decide_append(&request(7, 5), origin, NOW);
    assert!(matches!(decided, Ok(AppendDecision::Append { .. })), "{decided:?}");
    log.apply_append(&request(7, 5).epoch(0), None, NOW);

    // A later attempt has a later expiry.
    let AppendDecision::Duplicate { base_offset, last_offset, .. } =
        log.decide_append(&request(7, 6), origin, NOW).unwrap()
    else {
        panic!("stored twice");
    };
    assert_eq!((base_offset, last_offset), (Offset(0), Offset(1)));
    assert_eq!(log.producers().iter().count(), 0);
}

#[test]
fn an_id_expires_by_its_batch_and_only_by_the_clusters_time() {
    let mut states = ProducerStates::default();
    // The local clock is a day ahead.
    states.apply(&request(1, 5), after(24 * 60));
    states.apply(&request(2, 9).at(2), after(24 * 60));
    states.expire_requests(AgreedTime::UNKNOWN, Grace::NONE);
    states.expire_requests(AgreedTime::assumed(Timestamp(after(5).0 - 1)), Grace::NONE);
    assert_eq!(original(&states, &request(1, 5)), Some(0));
    states.expire_requests(AgreedTime::assumed(after(5)), Grace::NONE);
    assert_eq!([1, 2].map(|hash| original(&states, &request(hash, 5))), [None, Some(2)]);
    states.expire_requests(AgreedTime::assumed(after(9)), Grace::NONE);
    assert!(states.is_empty());
}

#[test]
fn an_id_from_the_future_holds_the_others_for_an_hour_at_most() {
    let mut states = ProducerStates::default();
    states.apply(&request(1, 1_000_000), NOW);
    states.apply(&request(2, 5).at(2), NOW);
    states.expire_requests(AgreedTime::assumed(NOW), Grace::NONE);
    assert_eq!(states.requests().len(), 2);
    states.expire_requests(AgreedTime::assumed(after(60)), Grace::NONE);
    assert!(states.is_empty());
}

#[test]
fn an_id_that_was_stored_again_outlives_its_first_batch() {
    let mut states = ProducerStates::default();
    states.apply(&request(1, 5), NOW);
    states.apply(&request(1, 11).at(2), NOW);
    states.expire_requests(AgreedTime::assumed(after(6)), Grace::NONE);
    assert_eq!(original(&states, &request(1, 5)), Some(2));
}

#[test]
fn an_overdue_id_counts_for_its_grace_and_the_oldest_go_first() {
    let mut states = ProducerStates::default();
    for (hash, minutes) in [(0, 5), (1, 6), (2, 7), (3, 20)] {
        states.apply(&request(hash, minutes).at(2 * hash as i64), NOW);
    }
    let mut known = |minutes, grace| {
        states.expire_requests(AgreedTime::assumed(after(minutes)), grace);
        [0, 1, 2, 3].map(|hash| original(&states, &request(hash, 5)).is_some())
    };
    assert_eq!(known(10, Grace::MAX), [true; 4]);
    assert_eq!(known(10, Grace { count_max: 2, ..Grace::MAX }), [false, true, true, true]);
    assert_eq!(known(24 * 60 + 6, Grace::MAX), [false, false, true, true]);
}

#[test]
fn ids_are_found_when_their_numbers_wrap() {
    let mut requests = Requests { first_number: u32::MAX - 20, ..Requests::default() };
    let id = |hash| RequestId::new(hash, after(hash as i64));
    for hash in 0..50 {
        requests.apply(id(hash), &request(hash, 0).at(2 * hash as i64), NOW);
    }
    requests.expire(AgreedTime::assumed(after(39)), Grace::NONE);
    for hash in 0..50 {
        let found = requests.get(id(hash)).map(|it| it.base_offset.0);
        assert_eq!(found, (hash >= 40).then_some(2 * hash as i64));
    }
}

#[test]
fn a_replica_that_copies_an_old_log_keeps_a_bounded_number_of_its_ids() {
    let count = OVERDUE_UNCOUNTED_MAX + 500;
    for (hours, kept_count) in [(23, count), (25, OVERDUE_UNCOUNTED_MAX)] {
        let mut states = ProducerStates::default();
        for number in 0..count as i64 {
            states.apply(&request(number as u64, 5).at(2 * number), after(hours * 60));
        }
        assert_eq!(states.requests().len(), kept_count);
        assert_eq!(states.requests().numbers.len(), kept_count);
    }
}

#[test]
fn a_mirror_knows_the_requests_of_its_source() {
    let (id, epoch, sequence) = RequestId::new(u64::MAX, after(5)).to_producer();
    let mut builder = thalweg_record::BatchBuilder::new(thalweg_types::CompressionType::None)
        .producer(id, epoch, sequence);
    builder.push(NOW, None, Some(b"order"), &[]).unwrap();
    let bytes = builder.finish().unwrap();
    let header = BatchHeader::parse(&bytes).unwrap();
    let mirrored = MirroredBatch::new(&header, &bytes).unwrap().header;
    assert_ne!(mirrored.producer_id, header.producer_id);
    let mut states = ProducerStates::default();
    states.apply(&mirrored, NOW);
    assert_eq!(original(&states, &header), Some(0));
}

proptest! {
    #[test]
    fn snapshots_and_changes_give_what_a_replay_gives(
        writes in prop::collection::vec((0_u64..20, 1_i64..9, any::<bool>()), 1..40),
        cut in any::<prop::sample::Index>(),
    ) {
        let (mut states, mut older, cut) = (ProducerStates::default(), None, cut.index(writes.len()));
        for (place, (number, minutes, is_request)) in writes.iter().enumerate() {
            if place == cut {
                older = Some(states.clone());
            }
            let header =
                if *is_request { request(*number, *minutes) } else { batch(2).from(*number as i64, 0, 0) };
            states.apply(&header.at(2 * place as i64), NOW);
        }
        let (at, end) = (Offset(2 * cut as i64), Offset(2 * writes.len() as i64));
        let bytes = states.snapshot(end);
        prop_assert_eq!(ProducerStates::restore(&bytes), Ok((states.clone(), end)));
        prop_assert!((0..bytes.len()).all(|cut| ProducerStates::restore(&bytes[..cut]).is_err()));
        prop_assert!(states.is_unchanged_from(end) && !states.is_unchanged_from(at));
        let mut older = older.unwrap();
        older.update(states.changed_since(at, 40).unwrap());
        prop_assert_eq!(older, states);
    }
}
