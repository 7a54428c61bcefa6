//! A worker acquires a record from the rightful leader, and sends its acceptance to a replaced one that has another record there.

use std::slice;

use thalweg_dice::Dice;
use thalweg_share_core::ShareConfig;
use thalweg_types::{Offset, Timestamp};

use super::*;
use crate::world::{config, place};

const CALL: Call = Call { member_id: ShareMemberId(1), began: 0, ended: 1 };
const REPLACED: usize = 0;
const FIRST_LOAD: LoadId = LoadId(1);
const RIGHTFUL_LOAD: LoadId = LoadId(2);
const LAST_LOAD: LoadId = LoadId(3);

struct Scene {
    checker: Checker,
    log: Log,
}

fn log_with(id: usize) -> Log {
    let mut log = Log::new(0, 0);
    log.records.push(Written {
        id,
        partition: 0,
        offset: 0,
        epoch: LeaderEpoch(id as i32),
        time: Timestamp(0),
        key: Some(1),
        due: None,
        is_aborted: false,
    });
    log
}

impl Scene {
    fn new(has_both: bool) -> Self {
        let config = ShareConfig { is_ordered: true, ..config(&mut Dice::new(1)) };
        let (mut checker, stale, log) = (Checker::new(config, 1), log_with(0), log_with(1));
        if has_both {
            checker.acquired(CALL, FIRST_LOAD, &stale.records[0], 1, slice::from_ref(&stale));
        }
        checker.acquired(CALL, RIGHTFUL_LOAD, &log.records[0], 1, slice::from_ref(&log));
        let acks = vec![Ack { first: Offset(0), last: Offset(0), kind: AckType::Accept }];
        let entry =
            Acknowledgements { at: place(0), member_id: CALL.member_id, acks, session_end: None };
        let leading = Some((LeaderEpoch(0), &stale));
        checker.entry_sent(&entry, Replica { node: REPLACED, leading, load_id: FIRST_LOAD });
        assert_eq!(checker.violation, None);
        Self { checker, log }
    }

    fn elect(&mut self, node: usize) {
        let leading = Some((LeaderEpoch(2), &self.log));
        self.checker.loaded(0, Replica { node, leading, load_id: LAST_LOAD });
    }

    fn may_be_finished(&self) -> bool {
        !self.checker.is_open(&self.log.records[0], &self.log)
    }

    /// The rule that is broken if another worker gets the record now.
    fn deliver_again(&mut self) -> Option<&str> {
        let call = Call { member_id: ShareMemberId(2), began: 2, ended: 3 };
        self.checker.acquired(call, LAST_LOAD, &self.log.records[0], 2, slice::from_ref(&self.log));
        self.checker.violation.as_ref()?.split(':').next()
    }
}

#[test]
fn a_node_that_is_not_elected_neither_finishes_the_record_nor_ends_its_lock() {
    let mut scene = Scene::new(false);
    scene.elect(REPLACED + 1);
    scene.checker.entry_answered(CALL, &Ok(()));
    assert!(!scene.may_be_finished());
    assert_eq!(scene.deliver_again(), Some("Q3"));
}

#[test]
fn an_election_after_a_cancelled_call_counts_for_nothing() {
    let mut scene = Scene::new(false);
    scene.checker.call_ended(CALL.member_id);
    scene.elect(REPLACED);
    assert!(!scene.may_be_finished());
}

#[test]
fn a_node_that_is_elected_during_the_call_is_bound_by_its_answer() {
    let mut scene = Scene::new(false);
    assert!(!scene.may_be_finished());
    scene.elect(REPLACED);
    assert!(scene.may_be_finished());
    scene.checker.entry_answered(CALL, &Ok(()));
    assert_eq!(scene.deliver_again(), Some("Q1"));
}

#[test]
fn a_refusal_by_the_elected_node_leaves_the_record_open() {
    let mut scene = Scene::new(false);
    scene.elect(REPLACED);
    scene.checker.entry_answered(CALL, &Err(ErrorCode::InvalidRecordState.into()));
    assert!(!scene.may_be_finished());
}

#[test]
fn a_worker_that_has_both_records_may_have_accepted_either() {
    let mut scene = Scene::new(true);
    scene.elect(REPLACED);
    scene.checker.entry_answered(CALL, &Ok(()));
    assert!(scene.may_be_finished());
    assert_eq!(scene.deliver_again(), None);
}
