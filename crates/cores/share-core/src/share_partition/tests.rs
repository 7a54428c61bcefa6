//! Tests of single rules and limits. The simulation in the tests of `share` runs them all together under faults.

use bytes::Bytes;
use thalweg_record::{BatchBuilder, Batches, DecompressLimits, RecordHeader, records, stamp};
use thalweg_types::{
    AbortedRange, CompressionType, LeaderEpoch, ProducerEpoch, ProducerId, Sequence,
};

use super::*;
use crate::{DELIVER_AT_HEADER, Hidden};

const ANN: ShareMemberId = ShareMemberId(1);
const BOB: ShareMemberId = ShareMemberId(2);

struct Rig {
    share_partition: SharePartition,
    config: ShareConfig,
    log: Vec<Bytes>,
    end: i64,
    now: Now,
}

impl Rig {
    fn new(configs: &[(&str, &'static str)]) -> Self {
        let config = ShareConfig::of(|name| configs.iter().find(|it| it.0 == name).map(|it| it.1));
        let now = Now::assumed(Moment(0), Timestamp(0));
        Self { share_partition: SharePartition::default(), config, log: Vec::new(), end: 0, now }
    }

    /// One batch, with a record for each character of `keys`.
    fn append(&mut self, keys: &str, deliver_at: Option<&str>) {
        let mut batch = BatchBuilder::new(CompressionType::None);
        let header = deliver_at.map(|at| RecordHeader {
            key: DELIVER_AT_HEADER.as_bytes(),
            value: Some(at.as_bytes()),
        });
        for key in keys.bytes() {
            batch.push(Timestamp(0), Some(&[key]), Some(&[0; 20]), header.as_slice()).unwrap();
        }
        let mut batch = batch.finish().unwrap();
        stamp(&mut batch, Offset(self.end), LeaderEpoch(0));
        self.end += keys.len() as i64;
        self.log.push(batch.freeze());
    }

    fn acquire_within(&mut self, member_id: ShareMemberId, budget: FetchBudget) -> Acquisition {
        let mut pending = PendingAcquisition::new(member_id, budget);
        self.share_partition.advance(&self.config, self.now);
        while let Some((from, _)) =
            self.share_partition.next_read(&pending, Offset(self.end), &self.config)
        {
            let read = Read { from, batches: self.log.clone(), hidden: Hidden::default() };
            self.share_partition.acquire(&read, &mut pending, &self.config, self.now).unwrap();
        }
        pending.acquisition
    }

    fn acquire(&mut self, member_id: ShareMemberId, records_max: u32) -> Vec<i64> {
        let acquisition = self.acquire_within(
            member_id,
            FetchBudget {
                records_max,
                bytes_max: usize::MAX,
                is_exact: true,
                ..FetchBudget::default()
            },
        );
        acquisition.ranges.iter().flat_map(|range| range.first.0..=range.last.0).collect()
    }

    fn acknowledge(
        &mut self,
        member_id: ShareMemberId,
        ranges: &[(i64, i64)],
        kind: &AckType,
    ) -> Result<(), AckError> {
        let ack = |&(first, last): &(i64, i64)| Ack {
            first: Offset(first),
            last: Offset(last),
            kind: kind.clone(),
        };
        self.share_partition.advance(&self.config, self.now);
        self.share_partition.acknowledge(
            member_id,
            &ranges.iter().map(ack).collect::<Vec<_>>(),
            &self.config,
            self.now,
        )
    }

    fn pass(&mut self, ms: u64) {
        self.now = Now::assumed(
            self.now.moment.saturating_add_ms(ms),
            self.now.wall.saturating_add_ms(ms as i64),
        );
    }
}

#[test]
fn wrong_acknowledgements_change_nothing() {
    let mut rig = Rig::new(&[]);
    rig.append("abcd", None);
    assert_eq!((rig.acquire(ANN, 2), rig.acquire(BOB, 2)), (vec![0, 1], vec![2, 3]));
    for (ranges, why) in [
        (&[(0, 2)][..], AckError::NotAcquired),
        (&[(0, 0), (1, i64::MAX)], AckError::NotAcquired),
        (&[(0, 1), (1, 1)], AckError::OutOfOrder),
        (&[(1, 0)], AckError::OutOfOrder),
        (&[(i64::MIN, 0)], AckError::OutOfOrder),
    ] {
        assert_eq!(rig.acknowledge(ANN, ranges, &AckType::Accept), Err(why), "{ranges:?}");
    }
    assert_eq!(rig.acknowledge(ANN, &[(0, 1)], &AckType::Accept), Ok(()));
    assert_eq!(rig.acknowledge(ANN, &[(0, 1)], &AckType::Accept), Err(AckError::NotAcquired));
    rig.pass(30_000);
    assert_eq!(rig.acknowledge(BOB, &[(2, 3)], &AckType::Accept), Err(AckError::NotAcquired));
    assert_eq!(
        rig.share_partition.take_outcomes(),
        Outcomes { accepted: 2, expired: 2, ..Outcomes::default() }
    );
}

#[test]
fn a_dead_letter_has_the_cause_of_the_last_release() {
    let letters = ("errors.deadletterqueue.topic.name", "dlq.g");
    let mut rig = Rig::new(&[letters, ("share.delivery.count.limit", "2")]);
    rig.append("a", None);
    for cause in ["timeout", "mailbox busy"] {
        assert_eq!(rig.acquire(ANN, 1), [0]);
        let release = AckType::Release { delay_ms: None, cause: Some(cause.into()) };
        rig.acknowledge(ANN, &[(0, 0)], &release).unwrap();
    }
    assert_eq!(&*rig.share_partition.dead_lettering(Offset::ZERO, 1)[0].cause, "mailbox busy");
}

#[test]
fn a_record_that_crashes_every_worker_is_dead_lettered_alone() {
    let mut rig = Rig::new(&[("errors.deadletterqueue.topic.name", "dlq.g")]);
    rig.append(&"k".repeat(100), None);
    while let taken @ [_, ..] = &rig.acquire(ANN, 500)[..] {
        if taken.contains(&50) {
            rig.share_partition.end_session(ANN, SessionEnd::Broken, &rig.config, rig.now);
        } else {
            rig.acknowledge(
                ANN,
                &taken.iter().map(|it| (*it, *it)).collect::<Vec<_>>(),
                &AckType::Accept,
            )
            .unwrap();
        }
    }
    let dead_lettering: Vec<_> = rig
        .share_partition
        .dead_lettering(Offset::ZERO, 10)
        .iter()
        .map(|it| (it.offset.0, it.deliveries))
        .collect();
    assert_eq!((dead_lettering, rig.share_partition.take_outcomes().accepted), (vec![(50, 5)], 99));
}

#[test]
fn a_stuck_record_does_not_stop_its_partition() {
    let mut rig = Rig::new(&[("share.partition.max.record.locks", "100")]);
    rig.append(&"k".repeat(1_000), None);
    assert_eq!(rig.acquire(ANN, 1), [0]);
    for first in (1..900).step_by(99) {
        assert_eq!(rig.acquire(BOB, 500).len(), 99);
        rig.acknowledge(BOB, &[(first, first + 98)], &AckType::Accept).unwrap();
    }
    let blocks = rig.share_partition.take_changes(&rig.config).blocks;
    assert_eq!(blocks.iter().map(|(_, block)| block.record_count()).sum::<i64>(), 1);
}

#[test]
fn a_retry_holds_up_its_key_and_no_other() {
    let mut rig =
        Rig::new(&[("thalweg.share.order", "key"), ("thalweg.share.retry.backoff.ms", "100,1000")]);
    rig.append("abab", None);
    assert_eq!(rig.acquire(ANN, 10), [0, 1]);
    rig.acknowledge(ANN, &[(1, 1)], &AckType::Accept).unwrap();
    for (delay_ms, meanwhile) in [(100, vec![3]), (1_000, vec![]), (1_000, vec![])] {
        rig.acknowledge(ANN, &[(0, 0)], &AckType::Release { delay_ms: None, cause: None }).unwrap();
        rig.pass(delay_ms - 1);
        assert_eq!(rig.acquire(BOB, 10), meanwhile);
        rig.pass(1);
        assert_eq!(rig.acquire(ANN, 10), [0]);
    }
    assert_eq!(rig.share_partition.longest_key_queue(), Some((Offset(0), 1)));
    rig.acknowledge(ANN, &[(0, 0)], &AckType::Reject { cause: None }).unwrap();
    assert_eq!(rig.acquire(ANN, 10), [2]);
}

#[test]
fn a_hot_key_or_many_delays_fill_the_share_partition_and_no_more() {
    for (config, deliver_at, first) in [
        (("thalweg.share.order", "key"), None, 1),
        (("thalweg.share.schedule", "true"), Some("5000"), 0),
    ] {
        let mut rig = Rig::new(&[config]);
        (0..101).for_each(|_| rig.append(&"k".repeat(1_000), deliver_at));
        assert_eq!(rig.acquire(ANN, 10).len(), first);
        assert_eq!(
            (rig.share_partition.frontier(), rig.share_partition.counts().is_full),
            (Offset(UNFINISHED_MAX as i64), true)
        );
        assert!(!rig.share_partition.has_work(Offset(rig.end), &rig.config));

        rig.share_partition.follow_log_start(Offset(100_500));
        assert_eq!(rig.share_partition.take_outcomes().deleted, 100_500 - first as u64);
        rig.acknowledge(ANN, &[(0, 0)][..first], &AckType::Accept).unwrap();
        rig.pass(5_000);
        assert_eq!(rig.acquire(BOB, 1), [100_500]);
    }
}

#[test]
fn a_clock_that_is_set_back_does_not_prolong_a_backoff() {
    for (ahead_ms, is_reloaded) in [(7_200_000, false), (1 << 40, false), (1 << 40, true)] {
        let mut rig = Rig::new(&[("thalweg.share.retry.backoff.ms", "8000")]);
        rig.append("k", None);
        rig.now.wall = Timestamp(ahead_ms);
        assert_eq!(rig.acquire(ANN, 1), [0]);
        rig.pass(30_000);
        assert_eq!(rig.acquire(BOB, 1), [0; 0], "the lock has expired, and the backoff begins");
        rig.now.wall = Timestamp(30_000);
        rig.share_partition.advanced_at.take_if(|_| is_reloaded);
        let counts = [0, 7_999, 1].map(|ms| {
            rig.pass(ms);
            rig.acquire(BOB, 1).len()
        });
        assert_eq!(counts, [0, 0, 1], "{ahead_ms} {is_reloaded}");
    }
}

#[test]
fn a_batch_goes_whole_or_filtered_and_the_first_may_exceed_the_bytes() {
    let mut rig = Rig::new(&[]);
    (0..3).for_each(|_| rig.append(&"k".repeat(200), None));
    let whole = rig.acquire_within(
        ANN,
        FetchBudget { records_max: 1, bytes_max: 1, ..FetchBudget::default() },
    );
    assert_eq!((whole.ranges[0].last, &whole.batches[..]), (Offset(199), &rig.log[..1]));
    let filtered = rig.acquire_within(
        ANN,
        FetchBudget {
            records_max: 3,
            bytes_max: 1 << 20,
            is_exact: true,
            ..FetchBudget::default()
        },
    );
    let (header, _) = Batches::new(&filtered.batches[0]).next().unwrap().unwrap();
    assert_eq!((header.record_count, filtered.ranges[0].first), (3, Offset(200)));
}

#[test]
fn what_compaction_has_removed_finishes_by_itself() {
    let mut rig = Rig::new(&[]);
    (0..3).for_each(|_| rig.append("abc", None));
    assert_eq!(rig.acquire(ANN, 2), [0, 1]);
    rig.share_partition.end_session(ANN, SessionEnd::Closed, &rig.config, rig.now);
    let kept = records(&rig.log[0], &DecompressLimits::default())
        .unwrap()
        .filtered(&[Offset(1)], None)
        .unwrap();
    rig.log.splice(..2, [kept.freeze()]);
    assert_eq!(rig.acquire(ANN, 10), [1, 6, 7, 8]);
    assert_eq!(rig.share_partition.take_outcomes().deleted, 1);
}

#[test]
fn order_that_is_switched_on_later_holds_for_the_records_in_flight() {
    for is_reloaded in [false, true] {
        let mut rig = Rig::new(&[]);
        rig.append("aabb", None);
        rig.append("ab", None);
        assert_eq!(rig.acquire(ANN, 4), [0, 1, 2, 3]);
        rig.acknowledge(ANN, &[(0, 0), (2, 3)], &AckType::Release { delay_ms: None, cause: None })
            .unwrap();
        rig.config.is_ordered = true;
        assert_eq!(rig.acquire(BOB, 10), [2], "the second record of `a` is still acquired");
        if is_reloaded {
            let Changes { frontier, blocks } = rig.share_partition.take_changes(&rig.config);
            rig.share_partition =
                SharePartition::load(frontier, blocks, None, &rig.config, rig.now);
            assert_eq!(rig.acquire(BOB, 10), [0; 0]);
        }
        rig.acknowledge(ANN, &[(1, 1)], &AckType::Release { delay_ms: None, cause: None }).unwrap();
        assert_eq!(rig.acquire(BOB, 10), [0]);
        for (done, next) in [([0, 2], [1, 3]), ([1, 3], [4, 5])] {
            rig.acknowledge(BOB, &done.map(|it| (it, it)), &AckType::Accept).unwrap();
            assert_eq!(rig.acquire(BOB, 10), next);
        }
    }
}

#[test]
fn a_look_ahead_finds_what_is_due_and_changes_no_delivery() {
    let mut rig = Rig::new(&[("thalweg.share.schedule", "true")]);
    let due = |rig: &mut Rig| {
        rig.share_partition.advance(&rig.config, rig.now);
        while let Some(from) = rig.share_partition.next_look(Offset(rig.end), &rig.config) {
            let read = Read { from, batches: rig.log.clone(), hidden: Hidden::default() };
            assert!(rig.share_partition.look_ahead(&read).unwrap());
        }
        let due = rig.share_partition.due(&rig.config, rig.now.wall);
        (due.first.0, due.delayed_ahead + rig.share_partition.counts().delayed)
    };
    rig.append("ab", Some("2000"));
    rig.append("c", Some("1000"));
    assert_eq!(due(&mut rig), (3, 3));
    rig.append("d", Some("not a time"));
    assert_eq!(due(&mut rig), (3, 3));
    rig.pass(1000);
    assert_eq!(due(&mut rig), (2, 2));
    assert!(!rig.share_partition.has_changes());

    assert_eq!(rig.acquire(ANN, 1), [2]);
    assert_eq!(due(&mut rig), (2, 2), "a record that the frontier has passed counts once");
    rig.acknowledge(ANN, &[(2, 2)], &AckType::Accept).unwrap();
    rig.share_partition.follow_log_start(Offset(4));
    assert_eq!(due(&mut rig), (4, 0));

    rig.append(&"e".repeat(UNFINISHED_MAX + 5), Some("9000"));
    assert_eq!(due(&mut rig), (4 + UNFINISHED_MAX as i64, UNFINISHED_MAX));
}

#[test]
fn a_look_ahead_counts_neither_hidden_batches_nor_the_gaps_of_compaction() {
    let mut rig = Rig::new(&[("share.isolation.level", "read_committed")]);
    let (producer_id, first_offset, last_offset) = (ProducerId(7), Offset(3), Offset(4));
    let hidden = Hidden::new(vec![AbortedRange { producer_id, first_offset, last_offset }]);
    rig.append("abc", None);
    let mut aborted = BatchBuilder::new(CompressionType::None)
        .producer(producer_id, ProducerEpoch(0), Sequence(0))
        .transactional();
    aborted.push(Timestamp(0), None, None, &[]).unwrap();
    let mut aborted = aborted.finish().unwrap();
    stamp(&mut aborted, first_offset, LeaderEpoch(0));
    rig.log.push(aborted.freeze());
    // Compaction has removed the marker, and one record of the next batch.
    rig.end = 5;
    rig.append("def", None);
    let whole = rig.log.pop().unwrap();
    let all = records(&whole, &DecompressLimits::default()).unwrap();
    rig.log.push(all.filtered(&[Offset(5), Offset(7)], None).unwrap().into());

    let due = |rig: &mut Rig| {
        while let Some(from) = rig.share_partition.next_look(Offset(rig.end), &rig.config) {
            let read = Read { from, batches: rig.log.clone(), hidden: hidden.clone() };
            assert!(rig.share_partition.look_ahead(&read).unwrap());
        }
        let due = rig.share_partition.due(&rig.config, rig.now.wall);
        (due.first.0, due.count, due.counted_end.0)
    };
    assert_eq!(due(&mut rig), (0, 5, 8));
    assert_eq!(rig.acquire(ANN, 2), [0, 1]);
    assert_eq!(due(&mut rig), (0, 5, 8));
    rig.acknowledge(ANN, &[(0, 1)], &AckType::Accept).unwrap();
    assert_eq!(due(&mut rig), (2, 3, 8));

    // The keys were not noted, so the look begins again.
    rig.append("dd", None);
    assert_eq!(due(&mut rig), (2, 5, 10));
    rig.config.is_ordered = true;
    assert_eq!(due(&mut rig), (2, 5, 10));
    assert_eq!(rig.share_partition.due(&rig.config, rig.now.wall).blocked_ahead, 2);
}

#[test]
fn a_look_ahead_that_needs_no_records_reads_a_bounded_part_of_a_backlog() {
    const BATCH_BYTES: usize = 4 << 20;
    let mut rig = Rig::new(&[]);
    let mut batch = BatchBuilder::new(CompressionType::None);
    batch.push(Timestamp(0), None, Some(&vec![0; BATCH_BYTES]), &[]).unwrap();
    let batch = batch.finish().unwrap();
    let counted_end = |rig: &mut Rig| {
        while let Some(from) = rig.share_partition.next_look(Offset(1_000), &rig.config) {
            let mut batch = batch.clone();
            stamp(&mut batch, from, LeaderEpoch(0));
            let read = Read { from, batches: vec![batch.freeze()], hidden: Hidden::default() };
            assert!(rig.share_partition.look_ahead(&read).unwrap());
        }
        rig.share_partition.due(&rig.config, rig.now.wall).counted_end.0 as usize
    };
    assert_eq!(counted_end(&mut rig), due::LOOK_BYTES_MAX / BATCH_BYTES);
    rig.share_partition.follow_log_start(Offset(3));
    assert_eq!(counted_end(&mut rig), 3 + due::LOOK_BYTES_MAX / BATCH_BYTES);
}

#[test]
fn records_behind_their_key_count_as_blocked_before_any_worker_has_seen_them() {
    let mut rig = Rig::new(&[("thalweg.share.schedule", "true"), ("thalweg.share.order", "key")]);
    let blocked = |rig: &mut Rig| {
        while let Some(from) = rig.share_partition.next_look(Offset(rig.end), &rig.config) {
            let read = Read { from, batches: rig.log.clone(), hidden: Hidden::default() };
            assert!(rig.share_partition.look_ahead(&read).unwrap());
        }
        let due = rig.share_partition.due(&rig.config, rig.now.wall);
        due.blocked_ahead + rig.share_partition.counts().blocked
    };
    rig.append("a", Some("9000"));
    rig.append("aabbc", None);
    assert_eq!(blocked(&mut rig), 3);
    assert_eq!(rig.acquire(ANN, 10), [3, 5]);
    assert_eq!(blocked(&mut rig), 3);
    rig.append("cd", None);
    assert_eq!(blocked(&mut rig), 4);
}
